package txn

import (
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

const (
	// MaxIDs limits the total Weight of the transactional ids that a shard coordinates.
	MaxIDs = 100_000
	// MaxParticipants limits the partitions and consumer groups of one transaction.
	MaxParticipants = 10_000
	// maxGroups limits the groups among them, because a group name can be long.
	maxGroups = 100
	// maxParticipantBytes limits the participants of all open and undelivered transactions that a shard coordinates.
	maxParticipantBytes = 64 << 20
)

// Registry is the replicated state of the transactional ids that a shard coordinates. It depends only on the applied
// commands. It is not safe for concurrent use.
type Registry struct {
	// Slots says which transactional ids the shard holds. The shard must not apply commands to the others.
	Slots slots.Source

	ids map[string]*State
	// active holds the ids that have an open transaction or undelivered markers.
	active map[string]*State
	// participantBytes is the total of State.participantBytes.
	participantBytes int
	// weight is the total Weight of the ids.
	weight int
	// fencedBelow is above the id of every producer that an evicted transactional id may have fenced.
	fencedBelow int64
}

var _ hosted.Machine = (*Registry)(nil)

// NewRegistry returns a registry without transactional ids.
func NewRegistry() *Registry {
	return &Registry{ids: make(map[string]*State), active: make(map[string]*State)}
}

// Len returns the number of transactional ids.
func (r *Registry) Len() int { return len(r.ids) }

// Weight returns the total weight of the transactional ids, which MaxIDs limits.
func (r *Registry) Weight() int { return r.weight }

func (r *Registry) add(s *State) {
	r.ids[s.ID] = s
	r.weight += Weight(s.ID)
	r.index(s, 0)
}

func (r *Registry) remove(s *State) {
	r.weight -= Weight(s.ID)
	r.participantBytes -= s.participantBytes()
	delete(r.ids, s.ID)
	delete(r.active, s.ID)
}

// Drop implements hosted.Machine. A transaction keeps its deleted participants, and the delivery of its marker skips them.
func (r *Registry) Drop(map[uint64]bool) {}

// Get returns the state of a transactional id.
func (r *Registry) Get(id string) (State, bool) {
	if s := r.ids[id]; s != nil {
		return *s, true
	}
	return State{}, false
}

// Active returns the ids that have an open transaction or undelivered markers, in no particular order.
func (r *Registry) Active() []State {
	states := make([]State, 0, len(r.active))
	for _, s := range r.active {
		states = append(states, *s)
	}
	return states
}

// Select returns the ids for which keep returns true, in no particular order.
func (r *Registry) Select(keep func(*State) bool) (states []State) {
	for _, s := range r.ids {
		if keep(s) {
			states = append(states, *s)
		}
	}
	return states
}

// Outcome is the effect of applying a command.
type Outcome struct {
	Result
	// Decision is set if the command ended a transaction.
	Decision *Decision
	// Evicted is set if an OpEvict deleted the id.
	Evicted bool
	// Rejection is the error for the client, or nil.
	Rejection error
}

// Apply applies a command. timeMs is the time of its entry.
//
// For an OpCommit that is about to commit, Apply calls prepare, which stores the writes and offsets of the same entry.
// If prepare fails, the transaction is aborted instead.
func (r *Registry) Apply(timeMs int64, c *Command, prepare func() error) Outcome {
	s := r.ids[c.ID]
	if s == nil {
		return r.applyToUnknown(timeMs, c)
	}
	defer r.index(s, s.participantBytes())
	s.forget(c.Delivered)
	var o Outcome
	switch c.Op {
	case OpInit:
		o = s.init(timeMs, c)
	case OpEnlist:
		if r.participantBytes >= maxParticipantBytes && s.owns(c.Producer) {
			return Outcome{Rejection: ErrCoordinatorFull}
		}
		o = s.enlist(timeMs, c)
	case OpEnd:
		o = s.end(timeMs, c)
	case OpCommit:
		o = s.commit(timeMs, c, prepare)
	case OpAbort:
		return s.abort(timeMs, c)
	case OpResolve:
		return s.resolve(timeMs, c.Name)
	case OpTimeOut:
		if s.Open && s.Name == c.Name {
			o.Decision = s.decide(timeMs, false, CauseTimeout, s.fencingEpoch(s.Producer.Epoch))
		}
		return o
	case OpExpire:
		if !s.active() && s.UsedMs == c.UsedMs {
			r.remove(s)
		}
		return o
	case OpEvict:
		if o.Evicted = !s.active() && s.UsedMs == c.UsedMs; o.Evicted {
			r.evict(s)
		}
		return o
	case OpVerify, OpForget, OpExpect:
		return o
	}
	if o.Rejection == nil {
		s.UsedMs = timeMs
	}
	return o
}

func (r *Registry) applyToUnknown(timeMs int64, c *Command) Outcome {
	switch c.Op {
	case OpInit:
		if r.mayBeFenced(c) {
			return Outcome{Rejection: ErrFenced}
		}
		if r.weight+Weight(c.ID) > MaxIDs {
			return Outcome{Rejection: ErrTooManyIDs}
		}
		name := Name{Producer: Producer{ID: c.NewProducerID}}
		r.add(&State{Ref: Ref{ID: c.ID, Name: name}, Previous: c.Producer, TimeoutMs: c.TimeoutMs, UsedMs: timeMs})
		return Outcome{Result: Result{Name: name}}
	case OpResolve:
		return Outcome{Result: Result{Orphan: true}}
	case OpAbort:
		return Outcome{Rejection: ErrNotFound}
	default:
		return Outcome{Rejection: ErrUnknownProducer}
	}
}

// index updates the registry after s has changed. bytesBefore is the earlier value of s.participantBytes.
func (r *Registry) index(s *State, bytesBefore int) {
	r.participantBytes += s.participantBytes() - bytesBefore
	if s.active() {
		r.active[s.ID] = s
	} else {
		delete(r.active, s.ID)
	}
}

// Delivered records that the participants of m have received the newest decision of its id.
func (r *Registry) Delivered(m *Marker) {
	s := r.ids[m.ID]
	last := len(s.Undelivered) - 1
	if last < 0 || s.Undelivered[last].Name != m.Name {
		return
	}
	defer r.index(s, s.participantBytes())
	s.Undelivered = slices.Clone(s.Undelivered)
	d := &s.Undelivered[last]
	if d.Participants = d.Without(m.Participants); d.Len() == 0 {
		s.forget([]Name{m.Name})
	}
}

// Predict returns the marker that a command will probably lead to, so that the command's entry can include the markers
// for the coordinator's own shard. It returns false if the command is not expected to end a transaction.
func (r *Registry) Predict(c *Command) (Marker, bool) {
	s := r.ids[c.ID]
	if s == nil {
		return Marker{}, false
	}
	switch c.Op {
	case OpCommit:
		return Marker{Ref: s.Ref, Commit: c.Commit, Participants: c.Participants}, s.owns(c.Producer)
	case OpEnd, OpTimeOut:
		return Marker{Ref: s.Ref, Commit: c.Commit, Participants: s.Participants}, s.Open && c.names(s.Name)
	case OpInit, OpAbort:
		return Marker{Ref: s.Ref, Participants: s.Participants}, s.Open
	default:
		return Marker{}, false
	}
}

func (s *State) init(timeMs int64, c *Command) (o Outcome) {
	switch {
	case c.Producer == NoProducer, c.Producer == s.Producer:
	case c.Producer != s.Previous:
		return Outcome{Rejection: ErrFenced}
	case s.Producer.Epoch <= lastEpoch:
		// The epoch was already raised, by an earlier attempt of this request or by the end of a transaction.
		return Outcome{Result: Result{Name: Name{Producer: s.Producer}}}
	}
	next := s.nextEpoch(c.NewProducerID)
	if s.Open {
		o.Decision = s.decide(timeMs, false, CauseFenced, next)
	}
	s.Name, s.Previous, s.TimeoutMs = next, c.Producer, c.TimeoutMs
	o.Name = next
	return o
}

func (s *State) enlist(timeMs int64, c *Command) Outcome {
	all := s.Participants.Union(c.Participants)
	switch {
	case !s.owns(c.Producer):
		return Outcome{Rejection: s.staleError(c.Producer)}
	case !c.names(s.Name):
		return Outcome{Rejection: ErrConcurrent} // the transaction ended while the request was on its way to the log
	case !s.Open && len(s.Undelivered) >= maxUndelivered:
		return Outcome{Rejection: ErrConcurrent}
	}
	if err := checkSize(all); err != nil {
		return Outcome{Rejection: err}
	}
	if !s.Open {
		s.Open, s.StartedMs = true, timeMs
	}
	s.Participants = all
	return Outcome{Result: Result{Name: s.Name}}
}

// verify returns nil if the open transaction belongs to the command's producer and includes its participants.
func (s *State) verify(c *Command) error {
	switch {
	case !s.owns(c.Producer):
		return s.staleError(c.Producer)
	case !s.Open || !s.Participants.contains(c.Participants):
		return ErrNotEnlisted
	default:
		return nil
	}
}

func (s *State) end(timeMs int64, c *Command) Outcome {
	// In the second protocol version, a client cannot know whether a failed write opened the transaction, so it may
	// abort one that is empty (KAFKA-18401).
	if s.owns(c.Producer) && c.names(s.Name) && (s.Open || c.BumpEpoch && !c.Commit) {
		next := Name{Producer: s.Producer, Number: s.Number + 1}
		if c.BumpEpoch {
			next = s.nextEpoch(c.NewProducerID)
		} else if next.Number < 0 { // the numbers are used up, so the client must start a new epoch
			next = s.fencingEpoch(s.Producer.Epoch)
		}
		return Outcome{Result: Result{Name: next}, Decision: s.decide(timeMs, c.Commit, CauseClient, next)}
	}
	repeated := s.Last.Cause == CauseClient && c.names(s.Last.Name) && (!c.BumpEpoch || !s.owns(c.Producer))
	switch {
	case repeated && s.Last.Commit == c.Commit:
		// The protocol version may differ from that of the first request, because Flink resumes a commit in version 1.
		return Outcome{Result: Result{Name: Name{Producer: s.Last.Next}}}
	case repeated && (c.Producer == s.Producer || c.Producer == s.Previous):
		return Outcome{Rejection: ErrOtherOutcome}
	case s.owns(c.Producer):
		return Outcome{Rejection: ErrNotOpen}
	case c.BumpEpoch && !c.Commit && c.Producer == s.Previous && s.Last.Cause == CauseTimeout && c.names(s.Last.Name):
		// The client aborts a transaction that has timed out, and continues with the epoch that fenced it.
		if s.Producer.Epoch > lastEpoch {
			s.Name = s.nextEpoch(c.NewProducerID)
		}
		return Outcome{Result: Result{Name: Name{Producer: s.Producer}}}
	default:
		return Outcome{Rejection: s.staleError(c.Producer)}
	}
}

func (s *State) commit(timeMs int64, c *Command, prepare func() error) Outcome {
	decided := s.Last.Cause != 0 && s.Last.Name == Name{Producer: c.Producer}
	switch {
	case s.owns(c.Producer) && (s.Open || s.Number > 0):
		return Outcome{Rejection: ErrKafkaEpoch}
	case decided && s.Last.Commit:
		return Outcome{Result: Result{Name: Name{Producer: s.Last.Next}}}
	case decided && s.Last.Cause == CauseClient:
		return Outcome{Rejection: ErrAborted}
	case !s.owns(c.Producer):
		return Outcome{Rejection: s.staleError(c.Producer)}
	case c.Commit && len(s.Undelivered) >= maxUndelivered:
		return Outcome{Rejection: ErrConcurrent}
	}
	rejection := ErrAborted
	if c.Commit {
		rejection = abortedBy(prepare())
	}
	if len(s.Undelivered) < maxUndelivered { // otherwise the participants abort their parts when they report them
		s.Participants = c.Participants
	}
	next := s.nextEpoch(c.NewProducerID)
	return Outcome{Result: Result{Name: next}, Decision: s.decide(timeMs, rejection == nil, CauseClient, next), Rejection: rejection}
}

// abortedBy returns the error for a transaction that was aborted because of err, or nil if err is nil. The metadata key
// "cause" holds the reason of err.
func abortedBy(err error) error {
	if err == nil {
		return nil
	}
	cause := reason.Of(err)
	return reason.New(reason.TransactionAborted, "the transaction was aborted: %s", cause.Message).With("cause", cause.Reason.String())
}

func (s *State) abort(timeMs int64, c *Command) Outcome {
	switch {
	case !s.Open && s.Last.Cause == CauseOperator && (c.Producer == NoProducer && s.Last.Next == s.Producer || c.Producer == s.Last.Producer):
		return Outcome{} // a repeated request
	case !s.Open && len(s.Undelivered) > 0 && s.Undelivered[len(s.Undelivered)-1].Commit:
		return Outcome{Rejection: ErrOtherOutcome}
	case !s.Open:
		return Outcome{Rejection: ErrNotOpen}
	case c.Producer != NoProducer && c.Producer != s.Producer:
		return Outcome{Rejection: s.staleError(c.Producer)}
	case c.Producer != NoProducer && !c.names(s.Name):
		return Outcome{Rejection: ErrConcurrent} // the named transaction is decided, and its marker is on its way
	}
	d := s.decide(timeMs, false, CauseOperator, s.fencingEpoch(s.Producer.Epoch))
	s.Previous = NoProducer
	return Outcome{Decision: d}
}

// resolve decides the fate of a reported part. The coordinator forgets a commit only after all of its markers are
// delivered, so a part that it does not track was never committed. If the transaction could still be decided, resolve
// raises the epoch first, because it must not commit without this part.
func (s *State) resolve(timeMs int64, n Name) Outcome {
	if s.tracks(n) {
		return Outcome{}
	}
	o := Outcome{Result: Result{Orphan: true}}
	if n.Producer.ID == s.Producer.ID && n.Compare(s.Name) >= 0 && s.Producer.Epoch <= lastEpoch {
		o.Decision = s.decide(timeMs, false, CauseOrphan, s.fencingEpoch(n.Producer.Epoch))
	}
	return o
}
