package httpapi

func (s *Server) registerTopics() {}
