package timesync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// refreshInterval is how often the monitor compares the clocks while a majority agrees.
	refreshInterval = time.Minute
	// retryInterval is how often the monitor checks for a jump, and compares the clocks while no majority agrees.
	retryInterval = time.Second
)

// Peers provides RPC clients for the other nodes. *peer.Pool implements it. It must be safe for concurrent use.
type Peers interface {
	// Client returns a client for the node, or an error if its address is unknown. It does not block.
	Client(nodeID string) (nodev1.NodeServiceClient, error)
}

// Config configures a Monitor. All fields are required.
type Config struct {
	NodeID string
	// View returns the metadata that this node has applied. It must not block.
	View   func() *fsm.View
	Peers  Peers
	Logger *slog.Logger
}

// Monitor compares the node's clock with the others. It is safe for concurrent use.
type Monitor struct {
	cfg Config
	// steps is clustertime.Steps. Tests replace it, because they cannot set the system clock.
	steps func(time.Time) time.Duration

	mu         sync.Mutex
	jumps      jumpWatch              // guarded by mu
	correction clustertime.Correction // guarded by mu
	agreedAt   time.Time              // guarded by mu; when other nodes last confirmed the correction
}

// New returns a monitor; Run starts it. The methods that check the clock do not need Run.
func New(cfg Config) *Monitor {
	steps := clustertime.Steps(time.Now())
	return &Monitor{cfg: cfg, steps: clustertime.Steps, jumps: jumpWatch{steps: steps, highest: steps}}
}

// Run keeps the correction of package clustertime up to date until ctx is done, and then returns nil.
func (m *Monitor) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if _, fresh := m.state(); !fresh {
			m.measure(ctx)
		}
		_ = pause.For(ctx, pause.Aligned(retryInterval)) // The loop condition checks ctx.
	}
	return nil
}

// Await compares the clocks unless the majority's time is known. A new leader calls it before it stores any time, since
// its voters may have started only after Run's last attempt. It returns within a second, even without a majority.
func (m *Monitor) Await(ctx context.Context) {
	if known, _ := m.state(); !known {
		m.measure(ctx)
	}
}

// state reports whether the majority's time is known, and whether a majority has also confirmed it recently. After a
// jump of the system clock, neither is the case.
func (m *Monitor) state() (known, fresh bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, c := time.Now(), m.correction
	known = c.Known && (m.steps(now)-c.Steps).Abs() <= clustertime.Tolerance
	return known, known && !c.Unconfirmed && now.Sub(m.agreedAt) < refreshInterval
}

// measure compares the clocks and sets the correction.
func (m *Monitor) measure(ctx context.Context) {
	steps := m.steps(time.Now())
	s := m.compare(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if ctx.Err() != nil || (m.steps(now)-steps).Abs() > clustertime.Tolerance { // The offsets may be from before the jump.
		return
	}
	jumped, c := m.jumps.jumped(now, steps), m.correction
	offset, agreed := s.majority()
	switch {
	case s.nodes == 1:
		c = clustertime.Correction{Steps: steps, Doubtful: jumped}
		if lead := m.jumps.highest - steps; lead > clustertime.Tolerance { // The clock may have been right before it was set back.
			c.Unconfirmed, c.Lead = true, lead
		}
	case agreed:
		c, m.agreedAt = clustertime.Correction{Known: true, Offset: offset, Steps: steps}, now
	default: // The time of an earlier majority is still the best guess.
		c.Offset, c.Steps = c.Offset-(steps-c.Steps), steps
		c.Unconfirmed, c.Lead, c.Doubtful = true, 0, jumped || s.dissenters() > 0
		if lead := slices.Max(s.offsets); lead > clustertime.Tolerance {
			c.Lead = lead
		}
	}
	m.report(m.correction, c)
	m.correction = c
	clustertime.Set(c)
}

// report logs the start and the end of a disagreement.
func (m *Monitor) report(last, c clustertime.Correction) {
	differs := func(c clustertime.Correction) bool { return c.Known && c.Offset.Abs() > clustertime.Tolerance }
	switch {
	case c.Doubtful && !last.Doubtful:
		m.cfg.Logger.Warn("this node's clock may be wrong, and no majority tells the time; committed offsets do not expire")
	case differs(c) && !differs(last):
		m.cfg.Logger.Warn("this node's clock differs from the majority's; using the majority's time", "clock_error", (-c.Offset).String())
	case !c.Doubtful && !differs(c) && (last.Doubtful || differs(last)):
		m.cfg.Logger.Info("this node's clock is trusted again")
	}
}

// Jumped reports whether the system clock has jumped within the last hour, and how far it has moved since startup.
func (m *Monitor) Jumped() (moved time.Duration, jumped bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	jumped = m.jumps.jumped(now, m.steps(now))
	return m.jumps.steps, jumped
}

// Differs queries the other nodes, and reports whether most of those that respond disagree with the system clock.
// Unlike Jumped, it detects a clock that has been wrong since startup. It also returns true while the node uses another
// time than its clock's, because the majority that told that time may have been wrong.
func (m *Monitor) Differs(ctx context.Context) bool {
	if now := time.Now(); !clustertime.At(now).Equal(now) {
		return true
	}
	s := m.compare(ctx)
	if offset, agreed := s.majority(); agreed {
		return offset.Abs() > clustertime.Tolerance
	}
	return 2*s.dissenters() > len(s.offsets)-1
}

// Check returns an error if this node must not decide about the deletion of records. It queries the other nodes.
func (m *Monitor) Check(ctx context.Context) error {
	if moved, jumped := m.Jumped(); jumped {
		return fmt.Errorf("this node's clock jumped within the last hour, and has moved by %s", moved)
	}
	if m.Differs(ctx) {
		return errors.New("this node's clock differs from the clocks of most other nodes")
	}
	return nil
}
