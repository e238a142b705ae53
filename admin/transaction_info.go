package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Short names for the states of a transaction.
const (
	stateEmpty      = streamhousev1.TransactionState_TRANSACTION_STATE_EMPTY
	stateOpen       = streamhousev1.TransactionState_TRANSACTION_STATE_OPEN
	stateUndecided  = streamhousev1.TransactionState_TRANSACTION_STATE_UNDECIDED
	stateCommitting = streamhousev1.TransactionState_TRANSACTION_STATE_COMMITTING
	stateAborting   = streamhousev1.TransactionState_TRANSACTION_STATE_ABORTING
	stateCommitted  = streamhousev1.TransactionState_TRANSACTION_STATE_COMMITTED
	stateAborted    = streamhousev1.TransactionState_TRANSACTION_STATE_ABORTED
	stateUnknown    = streamhousev1.TransactionState_TRANSACTION_STATE_UNKNOWN
)

// transactionInfo describes a transactional id and its unfinished transactions. There can be several, because a
// producer may start a transaction while the markers of the previous one are in flight.
type transactionInfo struct {
	*streamhousev1.TransactionDescription
	// open means that the coordinator has an open transaction, which an operator can abort.
	open bool
}

// transactionFacts holds what the shards have reported about one transactional id.
type transactionFacts struct {
	// state is nil if the coordinator has not listed the id.
	state *txn.State
	parts []shard.ListedPart
}

// unfinishedTransaction is a transaction that is open, or whose outcome has not reached all participants.
type unfinishedTransaction struct {
	name         txn.Name
	state        streamhousev1.TransactionState
	startedMs    int64
	participants txn.Participants
	parts        []shard.ListedPart
}

func decidedState(d *txn.Decision, ifCommitted, ifAborted streamhousev1.TransactionState) streamhousev1.TransactionState {
	if d.Commit {
		return ifCommitted
	}
	return ifAborted
}

// unfinished returns the unfinished transactions, oldest first. untracked is the state of a transaction that only its
// participants know.
func (f *transactionFacts) unfinished(untracked streamhousev1.TransactionState) (all []unfinishedTransaction) {
	s := cmp.Or(f.state, new(txn.State))
	for i := range s.Undelivered {
		d := &s.Undelivered[i]
		state := decidedState(d, stateCommitting, stateAborting)
		all = append(all, unfinishedTransaction{name: d.Name, state: state, startedMs: d.TimeMs, participants: d.Participants})
	}
	if s.Open {
		all = append(all, unfinishedTransaction{name: s.Name, state: stateOpen, startedMs: s.StartedMs, participants: s.Participants})
	}
	for _, p := range f.parts {
		i := slices.IndexFunc(all, func(t unfinishedTransaction) bool { return t.name == p.Name })
		if i < 0 {
			state := untracked
			if s.Last.Cause != 0 && s.Last.Name == p.Name { // the participant responded before it got the marker
				state = decidedState(&s.Last, stateCommitting, stateAborting)
			}
			i, all = len(all), append(all, unfinishedTransaction{name: p.Name, state: state, startedMs: p.SinceMs})
		}
		all[i].startedMs, all[i].parts = min(all[i].startedMs, p.SinceMs), append(all[i].parts, p)
	}
	slices.SortStableFunc(all, func(a, b unfinishedTransaction) int {
		return cmp.Or(cmp.Compare(a.name.Producer.ID, b.name.Producer.ID), a.name.Compare(b.name))
	})
	return all
}

// describe combines the facts about an id. coordinators maps the shards that responded to their leaders.
func (f *transactionFacts) describe(id string, view *fsm.View, scope auth.Scope, coordinators map[uint32]string) transactionInfo {
	t := transactionInfo{TransactionDescription: &streamhousev1.TransactionDescription{TransactionalId: id, State: stateEmpty}}
	t.Shard, _ = view.GroupShard(txn.RoutingKey(id))
	untracked := stateUnknown
	if t.Coordinator = coordinators[t.Shard]; t.Coordinator != "" {
		untracked = stateUndecided
	}
	unfinished := f.unfinished(untracked)
	var producer txn.Producer
	if len(unfinished) > 0 {
		t.State, t.StartTimeMs, producer = unfinished[0].state, unfinished[0].startedMs, unfinished[len(unfinished)-1].name.Producer
	}
	if s := f.state; s != nil {
		t.open, producer, t.TimeoutMs = s.Open, s.Producer, s.TimeoutMs
		if s.Last.Cause != 0 {
			t.Last = &streamhousev1.TransactionEnd{Committed: s.Last.Commit, Cause: s.Last.Cause.String(), TimeMs: s.Last.TimeMs}
		}
		if len(unfinished) == 0 && s.Last.Cause != 0 {
			t.State = decidedState(&s.Last, stateCommitted, stateAborted)
		}
	}
	t.ProducerId, t.ProducerEpoch = producer.ID, int32(producer.Epoch)
	t.addParticipants(unfinished, view, scope)
	return t
}

// addParticipants lists each participant once: with its oldest open part if it has one, and otherwise with the newest
// transaction that includes it.
func (t *transactionInfo) addParticipants(unfinished []unfinishedTransaction, view *fsm.View, scope auth.Scope) {
	partitions, groups := make(map[uint64]*streamhousev1.TransactionPartitionDescription), make(map[string]*streamhousev1.TransactionGroupDescription)
	for _, u := range unfinished {
		for _, id := range u.participants.Partitions {
			partitions[id] = &streamhousev1.TransactionPartitionDescription{State: u.state}
		}
		for _, name := range u.participants.Groups {
			groups[name] = &streamhousev1.TransactionGroupDescription{Group: name, State: u.state}
		}
	}
	for _, u := range slices.Backward(unfinished) {
		for _, p := range u.parts {
			if p.Group != "" {
				groups[p.Group] = &streamhousev1.TransactionGroupDescription{Group: p.Group, State: u.state, Blocking: p.Blocking}
			} else {
				partitions[p.PartitionID] = &streamhousev1.TransactionPartitionDescription{State: u.state, Blocking: p.Blocking}
				if p.FirstOffset >= 0 {
					partitions[p.PartitionID].FirstOffset = new(p.FirstOffset)
				}
			}
		}
	}
	for id, p := range partitions {
		var ok bool
		if p.Topic, p.Partition, ok = view.PartitionName(id); ok && scope.Allows(access.Describe, access.Topic(p.Topic)) {
			t.Partitions = append(t.Partitions, p)
		}
	}
	slices.SortFunc(t.Partitions, func(a, b *streamhousev1.TransactionPartitionDescription) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if scope.Allows(access.Describe, access.Group(name)) {
			t.Groups = append(t.Groups, groups[name])
		}
	}
}
