package httpapi

func (s *Server) registerRecords() {}
