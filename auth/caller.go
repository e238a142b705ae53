package auth

import (
	"context"
	"crypto/x509"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// socketUser is the user name of callers on the admin socket. It is not a valid name for a real user.
const socketUser = "(admin socket)"

// Caller is a client and the credentials that it presented. A token or a password takes precedence over a certificate.
// The zero value has no credentials.
type Caller struct {
	host        string
	socket      bool
	encrypted   bool
	certificate *x509.Certificate
	token       *hashedToken
	login       *access.User // the user as it was when the password was verified
	sasl        saslSession

	// proxyCertificate is set if the connection's certificate is ignored, because it belongs to a reverse proxy.
	proxyCertificate bool

	// forwarded is set if another node has authenticated the client. forwardedUser is empty for an anonymous client.
	forwarded     bool
	forwardedUser string
}

// NewCaller returns the caller at addr. certificate is the connection's verified client certificate, or nil.
func NewCaller(addr net.Addr, encrypted bool, certificate *x509.Certificate) Caller {
	return Caller{host: hostOf(addr), encrypted: encrypted, certificate: certificate}
}

// SocketCaller returns a caller on the admin socket. The caller has every permission, because a process that can open
// the socket can also read the node's files.
func SocketCaller() Caller { return Caller{socket: true} }

// Encrypted reports whether the caller's connection uses TLS.
func (c Caller) Encrypted() bool { return c.encrypted }

// BehindProxy returns a copy of c for a visitor of the reverse proxy that c identifies. The visitor does not get the
// proxy's certificate.
func (c Caller) BehindProxy() Caller {
	if c.certificate != nil {
		c.certificate, c.proxyCertificate = nil, true
	}
	return c
}

func hostOf(addr net.Addr) string {
	if addrPort, err := netip.ParseAddrPort(addr.String()); err == nil {
		return access.Host(addrPort.Addr())
	}
	return addr.String()
}

// WithHeader returns a copy of c with the token from an Authorization header. Schemes other than Bearer are ignored,
// because they are meant for a proxy.
func (c Caller) WithHeader(authorization string) Caller {
	if scheme, token, _ := strings.Cut(authorization, " "); strings.EqualFold(scheme, "Bearer") {
		c.token = hashToken(strings.TrimSpace(token))
	}
	return c
}

// Conn is a connection that can identify its caller. Caller may block until the TLS handshake completes.
type Conn interface{ Caller() Caller }

// CallerOf returns the caller of a connection. The caller has no credentials unless c implements Conn.
func CallerOf(c net.Conn) Caller {
	if known, ok := c.(Conn); ok {
		return known.Caller()
	}
	return NewCaller(c.RemoteAddr(), false, nil)
}

func (c *Caller) anonymous() bool {
	return !c.socket && c.certificate == nil && c.token == nil && c.login == nil && c.forwardedUser == ""
}

// unnamedCertificate reports whether the caller's only credential is a certificate without a valid user name. Such a
// certificate is accepted as long as the cluster does not enforce ACLs.
func (c *Caller) unnamedCertificate() bool {
	return c.token == nil && c.login == nil && c.certificate != nil && access.ValidateUser(c.certificate.Subject.CommonName) != nil
}

// Principal is the authenticated identity of a caller.
type Principal struct {
	User  string
	Admin bool
}

func unauthenticated(format string, args ...any) error {
	return reason.New(reason.Unauthenticated, format, args...)
}

// principal verifies the caller's credentials against s. Even on error it returns the user name, if known, for the
// audit log.
func (c *Caller) principal(s *access.State) (Principal, error) {
	p := Principal{User: access.Anonymous}
	switch {
	case c.socket:
		return Principal{socketUser, true}, nil
	case c.token != nil:
		user, expires, err := c.token.owner(s)
		if p.User = user; err != nil {
			return p, err
		}
		if !expires.IsZero() && !clustertime.Now().Before(expires) {
			return p, unauthenticated("the token expired at %s", expires.UTC().Format(time.RFC3339))
		}
	case c.forwardedUser != "":
		p.User = c.forwardedUser
	case c.login != nil:
		p.User = c.login.Name
	case c.certificate != nil:
		if err := access.ValidateUser(c.certificate.Subject.CommonName); err != nil {
			return p, unauthenticated("the certificate's common name is not a valid %s", err)
		}
		p.User = c.certificate.Subject.CommonName
	default:
		return p, nil
	}
	switch u, _ := s.User(p.User); {
	case u.Disabled:
		return p, unauthenticated("user %s is disabled", p.User)
	case c.login != nil && (u.CreatedMs != c.login.CreatedMs || len(u.Scram) == 0):
		return p, unauthenticated("user %s or its password was deleted", p.User)
	case u.Name == "" && s.Banned(p.User):
		return p, unauthenticated("user %s was deleted; create it again to accept its credentials", p.User)
	default:
		return Principal{p.User, u.Admin}, nil
	}
}

// call holds the authorization state of one request or stream.
type call struct {
	Caller

	method string
	rules  Method
	client Client
	row    *clients.Row
	// denialAudited and failureAudited are set once the audit log has a denial or a failed change of this request.
	denialAudited, failureAudited atomic.Bool
	// headers is set by SetClientHeaders.
	headers *headerClient
	// lastRefresh is the result of the latest metadata refresh. It is reused, so that a request for many resources
	// needs only one refresh.
	lastRefresh atomic.Pointer[refreshResult]
}

type refreshResult struct {
	until time.Time
	err   error
}

type callKey struct{}

// WithCall returns a context for a request from c. method is a key of Methods.
func WithCall(ctx context.Context, c Caller, method string) context.Context {
	return WithRules(ctx, c, method, Methods[method])
}

// WithRules is like WithCall, for a listener that declares the rules of its methods itself.
func WithRules(ctx context.Context, c Caller, method string, rules Method) context.Context {
	return context.WithValue(ctx, callKey{}, &call{Caller: c, method: method, rules: rules})
}

// callOf returns the call stored in ctx. If the listener did not call WithCall, it returns a call without credentials.
func callOf(ctx context.Context) *call {
	if c, ok := ctx.Value(callKey{}).(*call); ok {
		return c
	}
	return &call{}
}
