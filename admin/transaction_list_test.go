package admin

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/txn"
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
		state     streamhousev1.TransactionState
		startedMs int64
	}
	for name, c := range map[string]struct {
		facts transactionFacts
		want  []summary
	}{
		"an idle id": {facts: transactionFacts{state: &txn.State{Ref: ref(2), Last: commit}}},
		"an undelivered commit is as old as its first part": {
			transactionFacts{&txn.State{Ref: ref(2), Open: true, StartedMs: 60, Undelivered: []txn.Decision{commit}}, []shard.ListedPart{part(2, 70), part(1, 10)}},
			[]summary{{stateCommitting, 10}, {stateOpen, 60}},
		},
		"a native transaction before its commit": {
			transactionFacts{nil, []shard.ListedPart{part(3, 20), part(3, 15)}}, []summary{{stateUndecided, 15}},
		},
		"a participant responded before the marker arrived": {
			transactionFacts{&txn.State{Ref: ref(2), Last: commit}, []shard.ListedPart{part(1, 10)}}, []summary{{stateCommitting, 10}},
		},
	} {
		var got []summary
		for _, u := range c.facts.unfinished(stateUndecided) {
			got = append(got, summary{u.state, u.startedMs})
		}
		require.Equal(t, c.want, got, name)
	}
}

// Every shard ends its pages at other ids, and the parts of an id are not in its coordinator's shard.
func TestListCombinesThePagesOfAllShards(t *testing.T) {
	f := newFixture(t)
	topic := f.Meta.CreateTopic(t, "orders", 1, nil)
	view := f.Meta.View()
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		ids := make([]string, random.IntN(30))
		for i := range ids {
			ids[i] = fmt.Sprintf("id-%02d", i)
		}
		pageSizes := []int{1 + random.IntN(7), 1 + random.IntN(7)}
		query := func(_ context.Context, number uint32, q shard.TransactionQuery) (page shard.TransactionPage, _ string, _ error) {
			rest := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return id <= q.After })
			if n := pageSizes[number]; n < len(rest) {
				rest, page.Through = rest[:n], rest[n-1]
			}
			for _, id := range rest {
				if coordinator, _ := view.GroupShard(id); coordinator == number {
					page.States = append(page.States, txn.State{Ref: txn.Ref{ID: id}, Open: true, StartedMs: 1})
				} else {
					page.Parts = append(page.Parts, shard.ListedPart{Part: shard.Part{Ref: txn.Ref{ID: id}, PartitionID: topic.PartitionIDs[0], SinceMs: 2}})
				}
			}
			return page, "n1", nil
		}
		got, filter := []string{}, &streamhousev1.ListTransactionsRequest{Limit: int32(1 + random.IntN(10))}
		for more := true; more; more = filter.After != "" {
			list, err := (&transactionSurvey{view: view, scope: f.auth.Scope(t.Context()), query: query}).list(t.Context(), filter)
			require.NoError(t, err)
			require.LessOrEqual(t, len(list.Transactions), int(filter.Limit))
			for _, info := range list.Transactions {
				require.Equal(t, stateOpen, info.State, "seed %d", seed)
				require.Len(t, info.Partitions, 1, "seed %d", seed)
				got = append(got, info.TransactionalId)
			}
			filter.After = list.NextAfter
		}
		require.Equal(t, ids, got, "seed %d", seed)
	}
}

func TestPageOfLargeTransactionsEndsEarly(t *testing.T) {
	var list transactionPage
	for i := 0; list.NextAfter == ""; i++ {
		list.add(&streamhousev1.TransactionDescription{TransactionalId: fmt.Sprint(i), Partitions: make([]*streamhousev1.TransactionPartitionDescription, txn.MaxParticipants)}, maxTransactionLimit)
	}
	require.Len(t, list.Transactions, 4)
	require.Equal(t, "3", list.NextAfter)
}

func TestShardThatRetiresDuringAListingIsNotUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newScalingFixture(t, 12)
		f.Meta.MustApply(t, &metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 2}}})
		f.Meta.MustApply(t, fsm.ShardStateCommand(2, fsm.ShardDraining, 0))
		_, _, err := f.shardTransactions(t.Context(), 2, shard.TransactionQuery{})
		require.Error(t, err)
		f.Meta.MustApply(t, fsm.ShardStateCommand(2, fsm.ShardRetired, 1))
		_, _, err = f.shardTransactions(t.Context(), 2, shard.TransactionQuery{})
		require.NoError(t, err)
	})
}

func TestPartitionsOfATransactionAreSorted(t *testing.T) {
	f := newFixture(t)
	ids := slices.Concat(f.Meta.CreateTopic(t, "b", 2, nil).PartitionIDs, f.Meta.CreateTopic(t, "a", 2, nil).PartitionIDs)
	facts := transactionFacts{state: &txn.State{Open: true, Participants: txn.NewParticipants(ids, nil)}}
	var got []string
	for _, p := range facts.describe("id", f.Meta.View(), f.auth.Scope(t.Context()), nil).Partitions {
		got = append(got, fmt.Sprintf("%s/%d", p.Topic, p.Partition))
	}
	require.Equal(t, []string{"a/0", "a/1", "b/0", "b/1"}, got)
}
