package shard

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/shard/txn"
)

func TestTransactionPagesCoverEveryIDOnce(t *testing.T) {
	t.Parallel()
	ref := func(id string) txn.Ref { return txn.Ref{ID: id} }
	states := []txn.State{{Ref: ref("a")}, {Ref: ref("c")}}
	parts := []Part{{Ref: ref("c"), PartitionID: 1}, {Ref: ref("b"), PartitionID: 1}, {Ref: ref("b"), PartitionID: 2}, {Ref: ref("c"), Group: "g"}}
	a := TransactionPage{States: states[:1], Through: "a"}
	b := TransactionPage{Parts: []ListedPart{{parts[1], false}, {parts[2], true}}, Through: "b"}
	c := TransactionPage{States: states[1:], Parts: []ListedPart{{parts[0], true}, {parts[3], true}}}
	for after, want := range map[string]TransactionPage{"": a, "a": b, "b": c, "c": {}} {
		require.Equal(t, want, newTransactionPage(TransactionQuery{After: after, MaxBytes: 1}, states, parts), after)
	}
	require.Equal(t, c, newTransactionPage(TransactionQuery{ID: "c", MaxBytes: 1}, states, parts))
	require.Equal(t, TransactionPage{States: states, Parts: append(b.Parts, c.Parts...)}, newTransactionPage(TransactionQuery{}, states, parts))
}

func TestTransactionIsOverdueOnlyAfterItsOwnTimeout(t *testing.T) {
	t.Parallel()
	for _, clockAhead := range []time.Duration{0, 720 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			m := new(transactionMetrics)
			flink := []txn.State{{Open: true, StartedMs: time.Now().Add(clockAhead).UnixMilli(), TimeoutMs: 3_600_000}}
			for range 2 {
				require.Equal(t, coordinatorBacklog{open: 1, weight: 1}, measureBacklog(flink, m.age))
				<-time.After(31 * time.Minute)
			}
			require.Equal(t, coordinatorBacklog{open: 1, weight: 1, overdue: 2 * time.Minute}, measureBacklog(flink, m.age))
		})
	}
}

func TestOnlyTheProposerCountsADecision(t *testing.T) {
	t.Parallel()
	o := newTransactionObserver(&Config{Metrics: NewMetrics(nil)})
	o.lead(nil, 3)() // the replica has led term 3, and has stepped down
	for term := range uint64(6) {
		o.decided(term, &txn.Decision{Marker: txn.Marker{Commit: true}, Cause: txn.CauseClient})
	}
	require.InDelta(t, 1, testutil.ToFloat64(o.metrics.committed), 0)
}
