package merge

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/mirrortest"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// copySegment commits ten offsets as a mirror does. They have a committed record whose marker is in the next segment, gaps,
// and an abort marker without a range.
func (f *fixture) copySegment(id uint64) {
	view, base := f.meta.View(), f.partition(id).NextBase()
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: 1, Transactional: true})
	builder.Append(record.Record{Key: []byte("key"), Value: []byte("copied")})
	b, err := builder.Build()
	require.NoError(f.t, err)
	name, w := upload.NewObject(view, "n", 0)
	p := upload.Describe(view, f.partition(id))
	p.Mirrored, p.Transactions = true, &segment.Transactions{DataEnd: base + 4}
	w.BeginRange(p, base, base+10)
	w.Append(record.NewMarker(1, 0, true, 1), base+1)
	w.Append(b, base+3)
	w.Append(record.NewMarker(2, 0, false, 1), base+9)
	obj, err := w.Finish()
	require.NoError(f.t, err)
	require.NoError(f.t, f.store.Put(f.t.Context(), name, obj.Body(), obj.SizeBytes))
	f.propose(fsm.NewCommand(&metav1.CommitSegments{Object: name, ObjectBytes: uint64(obj.SizeBytes), Segments: obj.Segments}))
}

func TestMirroredSegmentsAreMergedAndCompacted(t *testing.T) {
	for policy, kept := range map[string]int{"delete": fanIn - 1, "compact": 1} {
		synctest.Test(t, func(t *testing.T) {
			const id = 1
			f := newFixtureAtLevel(t, defaultPolicy, fsm.FeatureLevelMirrors)
			f.propose(mirrortest.Create(false))
			f.propose(mirrortest.AddTopic("t", map[string]string{fsm.ConfigCleanupPolicy: policy}))
			var want []string
			for i := range fanIn {
				f.copySegment(id)
				want = append(want, fmt.Sprintf("%d:key=copied", 10*i+3))
			}
			f.propose(fsm.NewCommand(&metav1.TrimPartition{PartitionId: id, LogStartOffset: 5, Mirrored: true})) // inside a gap
			f.advance(time.Hour)
			f.drain()
			require.Len(t, f.partition(id).Segments, 1, policy)
			require.EqualValues(t, 10*fanIn-6, f.partition(id).DataEnd())
			require.Equal(t, want[fanIn-kept:], slices.DeleteFunc(f.contents(id), func(s string) bool { return !strings.HasSuffix(s, "copied") }))
		})
	}
}
