package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Session describes the caller and the node that it is connected to.
type Session struct {
	NodeID        string   `json:"node_id" example:"n1" doc:"The node that served the request."`
	ClusterName   string   `json:"cluster_name" example:"streamhouse" doc:"The value of --cluster-name."`
	Version       string   `json:"version" doc:"The node's release."`
	SecurityMode  string   `json:"security_mode" enum:"off,observe,enforce" doc:"The cluster's security mode. It is off while the node does not know it yet."`
	User          string   `json:"user" example:"alice" doc:"The caller's user name, which is ANONYMOUS without valid credentials."`
	Admin         bool     `json:"admin" doc:"Whether the caller is an administrator."`
	SignedIn      bool     `json:"signed_in" doc:"Whether the request has a valid session cookie."`
	LoginRequired bool     `json:"login_required" doc:"Whether the other routes reject this caller until it presents valid credentials."`
	PasswordLogin bool     `json:"password_login" doc:"Whether a password is accepted on this connection, which requires TLS or loopback."`
	GRPCAddr      string   `json:"grpc_addr" example:"127.0.0.1:50051" doc:"The node's address for gRPC clients. It is empty while the node is starting or a login is required."`
	KafkaAddr     string   `json:"kafka_addr,omitzero" example:"127.0.0.1:9092" doc:"The node's address for Kafka clients, if it has one."`
	Actions       []string `json:"actions" enum:"describe_cluster,alter_cluster,create_topic,describe_access,alter_access" doc:"What the caller may do in the cluster. Access means users, tokens, ACLs, quotas and the security mode."`

	ProxyIdentity bool `json:"proxy_identity,omitzero" doc:"Whether the user comes from the client certificate of a reverse proxy, so that all of its visitors act as this user."`
}

// Login holds either a token, or a user and a password.
type Login struct {
	Token    string `json:"token,omitzero" doc:"A StreamHouse token or an OIDC token."`
	User     string `json:"user,omitzero" example:"alice" doc:"The user name."`
	Password string `json:"password,omitzero" doc:"The user's password. It is accepted only over TLS or loopback."`
}

func (s *Server) registerSession() {
	handle(s, route{
		ID: "GetSession", Method: http.MethodGet, Path: "/session", Tag: "Session", WhileStarting: true,
		Summary: "Describe the caller", Description: "This route needs no credentials.",
	}, s.getSession)
	handle(s, route{
		ID: "CreateSession", Method: http.MethodPost, Path: "/session", Tag: "Session", Summary: "Sign in",
		Description: "Sets a cookie that identifies a browser to this node. Other clients send a token in the Authorization header instead.",
	}, s.createSession)
	handle(s, route{
		ID: "DeleteSession", Method: http.MethodDelete, Path: "/session", Tag: "Session", WhileStarting: true, Summary: "Sign out",
	}, s.deleteSession)
}

func (s *Server) getSession(ctx context.Context, _ *noInput) (*Session, error) {
	x := exchangeOf(ctx)
	p, err := s.auth.Verify(ctx)
	if err != nil && reason.Of(err).Reason != reason.Unauthenticated {
		return nil, err
	}
	out := &Session{
		NodeID: s.cfg.NodeID, Version: s.cfg.Version, SecurityMode: string(s.auth.Mode()), User: p.User, Admin: p.Admin,
		SignedIn: x.session != nil, LoginRequired: s.auth.MustAuthenticate(x.caller), PasswordLogin: x.acceptsPassword(),
		ProxyIdentity: err == nil && x.caller == x.peer && p.User != access.Anonymous && x.r.Header.Get("X-Forwarded-Proto") != "",
		ClusterName:   s.cfg.ClusterName,
	}
	if s.started.Load() && !out.LoginRequired {
		out.GRPCAddr, out.KafkaAddr = s.backend.GRPCAddr, s.backend.KafkaAddr
	}
	for _, action := range []struct {
		name    string
		allowed bool
	}{
		{"describe_cluster", s.auth.Allows(ctx, access.Describe, access.Cluster)},
		{"alter_cluster", s.auth.Allows(ctx, access.Alter, access.Cluster)},
		{"create_topic", s.auth.Allows(ctx, access.Create, access.AnyResource(access.Topics))},
		{"describe_access", s.auth.Admin().Allows(ctx, access.Describe)},
		{"alter_access", s.auth.Admin().Allows(ctx, access.Alter)},
	} {
		if action.allowed {
			out.Actions = append(out.Actions, action.name)
		}
	}
	return out, nil
}

func (s *Server) createSession(ctx context.Context, in *struct{ Body Login }) (*Session, error) {
	x, login := exchangeOf(ctx), in.Body
	var credentials auth.Credentials
	var err error
	switch {
	case x.peer.Encrypted() && isInsecureOrigin(x.r):
		err = reason.New(reason.PermissionDenied, "this page was loaded over plain HTTP, so the browser would discard the session cookie; open it with https://, or enable TLS on the proxy")
	case login.Token != "" && login.User == "" && login.Password == "":
		credentials, err = s.auth.CheckToken(ctx, login.Token)
	case login.Token != "" || login.User == "" || login.Password == "":
		err = reason.Invalid("body", "must contain either token, or user and password")
	case !x.acceptsPassword():
		err = reason.Invalid("password", "is accepted only over TLS or loopback; sign in with a token")
	default:
		credentials, err = s.auth.CheckPassword(ctx, login.User, login.Password)
	}
	if err != nil {
		return nil, err
	}
	s.sessions.remove(x.sessionID())
	var id string
	id, x.session = s.sessions.add(credentials.User(), credentials)
	x.setCookie(id, int(sessionLifetime.Seconds()))
	x.caller = x.peer.WithCredentials(credentials)
	return s.getSession(auth.WithCall(ctx, x.caller, x.route.method()), nil)
}

func (s *Server) deleteSession(ctx context.Context, _ *noInput) (*noContent, error) {
	x := exchangeOf(ctx)
	s.sessions.remove(x.sessionID())
	x.setCookie("", -1)
	return &noContent{}, nil
}

func (x *exchange) acceptsPassword() bool { return x.peer.Encrypted() || isLoopback(x.r.RemoteAddr) }

// cookieName includes the node and the port, because a browser shares its cookies among all ports of a host. Signing in
// to one node would otherwise sign the user out of the others on that machine.
func (x *exchange) cookieName() string {
	return "streamhouse_" + x.s.cfg.NodeID + "_" + (&url.URL{Host: x.r.Host}).Port()
}

// sessionID returns the value of the request's session cookie, or an empty string.
func (x *exchange) sessionID() string {
	if c, err := x.r.Cookie(x.cookieName()); err == nil {
		return c.Value
	}
	return ""
}

func (x *exchange) setCookie(id string, maxAge int) {
	http.SetCookie(x.w, &http.Cookie{
		Name: x.cookieName(), Value: id, Path: x.s.cfg.PathPrefix + Root, MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: x.peer.Encrypted() || strings.HasPrefix(x.r.Header.Get("Origin"), "https:"), // a proxy may terminate TLS
	})
}
