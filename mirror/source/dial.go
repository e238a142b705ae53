package source

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
)

// Dialer connects to sources.
type Dialer struct {
	// SecretsDir is the value of --mirror-secrets-dir, which may be empty.
	SecretsDir string
	// Dial is nil for TCP.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// dial connects to an address if the secret allows it. exposed means that a password would be sent without TLS.
func (d Dialer) dial(ctx context.Context, s *secret, addr string, exposed bool) (conn net.Conn, err error) {
	const onlyLoopback = "without TLS, the credentials of secret %s are sent only to a loopback address"
	host, port, err := net.SplitHostPort(addr)
	switch {
	case err != nil || !validHost(host):
		return nil, errors.New("the address is malformed")
	case s.name != "" && !s.hosts.allows(host, port):
		return nil, fmt.Errorf("the address is not among the hosts of secret %s", s.name)
	case exposed && !isLoopback(host):
		return nil, fmt.Errorf(onlyLoopback, s.name)
	case d.Dial != nil:
		conn, err = d.Dial(ctx, addr)
	default:
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	if err != nil {
		return nil, err
	}
	if peer, ok := conn.RemoteAddr().(*net.TCPAddr); ok && exposed && !peer.IP.IsLoopback() { // DNS may have resolved localhost.
		_ = conn.Close() // nothing was written
		return nil, fmt.Errorf(onlyLoopback, s.name)
	}
	return conn, nil
}

// Registry says how to reach the schema registry of a source.
type Registry struct {
	URL *url.URL
	// User and Password are for HTTP Basic authentication, and Token is a bearer token. All are optional.
	User, Password, Token string
	// TLS is nil for the defaults.
	TLS *tls.Config
	// Dial must make all connections, because it rejects the addresses that may not receive the credentials.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// Registry reads the current secret, and returns the access to a spec's registry. The caller must not follow redirects.
func (d Dialer) Registry(spec Spec) (Registry, error) {
	if err := ValidateSpec(spec); err != nil {
		return Registry{}, err
	}
	s, err := loadSecret(d.SecretsDir, spec.GetSecret())
	if err != nil {
		return Registry{}, err
	}
	r := Registry{User: s.values["registry-user"], Password: s.values["registry-password"], Token: s.values["registry-token"], TLS: s.registryTLS}
	if r.URL, err = url.Parse(spec.GetRegistry()); err != nil {
		return Registry{}, err
	}
	exposed := r.URL.Scheme != "https" && r.Password+r.Token != ""
	r.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, connectTimeout)
		defer cancel()
		return d.dial(ctx, s, addr, exposed)
	}
	return r, nil
}
