package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// HoldTimeout is how long a request waits for the markers of an earlier transaction before it fails with ErrConcurrent.
// Kafka fails such a request immediately, and its clients then spend most of their time in a backoff.
const HoldTimeout = 5 * time.Second

// Log is the part of a shard that the coordinator uses. It must be safe for concurrent use.
type Log interface {
	hosted.Log[*Registry]
	// Propose appends a command to the log and waits until this replica has applied it.
	Propose(ctx context.Context, c *Command) (Outcome, error)
	// Deliver returns once all participants have applied the marker. It fails only if ctx is done.
	Deliver(ctx context.Context, m Marker) error
}

// Coordinator runs on a shard's leader and coordinates the transactional ids in the slots of that shard. It is safe for
// concurrent use.
type Coordinator struct {
	log Log
	cfg Config
	// connections applies to the transactional ids that the shard coordinates, and offsetConnections to those that
	// commit offsets to its consumer groups. Like pins, they outlast a term, because client connections do.
	connections, offsetConnections connections
	pins                           pins
	// term is nil unless this replica is the leader.
	term atomic.Pointer[term]
}

var _ hosted.Leader = (*Coordinator)(nil)

// NewCoordinator returns a coordinator for the transactional ids of a log.
func NewCoordinator(log Log, cfg Config) *Coordinator {
	cfg.IDRetention = cmp.Or(cfg.IDRetention, DefaultIDRetention)
	return &Coordinator{log: log, cfg: cfg, pins: pins{counts: make(map[string]int)}}
}

func (c *Coordinator) ready() (*term, error) {
	if err := c.log.Ready(); err != nil {
		return nil, err
	}
	if t := c.term.Load(); t != nil {
		return t, nil
	}
	return nil, ErrNotReady
}

// get returns the state of a transactional id. It fails unless the shard holds the id in the same applied state, so an
// id that has moved never looks unknown.
func (c *Coordinator) get(t *term, id string) (s State, exists bool, err error) {
	key := RoutingKey(id)
	var custody slots.Custody
	c.log.Read(func(r *Registry) {
		s, exists = r.Get(id)
		custody = r.Slots.Of(key)
	})
	if err := c.follow(t, key, custody); err != nil {
		return State{}, false, err
	}
	return s, exists, nil
}

// Do executes a command from a client or from another node. Every command is safe to retry.
func (c *Coordinator) Do(ctx context.Context, cmd Command) (Result, error) {
	return c.DoWith(ctx, cmd, c.log.Propose)
}

// DoWith is like Do, but appends the command with propose, which may add writes and offsets to its entry.
func (c *Coordinator) DoWith(ctx context.Context, cmd Command, propose func(context.Context, *Command) (Outcome, error)) (Result, error) {
	if err := cmd.check(); err != nil {
		return Result{}, err
	}
	t, err := c.ready()
	if err != nil {
		return Result{}, err
	}
	s, exists, err := c.get(t, cmd.ID)
	if err != nil {
		return Result{}, err
	}
	if err := c.bind(&cmd, &s); err != nil {
		return Result{}, err
	}
	result := Result{Name: s.Name}
	switch {
	case cmd.Op == OpExpect:
		if exists {
			c.connections.noteLookup(cmd.ID)
		}
		return Result{}, nil
	case cmd.Op == OpInit && !exists:
		result, err = c.initNew(ctx, t, &cmd, propose)
	case cmd.Op == OpResolve && s.tracks(cmd.Name):
		return Result{}, nil // leaving a part open is always safe, so this response needs no entry
	case !exists && (cmd.Op == OpVerify || cmd.Op == OpEnlist):
		err = ErrUnknownProducer
	case cmd.Op == OpVerify:
		err = s.verify(&cmd)
	case cmd.Op != OpEnlist || s.verify(&cmd) != nil:
		result, err = c.execute(ctx, t, &cmd, &s, propose)
	}
	if err != nil {
		return Result{}, err
	}
	c.pins.move(cmd.Pin, cmd.ID)
	switch cmd.Op {
	case OpInit:
		c.connections.takeOver(cmd.ID, result.Producer, cmd.Origin)
		err = c.hold(ctx, t, cmd.ID, func(*Decision) bool { return true })
	case OpEnlist, OpVerify:
		// A batch does not say to which transaction of its epoch it belongs, so it would join the previous part if
		// that were still open.
		err = c.hold(ctx, t, cmd.ID, func(d *Decision) bool { return d.Name != result.Name && d.overlaps(cmd.Participants) })
	default:
	}
	return result, err
}

// bind sets the number of the transaction to which a client's command refers, and applies the connection rule. s must
// have been read before the call. If the rule admits the request, then the client had not moved on when s was read, so
// the command cannot affect a later transaction however long it takes to reach the log.
func (c *Coordinator) bind(cmd *Command, s *State) error {
	if cmd.Op == OpResolve || cmd.Op == OpAbort {
		return nil
	}
	cmd.Number = AnyNumber
	if cmd.Op != OpEnlist && cmd.Op != OpEnd || !s.owns(cmd.Producer) {
		return nil
	}
	cmd.Number = s.Number
	if cmd.Op == OpEnd && !cmd.BumpEpoch && !s.Open && s.Number > 0 {
		cmd.Number-- // the request repeats the one that ended the last transaction
	}
	return c.admit(s, cmd.Origin)
}

// admit applies the connection rule to a request from the producer that owns s.
//
// KafkaJS cannot continue after a disconnect, so a connection in doubt is closed only if its client is known to retry,
// or if the request looks delayed. A live client finds a new coordinator by looking it up, and keeps its connection open
// while it waits for the response. A client that has abandoned the connection has closed it, and supersedes it right
// after its lookup. The first transaction of an epoch needs no lookup, because no request can belong to an earlier one.
func (c *Coordinator) admit(s *State, o Origin) error {
	key := RoutingKey(s.ID)
	err := c.connections.admit(s.Ref, key, o, false)
	if errors.Is(err, errConnectionInDoubt) && o.StaysOpen != nil && (s.Number == 0 || c.connections.expects(s.ID)) && o.StaysOpen() {
		return c.connections.admit(s.Ref, key, o, true)
	}
	return err
}

// execute logs a command and starts to deliver the decision that it makes.
func (c *Coordinator) execute(ctx context.Context, t *term, cmd *Command, s *State, propose func(context.Context, *Command) (Outcome, error)) (Result, error) {
	if starts := cmd.Op == OpCommit && cmd.Commit || cmd.Op == OpEnlist && !s.Open; starts && len(s.Undelivered) >= maxUndelivered && s.owns(cmd.Producer) {
		oldest := s.Undelivered[0].Name
		if err := c.hold(ctx, t, cmd.ID, func(d *Decision) bool { return d.Name == oldest }); err != nil {
			return Result{}, err
		}
	}
	cmd.Delivered = t.delivered(s)
	o, err := propose(ctx, cmd)
	if err != nil {
		return Result{}, err
	}
	if o.Decision != nil {
		c.decided(t, o.Decision)
	}
	return o.Result, o.Rejection
}

// decided starts to deliver a decision that this leader has made.
func (c *Coordinator) decided(t *term, d *Decision) {
	if d.Cause != CauseClient {
		c.cfg.Logger.Info("aborted a transaction", "transactional_id", d.ID, "producer_id", d.Producer.ID, "epoch", d.Producer.Epoch, "cause", d.Cause.String())
	}
	s, _, _ := c.get(t, d.ID) // if the id is moving, the shard that holds it next delivers the decision
	for i := range s.Undelivered {
		c.deliver(t, &s.Undelivered[i])
	}
}

// hold waits until the selected decisions of an id are delivered, but at most for HoldTimeout.
func (c *Coordinator) hold(ctx context.Context, t *term, id string, selected func(*Decision) bool) error {
	s, _, err := c.get(t, id)
	if len(s.Undelivered) == 0 {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, HoldTimeout, ErrConcurrent)
	defer cancel()
	return c.await(ctx, t, []State{s}, selected)
}

func (c *Coordinator) await(ctx context.Context, t *term, states []State, selected func(*Decision) bool) error {
	for i := range states {
		for j := range states[i].Undelivered {
			d := &states[i].Undelivered[j]
			if !selected(d) {
				continue
			}
			select {
			case <-c.deliver(t, d):
			case <-t.ended:
				return ErrNotReady
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// AwaitDeliveries waits until the decisions that were made before the call have reached their participants. If id is
// not empty, it waits only for the decisions of that transactional id. Otherwise it fails while a slot is arriving,
// whose decisions are unknown. It cannot know about the slots that have left, so the caller must check for moves.
func (c *Coordinator) AwaitDeliveries(ctx context.Context, id string) error {
	t, err := c.ready()
	if err != nil {
		return err
	}
	var states []State
	if id == "" {
		c.log.Read(func(r *Registry) {
			if states = r.Active(); new(r.Slots.Table()).In(slots.Arriving) != (slots.Set{}) {
				err = ErrNotReady
			}
		})
	} else {
		states = make([]State, 1)
		states[0], _, err = c.get(t, id)
	}
	if err != nil {
		return err
	}
	return c.await(ctx, t, states, func(*Decision) bool { return true })
}

// AdmitOffsets applies the connection rule to a transactional offset commit for a consumer group of this shard. The
// caller must get the name of the transaction from its coordinator before the call, for the reason given at bind.
func (c *Coordinator) AdmitOffsets(ref Ref, group string, o Origin) error {
	t, err := c.ready()
	if err != nil {
		return err
	}
	var custody slots.Custody
	c.log.Read(func(r *Registry) { custody = r.Slots.Of(group) })
	if err := c.follow(t, group, custody); err != nil {
		return err
	}
	return c.offsetConnections.admit(ref, group, o, false)
}

// Describe returns the state of a transactional id. Its Undelivered field omits the decisions that have been delivered
// but are not forgotten yet.
func (c *Coordinator) Describe(id string) (State, error) {
	t, err := c.ready()
	if err != nil {
		return State{}, err
	}
	s, ok, err := c.get(t, id)
	if err != nil {
		return State{}, err
	}
	if !ok {
		return State{}, ErrNotFound
	}
	s.forget(t.delivered(&s))
	return s, nil
}

// List is like Describe, but returns all transactional ids, sorted. If activeOnly is set, it returns only those with an
// open transaction or undelivered markers.
func (c *Coordinator) List(activeOnly bool) (states []State, err error) {
	t, err := c.ready()
	if err != nil {
		return nil, err
	}
	c.log.Read(func(r *Registry) {
		if activeOnly {
			states = r.Active()
		} else {
			states = r.Select(func(*State) bool { return true })
		}
	})
	for i := range states {
		states[i].forget(t.delivered(&states[i]))
	}
	states = slices.DeleteFunc(states, func(s State) bool { return activeOnly && !s.active() })
	slices.SortFunc(states, func(a, b State) int { return strings.Compare(a.ID, b.ID) })
	return states, nil
}
