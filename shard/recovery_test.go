package shard

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// fakeGroupBackups is a fake store for backups of committed offsets.
type fakeGroupBackups struct {
	data         atomic.Pointer[[]byte]
	index        atomic.Uint64 // Raft index of data
	unavailable  atomic.Bool   // makes saves fail
	failedSaves  atomic.Int32  // number of failed saves
	loadFailures atomic.Int32  // number of loads that will fail
	loads        atomic.Int32

	mu         sync.Mutex
	byRecovery map[string][]byte // guarded by mu; the last backup by recovery id
}

// Save keeps the backup with the highest index, like the real store.
func (g *fakeGroupBackups) Save(_ context.Context, _ string, _ uint32, recoveryID string, index uint64, data []byte) error {
	if g.unavailable.Load() {
		g.failedSaves.Add(1)
		return errors.New("503")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byRecovery == nil {
		g.byRecovery = make(map[string][]byte)
	}
	g.byRecovery[recoveryID] = data
	if index >= g.index.Load() {
		g.index.Store(index)
		g.data.Store(&data)
	}
	return nil
}

func (*fakeGroupBackups) Prune(context.Context, *fsm.View, uint32, uint64) error { return nil }

func (*fakeGroupBackups) HasNewest(context.Context, *fsm.View, uint32, []uint32, recovery.ParseGroups) (bool, error) {
	return false, nil
}

func (g *fakeGroupBackups) Load(_ context.Context, _ *fsm.View, _ []uint32, parse recovery.ParseGroups) ([]recovery.SavedSlot, error) {
	g.loads.Add(1)
	if g.loadFailures.Add(-1) >= 0 {
		return nil, errors.New("503")
	}
	data := g.data.Load()
	if data == nil {
		return nil, nil
	}
	items, err := parse(0, *data)
	return []recovery.SavedSlot{{Offsets: items}}, err
}

// recoverCluster rebuilds the metadata from its manifest and the uploaded objects.
func (n *node) recoverCluster(id string) {
	n.t.Helper()
	n.metadata.mu.Lock()
	defer n.metadata.mu.Unlock()
	base := n.metadata.state.View()
	v, _, err := fsm.Recover(&fsm.Recovery{ID: id, Base: base, ClusterID: "C1", ClusterName: "c", Shards: 1})
	require.NoError(n.t, err)
	var b bytes.Buffer
	require.NoError(n.t, fsm.WriteSnapshot(v, &b))
	require.NoError(n.t, n.metadata.state.Restore(&b))
}

// wipe restarts the shard with an empty log.
func (n *node) wipe() {
	n.t.Helper()
	n.shutDown()
	require.NoError(n.t, os.RemoveAll(n.dir))
	require.NoError(n.t, replica.Create(n.dir))
	n.start()
	require.NoError(n.t, n.shard.Replica().Bootstrap())
}

func (n *node) mustAppend(partition uint64, records int) int64 {
	n.t.Helper()
	var res []AppendResult
	require.Eventually(n.t, func() bool {
		var err error
		res, err = n.shard.Append(n.t.Context(), []AppendBatch{{PartitionID: partition, Topic: "t", Data: plainBatch(n.t, records, "v")}}, false)
		return err == nil
	}, 20*time.Second, 5*time.Millisecond)
	require.Equal(n.t, reason.None, res[0].Reason)
	return res[0].BaseOffset
}

// After a recovery, a shard with an empty log resumes at the end of the manifest and restores the groups' offsets. The
// restore is not repeated after a restart.
func TestShardResumesAfterRecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := &fakeGroupBackups{}
		n := newNode(t, 3, func(c *Config) { c.Groups = groups })
		require.Zero(t, n.mustAppend(1, 5))
		require.Zero(t, n.mustAppend(2, 7))
		n.waitUploaded()
		require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{
			{PartitionID: 1, Offset: 3, Metadata: "m"}, {PartitionID: 2, Offset: 100}, {PartitionID: 99, Offset: 1},
		}))
		require.Eventually(t, func() bool { return groups.data.Load() != nil }, 20*time.Second, 5*time.Millisecond)

		n.recoverCluster("01R")
		groups.loadFailures.Store(2)
		n.wipe()
		require.Equal(t, int64(5), n.mustAppend(1, 2), "no offset may be assigned twice")
		require.Equal(t, int64(7), n.mustAppend(2, 1))
		require.Zero(t, n.mustAppend(3, 1))
		require.Equal(t, int32(3), groups.loads.Load(), "the load is retried until it succeeds")
		offsets, err := n.shard.groups.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Equal(t, []group.Offset{{PartitionID: 1, Offset: 3, Metadata: "m"}, {PartitionID: 2, Offset: 7}}, offsets,
			"offsets beyond the end are clamped, and offsets of deleted partitions are dropped")
		require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: 1, Offset: 6}}))

		n.checkpoint()
		n.restart()
		n.waitLeader()
		require.Equal(t, int64(7), n.mustAppend(1, 1))
		require.Equal(t, int32(3), groups.loads.Load(), "the restore must run only once")
		offsets, err = n.shard.groups.Offsets(t.Context(), "g", nil)
		require.NoError(t, err)
		require.Equal(t, int64(6), offsets[0].Offset)
	})
}

// Producers from before a recovery are rejected. Their records are restored but their state is not, so a resent first
// batch would be stored twice.
func TestProducersFromBeforeRecoveryAreRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { c.Groups = &fakeGroupBackups{} })
		require.Zero(t, n.mustAppend(1, 1))
		batch := func(id int64) AppendBatch {
			return AppendBatch{PartitionID: 1, Topic: "t", Data: buildBatch(t, batchConfig{n: 2, id: id, value: fmt.Sprint("of ", id, "/")})}
		}
		appendDurable := func(batches ...AppendBatch) []AppendResult {
			t.Helper()
			res, err := n.shard.Append(t.Context(), batches, true)
			require.NoError(t, err)
			return res
		}
		require.Equal(t, []AppendResult{{BaseOffset: 1}}, appendDurable(batch(0)))
		n.recoverCluster("01S")
		n.wipe()
		require.Equal(t, int64(3), n.mustAppend(1, 1))

		unknown := AppendResult{Reason: reason.UnknownProducer}
		require.Equal(t, []AppendResult{unknown}, appendDurable(batch(0)))
		first := n.metadata.View().FirstProducerID()
		require.Equal(t, []AppendResult{unknown, {BaseOffset: 4}, unknown}, appendDurable(batch(first-1), batch(first), batch(0)))
		require.Equal(t, []AppendResult{{BaseOffset: 4, Duplicate: true}}, appendDurable(batch(first)))
		require.Equal(t, int64(6), n.shard.HighWatermark(1))
	})
}

// An object records the id of the latest recovery, or an empty id if there was none.
func TestObjectFooterHasRecoveryID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, func(c *Config) { c.Groups = &fakeGroupBackups{} })
		n.mustAppend(1, 5)
		n.waitUploaded()
		n.recoverCluster("01R")
		n.wipe()
		n.mustAppend(1, 1)
		n.waitUploaded()
		p, ok := n.metadata.View().Partition(1)
		require.True(t, ok)
		require.Len(t, p.Segments, 2)
		for i, want := range []string{"", "01R"} {
			name := p.Segments[i].Object
			attrs, err := n.bucket.Head(t.Context(), name)
			require.NoError(t, err)
			footer, err := segment.ReadFooter(t.Context(), object.RangeReader{Getter: n.bucket}, name, attrs.SizeBytes)
			require.NoError(t, err)
			require.NotNil(t, footer.RecoveryId)
			require.Equal(t, want, footer.GetRecoveryId())
		}
	})
}

// Records are deleted twice before their upload, and the backup has only the first deletion. One upload has all of
// them, but the manifest rejects it, because it starts below the log start offset.
func TestRecoveryKnowsOfRecordsDeletedBeforeTheirUpload(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.write(1, 1, "uploaded", true)
		n.write(1, 1, "deleted", false)
		n.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 2}))
		backup := n.metadata.View()
		n.write(1, 5, "deleted after the backup", false)
		n.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 7}))
		n.write(1, 3, "retained", true)

		r := &fsm.Recovery{ID: "01R", Base: backup, ClusterID: "C1", ClusterName: "c", Shards: 1}
		for _, name := range n.objects() {
			o := n.foundObject(name)
			s := o.Footer.GetSegments()[0]
			require.LessOrEqual(t, s.GetLogStartOffset(), s.GetEntry().GetBaseOffset())
			r.Objects = append(r.Objects, o)
		}
		_, report, err := fsm.Recover(r)
		require.NoError(t, err)
		require.Equal(t, []fsm.RecoveredPartition{{ID: 1, LogStart: 7, End: 10, Records: 3}}, report.Topics[0].Partitions)
	})
}

// A recovery by an older version would apply the offset to the records of a later epoch.
func TestLogStartInUploadsRequiresFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 1, uploadOnDemand)
		n.metadata.set(func(m *metadata) { m.state = fsm.New() })
		n.metadata.do(t, fsm.NewCommand(&metav1.InitCluster{ClusterId: "C1", ClusterName: "c", Shards: 1}))
		n.metadata.do(t, fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevelHistory - 1}))
		n.metadata.do(t, fsm.NewCommand(&metav1.CreateTopic{Name: "t", Uuid: []byte("uuid-of-the-topic"[:16]), Partitions: 1}))
		n.write(1, 2, "deleted", false)
		n.metadata.do(t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: 1, LogStartOffset: 2}))
		n.write(1, 3, "retained", true)

		require.NotEmpty(t, n.objects())
		for _, name := range n.objects() {
			require.Zero(t, n.foundObject(name).Footer.GetSegments()[0].GetLogStartOffset())
		}
	})
}

// foundObject returns an object as a recovery finds it.
func (n *node) foundObject(name string) fsm.FoundObject {
	n.t.Helper()
	attrs, err := n.bucket.Head(n.t.Context(), name)
	require.NoError(n.t, err)
	footer, err := segment.ReadFooter(n.t.Context(), object.RangeReader{Getter: n.bucket}, name, attrs.SizeBytes)
	require.NoError(n.t, err)
	return fsm.FoundObject{Name: name, SizeBytes: attrs.SizeBytes, Footer: footer}
}

// An offset that was committed during an object store outage ends up in the newest backup, even after a restart from a
// snapshot.
func TestOffsetBackupCatchesUpAfterOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := &fakeGroupBackups{}
		n := newNode(t, 1, func(c *Config) { c.Groups = groups })
		n.mustAppend(1, 5)
		commit := func(offset int64) {
			require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: 1, Offset: offset}}))
		}
		isBackedUp := func(offset int64) bool {
			data := groups.data.Load()
			if data == nil {
				return false
			}
			decoded, err := readSnapshot(bytes.NewReader(*data), n.shard.cfg.Shard)
			require.NoError(t, err)
			return slices.Equal(decoded.state.groups.Offsets("g", nil), []group.Offset{{PartitionID: 1, Offset: offset}})
		}
		commit(2)
		require.Eventually(t, func() bool { return isBackedUp(2) }, 20*time.Second, 5*time.Millisecond)
		groups.unavailable.Store(true)
		commit(4)
		n.checkpoint()
		n.shutDown()
		groups.unavailable.Store(false)
		n.start()
		n.waitLeader()
		require.Eventually(t, func() bool { return isBackedUp(4) }, 20*time.Second, 5*time.Millisecond)
	})
}

// After a recovery, the restored offsets are backed up before any record or commit is accepted. A later recovery
// therefore never uses the offsets of the previous recovery epoch, which could make a group skip new records.
func TestRestoredGroupsAreBackedUpFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		groups := &fakeGroupBackups{}
		n := newNode(t, 1, func(c *Config) { c.Groups = groups })
		n.mustAppend(1, 5)
		n.waitUploaded()
		require.NoError(t, n.shard.groups.CommitOffsets(t.Context(), "g", group.Committer{}, []group.Offset{{PartitionID: 1, Offset: 9}})) // records 5 to 8 will be lost
		require.Eventually(t, func() bool { return groups.data.Load() != nil }, 20*time.Second, 5*time.Millisecond)
		n.recoverCluster("01T")
		groups.unavailable.Store(true)
		n.wipe()
		before := groups.failedSaves.Load()
		require.Eventually(t, func() bool { return groups.failedSaves.Load() > before+1 }, 20*time.Second, 5*time.Millisecond, "the backup must be retried")
		require.EqualValues(t, 1, groups.loads.Load(), "nothing is logged twice")
		_, err := n.shard.Append(t.Context(), []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(t, 1, "v")}}, false)
		require.ErrorIs(t, err, ErrNotReady)
		require.ErrorIs(t, n.commit("g", group.Committer{}, 1), ErrNotReady)
		_, err = n.shard.LeaderHighWatermark(1)
		require.ErrorIs(t, err, ErrNotReady)
		groups.unavailable.Store(false)
		require.Equal(t, int64(5), n.mustAppend(1, 3))
		groups.mu.Lock()
		defer groups.mu.Unlock()
		decoded, err := readSnapshot(bytes.NewReader(groups.byRecovery["01T"]), n.shard.cfg.Shard)
		require.NoError(t, err)
		require.Equal(t, []group.Offset{{PartitionID: 1, Offset: 5}}, decoded.state.groups.Offsets("g", nil))
	})
}

// A shard that is added to a recovered cluster has no offsets to restore, so it does not wait for the object store.
func TestShardAddedAfterRecoveryStartsDuringOutage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		first := newNode(t, 1, func(c *Config) { c.Groups = &fakeGroupBackups{} })
		first.recoverCluster("01U")
		first.metadata.do(t, &metav1.Command{Command: &metav1.Command_AddShard{AddShard: &metav1.AddShard{Shard: 1}}})
		groups := &fakeGroupBackups{}
		groups.unavailable.Store(true)
		added := newIdleNode(t, "n2", first.metadata, first.bucket, func(c *Config) {
			c.Shard, c.Replica.Group, c.Groups = 1, transport.Shard(1), groups
		})
		added.start()
		require.NoError(t, added.shard.Replica().Bootstrap())
		require.Eventually(t, func() bool { return added.shard.checkLeader() == nil }, 20*time.Second, 5*time.Millisecond)
		require.Zero(t, groups.loads.Load())
	})
}

func TestSeedIsAppliedOnce(t *testing.T) {
	s := newState()
	seed := &metav1.ShardSeed{RecoveryId: "01R", Partitions: []*metav1.ShardPartition{{PartitionId: 1, NextOffset: 5, UploadedEndOffset: 5}}}
	require.Equal(t, []uint64{1}, s.applySeed(seed))
	require.Empty(t, s.applySeed(seed), "a second leader's repeated seed entry must have no effect")
	s.partitions[1].next = 9
	seed.Done = true
	s.applySeed(seed)
	require.Equal(t, int64(9), s.partitions[1].next)
	require.Equal(t, "01R", s.recoveryID)
	seed.Partitions[0].PartitionId = 2
	require.Empty(t, s.applySeed(seed), "the restore is already complete")
	s.dropped[3] = 1
	require.Empty(t, s.applySeed(&metav1.ShardSeed{RecoveryId: "02R", Partitions: []*metav1.ShardPartition{{PartitionId: 3}}}))
	for _, bad := range []*metav1.ShardPartition{{NextOffset: -1, UploadedEndOffset: -1}, {NextOffset: 2, UploadedEndOffset: 1}} {
		data, err := encodeSeed(1, &metav1.ShardSeed{Partitions: []*metav1.ShardPartition{bad}})
		require.NoError(t, err)
		_, err = decodeSeed(data[entryHeaderBytes:])
		require.ErrorIs(t, err, errEntryCorrupt)
	}
}
