package transport

import (
	"context"
	"net"
	"time"
)

// ListenTCP listens on addr with short TCP keepalive timeouts.
func ListenTCP(ctx context.Context, addr string) (net.Listener, error) {
	return (&net.ListenConfig{KeepAliveConfig: keepAlive()}).Listen(ctx, "tcp", addr)
}

// DialTCP connects to another node with the same keepalive settings.
func DialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{KeepAliveConfig: keepAlive()}).DialContext(ctx, "tcp", addr)
}

// keepAlive returns TCP keepalive settings that detect an unreachable host within 12 seconds. Go's defaults take two
// and a half minutes.
func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 6 * time.Second, Interval: 2 * time.Second, Count: 3}
}
