package httpapi

func (s *Server) registerCluster() {}
