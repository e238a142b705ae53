package shard

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// throughSnapshot returns a state machine that was restored from a snapshot of m.
func throughSnapshot(t *testing.T, m *testFSM) *testFSM {
	t.Helper()
	m.apply(encodeUploaded(1, []uploadedEnd{{7, math.MaxInt64}, {8, math.MaxInt64}}))
	return restored(t, persist(t, m))
}

// fillProducers stores one batch in partition 8 for each of maxProducers ids.
func fillProducers(t *testing.T, m *testFSM, firstID int64, rules Rules) {
	t.Helper()
	for i := range int64(maxProducers) {
		m.fsm.state.append(&AppendBatch{PartitionID: 8, Data: buildBatch(t, batchConfig{n: 1, id: firstID + i}), Rules: rules})
	}
}

func TestOnlyForgottenProducersResume(t *testing.T) {
	for name, forget := range map[string]func(*testFSM){
		"expired": func(m *testFSM) { m.fsm.state.tick(2 + producerRetentionMs) },
		"evicted": func(m *testFSM) { fillProducers(t, m, 10_000, TrackedRules) },
	} {
		m := newTestFSM(t)
		second := batchConfig{n: 2, id: 3001, epoch: 4, seq: 3}
		require.Equal(t, reason.UnknownProducer, m.appendWith(TrackedRules, 1, second).Reason, "the second batch has overtaken the first")
		require.Equal(t, AppendResult{}, m.appendWith(TrackedRules, 1, batchConfig{n: 3, id: 3001, epoch: 4}))
		m = throughSnapshot(t, m)
		forget(m)
		m = throughSnapshot(t, m)
		require.NotContains(t, m.fsm.state.producers.byKey, producerKey{7, 3001}, name)

		for _, c := range []batchConfig{{id: 17}, {id: 3002}, {id: 3001, epoch: 5}} {
			c.n, c.seq = 1, 3
			require.Equal(t, reason.UnknownProducer, m.appendWith(TrackedRules, 1, c).Reason, "%s: %+v", name, c)
		}
		other := AppendBatch{PartitionID: 9, Data: buildBatch(t, second), Rules: TrackedRules}
		require.Equal(t, reason.UnknownProducer, m.fsm.state.append(&other).Reason, "the producer never wrote to this partition")
		require.Equal(t, reason.UnknownProducer, m.appendWith(KafkaPipelinedRules, 1, second).Reason, name)
		require.Equal(t, AppendResult{BaseOffset: 3}, m.appendWith(TrackedRules, 1, second), name)
		m.apply(encodeDrop(1, []uint64{7, 8}))
		require.Empty(t, m.fsm.state.producers.forgotten)
	}
}

func TestForgottenProducersMoveWithTheirPartition(t *testing.T) {
	m := newTestFSM(t)
	for _, entry := range arrivalEntries(t) {
		require.NoError(t, m.apply(entry).rejection)
	}
	require.Equal(t, reason.UnknownProducer, m.appendWith(TrackedRules, 5, batchConfig{n: 1, id: 60, seq: 9}).Reason)
	require.Equal(t, AppendResult{BaseOffset: 3}, m.appendWith(TrackedRules, 5, batchConfig{n: 1, id: 61, seq: 9}))
}

// Five nodes hand out ids from their own blocks, and the producers are forgotten in a random order.
func TestForgottenProducersKeepMembersAndSpareUnusedIDs(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		var f forgottenProducers
		added := make(map[int64]int16)
		for range 500 {
			id, epoch := 1000*rng.Int64N(5)+rng.Int64N(400), int16(rng.IntN(9))
			f, added[id] = f.add(id, epoch), max(added[id], epoch)
		}
		require.Len(t, f, maxForgottenRanges)
		for id, epoch := range added {
			require.True(t, f.contains(id, epoch), "seed %d, id %d", seed, id)
			require.False(t, f.contains(id/1000*1000+400, 0), "seed %d, id %d", seed, id)
		}
	}
}

func TestKeyedWritesDoNotEvictProducers(t *testing.T) {
	for level, separate := range map[uint32]bool{fsm.FeatureLevelSafeguards: true, fsm.FeatureLevelSafeguards - 1: false} {
		keyed, batch := batchConfig{n: 1, id: FirstKeyedProducerID}, batchConfig{n: 2, id: 12}
		rules := withRulesAt(level, []AppendBatch{{Data: buildBatch(t, keyed)}})[0].Rules
		m := newTestFSM(t)
		m.appendWith(NativeRules, 1, batch)
		m.appendWith(rules, 1, keyed)
		m = throughSnapshot(t, m)
		require.True(t, m.appendWith(rules, 1, keyed).Duplicate)

		fillProducers(t, m, FirstKeyedProducerID+1, rules)
		require.Equal(t, separate, m.appendWith(NativeRules, 1, batch).Duplicate, "level %d", level)
		require.False(t, m.appendWith(rules, 1, keyed).Duplicate, "keyed writes are limited too")
		m.fsm.state.tick(2 + producerRetentionMs)
		require.Empty(t, m.fsm.state.producers.byKey)
		require.Empty(t, m.fsm.state.producers.forgotten)
	}
}
