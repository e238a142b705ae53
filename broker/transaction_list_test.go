package broker

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/shard"
	"github.com/streamhouse/streamhouse/broker/txn"
)

func TestUnfinishedTransactionsAreOrderedAndNamed(t *testing.T) {
	ref := func(epoch int16) txn.Ref {
		return txn.Ref{ID: "a", Name: txn.Name{Producer: txn.Producer{ID: 7, Epoch: epoch}}}
	}
	part := func(epoch int16, sinceMs int64) shard.ListedPart {
		return shard.ListedPart{Part: shard.Part{Ref: ref(epoch), PartitionID: 1, SinceMs: sinceMs}}
	}
	commit := txn.Decision{Marker: txn.Marker{Ref: ref(1), Commit: true}, Cause: txn.CauseClient, TimeMs: 50}
	type summary struct {
		state     TransactionState
		startedMs int64
	}
	for name, c := range map[string]struct {
		facts transactionFacts
		want  []summary
	}{
		"an idle id": {facts: transactionFacts{state: &txn.State{Ref: ref(2), Last: commit}}},
		"an undelivered commit is as old as its first part": {
			transactionFacts{&txn.State{Ref: ref(2), Open: true, StartedMs: 60, Undelivered: []txn.Decision{commit}}, []shard.ListedPart{part(2, 70), part(1, 10)}},
			[]summary{{TransactionCommitting, 10}, {TransactionOpen, 60}},
		},
		"a native transaction before its commit": {
			transactionFacts{nil, []shard.ListedPart{part(3, 20), part(3, 15)}}, []summary{{TransactionUndecided, 15}},
		},
		"a participant responded before the marker arrived": {
			transactionFacts{&txn.State{Ref: ref(2), Last: commit}, []shard.ListedPart{part(1, 10)}}, []summary{{TransactionCommitting, 10}},
		},
	} {
		var got []summary
		for _, u := range c.facts.unfinished(TransactionUndecided) {
			got = append(got, summary{u.state, u.startedMs})
		}
		require.Equal(t, c.want, got, name)
	}
}
