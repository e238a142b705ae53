// Package secure has the TLS and the tokens of the client's connections.
package secure

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"regexp"
	"sync/atomic"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/streamhouse/streamhouse/internal/certs"
)

// Credentials returns those of a fixed configuration, else of the files, else of plaintext.
func Credentials(fixed *tls.Config, files certs.ClientFiles, log *slog.Logger) (credentials.TransportCredentials, error) {
	if fixed != nil {
		return gathering{credentials.NewTLS(fixed)}, nil
	}
	first, err := files.Load()
	if first == nil {
		return insecure.NewCredentials(), err
	}
	r := &reloading{TransportCredentials: credentials.NewTLS(first), files: files, log: log}
	r.good.Store(first)
	return gathering{r}, nil
}

// gathering are credentials whose connections write many TLS records at once.
type gathering struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (g gathering) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (c net.Conn, info credentials.AuthInfo, err error) {
	c, err = certs.Gather(raw, func(socket net.Conn) (secured net.Conn, err error) {
		secured, info, err = g.TransportCredentials.ClientHandshake(ctx, authority, socket)
		return secured, err
	})
	return c, info, err
}

// Clone implements credentials.TransportCredentials.
func (g gathering) Clone() credentials.TransportCredentials { return g }

// reloading are credentials that read their files for each handshake.
type reloading struct {
	credentials.TransportCredentials

	files certs.ClientFiles
	log   *slog.Logger
	good  atomic.Pointer[tls.Config] // the last files that fitted together
}

// ClientHandshake implements credentials.TransportCredentials.
func (r *reloading) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if cfg, err := r.files.Load(); err != nil {
		r.log.WarnContext(ctx, "TLS files were not reloaded, the last good ones stay in use", "err", err)
	} else {
		r.good.Store(cfg)
	}
	return credentials.NewTLS(r.good.Load()).ClientHandshake(ctx, authority, raw)
}

// Clone implements credentials.TransportCredentials.
func (r *reloading) Clone() credentials.TransportCredentials { return r }

// tlsFailure finds an error of crypto/tls in a message of gRPC, which keeps only its text.
var tlsFailure = regexp.MustCompile(`(remote error: )?tls: (.*?)"?$`)

// Explain returns why the TLS of a connection failed, "" if the message is about something else.
func Explain(addr, message string) string {
	switch m := tlsFailure.FindStringSubmatch(message); {
	case m == nil:
		return ""
	case m[1] != "":
		return addr + " refuses this client: " + m[2]
	default:
		return "TLS with " + addr + " failed: " + m[2]
	}
}
