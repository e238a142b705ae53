package harness

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Network relays the traffic between the nodes of a cluster. Each node has one relay for its gossip port and one for
// its Raft port, which carries all traffic between nodes except gossip. Clients bypass the relays, so they can still
// reach an isolated node. Network is safe for concurrent use.
type Network struct {
	mu       sync.Mutex
	pids     map[int]string    // guarded by mu; node ids by pid
	cutLinks map[link]bool     // guarded by mu
	changed  chan struct{}     // guarded by mu; closed and replaced whenever cutLinks changes
	conns    map[net.Conn]bool // guarded by mu

	cutGossip map[link]bool     // guarded by mu
	senders   map[string]string // guarded by mu; node ids by gossip source address

	listeners map[string][]net.Listener // guarded by mu; the TCP relays of each node

	oneWayDelay atomic.Int64 // a time.Duration
	wg          sync.WaitGroup
}

// link is a sorted pair of node ids.
type link [2]string

func linkBetween(a, b string) link {
	if a > b {
		a, b = b, a
	}
	return link{a, b}
}

func newNetwork(tb testing.TB) *Network {
	tb.Helper()
	w := &Network{
		pids: make(map[int]string), cutLinks: make(map[link]bool), changed: make(chan struct{}), conns: make(map[net.Conn]bool),
		cutGossip: make(map[link]bool), senders: make(map[string]string), listeners: make(map[string][]net.Listener),
	}
	tb.Cleanup(func() {
		w.mu.Lock()
		for c := range w.conns {
			_ = c.Close()
		}
		w.mu.Unlock()
		w.Heal()
		w.wg.Wait()
	})
	return w
}

// registerPID records the pid of a node.
func (w *Network) registerPID(node string, pid int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pids[pid] = node
}

// AddServer adds a process that is not a node. A relay on host forwards to the same port of addr, at which the process
// listens.
func (w *Network) AddServer(tb testing.TB, pid int, host, addr string) {
	tb.Helper()
	w.registerPID(addr, pid)
	w.relay(tb, addr, replaceHost(tb, host, addr), addr, w.waitWhileCut)
}

// Isolate blocks all traffic except gossip between n and the given nodes, in both directions. Connections stay open,
// and data in flight arrives after Heal, as with an unplugged cable.
func (w *Network) Isolate(n *Node, from ...*Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, other := range from {
		w.cutLinks[linkBetween(n.ID, other.ID)] = true
	}
	w.notifyChangedLocked()
}

// Heal restores all traffic, including gossip.
func (w *Network) Heal() {
	w.HealGossip()
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cutLinks)
	w.notifyChangedLocked()
}

func (w *Network) notifyChangedLocked() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// relay forwards TCP connections to a node. Before forwarding each chunk of data, it calls gate, which may block. An
// error from gate closes the connection.
func (w *Network) relay(tb testing.TB, node, listen, backend string, gate func(context.Context, link) error) {
	tb.Helper()
	var lc net.ListenConfig
	l, err := lc.Listen(tb.Context(), "tcp", listen)
	if err != nil {
		tb.Fatal(err)
	}
	w.mu.Lock()
	w.listeners[node] = append(w.listeners[node], l)
	w.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	tb.Cleanup(func() {
		cancel()
		_ = l.Close()
	})
	w.wg.Go(func() {
		for {
			from, err := l.Accept()
			if err != nil {
				return
			}
			w.wg.Go(func() { w.serve(ctx, node, from, backend, gate) })
		}
	})
}

// closeRelays makes the addresses of a node refuse connections, as they do when its machine is gone.
func (w *Network) closeRelays(node string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range w.listeners[node] {
		_ = l.Close()
	}
}

// serve forwards one connection until it is closed.
func (w *Network) serve(ctx context.Context, node string, from net.Conn, backend string, gate func(context.Context, link) error) {
	defer w.closeConn(from)
	w.mu.Lock()
	w.conns[from] = true
	pids := maps.Clone(w.pids)
	w.mu.Unlock()
	dialer, err := ownerOf(from.RemoteAddr().String(), from.LocalAddr().String(), pids)
	if err != nil {
		return // The dialing process has exited.
	}
	to, err := new(net.Dialer).DialContext(ctx, "tcp", backend)
	if err != nil {
		return
	}
	defer w.closeConn(to)
	w.mu.Lock()
	w.conns[to] = true
	w.mu.Unlock()
	check := func() error { return gate(ctx, linkBetween(dialer, node)) }
	var copiers sync.WaitGroup
	copiers.Go(func() { w.copyWhile(check, to, from) })
	copiers.Go(func() { w.copyWhile(check, from, to) })
	copiers.Wait()
}

// copyWhile copies from src to dst as long as gate returns nil before each write. It then closes both connections.
func (w *Network) copyWhile(gate func() error, dst, src net.Conn) {
	line := delayLine{dst: dst}
	defer func() {
		line.close()
		_ = src.Close()
	}()
	for {
		buf := copyBuffers.Get()
		n, err := src.Read(buf)
		if gate() != nil {
			return
		}
		if n > 0 && line.send(buf[:n], time.Duration(w.oneWayDelay.Load())) != nil {
			return
		}
		if err != nil {
			return
		}
	}
}

// waitWhileCut blocks while the link is cut.
func (w *Network) waitWhileCut(ctx context.Context, l link) error {
	for {
		w.mu.Lock()
		cut, changed := w.cutLinks[l], w.changed
		w.mu.Unlock()
		if !cut {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (w *Network) closeConn(c net.Conn) {
	_ = c.Close()
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.conns, c)
}

var errNoOwner = errors.New("the connection does not belong to a node of the cluster")

// CutGossip drops all gossip between n and the given nodes until Heal or HealGossip is called.
func (w *Network) CutGossip(n *Node, from ...*Node) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, other := range from {
		w.cutGossip[linkBetween(n.ID, other.ID)] = true
	}
}

// HealGossip reverts all calls to CutGossip.
func (w *Network) HealGossip() {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cutGossip)
}

// relayGossip forwards UDP and TCP gossip to a node.
func (w *Network) relayGossip(tb testing.TB, node, listen, backend string) {
	tb.Helper()
	var lc net.ListenConfig
	packets, err := lc.ListenPacket(tb.Context(), "udp", listen)
	if err != nil {
		tb.Fatal(err)
	}
	to, err := net.ResolveUDPAddr("udp", backend)
	if err != nil {
		tb.Fatal(err)
	}
	w.mu.Lock()
	w.senders[to.String()] = node
	w.mu.Unlock()
	tb.Cleanup(func() { _ = packets.Close() })
	w.wg.Go(func() { w.forwardPackets(packets, node, to) })
	w.relay(tb, node, listen, backend, func(ctx context.Context, l link) error {
		if w.gossipIsCut(l) {
			return errCut
		}
		return ctx.Err()
	})
}

// forwardPackets forwards UDP packets until the connection is closed. It identifies senders by their source address.
func (w *Network) forwardPackets(packets net.PacketConn, node string, to net.Addr) {
	buf := make([]byte, 64<<10)
	for {
		n, from, err := packets.ReadFrom(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue // A node is down.
		}
		w.mu.Lock()
		sender := w.senders[from.String()]
		w.mu.Unlock()
		if !w.gossipIsCut(linkBetween(sender, node)) {
			_, _ = packets.WriteTo(buf[:n], to)
		}
	}
}

func (w *Network) gossipIsCut(l link) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cutGossip[l]
}

var errCut = errors.New("the link is cut")
