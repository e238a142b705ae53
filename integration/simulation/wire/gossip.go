package wire

import (
	"context"
	"maps"
	"net"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"
)

// gossipTransport implements memberlist.Transport.
type gossipTransport struct {
	h        *Host
	listener *listener
	in       chan *memberlist.Packet
}

var _ memberlist.Transport = (*gossipTransport)(nil)

// Gossip returns a memberlist transport that listens on an address of the host.
func (h *Host) Gossip(addr string) (memberlist.Transport, error) {
	l, err := h.Listen(context.Background(), addr)
	if err != nil {
		return nil, err
	}
	p := &gossipTransport{h: h, listener: l.(*listener), in: make(chan *memberlist.Packet, 1024)}
	h.n.mu.Lock()
	h.n.transports[addr] = p
	h.n.mu.Unlock()
	return p, nil
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (p *gossipTransport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return p.listener.addr.IP, p.listener.addr.Port, nil
}

// WriteTo implements memberlist.Transport. A datagram without a receiver is dropped.
func (p *gossipTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	now := time.Now()
	if p.h.checkAlive() != nil {
		return now, syscall.ENETDOWN
	}
	to, _, err := net.SplitHostPort(addr)
	if err != nil {
		return now, err
	}
	n := p.h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	copies := 1
	if l, _ := n.linkLocked(p.h.ip, to); l.drops(len(b)) || n.rand.Float64() < l.Loss {
		return now, nil
	} else if n.rand.Float64() < l.Duplicate {
		copies = 2
	}
	data := append([]byte(nil), b...)
	for range copies {
		_, delay := n.linkLocked(p.h.ip, to)
		time.AfterFunc(delay, func() { n.deliver(p.listener.addr, addr, data) })
	}
	return now, nil
}

func (n *Network) deliver(from net.Addr, addr string, data []byte) {
	n.mu.Lock()
	to := n.transports[addr]
	n.mu.Unlock()
	if to == nil {
		return
	}
	select {
	case to.in <- &memberlist.Packet{Buf: append([]byte(nil), data...), From: from, Timestamp: time.Now()}:
	default:
	}
}

// PacketCh implements memberlist.Transport.
func (p *gossipTransport) PacketCh() <-chan *memberlist.Packet { return p.in }

// StreamCh implements memberlist.Transport.
func (p *gossipTransport) StreamCh() <-chan net.Conn { return p.listener.queue }

// DialTimeout implements memberlist.Transport.
func (p *gossipTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return p.h.Dial(ctx, addr)
}

// Shutdown implements memberlist.Transport.
func (p *gossipTransport) Shutdown() error {
	p.h.n.mu.Lock()
	maps.DeleteFunc(p.h.n.transports, func(_ string, other *gossipTransport) bool { return other == p })
	p.h.n.mu.Unlock()
	return p.listener.Close()
}
