package wire

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// Link describes the path from one host to another.
type Link struct {
	// Cut blocks all traffic.
	Cut bool
	// All traffic is delayed by Latency plus a random duration of up to Jitter. Jitter can reorder datagrams, and the
	// data of different connections.
	Latency, Jitter time.Duration
	// Loss and Duplicate are the fractions of datagrams, from 0 to 1, that are lost and that are delivered twice.
	Loss, Duplicate float64
	// Retransmit is the fraction of a connection's packets that are lost. Each loss stalls the connection.
	Retransmit float64
	// MaxBytes, if not zero, is the size of the largest write or datagram that passes, as on a path with a wrong MTU. A
	// larger write blocks its connection until the link is healed.
	MaxBytes int
	// BytesPerSecond, if not zero, is the capacity that the link's connections share.
	BytesPerSecond int
	// Uplink means that all such links from the same host share that capacity.
	Uplink bool
}

// Network connects hosts by their IP addresses. It is safe for concurrent use.
type Network struct {
	mu          sync.Mutex
	rand        *rand.Rand              // guarded by mu
	defaultLink Link                    // guarded by mu
	links       map[[2]string]Link      // guarded by mu; by source and destination
	busyUntil   map[[2]string]time.Time // guarded by mu; when a narrow link has sent its packets
	down        map[string]bool         // guarded by mu; hosts without power
	listeners   map[string]*listener
	transports  map[string]*gossipTransport
	conns       map[*conn]struct{} // guarded by mu; contains both ends of each connection
	dialCount   int
}

// New returns a network in which every link initially behaves as defaultLink.
func New(seed uint64, defaultLink Link) *Network {
	return &Network{
		rand: rand.New(rand.NewPCG(seed, 1)), defaultLink: defaultLink, links: make(map[[2]string]Link), down: make(map[string]bool),
		listeners: make(map[string]*listener), transports: make(map[string]*gossipTransport), conns: make(map[*conn]struct{}), dialCount: 40000,
		busyUntil: make(map[[2]string]time.Time),
	}
}

// Set changes the link from one host to another, in that direction only. If the change ends a cut, the blocked bytes
// are delivered.
func (n *Network) Set(from, to string, l Link) {
	n.mu.Lock()
	n.links[[2]string{from, to}] = l
	n.mu.Unlock()
	n.wake()
}

// Heal resets all links to the default.
func (n *Network) Heal() {
	n.mu.Lock()
	clear(n.links)
	n.mu.Unlock()
	n.wake()
}

// wake makes all blocked readers check their links again.
func (n *Network) wake() {
	for _, c := range n.connsOf(func(*conn) bool { return true }) {
		c.in.update(func() {})
	}
}

func (n *Network) connsOf(match func(*conn) bool) (list []*conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for c := range n.conns {
		if match(c) {
			list = append(list, c)
		}
	}
	return list
}

// OpenConns returns the number of open ends of connections. Each would be a file descriptor on a real host.
func (n *Network) OpenConns() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.conns)
}

// link returns the current link between two hosts, and a random delay for it.
func (n *Network) link(from, to string) (Link, time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.linkLocked(from, to)
}

func (n *Network) linkLocked(from, to string) (Link, time.Duration) {
	l, ok := n.links[[2]string{from, to}]
	if !ok {
		l = n.defaultLink
	}
	if n.down[from] || n.down[to] {
		l.Cut = true
	}
	d := l.Latency
	if l.Jitter > 0 {
		d += time.Duration(n.rand.Int64N(int64(l.Jitter)))
	}
	return l, d
}

// PowerOff disconnects a host without notifying its peers, and closes its listeners. The peers' connections hang until
// PowerOn resets them.
func (n *Network) PowerOff(host string) {
	n.mu.Lock()
	n.down[host] = true
	for addr, l := range n.listeners {
		if l.host == host {
			l.closeLocked()
			delete(n.listeners, addr)
		}
	}
	maps.DeleteFunc(n.transports, func(_ string, p *gossipTransport) bool { return p.h.ip == host })
	n.mu.Unlock()
	for _, c := range n.connsOf(func(c *conn) bool { return c.host == host }) {
		c.kill(syscall.ENETDOWN)
	}
}

// Reset resets the remote ends of a host's connections. A real kernel does this when the process dies, or when a TCP
// segment arrives for an unknown connection after a reboot.
func (n *Network) Reset(host string) {
	for _, c := range n.connsOf(func(c *conn) bool { return c.peer == host }) {
		c.kill(syscall.ECONNRESET)
	}
}

// PowerOn reconnects a host, and resets its previous connections.
func (n *Network) PowerOn(host string) {
	n.mu.Lock()
	delete(n.down, host)
	n.mu.Unlock()
	n.Reset(host)
}

// Host returns a host that has the given IP address.
func (n *Network) Host(ip string) *Host { return &Host{n: n, ip: ip} }

// Host listens and dials from one IP address. A killed Host stays disconnected permanently, so a restarted node needs a
// new Host.
type Host struct {
	n  *Network
	ip string

	mu   sync.Mutex
	dead bool // guarded by mu
}

// Kill permanently disconnects this Host. See PowerOff.
func (h *Host) Kill() {
	h.mu.Lock()
	h.dead = true
	h.mu.Unlock()
	h.n.PowerOff(h.ip)
}

func (h *Host) checkAlive() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.dead {
		return syscall.ENETDOWN
	}
	return nil
}

// Listen listens on an address of this host.
func (h *Host) Listen(_ context.Context, addr string) (net.Listener, error) {
	if err := h.checkAlive(); err != nil {
		return nil, opErr("listen", addr, err)
	}
	h.n.mu.Lock()
	defer h.n.mu.Unlock()
	if h.n.listeners[addr] != nil {
		return nil, opErr("listen", addr, syscall.EADDRINUSE)
	}
	l := &listener{n: h.n, host: h.ip, addr: tcpAddr(addr), queue: make(chan net.Conn, 128), closed: make(chan struct{})}
	h.n.listeners[addr] = l
	return l, nil
}

// Dial connects to an address, which takes one round trip. The connection is refused if there is no listener. While the
// link is cut, Dial retries until ctx is done.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if err := h.checkAlive(); err != nil {
		return nil, opErr("dial", addr, err)
	}
	to, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, opErr("dial", addr, err)
	}
	for {
		out, outDelay := h.n.link(h.ip, to)
		back, backDelay := h.n.link(to, h.ip)
		if out.Cut || back.Cut {
			outDelay, backDelay = 200*time.Millisecond, 0 // the interval between handshake attempts
		}
		timer := time.NewTimer(outDelay + backDelay)
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil, opErr("dial", addr, os.ErrDeadlineExceeded)
		case <-timer.C:
		}
		if !out.Cut && !back.Cut {
			break
		}
	}
	if err := h.checkAlive(); err != nil {
		return nil, opErr("dial", addr, err)
	}
	return h.n.connect(h.ip, to, addr)
}

func (n *Network) connect(from, to, addr string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[addr]
	if l == nil {
		return nil, opErr("dial", addr, syscall.ECONNREFUSED)
	}
	n.dialCount++
	local := tcpAddr(net.JoinHostPort(from, strconv.Itoa(20000+n.dialCount%40000)))
	near, far := newPair(n, from, to, local, l.addr)
	select {
	case l.queue <- far:
	default:
		return nil, opErr("dial", addr, syscall.ECONNREFUSED)
	}
	n.conns[near], n.conns[far] = struct{}{}, struct{}{}
	return near, nil
}

func tcpAddr(addr string) *net.TCPAddr {
	host, port, _ := net.SplitHostPort(addr)
	p, _ := strconv.Atoi(port)
	return &net.TCPAddr{IP: net.ParseIP(host), Port: p}
}

func opErr(op, addr string, err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Addr: tcpAddr(addr), Err: err}
}

// listener is a net.Listener.
type listener struct {
	n      *Network
	host   string
	addr   *net.TCPAddr
	queue  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case <-l.closed:
		return nil, fmt.Errorf("accept on %s: %w", l.addr, net.ErrClosed)
	case c := <-l.queue:
		return c, nil
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.n.mu.Lock()
	defer l.n.mu.Unlock()
	if l.n.listeners[l.addr.String()] == l {
		delete(l.n.listeners, l.addr.String())
	}
	l.closeLocked()
	return nil
}

// closeLocked unblocks Accept, and resets the connections that have not been accepted.
func (l *listener) closeLocked() {
	l.once.Do(func() {
		close(l.closed)
		for {
			select {
			case c := <-l.queue:
				go c.(*conn).kill(syscall.ECONNRESET) // kill needs the network's lock, which the caller holds
			default:
				return
			}
		}
	})
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return l.addr }
