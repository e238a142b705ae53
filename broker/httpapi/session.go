package httpapi

import (
	"context"
	"net/http"
)

// Session describes the caller and the node that it is connected to.
type Session struct {
	NodeID        string   `json:"node_id" example:"n1" doc:"The node that served the request."`
	Version       string   `json:"version" doc:"The node's release."`
	SecurityMode  string   `json:"security_mode" enum:"off,observe,enforce" doc:"The cluster's security mode. It is off while the node does not know it yet."`
	User          string   `json:"user" example:"alice" doc:"The caller's user name, which is ANONYMOUS without valid credentials."`
	Admin         bool     `json:"admin" doc:"Whether the caller is an administrator."`
	SignedIn      bool     `json:"signed_in" doc:"Whether the request has a valid session cookie."`
	LoginRequired bool     `json:"login_required" doc:"Whether the other routes reject this caller until it presents valid credentials."`
	PasswordLogin bool     `json:"password_login" doc:"Whether a password is accepted on this connection, which requires TLS or loopback."`
	GRPCAddr      string   `json:"grpc_addr" example:"127.0.0.1:9090" doc:"The node's address for gRPC clients. It is empty while the node is starting."`
	KafkaAddr     string   `json:"kafka_addr,omitzero" example:"127.0.0.1:9092" doc:"The node's address for Kafka clients, if it has one."`
	Actions       []string `json:"actions" enum:"describe_cluster,alter_cluster,create_topic" doc:"What the caller may do in the cluster."`
}

func (s *Server) registerSession() {
	handle(s, route{
		ID: "GetSession", Method: http.MethodGet, Path: "/session", Tag: "Session", WhileStarting: true,
		Summary: "Describe the caller", Description: "This route needs no credentials.",
	}, s.getSession)
}

func (s *Server) getSession(ctx context.Context, _ *noInput) (*Session, error) {
	x := exchangeOf(ctx)
	p, _ := s.auth.Verify(x.caller)
	return &Session{
		NodeID: s.cfg.NodeID, Version: s.cfg.Version, SecurityMode: string(s.auth.Mode()), User: p.User, Admin: p.Admin,
		LoginRequired: s.auth.MustAuthenticate(x.caller),
	}, nil
}
