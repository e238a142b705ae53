package replica

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// pipeNetwork connects members in memory, so that they can run on the virtual clock.
type pipeNetwork struct {
	lastPort  atomic.Int32
	listeners sync.Map // *pipeListener by address
}

func (n *pipeNetwork) listen(context.Context, string) (net.Listener, error) {
	l := &pipeListener{addr: &net.TCPAddr{IP: net.IPv6loopback, Port: int(n.lastPort.Add(1))}, conns: make(chan net.Conn), closed: make(chan struct{})}
	n.listeners.Store(l.addr.String(), l)
	return l, nil
}

func (n *pipeNetwork) dial(_ context.Context, addr string) (net.Conn, error) {
	found, _ := n.listeners.Load(addr)
	if l, ok := found.(*pipeListener); ok {
		client, server := net.Pipe()
		select {
		case l.conns <- server:
			return client, nil
		case <-l.closed:
		}
	}
	return nil, syscall.ECONNREFUSED
}

type pipeListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *pipeListener) Addr() net.Addr { return l.addr }

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
