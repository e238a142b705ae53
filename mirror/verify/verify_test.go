package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/mirror/source/sourcetest"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/record"
)

// pair is a partition that was mirrored up to offset 8. Both sides start with records at the offsets 0 to 5, whose keys
// repeat after three. The source also has an aborted record and its marker.
type pair struct {
	ours, theirs      sourcetest.Log
	compacted, merged bool
	readTime          time.Duration
	// change is applied to the mirror's topic, and slow to the source. Both may be nil.
	change   *metav1.ChangeMirror
	slow     func(context.Context, *sourcetest.Server)
	uncopied bool
	// queued adds a queue, and makes the source a StreamHouse cluster. expired is the copy's own expiry.
	queued  bool
	expired *fsm.Expiry
	timeout time.Duration
}

func numbered(offset int) record.Record {
	return record.Record{TimestampMs: int64(offset - 1), Key: fmt.Append(nil, offset%3), Value: []byte{}, Headers: []record.Header{{Key: "h"}}}
}

func newPair() *pair {
	p := &pair{}
	for i := range 6 {
		p.ours.Write(-1, numbered(i))
		p.theirs.Write(-1, numbered(i))
	}
	p.theirs.Write(7, numbered(6))
	p.theirs.Finish(7, 6, false)
	return p
}

func (*pair) Pages() *page.Cache { return nil }

// ReadTrusted returns one batch at a time.
func (p *pair) ReadTrusted(_ context.Context, ref locate.PartitionRef, offset, _ int64, _ int) (fetch.ReadResult, *fsm.Partition, error) {
	<-time.After(p.readTime)
	manifest := *ref.Partition
	manifest.Expiry = p.expired
	if manifest.LogStart = p.ours.Start; p.merged {
		manifest.Segments = []fsm.Segment{{EndOffset: 8, LastUploadMs: 1}}
	}
	f := fetch.ReadResult{Offset: max(offset, p.ours.Start), HighWatermark: p.ours.End}
	f.Batches, f.Ends.HighWatermark = p.ours.Read(f.Offset, 1, true).RecordBatches, 8
	return f, &manifest, nil
}

func (p *pair) verify(t *testing.T, req *streamhousev1.VerifyMirrorRequest) (res *streamhousev1.VerifyMirrorResponse, err error) {
	t.Helper()
	spec, id := &metav1.MirrorSpec{Source: []string{sourcetest.Addr}, Topics: []string{".*"}, IntervalMs: 1000}, [16]byte{1}
	add := &metav1.ChangeMirror_AddTopic{Name: "a", Uuid: id[:], Partitions: 1, SourceTopicId: id[:]}
	if p.compacted {
		add.Config = map[string]string{"cleanup.policy": "compact"}
	}
	state := fsm.New()
	apply := func(cmd *metav1.Command) {
		res, err := state.Apply(state.View().Index()+1, cmd)
		require.NoError(t, err)
		require.Nil(t, res.GetRejection())
	}
	apply(fsm.NewCommand(&metav1.InitCluster{ClusterId: "c", ClusterName: "c", Shards: 1}))
	apply(fsm.NewCommand(&metav1.SetFeatureLevel{Level: fsm.FeatureLevel}))
	apply(fsm.NewCommand(&metav1.ChangeMirror{Name: "m", Id: "id", Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{Spec: spec}}}))
	apply(fsm.NewCommand(&metav1.ChangeMirror{Name: "m", Id: "id", Change: &metav1.ChangeMirror_AddTopic_{AddTopic: add}}))
	topic, _ := state.View().Topic("a")
	if !p.uncopied {
		apply(fsm.NewCommand(&metav1.CommitSegments{Object: "o", ObjectBytes: 1, Segments: []*metav1.SegmentEntry{
			{PartitionId: topic.PartitionIDs[0], EndOffset: 8, SizeBytes: 1, Mirrored: true},
		}}))
	}
	if p.queued {
		apply(fsm.NewCommand(&metav1.ChangeShareGroup{Group: "q", Id: 1, Subscribe: []*metav1.ShareOffset{{PartitionId: topic.PartitionIDs[0]}}}))
	}
	if p.change != nil {
		p.change.Name, p.change.Id, p.change.Topics = "m", "id", [][]byte{id[:]}
		apply(fsm.NewCommand(p.change))
	}
	synctest.Test(t, func(t *testing.T) {
		server := sourcetest.New(t)
		if p.queued {
			server.SetClusterID("01ARZ3NDEKTSV4RRFFQ69G5FAV")
		}
		logs := sourcetest.NewLogs(server)
		logs.Create("a", id, 1)
		logs.Edit("a", func(l *sourcetest.Log) { *l = p.theirs })
		src, openErr := source.Dialer{Dial: server.Dial}.Open(spec)
		require.NoError(t, openErr)
		defer src.Close()
		if p.slow != nil {
			p.slow(t.Context(), server)
		}
		ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(p.timeout, requestTimeout))
		defer cancel()
		res, err = Partition(ctx, p, src, state.View(), req)
		require.NoError(t, ctx.Err(), "the response comes too late")
	})
	return res, err
}

func editRecord(edit func(*record.Record)) func(*pair) {
	return func(p *pair) {
		r := numbered(5)
		edit(&r)
		p.ours.Truncate(5)
		p.ours.Write(-1, r)
	}
}

func TestPartition(t *testing.T) {
	for _, tc := range []struct {
		name                 string
		compacted, merged    bool
		change               func(*pair)
		next, equal, removed int64
		difference           string
	}{
		{name: "equal", change: func(*pair) {}, next: 8, equal: 6},
		{name: "source is ahead", change: func(p *pair) { p.theirs.Write(-1, numbered(8)) }, next: 8, equal: 6},
		{name: "source is trimmed", change: func(p *pair) { p.theirs.Start = 2 }, next: 8, equal: 4},
		{name: "copy is trimmed", change: func(p *pair) { p.ours.Start = 4 }, next: 8, equal: 2},
		{name: "timestamp", change: editRecord(func(r *record.Record) { r.TimestampMs++ }), next: 5, equal: 5, difference: "different timestamps"},
		{name: "key", change: editRecord(func(r *record.Record) { r.Key[0]++ }), next: 5, equal: 5, difference: "different keys"},
		{name: "null value", change: editRecord(func(r *record.Record) { r.Value = nil }), next: 5, equal: 5, difference: "different values"},
		{name: "header", change: editRecord(func(r *record.Record) { r.Headers[0].Value = []byte{} }), next: 5, equal: 5, difference: "different headers"},
		{name: "copy lacks a record", merged: true, change: func(p *pair) { p.ours.Remove(1, 2) }, next: 1, equal: 1, difference: "the copy has no record"},
		{name: "copy lacks the last record", change: func(p *pair) { p.ours.Truncate(5) }, next: 5, equal: 5, difference: "the copy has no record"},
		{name: "source lacks a record", change: func(p *pair) { p.theirs.Remove(1, 2) }, next: 1, equal: 1, difference: "the source has no record"},
		{name: "expired at the source", change: func(p *pair) { p.queued = true; p.theirs.Remove(4, 5) }, next: 8, equal: 5, removed: 1},
		{name: "expired in the copy", change: func(p *pair) {
			p.expired = &fsm.Expiry{Offsets: offsetset.Set{{From: 4, To: 5}}}
			p.ours.Remove(4, 5)
		}, next: 8, equal: 5, removed: 1},
		{name: "source is truncated", change: func(p *pair) { p.theirs.Truncate(4) }, next: 4, equal: 4, difference: "its log ends below offset 8"},
		{name: "aborted record", compacted: true, change: func(p *pair) { p.ours.Write(7, numbered(6)) }, next: 6, equal: 6, difference: "an aborted record"},
		{name: "both compacted", compacted: true, merged: true, change: func(p *pair) {
			p.ours.Remove(0, 2)
			p.theirs.Remove(1, 3)
			p.theirs.Remove(6, 7)
		}, next: 8, equal: 3, removed: 2},
		{name: "copy was never rewritten", compacted: true, change: func(p *pair) { p.ours.Remove(0, 1) }, difference: "the copy has no record"},
		{
			name: "copy lacks a newest value", compacted: true, merged: true, change: func(p *pair) { p.ours.Remove(4, 5) },
			next: 4, equal: 5, removed: 1, difference: "no later record has the same key",
		},
		{
			name: "missed tombstone", compacted: true, change: func(p *pair) { p.theirs.Remove(4, 5) },
			next: 4, equal: 5, removed: 1, difference: "no later record has the same key",
		},
		{name: "newer value is not copied yet", compacted: true, change: func(p *pair) {
			p.theirs.Remove(4, 5)
			p.theirs.Write(-1, numbered(4))
		}, next: 8, equal: 5, removed: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := newPair()
			p.compacted, p.merged = tc.compacted, tc.merged
			tc.change(p)
			res, err := p.verify(t, &streamhousev1.VerifyMirrorRequest{Name: "m", Topic: "a", EndOffset: 100})
			require.NoError(t, err)
			require.Contains(t, res.GetDifference(), tc.difference)
			require.Equal(t, tc.difference == "", res.GetDifference() == "", res.GetDifference())
			require.Equal(t, []int64{tc.next, 8, tc.equal, tc.removed}, []int64{res.GetNextOffset(), res.GetEndOffset(), res.GetEqualRecords(), res.GetCompactedRecords()})
			require.True(t, res.GetDone())
		})
	}
}

func TestSlowRequestsEndEarlyButMakeProgress(t *testing.T) {
	p := newPair()
	p.readTime = 2 * requestTime
	for offset := range int64(4) {
		res, err := p.verify(t, &streamhousev1.VerifyMirrorRequest{Name: "m", Topic: "a", Offset: offset, EndOffset: 4})
		require.NoError(t, err)
		require.Equal(t, []int64{offset + 1, 1}, []int64{res.GetNextOffset(), res.GetEqualRecords()})
		require.Equal(t, offset == 3, res.GetDone())
	}
}

func requestFrom(offset int64) *streamhousev1.VerifyMirrorRequest {
	return &streamhousev1.VerifyMirrorRequest{Name: "m", Topic: "a", Offset: offset}
}

// requireErrorAfter checks that one request reports the progress up to an offset, and that the next one fails.
func (p *pair) requireErrorAfter(t *testing.T, offset, equal int64, message string) {
	t.Helper()
	res, err := p.verify(t, requestFrom(0))
	require.NoError(t, err)
	require.Equal(t, []int64{offset, equal}, []int64{res.GetNextOffset(), res.GetEqualRecords()})
	require.False(t, res.GetDone())
	_, err = p.verify(t, requestFrom(offset))
	require.ErrorContains(t, err, message)
}

func TestSilenceIsNeverEqual(t *testing.T) {
	p := newPair()
	p.ours.Truncate(3)
	p.compacted, p.slow = true, func(ctx context.Context, s *sourcetest.Server) {
		warmAt := time.Now().Add(2 * time.Minute)
		s.Withhold(ctx, func(offset int64) bool { return offset >= 3 && time.Now().Before(warmAt) })
	}
	p.requireErrorAfter(t, 3, 3, "offsets 3 to 7, so they remain unverified")
	p.timeout = 5 * time.Minute
	res, err := p.verify(t, requestFrom(3))
	require.NoError(t, err)
	require.Contains(t, res.GetDifference(), "at offset 3, the source has a record")
	p.change = &metav1.ChangeMirror{Change: &metav1.ChangeMirror_Resume_{Resume: &metav1.ChangeMirror_Resume{Skip: true, SkipTo: map[int32]int64{0: 8}}}}
	p.requireErrorAfter(t, 3, 3, "skipped on an operator's confirmation and remain unverified")
}

func TestQuotaFailsNoRequest(t *testing.T) {
	p := newPair()
	p.slow = func(ctx context.Context, s *sourcetest.Server) {
		s.Throttle(ctx, time.Minute)
		fetch, other := s.Handle(kmsg.Fetch, nil), kmsg.NewPtrFetchRequest()
		s.Handle(kmsg.Fetch, fetch)
		other.Topics = []kmsg.FetchRequestTopic{{Topic: "a", Partitions: []kmsg.FetchRequestTopicPartition{{}}}}
		fetch(other) // Another client has used the quota up.
	}
	for timeout, progress := range map[time.Duration]bool{10 * time.Second: false, 5 * time.Minute: true} {
		p.timeout = timeout
		res, err := p.verify(t, requestFrom(0))
		require.NoError(t, err)
		require.Equal(t, progress, res.GetEqualRecords() > 0)
	}
}

func TestShrinksReadsThatExpire(t *testing.T) {
	p := &pair{slow: func(ctx context.Context, s *sourcetest.Server) { s.Tier(ctx, 300e3) }}
	for range 8 {
		for _, l := range []*sourcetest.Log{&p.ours, &p.theirs} {
			l.Write(-1, record.Record{Value: make([]byte, 100<<10)})
		}
	}
	res, err := p.verify(t, requestFrom(0))
	require.NoError(t, err)
	require.Positive(t, res.GetEqualRecords())
}

func TestStoppedOrEmptyCopyIsNotEqual(t *testing.T) {
	p := newPair()
	p.change = &metav1.ChangeMirror{Change: &metav1.ChangeMirror_Stop_{Stop: &metav1.ChangeMirror_Stop{Fault: fsm.FaultGap}}}
	p.requireErrorAfter(t, 8, 6, "stopped as gap")
	p.change, p.uncopied = nil, true
	_, err := p.verify(t, requestFrom(0))
	require.ErrorContains(t, err, "nothing is copied yet")
	p.theirs.Start = 8
	res, err := p.verify(t, requestFrom(0))
	require.NoError(t, err)
	require.True(t, res.GetDone())
}

func TestRequestsThatCannotBeServedFail(t *testing.T) {
	p := newPair()
	p.theirs.Unreplicated = 5
	for message, req := range map[string]*streamhousev1.VerifyMirrorRequest{
		`mirror "x" has no topic "a"`: {Name: "x", Topic: "a"},
		`mirror "m" has no topic "b"`: {Name: "m", Topic: "b"},
		"no partition 1":              {Name: "m", Topic: "a", Partition: 1},
		"no partition -1":             {Name: "m", Topic: "a", Partition: -1},
		"got -2":                      {Name: "m", Topic: "a", Offset: -2},
		"got -3":                      {Name: "m", Topic: "a", EndOffset: -3},
		"last stable offset is 3":     {Name: "m", Topic: "a"},
	} {
		_, err := p.verify(t, req)
		require.ErrorContains(t, err, message)
	}
}

func TestDecodingLimitsTheDecompressedBytes(t *testing.T) {
	var l sourcetest.Log
	for _, codec := range slices.Repeat([]record.Compression{record.Gzip, record.Snappy, record.LZ4, record.Zstd}, 2) {
		builder := record.NewBuilder(record.BuilderConfig{Compression: codec, ProducerID: -1})
		builder.Append(record.Record{Value: make([]byte, 10_000)})
		b, err := builder.Build()
		require.NoError(t, err)
		l.Append(b)
	}
	s, err := decode(new(l.Read(0, 1<<20, true)), 0, 45_000)
	require.NoError(t, err)
	require.Len(t, s.entries, 5)
	require.EqualValues(t, 5, s.end)
}

func FuzzDecode(f *testing.F) {
	f.Add(newPair().theirs.Read(0, 1<<20, true).RecordBatches, uint8(1))
	f.Fuzz(func(t *testing.T, data []byte, offset uint8) {
		s, _ := decode(&kmsg.FetchResponseTopicPartition{RecordBatches: data}, int64(offset), 1<<16)
		next := int64(offset)
		for _, e := range s.entries {
			require.GreaterOrEqual(t, e.Offset, next)
			next = e.Offset + 1
		}
	})
}
