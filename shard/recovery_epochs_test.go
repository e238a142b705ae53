package shard

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/object"
)

// remotePartition is a partition of shard 1, which no test node hosts. The groups that consume it are in shard 0.
const remotePartition = 1

// newBackedUpNode starts shard 0 of a two-shard cluster with an empty log. It backs up group offsets to the bucket.
func newBackedUpNode(t *testing.T, m *metadata, bucket *object.Memory) *node {
	t.Helper()
	n := newIdleNode(t, "n1", m, bucket, func(c *Config) { c.Groups = &recovery.GroupBackups{Bucket: bucket, Grace: time.Hour} })
	n.start()
	require.NoError(t, n.shard.Replica().Bootstrap())
	n.waitLeader()
	return n
}

// uploadUpTo simulates an upload of shard 1's partition up to offset end.
func (m *metadata) uploadUpTo(t *testing.T, end int64) {
	t.Helper()
	p, ok := m.View().Partition(remotePartition)
	require.True(t, ok)
	res, err := m.Propose(t.Context(), &metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: fmt.Sprintf("C1/%s-%d.seg", m.View().RecoveryID(), end), ObjectBytes: 100, Shard: 1,
		Segments: []*metav1.SegmentEntry{{PartitionId: remotePartition, BaseOffset: p.NextBase(), EndOffset: end, SizeBytes: 10}},
	}}})
	require.NoError(t, err)
	require.Equal(t, []metav1.SegmentOutcome{metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED}, res.GetSegments())
}

// recoverFromBucket simulates the loss of all disks. The cluster starts a new recovery epoch from the manifest.
func (m *metadata) recoverFromBucket(t *testing.T, bucket *object.Memory) {
	t.Helper()
	// As in a real recovery, the id must sort after the previous one. ulid.Make does not guarantee that within one
	// millisecond, because parallel tests call it with other virtual times.
	ms := ulid.Now()
	if previous := m.View().RecoveryID(); previous != "" {
		ms = max(ms, ulid.MustParse(previous).Time()+1)
	}
	id := ulid.MustNew(ms, nil).String()
	v, _, err := fsm.Recover(&fsm.Recovery{ID: id, TimeMs: 1, Base: m.View(), ClusterID: "C1", ClusterName: "c", Shards: 2})
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, fsm.WriteSnapshot(v, &b))
	require.NoError(t, bucket.Put(t.Context(), "C1/recovery/"+id+".meta", bytes.NewReader(b.Bytes()), int64(b.Len())))
	require.NoError(t, bucket.Put(t.Context(), "C1/recovery/"+id+".claim", strings.NewReader("{}"), 2))
	m.mu.Lock()
	defer m.mu.Unlock()
	require.NoError(t, m.state.Restore(&b))
	m.index = m.state.View().Index()
}

// A group has consumed records that were later lost, and their offsets have been reused for new records. The group must
// consume the new records, regardless of the recovery epoch in which they were written. This includes an epoch in which
// the group's shard had no leader.
func TestOffsetsFromEarlierRecoveryEpoch(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		history func(t *testing.T, m *metadata, b *object.Memory)
		want    int64
	}{
		"nothing was written since": {func(t *testing.T, m *metadata, b *object.Memory) { t.Helper(); m.recoverFromBucket(t, b) }, 50},
		"written in this epoch, before the group's shard had a leader": {func(t *testing.T, m *metadata, b *object.Memory) {
			t.Helper()
			m.recoverFromBucket(t, b)
			m.uploadUpTo(t, 80)
		}, 50},
		"written in an epoch in which the group's shard had no leader": {func(t *testing.T, m *metadata, b *object.Memory) {
			t.Helper()
			m.recoverFromBucket(t, b)
			m.uploadUpTo(t, 80)
			m.recoverFromBucket(t, b)
			m.uploadUpTo(t, 120)
		}, 50},
		"written after an epoch in which the partition's shard had no leader": {func(t *testing.T, m *metadata, b *object.Memory) {
			t.Helper()
			m.recoverFromBucket(t, b)
			newBackedUpNode(t, m, b).shutDown()
			m.recoverFromBucket(t, b)
			m.uploadUpTo(t, 120)
		}, 50},
		"written in an epoch whose initial metadata is lost": {func(t *testing.T, m *metadata, b *object.Memory) {
			t.Helper()
			m.recoverFromBucket(t, b)
			require.NoError(t, b.Delete(t.Context(), "C1/recovery/"+m.View().RecoveryID()+".meta"))
			m.uploadUpTo(t, 80)
			m.do(t, &metav1.Command{Command: &metav1.Command_TrimPartition{
				TrimPartition: &metav1.TrimPartition{PartitionId: remotePartition, LogStartOffset: 7},
			}})
			m.recoverFromBucket(t, b)
		}, 7},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				m, bucket := newMetadata(t, 2, 2), object.NewMemory()
				m.uploadUpTo(t, 50)
				n := newBackedUpNode(t, m, bucket)
				require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: remotePartition, Offset: 100}}))
				require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "slow", group.Committer{}, []group.Offset{{PartitionID: remotePartition, Offset: 3}}))
				_, err := n.shard.backUpGroups(t.Context(), "")
				require.NoError(t, err)
				n.shutDown()

				tc.history(t, m, bucket)
				n = newBackedUpNode(t, m, bucket)
				offsets, err := n.shard.groups.Offsets(t.Context(), "g", nil)
				require.NoError(t, err)
				require.Equal(t, []group.Offset{{PartitionID: remotePartition, Offset: tc.want}}, offsets)
				offsets, err = n.shard.groups.Offsets(t.Context(), "slow", nil)
				require.NoError(t, err)
				require.Equal(t, []group.Offset{{PartitionID: remotePartition, Offset: 3}}, offsets)
			})
		})
	}
}
