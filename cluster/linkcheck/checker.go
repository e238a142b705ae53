package linkcheck

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// interval is the time between two rounds of probes, and retryInterval replaces it while a probe fails.
	interval      = 5 * time.Second
	retryInterval = time.Second
	// connectTimeout lets TCP repeat a lost handshake, and outlasts the queue of a saturated link.
	connectTimeout = 3 * time.Second
	// confirmations is the number of consecutive probes that must fail.
	confirmations = 3
)

// Gossip is the part of *gossip.Gossip that a Checker uses. Only RespondsToPing may block.
type Gossip interface {
	Member(nodeID string) (gossip.Member, bool)
	Fitness(nodeID string) fitness.State
	Arrivals(nodeID string) gossip.Arrivals
	RespondsToPing(ctx context.Context, nodeID string) bool
}

// Config configures a Checker. All fields are required unless noted otherwise.
type Config struct {
	NodeID string
	// Nodes returns the registered nodes, sorted by id. It must not block.
	Nodes  func() []*fsm.Node
	Gossip Gossip
	// Dial opens a TCP connection.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// HandshakeProblem is certs.Store.PeerProblem.
	HandshakeProblem func(addr string) string
	Logger           *slog.Logger
	// Registerer may be nil.
	Registerer prometheus.Registerer
}

// Checker probes the links of one node. It is safe for concurrent use.
type Checker struct {
	cfg Config

	mu    sync.Mutex
	links map[string]link // by the peer's id
}

// link is the result of the probes of one peer.
type link struct {
	// startedMs identifies the peer's process, and resolved is the IP address and port of its Raft listener.
	startedMs uint64
	resolved  string
	// failures counts the consecutive probes that have failed. kind and message describe the latest one.
	failures int
	kind     client.LinkFaultKind
	message  string
}

func (l link) isFaulty() bool { return l.failures >= confirmations }

// New returns a checker; Run starts it.
func New(cfg Config) *Checker {
	c := &Checker{cfg: cfg}
	if cfg.Registerer != nil {
		cfg.Registerer.MustRegister(collector{c})
	}
	return c
}

// Faults returns the faults of this node's links, sorted by peer. It does not block.
func (c *Checker) Faults() (faults []*streamhousev1.LinkFault) {
	links := c.snapshot()
	for _, n := range c.peers() {
		l := links[n.ID]
		if problem := c.cfg.HandshakeProblem(cmp.Or(l.resolved, n.RaftAddr)); problem != "" {
			faults = append(faults, &streamhousev1.LinkFault{NodeId: n.ID, Kind: string(client.LinkTLS), Message: problem})
		}
		if m, alive := c.cfg.Gossip.Member(n.ID); l.isFaulty() && alive && m.StartedMs == l.startedMs {
			faults = append(faults, &streamhousev1.LinkFault{NodeId: n.ID, Kind: string(l.kind), Message: l.message})
		}
	}
	return faults
}

func (c *Checker) peers() []*fsm.Node {
	return slices.DeleteFunc(slices.Clone(c.cfg.Nodes()), func(n *fsm.Node) bool { return n.ID == c.cfg.NodeID })
}

// snapshot returns the links as of the latest round. The map is never modified.
func (c *Checker) snapshot() map[string]link {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.links
}

// Run probes the links until ctx is done, and then returns nil.
func (c *Checker) Run(ctx context.Context) error {
	for wait := retryInterval; pause.For(ctx, pause.Aligned(wait)) == nil; {
		c.probeAll(ctx)
		wait = interval
		if slices.ContainsFunc(slices.Collect(maps.Values(c.snapshot())), func(l link) bool { return l.failures > 0 }) {
			wait = retryInterval
		}
	}
	return nil
}

func (c *Checker) probeAll(ctx context.Context) {
	peers, before := c.peers(), c.snapshot()
	results := make([]link, len(peers))
	var wg sync.WaitGroup
	for i, n := range peers {
		wg.Go(func() { results[i] = c.probe(ctx, n.ID, before[n.ID]) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return
	}
	links := make(map[string]link, len(peers))
	for i, n := range peers {
		links[n.ID] = results[i]
		if l := results[i]; l.failures == confirmations {
			c.cfg.Logger.Warn("link to a live node is faulty", "peer", n.ID, "kind", string(l.kind), "error", l.message)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links = links
}

// probe checks one link. TCP and UDP are each other's control: if both fail, the peer or the whole link is down, which
// gossip and the nodes' fitness report.
func (c *Checker) probe(ctx context.Context, nodeID string, before link) link {
	m, alive := c.cfg.Gossip.Member(nodeID)
	l := link{startedMs: m.StartedMs, resolved: before.resolved}
	if !alive || m.Leaving || m.Failed {
		return l
	}
	dialCtx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	conn, err := c.cfg.Dial(dialCtx, m.RaftAddr)
	if err == nil {
		l.resolved = conn.RemoteAddr().String()
		_ = conn.Close() // Nothing was written.
	}
	switch {
	case c.losesData(nodeID) || c.losesData(c.cfg.NodeID):
	case err == nil:
		l.kind, l.message = c.checkPackets(ctx, nodeID)
	case !errors.Is(err, syscall.EMFILE) && c.cfg.Gossip.RespondsToPing(ctx, nodeID): // The node reports its own limit.
		l.kind, l.message = client.LinkConnect, describeDialError(err)
	}
	if l.kind != "" {
		l.failures = 1
		if before.startedMs == l.startedMs && (before.kind == client.LinkConnect) == (l.kind == client.LinkConnect) {
			l.failures += before.failures
		}
	}
	return l
}

// losesData reports whether a node has announced a fault or a load that explains any failed probe.
func (c *Checker) losesData(nodeID string) bool {
	state := c.cfg.Gossip.Fitness(nodeID)
	return (state.Faults|state.Busy)&fitness.Of(fitness.Starved, fitness.Network, fitness.PeerUnreachable) != 0
}

// checkPackets returns "" if gossip packets arrive from a node. A packet counts however late it is, so that a saturated
// link is no fault.
func (c *Checker) checkPackets(ctx context.Context, nodeID string) (kind client.LinkFaultKind, message string) {
	switch arrivals := c.cfg.Gossip.Arrivals(nodeID); {
	case time.Since(arrivals.Accepted) < interval || c.cfg.Gossip.RespondsToPing(ctx, nodeID):
		return "", ""
	case arrivals.Rejected.After(arrivals.Accepted):
		return client.LinkGossipKey, "packets arrive, but no gossip key decrypts them"
	default:
		return client.LinkGossip, "TCP works, but no UDP packet arrives"
	}
}

// describeDialError omits the addresses, so that the text fits all links of a node.
func describeDialError(err error) string {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno.Error()
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return "the host name cannot be resolved"
	}
	return "they time out"
}
