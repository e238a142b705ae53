package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/streamhouse/streamhouse/internal/certs"
)

const (
	// streamTimeout limits the duration of one connection to a peer, and therefore how long Run takes to stop.
	streamTimeout = 2 * time.Second
	// maxProbeTimeout limits the wait for the response to a probe.
	maxProbeTimeout = 500 * time.Millisecond
	// pingAttempts is how many pings are sent before a node counts as unresponsive.
	pingAttempts = 3
)

// Gossip tracks the live nodes. Its methods are safe for concurrent use.
type Gossip struct {
	cfg   Config
	table *table
	list  *memberlist.Memberlist
	addr  string // this node's address according to memberlist

	announcing sync.WaitGroup // see broadcastSelf
	closeOnce  sync.Once
}

// New binds the gossip address and starts listening, but contacts no other node. The context applies only to DNS
// lookups. Call Close or Leave to stop the goroutines that New starts.
func New(ctx context.Context, cfg Config) (*Gossip, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	self := cfg.Self
	self.Fresh = self.ClusterID == ""
	t, err := newTable(self)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	mc, err := listConfig(ctx, &cfg, t)
	if err != nil {
		return nil, fmt.Errorf("gossip: %w", err)
	}
	if mc.Transport == nil {
		if mc.Transport, err = listen(mc); err != nil {
			return nil, fmt.Errorf("gossip on %s: %w", cfg.BindAddr, err)
		}
	}
	guarded := newGuard(mc.Transport, cfg.TLS, cfg.Logger, t.notePacket)
	mc.Transport = guarded
	list, err := memberlist.Create(mc)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("gossip on %s: %w", cfg.BindAddr, err), guarded.Shutdown())
	}
	g := &Gossip{cfg: cfg, table: t, list: list, addr: nodeAddr(list.LocalNode())}
	addr := cmp.Or(self.GossipAddr, g.addr)
	if host, port, _ := net.SplitHostPort(addr); port == "0" { // listConfig has validated the address.
		addr = net.JoinHostPort(host, strconv.Itoa(mc.AdvertisePort))
	}
	if addr != self.GossipAddr {
		if err := g.updateSelf(func(m *Member) { m.GossipAddr = addr }); err != nil {
			return nil, errors.Join(err, list.Shutdown())
		}
	}
	return g, nil
}

func listConfig(ctx context.Context, cfg *Config, t *table) (*memberlist.Config, error) {
	d := &delegate{t: t, self: cfg.Self.name(), log: cfg.Logger}
	mc := memberlist.DefaultLANConfig()
	mc.Name = d.self
	mc.Label = cfg.ClusterName
	mc.Logger = log.New(logWriter{cfg.Logger}, "", 0)
	mc.Delegate, mc.Events, mc.Alive, mc.Merge, mc.Conflict = d, d, d, d, d
	mc.Transport = cfg.Transport
	mc.UDPBufferSize -= certs.PacketOverhead
	mc.EnableCompression = false // It allocates 64 KiB for each probe of a few bytes. Compressed messages are still accepted.
	mc.TCPTimeout = streamTimeout
	mc.ProbeInterval = cfg.ProbeInterval
	mc.ProbeTimeout = min(cfg.ProbeInterval/2, maxProbeTimeout)
	// A failed node is detected after at most one round of probes plus the suspicion timeout of 3 probes.
	mc.SuspicionMult = 3
	mc.SuspicionMaxTimeoutMult = 3
	mc.PushPullInterval = 15 * cfg.ProbeInterval
	// A dead node may return at another address. checkMoved handles nodes that are not declared dead yet.
	mc.DeadNodeReclaimTime = time.Nanosecond
	mc.GossipToTheDeadTime = 30 * cfg.ProbeInterval

	ip, port, err := resolveOne(ctx, cfg.BindAddr)
	if err != nil {
		return nil, fmt.Errorf("bind address %q: %w", cfg.BindAddr, err)
	}
	mc.BindAddr, mc.BindPort = ip, port
	mc.AdvertiseAddr, mc.AdvertisePort = "", port
	if cfg.Self.GossipAddr != "" {
		mc.AdvertiseAddr, mc.AdvertisePort, err = resolveOne(ctx, cfg.Self.GossipAddr)
		if err != nil {
			return nil, fmt.Errorf("advertised gossip address %q: %w", cfg.Self.GossipAddr, err)
		}
	}
	return mc, nil
}

// resolveOne resolves a host:port to its first IP address, preferring IPv4. An empty host means all interfaces.
func resolveOne(ctx context.Context, addr string) (ip string, port int, err error) {
	host, p, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, err
	}
	n, err := strconv.ParseUint(p, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("invalid port %q; must be a number from 0 to 65535", p)
	}
	if host == "" {
		return "0.0.0.0", int(n), nil
	}
	ips, err := lookupIP(ctx, host)
	if err != nil {
		return "", 0, err
	}
	first := max(slices.IndexFunc(ips, func(ip net.IP) bool { return ip.To4() != nil }), 0)
	return ips[first].String(), int(n), nil
}

// lookupIP returns the IP addresses of a host, which may itself be an IP address.
func lookupIP(ctx context.Context, host string) ([]net.IP, error) {
	if ip := net.ParseIP(host); ip != nil {
		return []net.IP{ip}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, streamTimeout)
	defer cancel()
	return net.DefaultResolver.LookupIP(ctx, "ip", host)
}

// Members returns the live nodes of this cluster and all fresh nodes, including this node, sorted by id. After a crash,
// a node may appear twice for a few seconds, with its old and its new incarnation.
func (g *Gossip) Members() []Member { return g.table.alive() }

// Member returns the live node with this id. If there are two incarnations, it returns the newer one.
func (g *Gossip) Member(nodeID string) (Member, bool) { return g.table.member(nodeID) }

// IncarnationAlive reports whether this exact incarnation of a node is alive.
func (g *Gossip) IncarnationAlive(nodeID, incarnation string) bool {
	return slices.ContainsFunc(g.table.alive(), func(m Member) bool { return m.NodeID == nodeID && m.Incarnation == incarnation })
}

// Changed returns a channel that is closed at the next change of Members, other than of the figures in their fitness.
func (g *Gossip) Changed() <-chan struct{} { return g.table.watch() }

// Self returns this node as the others see it.
func (g *Gossip) Self() Member { return g.table.selfMember() }

// Addr returns this node's advertised gossip address.
func (g *Gossip) Addr() string { return g.table.selfMember().GossipAddr }

// SetClusterID sets and broadcasts the id of this node's cluster.
func (g *Gossip) SetClusterID(id string) error {
	return g.updateSelf(func(m *Member) { m.ClusterID, m.Fresh = id, id == "" })
}

// SetRegistered broadcasts that this node has registered with its cluster.
func (g *Gossip) SetRegistered() error {
	return g.updateSelf(func(m *Member) { m.Registered = true })
}

// SetRejectsWrites broadcasts whether this node's disk or log is full. It does nothing if that has not changed.
func (g *Gossip) SetRejectsWrites(rejects bool) error {
	return g.updateSelf(func(m *Member) { m.RejectsWrites = rejects })
}

// SetLeaving broadcasts that this node is shutting down and must not become a leader.
func (g *Gossip) SetLeaving() error { return g.updateSelf(func(m *Member) { m.Leaving = true }) }

// SetFailed broadcasts that this node is stopping because of a fatal error.
func (g *Gossip) SetFailed() error { return g.updateSelf(func(m *Member) { m.Failed = true }) }

func (g *Gossip) updateSelf(f func(*Member)) error {
	changed, err := g.table.updateSelf(f)
	if err != nil || !changed {
		return err
	}
	g.broadcastSelf()
	return nil
}

// broadcastSelf queues this node's metadata and pings the other nodes, because memberlist attaches its pending broadcasts
// to every ping. An update that waited for the next round of gossip could be lost in two ways:
//
//   - A fast shutdown can end before that round, and the other nodes could then not tell it from a crash.
//   - memberlist reuses the ids in its queue, so a relayed message of the same length can overwrite an unsent update. All
//     nodes announce their fitness at the same time, so the same node would lose its update in every tick.
//
// The pings make a loss unlikely, but not impossible, and count towards memberlist's limit of retransmissions. The periodic
// exchange of the full state repairs any loss.
func (g *Gossip) broadcastSelf() {
	_ = g.list.UpdateNode(time.Nanosecond) // Zero would mean no timeout. The update stays queued after the timeout.
	for _, e := range g.table.entries() {
		if addr, err := netip.ParseAddrPort(e.addr); err == nil {
			g.announcing.Go(func() { _, _ = g.list.Ping(e.name(), net.UDPAddrFromAddrPort(addr)) }) // Only the broadcast matters.
		}
	}
}

// Leave broadcasts that this node is leaving, waits up to timeout for the broadcast, and closes gossip.
func (g *Gossip) Leave(timeout time.Duration) error {
	var err error
	g.closeOnce.Do(func() {
		if e := g.list.Leave(timeout); e != nil {
			g.cfg.Logger.Debug("failed to broadcast that this node is leaving", "error", e)
		}
		g.announcing.Wait()
		err = g.list.Shutdown()
	})
	return err
}

// Close closes gossip without notifying the other nodes, which will declare this node dead. It is idempotent.
func (g *Gossip) Close() error {
	var err error
	g.closeOnce.Do(func() {
		g.announcing.Wait()
		err = g.list.Shutdown()
	})
	return err
}
