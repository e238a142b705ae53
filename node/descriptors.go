package node

import (
	"net"

	"github.com/streamhouse/streamhouse/internal/connlimit"
)

// limitedListener rejects client connections that exceed the connection limits or would use reserved file descriptors.
type limitedListener struct {
	net.Listener

	port *connlimit.Port
}

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		if release, ok := l.port.Admit(c); ok {
			return &countedConn{Conn: c, onClose: release}, nil
		}
		_ = c.Close()
	}
}
