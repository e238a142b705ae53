package client

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/internal/certs"
)

type dialFunc = func(ctx context.Context, addr string) (net.Conn, error)

// keepsTokenLocal reports whether the client has a token that it must not send over the network.
func (c Config) keepsTokenLocal() bool {
	if c.Token == "" && c.TokenFile == "" || c.TLS != nil || c.TLSFiles != (TLSFiles{}) || c.AllowPlaintext {
		return false
	}
	allowed, _ := strconv.ParseBool(strings.ToLower(os.Getenv(certs.EnvAllowPlaintext))) // A malformed value allows nothing.
	return !allowed
}

func plaintextTokenError(addr string) error {
	return fmt.Errorf("the connection to %s has no TLS, so it would reveal the token; set TLSFiles, or set AllowPlaintext or "+
		"%s=true if something else encrypts the connection", addr, certs.EnvAllowPlaintext)
}

// dialOnlyThisMachine rejects the TCP connections to other machines, before anything is sent. It checks the connection
// instead of the address, because dial may lead any address to a local tunnel. If a node advertises an address that is
// rejected, another node forwards its requests.
func dialOnlyThisMachine(dial dialFunc) dialFunc {
	return func(ctx context.Context, addr string) (net.Conn, error) {
		c, err := dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		if remote, ok := c.RemoteAddr().(*net.TCPAddr); ok && !certs.IsThisMachine(remote.IP.String()) {
			_ = c.Close() // nothing was written
			return nil, plaintextTokenError(addr)
		}
		return c, nil
	}
}
