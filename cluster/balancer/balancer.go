package balancer

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// Balancer samples the traffic of its node, and balances the cluster while that node leads the metadata group. It is
// safe for concurrent use.
type Balancer struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics
	period  time.Duration           // of the samples
	history atomic.Pointer[history] // written only by Run
}

// New returns a Balancer. It starts no goroutines.
func New(cfg Config) (*Balancer, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	b := &Balancer{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "balancer"),
		metrics: newMetrics(cfg.Registerer), period: samplePeriod(cfg.Interval),
	}
	b.history.Store(new(history))
	return b, nil
}

// Run samples and balances until ctx is done, and then returns nil.
func (b *Balancer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { b.cfg.Meter.run(ctx, b.period, b.cfg.Metadata.View) })
	ticker := time.NewTicker(b.period)
	defer ticker.Stop()
	lastCheck := time.Now()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		h := b.currentHistory()
		switch {
		case !b.cfg.Metadata.IsLeader():
			h.streaks, h.terms, lastCheck = nil, nil, time.Now()
			b.metrics.imbalance.Set(0)
		case time.Since(lastCheck) >= b.cfg.Interval-b.period/2:
			h = b.balance(ctx, h)
			lastCheck = time.Now()
		}
		b.history.Store(&h)
	}
}

func (b *Balancer) currentHistory() history {
	return b.history.Load().withMoves(b.cfg.Metadata.View(), time.Now())
}

// window returns the period to measure: limit, or less so that the period starts after the last move. The margin gives
// the other nodes time to learn of that move.
func (b *Balancer) window(h history, limit time.Duration) time.Duration {
	if settled := time.Since(h.settledAt) - b.period; settled >= 2*b.period {
		return min(limit, settled)
	}
	return limit
}

// balance runs one check and executes its steps. It returns the history for the next check.
func (b *Balancer) balance(ctx context.Context, h history) history {
	report, actions, h := check(b.observe(ctx, b.window(h, b.cfg.Interval)), h, b.cfg.Interval)
	b.history.Store(new(h))
	b.metrics.imbalance.Set(report.Imbalance)
	b.log.Debug("checked the balance", "imbalance", report.Imbalance, "steps", len(actions), "waiting_for", report.WaitingFor)
	if !b.executeAll(ctx, actions) {
		h.streaks = nil // The next attempt must wait for the required checks again.
	}
	return h.withMoves(b.cfg.Metadata.View(), time.Now())
}

// Report returns the recent load and the plan for it. The report comes from the metadata leader, which knows how long
// an imbalance has lasted. If the leader does not respond or runs an older release, this node collects the load itself.
func (b *Balancer) Report(ctx context.Context) (*Report, error) {
	leader, ok := b.cfg.Metadata.Leader()
	if ok && leader != b.cfg.NodeID && b.cfg.Alive(leader) {
		if r, err := b.queryReport(ctx, leader); err == nil {
			return r, nil
		}
	}
	r := b.localReport(ctx)
	if !ok && r.WaitingFor == "" {
		r.WaitingFor = "the metadata group to elect a leader"
	}
	return r, ctx.Err()
}

func (b *Balancer) queryReport(ctx context.Context, nodeID string) (*Report, error) {
	client, err := b.cfg.Peers.Client(nodeID)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*queryTimeout)
	defer cancel()
	res, err := client.GetBalancePlan(ctx, &nodev1.GetBalancePlanRequest{})
	return ReportFromProto(res.GetBalance()), err
}

func (b *Balancer) localReport(ctx context.Context) *Report {
	h := b.currentHistory()
	return preview(b.observe(ctx, b.window(h, max(4*b.period, time.Second))), h, b.cfg.Interval)
}

// GetBalancePlan serves the RPC of the same name.
func (b *Balancer) GetBalancePlan(ctx context.Context) *nodev1.GetBalancePlanResponse {
	return &nodev1.GetBalancePlanResponse{Balance: b.localReport(ctx).Proto()}
}

// GetLoad serves the RPC of the same name. The response covers every shard for which this node has counted traffic.
func (b *Balancer) GetLoad(req *nodev1.GetLoadRequest) *nodev1.GetLoadResponse {
	window := time.Duration(min(req.GetWindowMs(), (maxSamples*b.period).Milliseconds())) * time.Millisecond
	m := b.cfg.Meter.measure(time.Now().Add(-window))
	node := NodeLoad{NodeID: b.cfg.NodeID, Reported: true}
	node.DiskBytes, node.DiskFreeBytes = b.cfg.Disk()
	for _, s := range m.shards {
		node.Traffic = node.Traffic.plus(s.Traffic)
	}
	return &nodev1.GetLoadResponse{Node: node.proto(), Shards: convert(m.shards, ShardLoad.proto), WindowMs: m.window.Milliseconds(), MetadataIndex: m.index}
}
