package shard

import (
	"bytes"
	"io"
	"math"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/object"
)

func (m *testFSM) appendWith(rules Rules, timeMs int64, c batchConfig) AppendResult {
	m.t.Helper()
	res := m.apply(encodeAppend(timeMs, AppendBatch{PartitionID: 7, Data: buildBatch(m.t, c), Rules: rules}))
	require.NoError(m.t, res.err)
	return res.results[0]
}

func (n *node) appendWith(rules Rules, c batchConfig) AppendResult {
	n.t.Helper()
	results, err := n.shard.Append(n.t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: buildBatch(n.t, c), Rules: rules}}, false)
	require.NoError(n.t, err)
	return results[0]
}

// Clients treat DUPLICATE_SEQUENCE as success, so a batch gets it only if all of its sequence numbers were stored.
func TestDuplicateSequenceOnlyForStoredRange(t *testing.T) {
	fromZero := producersAfter(producerBatch{records: 12}, producerBatch{baseSequence: 12, records: 8})
	fromForty := producersAfter(producerBatch{baseSequence: 40, records: 12}, producerBatch{baseSequence: 52, records: 8})
	beforeWrap := producersAfter(producerBatch{records: math.MaxInt32 - 9})
	for _, tt := range []struct {
		name          string
		ps            *producers
		base, records int32
		want          reason.Reason
	}{
		{"a part of a stored batch", fromZero, 12, 3, reason.DuplicateSequence},
		{"two stored batches as one", fromZero, 0, 20, reason.DuplicateSequence},
		{"the last batch with one more record", fromZero, 12, 9, reason.OutOfOrderSequence},
		{"an overlap with the end", fromZero, 19, 2, reason.OutOfOrderSequence},
		{"before a wrap that never happened", fromZero, math.MaxInt32 - 3, 2, reason.OutOfOrderSequence},
		{"a gap across the next wrap", beforeWrap, 2, 2, reason.OutOfOrderSequence},
		{"before the first stored sequence", fromForty, 39, 4, reason.OutOfOrderSequence},
		{"from the first stored sequence", fromForty, 40, 4, reason.DuplicateSequence},
	} {
		require.Equal(t, tt.want, tt.ps.check(testKey, 0, tt.base, tt.records).Reason, tt.name)
	}
}

func TestNewKafkaProducerStartsAtAnySequence(t *testing.T) {
	m := newTestFSM(t)
	first := batchConfig{n: 4, id: 5, epoch: 2, seq: 31}
	require.Equal(t, reason.UnknownProducer, m.appendWith(NativeRules, 1, first).Reason)
	require.Equal(t, reason.UnknownProducer, m.appendWith(KafkaPipelinedRules, 1, first).Reason)
	require.Equal(t, AppendResult{}, m.appendWith(KafkaRules, 1, first))
	require.Equal(t, AppendResult{BaseOffset: 4}, m.appendWith(KafkaPipelinedRules, 1, batchConfig{n: 1, id: 5, epoch: 2, seq: 35}))

	sn := newSnapshot(1, m.index, m.fsm.state)
	sn.partitions[0].UploadedEndOffset = 5
	var saved bytes.Buffer
	require.NoError(t, sn.write(&saved))
	m = newTestFSM(t)
	require.NoError(t, m.fsm.Restore(io.NopCloser(&saved)))

	require.Equal(t, AppendResult{Duplicate: true, MaxTimestampMs: 1003}, m.appendWith(KafkaRules, 2, first))
	for _, c := range []batchConfig{{epoch: 2, seq: 30}, {epoch: 2, seq: 37}, {epoch: 3, seq: 36}} {
		c.n, c.id = 1, 5
		require.Equal(t, reason.OutOfOrderSequence, m.appendWith(KafkaRules, 2, c).Reason, "%+v", c)
	}
	require.Equal(t, reason.ProducerFenced, m.appendWith(KafkaRules, 2, batchConfig{n: 1, id: 5, epoch: 1, seq: 36}).Reason)
	require.Equal(t, AppendResult{BaseOffset: 5}, m.appendWith(KafkaRules, 2+producerRetentionMs, batchConfig{n: 1, id: 5, epoch: 2, seq: 36 + 50}), "the state of an idle producer must expire")
}

// Entries use NativeRules until every node supports the Kafka rules, because an older replica could not read them.
func TestKafkaRulesRequireFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		level := func(n uint32) *metav1.Command {
			return &metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: n}}}
		}
		m := &metadata{state: fsm.New()}
		m.do(t, &metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: 1}}})
		m.do(t, level(fsm.FeatureLevelKafkaRules-1))
		n := newIdleNode(t, "n1", m, object.NewMemory(), uploadOnDemand)
		n.start()
		require.NoError(t, n.shard.Replica().Bootstrap())
		n.waitLeader()

		require.Equal(t, reason.UnknownProducer, n.appendWith(KafkaRules, batchConfig{n: 1, id: 8, seq: 6}).Reason)
		require.Equal(t, AppendResult{}, n.appendWith(KafkaRules, batchConfig{n: 2, id: 9}))
		require.Equal(t, AppendResult{Duplicate: true}, n.appendWith(KafkaRules, batchConfig{n: 2, id: 9}), "NativeRules must not store the timestamp")
		require.Equal(t, reason.OutOfOrderSequence, n.appendWith(KafkaRules, batchConfig{n: 3, id: 9}).Reason)
		m.do(t, level(fsm.FeatureLevelKafkaRules))
		require.Equal(t, AppendResult{BaseOffset: 2}, n.appendWith(KafkaRules, batchConfig{n: 1, id: 8, seq: 7}))
		n.restart()
		n.requireLog(1, 0, values{"0", "1", "0"})
	})
}

func TestKafkaProducerContinuesAfterRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { c.Groups = &fakeGroupBackups{} })
		require.Equal(t, AppendResult{}, n.appendWith(KafkaRules, batchConfig{n: 3, id: 4}))
		n.waitUploaded()
		n.recoverCluster("01K")
		n.wipe()
		n.waitLeader()
		require.Equal(t, reason.UnknownProducer, n.appendWith(NativeRules, batchConfig{n: 1, id: 4}).Reason)
		require.Equal(t, AppendResult{BaseOffset: 3}, n.appendWith(KafkaRules, batchConfig{n: 2, id: 4, seq: 11}))
		require.Equal(t, AppendResult{BaseOffset: 5}, n.appendWith(KafkaPipelinedRules, batchConfig{n: 6, id: 4, seq: 13}))
		require.Equal(t, map[uint64][]ProducerInfo{1: {{ID: 4, LastSequence: 18, LastTimestampMs: 1005}}, 2: nil}, n.shard.Producers([]uint64{1, 2}))
	})
}

// The sweep may drop a partition up to a second after its topic was deleted. A write in between must not be
// acknowledged.
func TestLeaderRejectsDeletedPartitions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, nil)
		n.metadata.deleteTopic(t)
		require.Equal(t, reason.PartitionNotFound, n.appendWith(NativeRules, batchConfig{n: 1, id: -1}).Reason)
	})
}

// After a flush, the log start offset can be moved into the middle of a batch, and uploads still continue.
func TestLogStartInsideBatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		trim := func(start int64) {
			n.metadata.do(t, &metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{PartitionId: 1, LogStartOffset: start}}})
		}
		n.write(1, 2, "a", true)
		n.write(1, 4, "b", false)
		n.write(1, 9, "c", false)
		trim(6)
		offset, _, found, err := n.shard.FindTime(t.Context(), 1, 0)
		require.NoError(t, err)
		require.True(t, found)
		require.EqualValues(t, 6, offset, "deleted records that were never uploaded are skipped")

		require.NoError(t, n.shard.Flush(t.Context(), 1, 10))
		trim(10)
		n.write(1, 1, "d", false)
		n.restart()
		n.waitUploaded()
		view := n.metadata.View()
		require.NoError(t, view.Check())
		p, _ := view.Partition(1)
		require.Equal(t, []int64{10, 16}, []int64{p.LogStart, p.UploadedEnd})

		n.recoverCluster("01F")
		p, _ = n.metadata.View().Partition(1)
		require.Equal(t, []int64{10, 16}, []int64{p.LogStart, p.UploadedEnd})
	})
}
