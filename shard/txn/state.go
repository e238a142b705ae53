package txn

import "slices"

// Cause says why a transaction ended. The numbers are written to snapshots, so they must never change.
type Cause int32

const (
	// CauseClient means that the producer committed or aborted the transaction.
	CauseClient Cause = 1
	// CauseFenced means that the transactional id was initialized again.
	CauseFenced Cause = 2
	// CauseTimeout means that the transaction exceeded its timeout.
	CauseTimeout Cause = 3
	// CauseOperator means that an operator aborted the transaction.
	CauseOperator Cause = 4
	// CauseOrphan means that a shard reported a part of a native transaction whose decision never arrived.
	CauseOrphan Cause = 5
)

// Decision is the logged outcome of a transaction.
type Decision struct {
	// Marker lists the participants that may not have received it.
	Marker
	Cause  Cause
	TimeMs int64
	// Next is the producer with which the client continues. A repeated request gets this producer and not the current
	// one, which may belong to a newer instance of the client.
	Next Producer
}

// State is the replicated state of one transactional id. Its slices are never modified, so a copy stays valid.
type State struct {
	// Ref is the open transaction, or the next one.
	Ref
	// Previous is the producer that may still recover with OpInit, or NoProducer. It is the predecessor of the current
	// producer, unless that one was fenced.
	Previous  Producer
	TimeoutMs int32
	// UsedMs is the time of the last command from the client.
	UsedMs int64
	// Open is set while a transaction is open. Participants and StartedMs describe that transaction.
	Open         bool
	Participants Participants
	StartedMs    int64
	// Undelivered lists the decisions whose markers may not have reached all participants, oldest first.
	Undelivered []Decision
	// Last is the newest decision, without its participants. Its Cause is 0 if there is none.
	Last Decision
}

// maxUndelivered limits State.Undelivered. A transaction starts only if there is room for its decision, so ending one
// never has to wait.
const maxUndelivered = 2

// active reports whether the coordinator has work left for the id.
func (s *State) active() bool { return s.Open || len(s.Undelivered) > 0 }

// participantBytes returns the size of the participants of the open and undelivered transactions.
func (s *State) participantBytes() int {
	n := s.Participants.sizeBytes()
	for i := range s.Undelivered {
		n += s.Undelivered[i].sizeBytes()
	}
	return n
}

// tracks reports whether the coordinator will send a marker for the transaction n.
func (s *State) tracks(n Name) bool {
	return s.Open && s.Name == n || slices.ContainsFunc(s.Undelivered, func(d Decision) bool { return d.Name == n })
}

// owns reports whether p is the producer that may use the id now.
func (s *State) owns(p Producer) bool { return p == s.Producer && p.Epoch <= lastEpoch }

// staleError returns the error for a producer that does not own the id.
func (s *State) staleError(p Producer) error {
	timedOut := p == s.Last.Producer && (s.Last.Cause == CauseTimeout || s.Last.Cause == CauseOrphan)
	switch {
	case timedOut && p == s.Previous:
		return ErrTimedOut
	case p.ID == s.Producer.ID, p.ID >= 0 && p.ID == s.Previous.ID, s.Last.Cause != 0 && p.ID == s.Last.Producer.ID:
		return ErrFenced
	default:
		return ErrUnknownProducer
	}
}

// nextEpoch returns the name with which a client continues after the current epoch.
func (s *State) nextEpoch(newProducerID int64) Name {
	if s.Producer.Epoch >= lastEpoch {
		return Name{Producer: Producer{ID: newProducerID}}
	}
	return s.fencingEpoch(s.Producer.Epoch)
}

// fencingEpoch returns a name that fences the given epoch. It may be above lastEpoch, so that no client can use it.
func (s *State) fencingEpoch(epoch int16) Name {
	return Name{Producer: Producer{ID: s.Producer.ID, Epoch: min(epoch, lastEpoch) + 1}}
}

// advance makes next the current name. If the epoch changes, the current producer becomes the previous one.
func (s *State) advance(next Name) {
	if next.Producer != s.Producer {
		s.Previous = s.Producer
	}
	s.Name = next
}

// decide ends the current transaction, continues with next, and returns the decision.
func (s *State) decide(timeMs int64, commit bool, cause Cause, next Name) *Decision {
	d := Decision{Marker: Marker{Ref: s.Ref, Commit: commit}, Cause: cause, TimeMs: timeMs, Next: next.Producer}
	s.Last = d
	if d.Participants = s.Participants; d.Len() > 0 {
		s.Undelivered = append(slices.Clip(s.Undelivered), d)
	}
	s.Open, s.Participants, s.StartedMs = false, Participants{}, 0
	s.advance(next)
	return &d
}

// forget removes decisions from Undelivered.
func (s *State) forget(delivered []Name) {
	var rest []Decision
	for _, d := range s.Undelivered {
		if !slices.Contains(delivered, d.Name) {
			rest = append(rest, d)
		}
	}
	s.Undelivered = rest
}

// String returns the word for the cause in logs and in the API.
func (c Cause) String() string {
	switch c {
	case CauseClient:
		return "client"
	case CauseFenced:
		return "fenced"
	case CauseTimeout:
		return "timeout"
	case CauseOperator:
		return "operator"
	case CauseOrphan:
		return "orphan"
	default:
		return "unknown"
	}
}
