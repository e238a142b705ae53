package client_test

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/internal/certs"
)

func TestTokenForAnotherMachineRequiresTLS(t *testing.T) {
	remote := []string{"127.0.0.1:1", "n1:1"}
	for name, c := range map[string]struct {
		cfg   client.Config
		env   string
		valid bool
	}{
		"token":              {cfg: client.Config{Addrs: remote, Token: "t"}},
		"token file":         {cfg: client.Config{Addrs: remote, TokenFile: "t"}},
		"malformed variable": {cfg: client.Config{Addrs: remote, Token: "t"}, env: "maybe"},
		"no token":           {cfg: client.Config{Addrs: remote}, valid: true},
		"loopback":           {cfg: client.Config{Addrs: []string{"localhost:1", "[::1]:1"}, Token: "t"}, valid: true},
		"TLS":                {cfg: client.Config{Addrs: remote, Token: "t", TLS: new(tls.Config)}, valid: true},
		"TLS files":          {cfg: client.Config{Addrs: remote, Token: "t", TLSFiles: client.TLSFiles{CA: "ca.crt"}}, valid: true},
		"allowed":            {cfg: client.Config{Addrs: remote, Token: "t", AllowPlaintext: true}, valid: true},
		"variable":           {cfg: client.Config{Addrs: remote, Token: "t"}, env: "TRUE", valid: true},
	} {
		t.Setenv(certs.EnvAllowPlaintext, c.env)
		if err := c.cfg.Validate(); c.valid {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, "n1:1 has no TLS, so it would reveal the token", name)
		}
	}
}

// relabeledConn is a connection on loopback that reports another remote address.
type relabeledConn struct {
	net.Conn
	remote net.Addr
}

func (c relabeledConn) RemoteAddr() net.Addr { return c.remote }

func TestTokenStaysOffAConnectionToAnotherMachine(t *testing.T) {
	t.Setenv(certs.EnvAllowPlaintext, "")
	node := clienttest.New().Start(t)
	ping := func(remote net.Addr, timeout time.Duration) error {
		dial := func(ctx context.Context, _ string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", node.Addr())
			return relabeledConn{c, remote}, err
		}
		return newClient(t, client.Config{Addrs: []string{"n1:1"}, Token: "t", Dial: dial, RequestTimeout: timeout}).Ping(t.Context())
	}
	require.NoError(t, ping(&net.TCPAddr{IP: net.IPv6loopback}, time.Minute))
	require.NoError(t, ping(&net.UnixAddr{Name: "tunnel"}, time.Minute))
	require.ErrorContains(t, ping(&net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, 5*time.Second), "would reveal the token")
}
