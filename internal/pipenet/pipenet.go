// Package pipenet provides an in-memory network for tests. Unlike a goroutine that waits for a socket, one that waits
// for a pipe lets the virtual clock of testing/synctest advance.
package pipenet

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// Network connects its dialers and listeners with [net.Pipe]. The zero value is ready to use, and is safe for concurrent
// use.
type Network struct {
	lastPort  atomic.Int32
	listeners sync.Map // *listener by address
}

// Listen returns a listener with a new address. It ignores the requested address.
func (n *Network) Listen(context.Context, string) (net.Listener, error) {
	l := &listener{addr: &net.TCPAddr{IP: net.IPv6loopback, Port: int(n.lastPort.Add(1))}, conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners.Store(l.addr.String(), l)
	return l, nil
}

// Dial waits until the listener at addr accepts the connection. Like TCP, it returns ECONNREFUSED if there is no such
// listener or if it is closed.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	found, _ := n.listeners.Load(addr)
	if l, ok := found.(*listener); ok {
		client, server := net.Pipe()
		select {
		case l.conns <- server:
			return client, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.closed:
		}
	}
	return nil, syscall.ECONNREFUSED
}

type listener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Addr() net.Addr { return l.addr }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
