package shard

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

// listedIn returns the segments that the manifest lists for an object.
func (n *node) listedIn(name string) []*metav1.SegmentEntry {
	n.t.Helper()
	view := n.metadata.View()
	var entries []*metav1.SegmentEntry
	for t := range view.Topics() {
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			for i := range p.Segments {
				if ref := p.Segments[i].Ref(id); ref.GetObject() == name {
					entries = append(entries, ref.GetEntry())
				}
			}
		}
	}
	return entries
}

// listedObject returns the only object that the manifest refers to.
func (n *node) listedObject() string {
	n.t.Helper()
	view := n.metadata.View()
	names := slices.DeleteFunc(n.objects(), func(name string) bool { return !view.ObjectListed(name) })
	require.Len(n.t, names, 1)
	return names[0]
}

// requireUploaded checks the records of a partition by reading only from the object store.
func (n *node) requireUploaded(partition uint64, want values) {
	n.t.Helper()
	p, ok := n.metadata.View().Partition(partition)
	require.True(n.t, ok)
	var got values
	for offset := int64(0); offset < p.UploadedEnd; {
		ref, ok := p.FindSegment(offset)
		require.True(n.t, ok)
		data, err := n.segments.Read(n.t.Context(), ref.Ref(p.ID), offset, 1<<20)
		require.NoError(n.t, err)
		batches, err := record.Split(data)
		require.NoError(n.t, err)
		for _, b := range batches {
			for r, err := range b.All() {
				require.NoError(n.t, err)
				got = append(got, string(r.Value))
			}
			offset = b.NextOffset()
		}
	}
	require.Equal(n.t, want, got)
}

// uploadAndLoseObject uploads one object with records of two partitions, deletes it from the bucket, and returns its
// name.
func (n *node) uploadAndLoseObject() string {
	n.t.Helper()
	_, err := n.shard.Append(n.t.Context(), []AppendBatch{
		{PartitionID: 1, Topic: "t", Data: plainBatch(n.t, 3, "a")}, {PartitionID: 2, Topic: "t", Data: plainBatch(n.t, 2, "b")},
	}, true)
	require.NoError(n.t, err)
	n.waitUploaded()
	names := n.objects()
	require.Len(n.t, names, 1)
	require.NoError(n.t, n.bucket.Delete(n.t.Context(), names[0]))
	return names[0]
}

// After a repair, the records of a lost object can be read from the object store under a new name, and the old object
// is unreferenced. A second, late repair changes nothing.
func TestRepairObject(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		name := n.uploadAndLoseObject()
		listed := n.listedIn(name)
		segments, err := n.shard.RepairObject(t.Context(), name, listed)
		require.NoError(t, err)
		require.Equal(t, 2, segments)
		replacement := n.listedObject()
		require.Equal(t, []string{replacement}, n.objects())
		require.NotEqual(t, name, replacement)
		require.Len(t, n.listedIn(replacement), 2)
		n.requireUploaded(1, values{"a0", "a1", "a2"})
		n.requireUploaded(2, values{"b0", "b1"})
		require.NoError(t, n.metadata.View().Check())

		segments, err = n.shard.RepairObject(t.Context(), name, listed)
		require.NoError(t, err)
		require.Zero(t, segments)
		require.Len(t, n.listedIn(replacement), 2)
		objects := n.objects()
		require.Len(t, objects, 2)
		second := objects[slices.IndexFunc(objects, func(name string) bool { return name != replacement })]
		unused := make(map[string]bool)
		for name := range n.metadata.View().UnusedObjects() {
			unused[name] = true
		}
		require.Equal(t, map[string]bool{name: true, second: true}, unused, "both objects are left to the janitor")
		n.write(1, 1, "c", true)
		n.requireLog(1, 0, values{"a0", "a1", "a2", "c0"})
	})
}

// If the response to ReplaceSegments is lost, the retry does not list the segments twice.
func TestRepairWithLostResponse(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		name := n.uploadAndLoseObject()
		lostResponses := 0
		n.metadata.set(func(m *metadata) {
			m.after = func(cmd *metav1.Command) error {
				if cmd.GetReplaceSegments() == nil || lostResponses > 0 {
					return nil
				}
				lostResponses++
				return context.DeadlineExceeded
			}
		})
		segments, err := n.shard.RepairObject(t.Context(), name, n.listedIn(name))
		require.NoError(t, err)
		require.Equal(t, 1, lostResponses)
		require.Equal(t, 2, segments)
		require.Len(t, n.listedIn(n.listedObject()), 2)
		require.Len(t, n.objects(), 1)
	})
}

// A repair does not bring back records that retention or a topic deletion removed in the meantime.
func TestRepairSkipsDeletedRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		name := n.uploadAndLoseObject()
		n.metadata.set(func(m *metadata) {
			m.before = func(cmd *metav1.Command) error {
				if cmd.GetReplaceSegments() == nil {
					return nil
				}
				m.index++
				_, err := m.state.Apply(m.index, &metav1.Command{Command: &metav1.Command_TrimPartition{
					TrimPartition: &metav1.TrimPartition{PartitionId: 1, LogStartOffset: 3},
				}})
				return err
			}
		})
		segments, err := n.shard.RepairObject(t.Context(), name, n.listedIn(name))
		require.NoError(t, err)
		require.Equal(t, 1, segments)
		replacement := n.listedObject()
		require.Len(t, n.listedIn(replacement), 1)
		n.requireUploaded(2, values{"b0", "b1"})
		listed := n.listedIn(replacement)
		n.metadata.set(func(m *metadata) { m.before = nil })
		n.metadata.deleteTopic(t)
		segments, err = n.shard.RepairObject(t.Context(), replacement, listed)
		if err != nil {
			require.ErrorIs(t, err, ErrBelowLocalLogStart, "the shard has dropped the partition")
		}
		require.Zero(t, segments)
		require.Len(t, n.objects(), 1, "no object must be uploaded")
	})
}

// A repair never replaces a segment with different records, and skips segments that are only partly in the log.
func TestRepairRequiresIdenticalRecords(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		name := n.uploadAndLoseObject()
		for what, change := range map[string]func(e *metav1.SegmentEntry){
			"bytes":  func(e *metav1.SegmentEntry) { e.SizeBytes++ },
			"time":   func(e *metav1.SegmentEntry) { e.MaxTimestampMs-- },
			"offset": func(e *metav1.SegmentEntry) { e.BaseOffset++ },
		} {
			listed := n.listedIn(name)
			change(listed[0])
			_, err := n.shard.RepairObject(t.Context(), name, listed)
			require.ErrorIs(t, err, ErrRecordMismatch, what)
			require.ErrorContains(t, err, "the log has offsets 0 to 3", what)
		}
		listed := n.listedIn(name)[:1]
		listed[0].EndOffset = 4 // beyond what the replica has applied
		_, err := n.shard.RepairObject(t.Context(), name, listed)
		require.ErrorIs(t, err, ErrBelowLocalLogStart)
		require.Empty(t, n.objects())
	})
}

// A replica repairs only the segments that remain in its truncated log.
func TestRepairFromTruncatedLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, func(c *Config) {
			uploadOnDemand(c)
			c.TailBytes = 0
		})
		name := n.uploadAndLoseObject()
		listed := n.listedIn(name)
		n.checkpoint()
		_, err := n.shard.RepairObject(t.Context(), name, listed)
		require.ErrorIs(t, err, ErrBelowLocalLogStart)
		require.Empty(t, n.objects())
		n.write(2, 2, "c", true)
		n.waitUploaded()
		intact := n.objects()[0]
		require.NoError(t, n.bucket.Delete(t.Context(), intact))
		listed = append(n.listedIn(intact), listed[0]) // pretend that both segments were in the same object
		segments, err := n.shard.RepairObject(t.Context(), intact, listed)
		require.NoError(t, err)
		require.Equal(t, 1, segments)
		require.Empty(t, n.listedIn(intact))
	})
}

// A repair fails below the required feature level, because an older node would exit on the unknown command.
func TestRepairRequiresFeatureLevel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		name := n.uploadAndLoseObject()
		listed := n.listedIn(name)
		n.metadata.set(func(m *metadata) { m.state = fsm.New() })
		_, err := n.shard.RepairObject(t.Context(), name, listed)
		require.ErrorContains(t, err, "upgrade all nodes")
		require.Empty(t, n.objects())
	})
}

func TestUploadAndRepairPassTheCommitFloor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t, 2, uploadOnDemand)
		n.metadata.do(t, fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
		n.metadata.do(t, fsm.NewCommand(&metav1.DropObjects{Objects: []string{"other"}}))
		n.metadata.do(t, fsm.NewCommand(&metav1.ForgetObjects{Objects: []string{"other"}}))
		name := n.uploadAndLoseObject()
		segments, err := n.shard.RepairObject(t.Context(), name, n.listedIn(name))
		require.NoError(t, err)
		require.Equal(t, 2, segments)
	})
}
