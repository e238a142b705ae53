package replica

import (
	"io"
	"net"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/transport"
)

// proxyNetwork proxies the connections between the members of a group, so that tests can partition them.
type proxyNetwork struct {
	t     *testing.T
	group *group
	wg    sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	listeners  map[[2]string]net.Listener
	conns      map[net.Conn][2]string
	isolated   map[string]bool // by node
	blackholed map[string]bool // by node
	smallOnly  string          // the node whose links discard large writes
	cut        [2]string       // the nodes whose link discards everything
	closed     bool
}

// newProxyNetwork returns a network that is closed when the test ends.
func newProxyNetwork(t *testing.T, g *group) *proxyNetwork {
	t.Helper()
	w := &proxyNetwork{t: t, group: g, listeners: make(map[[2]string]net.Listener), conns: make(map[net.Conn][2]string), isolated: make(map[string]bool), blackholed: make(map[string]bool)}
	t.Cleanup(func() {
		w.mu.Lock()
		w.closed = true
		for _, l := range w.listeners {
			_ = l.Close()
		}
		for c := range w.conns {
			_ = c.Close()
		}
		w.mu.Unlock()
		w.wg.Wait()
	})
	return w
}

// isolate cuts a member off from all others.
func (w *proxyNetwork) isolate(m *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isolated[m.node()] = true
	w.closeLocked(m)
}

// blackhole keeps a member's connections open but discards their bytes, like a paused process.
func (w *proxyNetwork) blackhole(m *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.blackholed[m.node()] = true
}

// dropLarge discards the writes on a member's links that need more than one packet.
func (w *proxyNetwork) dropLarge(m *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.smallOnly = m.node()
}

// cutLink discards the bytes between two members.
func (w *proxyNetwork) cutLink(a, b *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = [2]string{a.node(), b.node()}
}

func (w *proxyNetwork) closeLocked(m *member) {
	for c, ends := range w.conns {
		if ends[0] == m.node() || ends[1] == m.node() {
			_ = c.Close()
		}
	}
}

// heal undoes isolate and blackhole.
func (w *proxyNetwork) heal(m *member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.isolated, m.node())
	if w.blackholed[m.node()] {
		delete(w.blackholed, m.node())
		w.closeLocked(m) // The connections have lost bytes in the middle of a message.
	}
}

// proxyConn forwards bytes to one end, unless either end is blackholed.
type proxyConn struct {
	net.Conn
	network *proxyNetwork
	ends    [2]string
}

func (c proxyConn) Write(p []byte) (int, error) {
	c.network.mu.Lock()
	dropped := c.network.blackholed[c.ends[0]] || c.network.blackholed[c.ends[1]] || len(p) > 1400 && slices.Contains(c.ends[:], c.network.smallOnly)
	dropped = dropped || c.ends == c.network.cut || c.ends == [2]string{c.network.cut[1], c.network.cut[0]}
	c.network.mu.Unlock()
	if dropped {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// proxyResolver is the resolver of one member. It resolves each other member to the proxy between the two.
type proxyResolver struct {
	network *proxyNetwork
	node    string
}

func (m *member) resolver() transport.Resolver {
	if m.group.network == nil {
		return m.group
	}
	return proxyResolver{m.group.network, m.node()}
}

// RaftAddr implements transport.Resolver. It returns the address of the proxy.
func (e proxyResolver) RaftAddr(nodeID string) (string, bool) {
	w, ends := e.network, [2]string{e.node, nodeID}
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.listeners[ends]
	if l == nil && !w.closed {
		var err error
		l, err = w.group.listen(w.t.Context(), "127.0.0.1:0")
		require.NoError(w.t, err)
		w.listeners[ends] = l
		w.wg.Go(func() { w.serve(l, ends) })
	}
	if l == nil {
		return "", false
	}
	return l.Addr().String(), true
}

func (w *proxyNetwork) serve(l net.Listener, ends [2]string) {
	for {
		from, err := l.Accept()
		if err != nil {
			return
		}
		addr, _ := w.group.RaftAddr(ends[1])
		to, err := w.group.dial(w.t.Context(), addr)
		if err != nil {
			_ = from.Close()
			continue
		}
		w.connect(from, to, ends)
	}
}

// connect copies bytes in both directions until one side closes its connection or is isolated.
func (w *proxyNetwork) connect(from, to net.Conn, ends [2]string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.isolated[ends[0]] || w.isolated[ends[1]] {
		_, _ = from.Close(), to.Close()
		return
	}
	w.conns[from], w.conns[to] = ends, ends
	for _, c := range [][2]net.Conn{{from, to}, {to, from}} {
		w.wg.Go(func() {
			_, _ = io.Copy(proxyConn{c[0], w, ends}, c[1])
			_, _ = from.Close(), to.Close()
			w.mu.Lock()
			defer w.mu.Unlock()
			delete(w.conns, c[1])
		})
	}
}
