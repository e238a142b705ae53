package merge

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const day = 24 * time.Hour

// modelTopic is a topic whose partitions upload the same number of bytes each minute.
type modelTopic struct {
	partitions int32
	bytes      uint64
	retention  time.Duration // 0 keeps the records forever
	// share is the probability that a partition is written in a given minute. 0 means always.
	share float64
}

// model runs the real planner and state machine for one shard on a virtual clock. Objects have sizes but no contents.
type model struct {
	tb     testing.TB
	state  *fsm.State
	now    time.Time
	rnd    *rand.Rand
	ids    *rand.ChaCha8
	topics map[string]modelTopic
	// reasons are the kinds of job that run.
	reasons []Reason
	// plan replaces the full survey before each job, unless it is nil.
	plan func() *Shard

	uploadedBytes, rewrittenBytes, purgedBytes, puts float64
	// worstBucketRatio is the highest ratio of the bytes in listed objects to the live bytes, after the first hours.
	worstBucketRatio float64
	// maxSegments is the highest number of small segments that a partition had.
	maxSegments int
}

func newModel(tb testing.TB, topics []modelTopic, reasons ...Reason) *model {
	tb.Helper()
	m := &model{
		tb: tb, state: fsm.New(), now: time.Unix(1_800_000_000, 0), rnd: rand.New(rand.NewPCG(1, 1)), ids: rand.NewChaCha8([32]byte{}),
		topics: make(map[string]modelTopic), reasons: reasons,
	}
	m.apply(&metav1.Command{Command: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{ClusterId: "c", ClusterName: "c", Shards: 1}}})
	m.apply(&metav1.Command{Command: &metav1.Command_SetFeatureLevel{SetFeatureLevel: &metav1.SetFeatureLevel{Level: fsm.FeatureLevelMerges}}})
	for i, t := range topics {
		name, retention := fmt.Sprint("topic-", i), "-1"
		if t.retention > 0 {
			retention = strconv.FormatInt(t.retention.Milliseconds(), 10)
		}
		m.topics[name] = t
		m.apply(fsm.NewCommand(&metav1.CreateTopic{Name: name, Uuid: []byte{1, byte(i), 15: 0}, Partitions: uint32(t.partitions), Config: map[string]string{fsm.ConfigRetentionMs: retention}, TimeMs: 1}))
	}
	return m
}

func (m *model) apply(cmd *metav1.Command) {
	res, err := m.state.Apply(m.state.View().Index()+1, cmd)
	require.NoError(m.tb, err)
	require.Nil(m.tb, res.GetRejection())
	for _, outcome := range res.GetSegments() {
		if outcome != metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED {
			m.tb.Fatalf("a segment has the outcome %s", outcome)
		}
	}
}

// put lays out the segments of a new object, and returns its name and size.
func (m *model) put(entries []*metav1.SegmentEntry) (name string, size uint64) {
	size = uint64(segment.DataPosition)
	for _, e := range entries {
		e.Position, size = size, size+e.GetSizeBytes()
	}
	for _, e := range entries {
		e.IndexPosition, e.IndexBytes = size, 64+28*(e.GetSizeBytes()>>16)
		size += e.GetIndexBytes()
	}
	m.puts++
	return segment.Name("c", 0, 0, ulid.MustNew(ulid.Timestamp(m.now), m.ids)), size + uint64(len(entries))*footerBytes
}

func (m *model) run(d time.Duration) *model {
	start := m.now
	for ; m.now.Sub(start) < d; m.now = m.now.Add(time.Minute) {
		m.uploadAndTrim()
		s := m.runJobs()
		if m.now.Sub(start) > 3*time.Hour {
			m.worstBucketRatio = max(m.worstBucketRatio, float64(s.LiveBytes+s.DeadBytes)/float64(s.LiveBytes))
		}
		if m.now.Minute() == 0 {
			m.deleteUnused()
		}
	}
	require.NoError(m.tb, m.state.View().Check())
	return m
}

// uploadAndTrim does one minute's work of the uploader and of retention.
func (m *model) uploadAndTrim() {
	view := m.state.View()
	objects := [][]*metav1.SegmentEntry{nil} // The first is shared.
	for t := range view.Topics() {
		load := m.topics[t.Name]
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			m.trim(p, load.retention)
			small := 0
			for i := range p.Segments {
				if IsSmall(p.Segments[i]) {
					small++
				}
			}
			m.maxSegments = max(m.maxSegments, small)
			if load.share > 0 && m.rnd.Float64() >= load.share {
				continue
			}
			e := &metav1.SegmentEntry{PartitionId: id, BaseOffset: p.NextBase(), EndOffset: p.NextBase() + 1, SizeBytes: load.bytes}
			if load.bytes >= smallBytes {
				objects = append(objects, []*metav1.SegmentEntry{e})
			} else {
				objects[0] = append(objects[0], e)
			}
		}
	}
	for _, entries := range objects {
		if len(entries) > 0 {
			name, size := m.put(entries)
			m.uploadedBytes += float64(size)
			m.apply(&metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{Object: name, ObjectBytes: size, Segments: entries}}})
		}
	}
}

func (m *model) trim(p *fsm.Partition, retention time.Duration) {
	for i := 0; retention > 0 && i < len(p.Segments); i++ {
		if _, lastMs := p.Segments[i].UploadTimes(); lastMs >= m.now.Add(-retention).UnixMilli() {
			return
		}
		m.apply(&metav1.Command{Command: &metav1.Command_TrimPartition{TrimPartition: &metav1.TrimPartition{
			PartitionId: p.ID, LogStartOffset: p.Segments[i].EndOffset, TimeMs: m.now.UnixMilli(),
		}}})
	}
}

// runJobs runs jobs until none is due, and returns the last survey.
func (m *model) runJobs() *Shard {
	for {
		s, ran := m.nextPlan(), false
		for _, reason := range m.reasons {
			if job := s.Job(reason); job != nil {
				m.execute(job)
				ran = true
				break
			}
		}
		if !ran {
			return s
		}
	}
}

func (m *model) nextPlan() *Shard {
	if m.plan != nil {
		return m.plan()
	}
	return defaultPolicy.Survey(m.state.View(), m.now, Scope{})[0]
}

func (m *model) execute(job *Job) {
	entries := make([]*metav1.SegmentEntry, len(job.Runs))
	for i, r := range job.Runs {
		base, end := r.Offsets()
		origin := r.Origin()
		entries[i] = &metav1.SegmentEntry{
			PartitionId: r.ID, BaseOffset: base, EndOffset: end, FirstUploadMs: origin.FirstUploadMs, LastUploadMs: origin.LastUploadMs, Level: origin.Level,
		}
		for _, s := range r.Inputs {
			entries[i].SizeBytes += s.SizeBytes
		}
	}
	name, size := m.put(entries)
	m.rewrittenBytes += float64(size)
	if job.Reason != Merge {
		m.purgedBytes += float64(size)
	}
	m.apply(&metav1.Command{Command: &metav1.Command_MergeSegments{MergeSegments: &metav1.MergeSegments{
		Object: name, ObjectBytes: size, Sources: job.Sources, Segments: entries, TimeMs: m.now.UnixMilli(),
	}}})
}

// deleteUnused does the janitor's work, which remembers the name of a deleted object for a week.
func (m *model) deleteUnused() {
	drop, forget := &metav1.DropObjects{TimeMs: m.now.UnixMilli()}, &metav1.ForgetObjects{}
	for name := range m.state.View().UnusedObjects() {
		drop.Objects = append(drop.Objects, name)
	}
	for d := range m.state.View().DroppedObjects() {
		if d.DroppedMs < m.now.Add(-7*day).UnixMilli() {
			forget.Objects = append(forget.Objects, d.Name)
		}
	}
	m.apply(&metav1.Command{Command: &metav1.Command_DropObjects{DropObjects: drop}})
	m.apply(&metav1.Command{Command: &metav1.Command_ForgetObjects{ForgetObjects: forget}})
}

func (m *model) writeAmplification() float64 { return 1 + m.rewrittenBytes/m.uploadedBytes }
func (m *model) putsPerGiB() float64         { return m.puts / (m.uploadedBytes / (1 << 30)) }

// mixedRetention uploads about 55 MiB a minute, most of which expires soon.
var mixedRetention = []modelTopic{
	{partitions: 6, bytes: 5 << 20, retention: time.Hour},
	{partitions: 6, bytes: 3 << 20, retention: 6 * time.Hour},
	{partitions: 6, bytes: 1 << 20, retention: day},
	{partitions: 12, bytes: 64 << 10, retention: 7 * day},
	{partitions: 6, bytes: 4 << 10, retention: 7 * day, share: 0.1},
	{partitions: 3, bytes: 1 << 10},
}

func TestPolicyKeepsItsLimitsWithMixedRetention(t *testing.T) {
	m := newModel(t, mixedRetention, Reasons[:]...).run(7 * time.Hour)
	require.LessOrEqual(t, m.worstBucketRatio, 1.3)
	require.LessOrEqual(t, m.writeAmplification(), 3.2)
	require.LessOrEqual(t, m.putsPerGiB(), 50.0)
	require.LessOrEqual(t, m.maxSegments, fanIn*retentionSteps)
}

// BenchmarkPolicy reports what the policy costs and achieves over weeks of uploads. The results do not depend on the
// machine, so the benchmark fails if one exceeds its limit.
func BenchmarkPolicy(b *testing.B) {
	days := func(n time.Duration) time.Duration {
		if testing.Short() {
			return time.Hour
		}
		return n * day
	}
	report := func(b *testing.B, value, limit float64, unit string) {
		b.Helper()
		b.ReportMetric(0, "ns/op")
		if b.ReportMetric(value, unit); value > limit && !testing.Short() {
			b.Errorf("%s is %.2f; the limit is %.2f", unit, value, limit)
		}
	}
	b.Run("mixed retention for a month", func(b *testing.B) {
		m := newModel(b, mixedRetention, Reasons[:]...).run(days(30))
		report(b, m.worstBucketRatio, 1.3, "bucket/live")
		report(b, m.writeAmplification(), 3.2, "written/uploaded")
		report(b, m.putsPerGiB(), 50, "PUT/GiB")
	})
	b.Run("mixed retention without merges", func(b *testing.B) {
		m := newModel(b, mixedRetention, Deadline, DeadBytes).run(days(2))
		report(b, m.purgedBytes/m.uploadedBytes, 0.5, "purged/uploaded")
	})
	b.Run("1000 partitions of 64 KiB a minute", func(b *testing.B) {
		m := newModel(b, []modelTopic{{partitions: 1000, bytes: 64 << 10, retention: 7 * day}}, Reasons[:]...).run(days(3))
		report(b, m.writeAmplification(), 3.2, "written/uploaded")
		report(b, m.putsPerGiB(), 50, "PUT/GiB")
	})
	b.Run("a record a minute for a week", func(b *testing.B) {
		const partitions = 200
		before := heapBytes()
		m := newModel(b, []modelTopic{{partitions: partitions, bytes: 200, retention: 7 * day}}, Reasons[:]...).run(days(7))
		report(b, float64(m.maxSegments), 100, "segments")
		report(b, (heapBytes()-before)/partitions, 16<<10, "heap-B/partition")
		var backup bytes.Buffer
		require.NoError(b, fsm.WriteSnapshot(m.state.View(), &backup))
		report(b, float64(backup.Len())/partitions, 2<<10, "backup-B/partition")
	})
}

func heapBytes() float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}
