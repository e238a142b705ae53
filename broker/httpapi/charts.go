package httpapi

func (s *Server) registerCharts() {}
