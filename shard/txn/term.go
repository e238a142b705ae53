package txn

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/shard/slots"
)

const (
	// tickInterval is how often the leader checks for timeouts and for decisions to deliver or forget.
	tickInterval = 500 * time.Millisecond
	// expiryInterval is the longest time between two checks for idle transactional ids.
	expiryInterval = time.Minute
	// failoverGrace is how long a new leader keeps a transaction open, so that its client can find the new leader.
	failoverGrace = 5 * time.Second
	// generatedIDRetention replaces Config.IDRetention for generated ids, because every start of a client generates one.
	generatedIDRetention = time.Hour
	// maintenanceTimeout limits the commands of one tick, and maxConcurrentCommands limits how many are in flight.
	maintenanceTimeout    = 10 * time.Second
	maxConcurrentCommands = 100
)

// term is the state that a coordinator keeps in memory while it is the leader.
type term struct {
	tracker slots.Tracker
	// evicting is a semaphore that admits one round of evictions at a time.
	evicting chan struct{}
	// ended is closed when the term ends.
	ended <-chan struct{}
	// spawn runs a function in the background, unless the term has ended. The caller must hold mu.
	spawn func(func(context.Context))

	mu sync.Mutex
	// deliveries has a channel for each decision that is being delivered or is not forgotten yet. The channel is closed
	// when all participants have applied the marker.
	deliveries map[Ref]chan struct{}

	// deadlines holds the time at which each open transaction times out. Only the goroutine of run uses it.
	deadlines map[Ref]time.Time
	// useTimes corrects the times at which the idle ids were last used. Only the goroutine of run uses it.
	useTimes storedtime.Corrector[string]
}

// Lead implements hosted.Leader.
func (c *Coordinator) Lead(ctx context.Context) (run func()) {
	var workers sync.WaitGroup
	now := time.Now()
	c.connections.startTerm(now)
	c.offsetConnections.startTerm(now)
	t := &term{
		evicting: make(chan struct{}, 1), ended: ctx.Done(),
		deliveries: make(map[Ref]chan struct{}), deadlines: make(map[Ref]time.Time),
	}
	t.tracker.Update(c.slotTable, func(*slots.Set) {}) // the start of the term covers earlier arrivals
	t.spawn = func(f func(context.Context)) {
		if ctx.Err() == nil {
			workers.Go(func() { f(ctx) })
		}
	}
	for _, s := range c.active() {
		if s.Open {
			t.deadlines[s.Ref] = inheritedDeadline(&s, now)
		}
	}
	c.term.Store(t)
	return func() {
		c.run(ctx, t)
		c.term.Store(nil)
		t.mu.Lock()
		t.spawn = func(func(context.Context)) {}
		t.mu.Unlock()
		workers.Wait()
	}
}

// remaining returns the time until an open transaction times out. It is limited to the timeout, because StartedMs may
// come from a clock that is ahead of this one. Deadlines are then kept on the monotonic clock.
func remaining(s *State, now time.Time) time.Duration {
	timeout := time.Duration(s.TimeoutMs) * time.Millisecond
	return min(timeout, timeout-clustertime.At(now).Sub(time.UnixMilli(s.StartedMs)))
}

// inheritedDeadline returns the deadline of a transaction that was opened under an earlier leader. The grace period
// ends at most failoverGrace after the timeout, so frequent leader changes cannot keep a transaction open.
func inheritedDeadline(s *State, now time.Time) time.Time {
	left := remaining(s, now)
	return now.Add(max(left, min(failoverGrace, left+failoverGrace)))
}

// firstDeadline returns the deadline of a transaction that the term has not seen before. One that has arrived from
// another shard gets the same grace period as an inherited one.
func (c *Coordinator) firstDeadline(s *State, now time.Time) time.Time {
	if time.UnixMilli(s.StartedMs).Before(clustertime.At(c.connections.arrival(RoutingKey(s.ID)))) {
		return inheritedDeadline(s, now)
	}
	return now.Add(remaining(s, now))
}

// active returns the ids with work left that the shard holds. They are sorted, so that a simulation is repeatable.
func (c *Coordinator) active() (states []State) {
	c.log.Read(func(r *Registry) {
		states = slices.DeleteFunc(r.Active(), func(s State) bool { return !r.holds(s.ID) })
	})
	slices.SortFunc(states, func(a, b State) int { return strings.Compare(a.ID, b.ID) })
	return states
}

func (c *Coordinator) run(ctx context.Context, t *term) {
	lastExpiry := time.Now()
	for {
		now := time.Now()
		commands := c.dueCommands(t, now)
		if now.Sub(lastExpiry) >= min(expiryInterval, c.cfg.IDRetention) {
			commands, lastExpiry = append(commands, c.expiryCommands(t, now)...), now
		}
		c.proposeAll(ctx, t, commands)
		c.evictIdle(ctx, t)
		select {
		case <-ctx.Done():
			return
		case <-time.After(pause.Aligned(tickInterval)):
		}
	}
}

// dueCommands starts the deliveries that are not running, and returns the commands for transactions that have timed out
// and for decisions that can be forgotten. A delivery is not running if an earlier leader made the decision, or if the
// request that made it stopped waiting.
func (c *Coordinator) dueCommands(t *term, now time.Time) (commands []Command) {
	finished := t.finishedDeliveries() // before the state is read, so that it includes no decision that is newer
	deadlines := make(map[Ref]time.Time)
	states := c.active()
	c.noteArrivals(t)
	for _, s := range states {
		for i := range s.Undelivered {
			c.deliver(t, &s.Undelivered[i])
			delete(finished, s.Undelivered[i].Ref)
		}
		cmd := Command{Op: OpForget, Ref: s.Ref, Delivered: t.delivered(&s)}
		if s.Open {
			deadline, ok := t.deadlines[s.Ref]
			if !ok {
				deadline = c.firstDeadline(&s, now)
			}
			if deadlines[s.Ref] = deadline; !now.Before(deadline) {
				cmd.Op = OpTimeOut
			}
		}
		if cmd.Op == OpTimeOut || len(cmd.Delivered) > 0 {
			commands = append(commands, cmd)
		}
	}
	t.deadlines = deadlines
	t.mu.Lock()
	defer t.mu.Unlock()
	for ref := range finished {
		delete(t.deliveries, ref)
	}
	return commands
}

func (c *Coordinator) expiryCommands(t *term, now time.Time) (commands []Command) {
	t.useTimes.Sweep()
	var idle []State
	c.log.Read(func(r *Registry) {
		idle = r.Select(func(s *State) bool {
			retention := c.cfg.IDRetention
			if _, generated := GroupOf(s.ID); generated {
				retention = generatedIDRetention
			}
			return !s.active() && r.holds(s.ID) && clustertime.At(now).Sub(time.UnixMilli(t.useTimes.Correct(s.ID, s.UsedMs))) > retention
		})
	})
	for i := range idle {
		commands = append(commands, Command{Op: OpExpire, Ref: idle[i].Ref, UsedMs: idle[i].UsedMs})
	}
	return commands
}

// proposeAll logs the coordinator's own commands, and returns the number of ids that they evicted. A command that fails
// is due again at a later tick.
func (c *Coordinator) proposeAll(ctx context.Context, t *term, commands []Command) int {
	if len(commands) == 0 {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, maintenanceTimeout)
	defer cancel()
	var evicted atomic.Int64
	var proposals errgroup.Group
	proposals.SetLimit(maxConcurrentCommands)
	for i := range commands {
		proposals.Go(func() error {
			o, err := c.log.Propose(ctx, &commands[i])
			if o.Decision != nil {
				c.decided(t, o.Decision)
			}
			if o.Evicted {
				evicted.Add(1)
			}
			return err
		})
	}
	if err := proposals.Wait(); err != nil && c.log.Ready() == nil && c.term.Load() == t && ctx.Err() == nil {
		c.cfg.Logger.Warn("failed to log the timeout or completion of a transaction; retrying", "error", err)
	}
	return int(evicted.Load())
}

// deliver starts to deliver a decision, unless this term already has. The returned channel is closed when all
// participants have applied the marker.
func (c *Coordinator) deliver(t *term, d *Decision) <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	done, ok := t.deliveries[d.Ref]
	if !ok {
		done = make(chan struct{})
		t.deliveries[d.Ref] = done
		marker := d.Marker
		t.spawn(func(ctx context.Context) {
			if c.log.Deliver(ctx, marker) == nil {
				close(done)
			}
		})
	}
	return done
}

// delivered returns the decisions in s.Undelivered whose delivery has finished.
func (t *term) delivered(s *State) (names []Name) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range s.Undelivered {
		if d := &s.Undelivered[i]; isClosed(t.deliveries[d.Ref]) {
			names = append(names, d.Name)
		}
	}
	return names
}

func (t *term) finishedDeliveries() map[Ref]bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	finished := make(map[Ref]bool)
	for ref, done := range t.deliveries {
		if isClosed(done) {
			finished[ref] = true
		}
	}
	return finished
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
