package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// TransactionState is the state of a transaction, as an operator sees it.
type TransactionState string

// The states of a transaction.
const (
	// TransactionEmpty means that the transactional id has not run a transaction yet.
	TransactionEmpty TransactionState = "empty"
	// TransactionOpen means that the producer has not ended the transaction.
	TransactionOpen TransactionState = "open"
	// TransactionUndecided means that a shard has a part that the coordinator does not track. It belongs to a native
	// transaction whose commit has not arrived.
	TransactionUndecided TransactionState = "undecided"
	// TransactionCommitting and TransactionAborting mean that the outcome is decided, but markers are undelivered.
	TransactionCommitting TransactionState = "committing"
	TransactionAborting   TransactionState = "aborting"
	// TransactionCommitted and TransactionAborted are the outcome of an idle id's last transaction.
	TransactionCommitted TransactionState = "committed"
	TransactionAborted   TransactionState = "aborted"
	// TransactionUnknown means that a shard has an open part, and that its coordinator did not respond.
	TransactionUnknown TransactionState = "unknown"
)

// TransactionInfo describes a transactional id and its unfinished transactions. There can be several, because a
// producer may start a transaction while the markers of the previous one are in flight.
type TransactionInfo struct {
	ID string
	// State and StartedMs describe the oldest unfinished transaction. If there is none, StartedMs is 0.
	State     TransactionState
	StartedMs int64
	// Open means that the coordinator has an open transaction, which an operator can abort.
	Open     bool
	Producer txn.Producer
	// TimeoutMs is 0 if it is unknown.
	TimeoutMs int32
	Shard     uint32
	// Coordinator is empty if the shard's leader did not respond.
	Coordinator string
	// Partitions and Groups are sorted by name, and omit what the caller may not describe.
	Partitions []TransactionPartitionInfo
	Groups     []TransactionGroupInfo
	// Last is the newest decision. Its Cause is 0 if there is none or it is unknown.
	Last txn.Decision
}

// TransactionPartitionInfo describes a partition of an unfinished transaction.
type TransactionPartitionInfo struct {
	Topic     string
	Partition int32
	State     TransactionState
	// FirstOffset is -1 if the partition has no open part, or if its leader did not respond.
	FirstOffset int64
	// Blocking means that FirstOffset is the partition's last stable offset.
	Blocking bool
}

// TransactionGroupInfo describes a consumer group of an unfinished transaction.
type TransactionGroupInfo struct {
	Group string
	State TransactionState
	// Blocking means that the group has offsets that await the outcome.
	Blocking bool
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
	state        TransactionState
	startedMs    int64
	participants txn.Participants
	parts        []shard.ListedPart
}

func decidedState(d *txn.Decision, ifCommitted, ifAborted TransactionState) TransactionState {
	if d.Commit {
		return ifCommitted
	}
	return ifAborted
}

// unfinished returns the unfinished transactions, oldest first. untracked is the state of a transaction that only its
// participants know.
func (f *transactionFacts) unfinished(untracked TransactionState) (all []unfinishedTransaction) {
	s := cmp.Or(f.state, new(txn.State))
	for i := range s.Undelivered {
		d := &s.Undelivered[i]
		state := decidedState(d, TransactionCommitting, TransactionAborting)
		all = append(all, unfinishedTransaction{name: d.Name, state: state, startedMs: d.TimeMs, participants: d.Participants})
	}
	if s.Open {
		all = append(all, unfinishedTransaction{name: s.Name, state: TransactionOpen, startedMs: s.StartedMs, participants: s.Participants})
	}
	for _, p := range f.parts {
		i := slices.IndexFunc(all, func(t unfinishedTransaction) bool { return t.name == p.Name })
		if i < 0 {
			state := untracked
			if s.Last.Cause != 0 && s.Last.Name == p.Name { // the participant responded before it got the marker
				state = decidedState(&s.Last, TransactionCommitting, TransactionAborting)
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
func (f *transactionFacts) describe(id string, view *fsm.View, scope auth.Scope, coordinators map[uint32]string) TransactionInfo {
	t := TransactionInfo{ID: id, State: TransactionEmpty}
	t.Shard, _ = view.GroupShard(txn.RoutingKey(id))
	untracked := TransactionUnknown
	if t.Coordinator = coordinators[t.Shard]; t.Coordinator != "" {
		untracked = TransactionUndecided
	}
	unfinished := f.unfinished(untracked)
	if len(unfinished) > 0 {
		t.State, t.StartedMs, t.Producer = unfinished[0].state, unfinished[0].startedMs, unfinished[len(unfinished)-1].name.Producer
	}
	if s := f.state; s != nil {
		t.Open, t.Producer, t.TimeoutMs, t.Last = s.Open, s.Producer, s.TimeoutMs, s.Last
		if len(unfinished) == 0 && s.Last.Cause != 0 {
			t.State = decidedState(&s.Last, TransactionCommitted, TransactionAborted)
		}
	}
	t.addParticipants(unfinished, view, scope)
	return t
}

// addParticipants lists each participant once: with its oldest open part if it has one, and otherwise with the newest
// transaction that includes it.
func (t *TransactionInfo) addParticipants(unfinished []unfinishedTransaction, view *fsm.View, scope auth.Scope) {
	partitions, groups := make(map[uint64]TransactionPartitionInfo), make(map[string]TransactionGroupInfo)
	for _, u := range unfinished {
		for _, id := range u.participants.Partitions {
			partitions[id] = TransactionPartitionInfo{State: u.state, FirstOffset: -1}
		}
		for _, name := range u.participants.Groups {
			groups[name] = TransactionGroupInfo{Group: name, State: u.state}
		}
	}
	for _, u := range slices.Backward(unfinished) {
		for _, p := range u.parts {
			if p.Group != "" {
				groups[p.Group] = TransactionGroupInfo{Group: p.Group, State: u.state, Blocking: p.Blocking}
			} else {
				partitions[p.PartitionID] = TransactionPartitionInfo{State: u.state, FirstOffset: p.FirstOffset, Blocking: p.Blocking}
			}
		}
	}
	for id, p := range partitions {
		var ok bool
		if p.Topic, p.Partition, ok = view.PartitionName(id); ok && scope.Allows(access.Describe, access.Topic(p.Topic)) {
			t.Partitions = append(t.Partitions, p)
		}
	}
	slices.SortFunc(t.Partitions, func(a, b TransactionPartitionInfo) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		if scope.Allows(access.Describe, access.Group(name)) {
			t.Groups = append(t.Groups, groups[name])
		}
	}
}
