package httpapi

func (s *Server) registerGroups() {}
