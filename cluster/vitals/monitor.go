package vitals

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/storage/object"
)

// Config configures a Monitor. All fields are required unless noted otherwise, and no function may block.
type Config struct {
	NodeID    string
	Gossip    *gossip.Gossip
	Transport *transport.Transport
	// Replicas returns the node's running replicas, including that of the metadata group.
	Replicas func() []*replica.Replica
	// HasLeader reports whether the node knows a metadata leader, and OtherAddrs returns the Raft addresses of the other
	// registered nodes.
	HasLeader  func() bool
	OtherAddrs func() []string
	// RunFile is the path of the file that tells a crash from a graceful shutdown. See RecordShutdown.
	RunFile string
	// Lease is Raft's leader lease.
	Lease time.Duration
	// Bucket is the object store without retries, and StoreFailing is object.Monitor.Failing.
	Bucket       object.Bucket
	StoreFailing func() (failing bool, uploadBytes int64)
	// NewestObject returns the name of the last object with records that the cluster has uploaded, or "".
	NewestObject func() string
	// Process returns what the process has used, and Traffic counts the bytes of the node's connections.
	Process func() ProcessUsage
	Traffic *Traffic
	// Cordoned reports whether an operator keeps leaders off the node.
	Cordoned func() bool
	Logger   *slog.Logger
	// Events and Registerer may be nil.
	Events     *events.Log
	Registerer prometheus.Registerer
}

// Monitor assesses the node once in each fitness.Tick.
type Monitor struct {
	cfg      Config
	crashes  []time.Time
	isolated atomic.Bool
	metrics  *metrics

	mu          sync.Mutex
	startTimes  storedtime.Corrector[string] // guarded by mu; of the peers, by node id
	links       echoRounds                   // guarded by mu
	unreachable map[string]bool              // guarded by mu; by node id, as of the last round of echoes
	store       fitness.Figures              // guarded by mu; the last probe, for as long as the store is being probed
	readings    []reading                    // guarded by mu; those of the last loadTicks ticks, oldest first
}

// New records the node's start in Config.RunFile, and returns a monitor; Run starts it.
func New(cfg Config) *Monitor {
	crashes, err := recordStart(cfg.RunFile)
	if err != nil { // A node with a full disk must still start.
		cfg.Logger.Warn("failed to record the start; a crash may not delay the return of leaders", "error", err)
	}
	m := &Monitor{cfg: cfg, crashes: crashes}
	m.readings = []reading{m.read()}
	m.metrics = registerMetrics(m)
	return m
}

// Run measures and announces until ctx is done, then waits for its goroutines and returns nil.
func (m *Monitor) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { m.probeLinks(ctx) })
	wg.Go(func() { m.probeStore(ctx) })
	wg.Go(func() { m.probeIsolation(ctx) })
	assessor := fitness.NewAssessor(m.cfg.Lease, m.crashes)
	var last fitness.State
	for due := time.Now(); ctx.Err() == nil; {
		sample, peers := m.sample(time.Since(due))
		state := assessor.Assess(time.Now(), sample, peers)
		if err := m.cfg.Gossip.SetFitness(state); err != nil {
			m.cfg.Logger.Warn("failed to announce the node's fitness; retrying", "error", err)
		}
		m.report(last, state)
		last, due = state, time.Now().Add(pause.Aligned(fitness.Tick))
		_ = pause.For(ctx, time.Until(due)) // The loop condition checks ctx.
	}
	return nil
}

func (m *Monitor) sample(late time.Duration) (s fitness.Sample, peers []fitness.Peer) {
	s.RejectsWrites = m.cfg.Gossip.Self().RejectsWrites
	s.Figures.Observe(fitness.Pause, late)
	for _, r := range m.cfg.Replicas() {
		r.Sample(&s)
	}
	members, now := m.peers(), m.read()
	m.mu.Lock()
	defer m.mu.Unlock()
	s.Add(fitness.Sample{Figures: m.addReadingLocked(now), CPUCapacity: uint32(now.CPUs * float64(fitness.Tick.Milliseconds()))})
	s.Add(fitness.Sample{Figures: m.links.take()})
	s.Add(fitness.Sample{Figures: m.store})
	for _, p := range members {
		started := time.UnixMilli(m.startTimes.Correct(p.NodeID, int64(p.StartedMs)))
		peers = append(peers, fitness.Peer{State: p.Fitness(), Unreachable: m.unreachable[p.NodeID], Started: started})
	}
	m.startTimes.Sweep()
	return s, peers
}

// peers returns the other live nodes that assess themselves. Only they respond to echoes.
func (m *Monitor) peers() []gossip.Member {
	return slices.DeleteFunc(m.cfg.Gossip.Members(), func(p gossip.Member) bool {
		return p.NodeID == m.cfg.NodeID || p.Leaving || p.Failed || !p.Fitness().Known
	})
}

// anyNode reports whether a live node, which may be this one, has announced a matching state.
func (m *Monitor) anyNode(matches func(fitness.State) bool) bool {
	return slices.ContainsFunc(m.cfg.Gossip.Members(), func(p gossip.Member) bool { return matches(p.Fitness()) })
}

// report logs a change of the node's fitness. A full disk has its own lines and events.
func (m *Monitor) report(last, state fitness.State) {
	event := events.Event{Kind: events.KindNode, Node: m.cfg.NodeID}
	switch {
	case state.Faults&^last.Faults&^fitness.Of(fitness.WritesRejected) != 0:
		f := state.Figures
		m.cfg.Logger.Warn("node is unfit to lead", "causes", state.Faults.String(), "pause_ms", f[fitness.Pause],
			"disk_write_ms", f[fitness.DiskWrite], "echo_ms", f[fitness.BestLink], "commit_ms", f[fitness.Commit])
		event.Severity, event.Message = events.Error, fmt.Sprintf("Node %s is unfit to lead: %s.", m.cfg.NodeID, state.Faults.Description())
	case state.Phase == fitness.Waiting && last.Phase != fitness.Waiting:
		m.cfg.Logger.Info("node waits before it accepts leaderships again", "causes", state.RecoversFrom.String(), "relapses", state.Relapses)
		return
	case state.Phase == fitness.OnTrial && last.Phase != fitness.OnTrial:
		m.cfg.Logger.Info("node accepts leaderships again, one at a time")
		event.Message = fmt.Sprintf("Node %s accepts leaderships again, one at a time.", m.cfg.NodeID)
	default:
		return
	}
	m.cfg.Events.Record(event)
}
