package merge

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// surveyEvery makes the model refresh its plan between full surveys.
func (m *model) surveyEvery(interval time.Duration) *model {
	var shards []*Shard
	var next time.Time
	m.plan = func() *Shard {
		if m.now.Before(next) {
			shards = defaultPolicy.refresh(shards, m.state.View(), m.now, Scope{})
		} else {
			shards, next = defaultPolicy.Survey(m.state.View(), m.now, Scope{}), m.now.Add(interval)
		}
		return shards[0]
	}
	return m
}

// commit uploads one object with a segment of the given size for each partition, and returns its name.
func (m *model) commit(bytes uint64, ids ...uint64) string {
	var entries []*metav1.SegmentEntry
	for _, id := range ids {
		base := m.partition(id).NextBase()
		entries = append(entries, &metav1.SegmentEntry{PartitionId: id, BaseOffset: base, EndOffset: base + 1, SizeBytes: bytes})
	}
	name, size := m.put(entries)
	m.apply(fsm.NewCommand(&metav1.CommitSegments{Object: name, ObjectBytes: size, Segments: entries}))
	return name
}

func (m *model) partition(id uint64) *fsm.Partition {
	p, _ := m.state.View().Partition(id)
	return p
}

func (m *model) topic() *fsm.Topic {
	t, _ := m.state.View().Topic("topic-0")
	return t
}

// newAgedModel returns a model with settled segments, every other of which is small, and with a survey of them. After
// the survey, a merge has become due in each partition.
func newAgedModel(tb testing.TB, partitions, segments int) (*model, []*Shard) {
	tb.Helper()
	m := newModel(tb, []modelTopic{{partitions: int32(partitions)}})
	ids := m.topic().PartitionIDs
	for range segments / partitions / 2 {
		for _, id := range ids {
			m.commit(1<<20, id)
			m.commit(maxObjectBytes, id)
		}
	}
	m.now = m.now.Add(day)
	survey := defaultPolicy.Survey(m.state.View(), m.now, Scope{})
	for range fanIn {
		m.commit(1<<10, ids...)
	}
	return m, survey
}

func TestRefreshesDoTheSameWorkAsFullSurveys(t *testing.T) {
	expiring := []modelTopic{{partitions: 1, bytes: 1 << 10, retention: time.Hour, share: 0.2}, {partitions: 2, bytes: 1 << 10, share: 0.2}}
	for reason, tt := range map[Reason]struct {
		topics             []modelTopic
		interval, duration time.Duration
	}{
		Merge:    {mixedRetention, time.Hour, 5 * time.Hour},
		Deadline: {expiring, time.Minute, 30 * time.Hour},
	} {
		t.Run(reason.String(), func(t *testing.T) {
			full := newModel(t, tt.topics, reason).run(tt.duration)
			refreshed := newModel(t, tt.topics, reason).surveyEvery(tt.interval).run(tt.duration)
			require.Positive(t, full.rewrittenBytes)
			require.Equal(t, []float64{full.puts, full.rewrittenBytes}, []float64{refreshed.puts, refreshed.rewrittenBytes})
			require.Equal(t, full.maxSegments, refreshed.maxSegments)
		})
	}
}

// Purges by share are not the same, because a refresh does not count the bytes that have died since the survey.
func TestRefreshesKeepTheLimitsOfThePolicy(t *testing.T) {
	m := newModel(t, mixedRetention, Reasons[:]...).surveyEvery(time.Minute).run(7 * time.Hour)
	require.Positive(t, m.purgedBytes)
	require.LessOrEqual(t, m.worstBucketRatio, 1.3)
	require.LessOrEqual(t, m.writeAmplification(), 3.2)
	require.LessOrEqual(t, m.putsPerGiB(), 50.0)
	require.LessOrEqual(t, m.maxSegments, fanIn*retentionSteps)
}

func TestRefreshDoesNotReadSettledSegments(t *testing.T) {
	const partitions = 4
	for _, segments := range []int{80, 800} {
		m, survey := newAgedModel(t, partitions, segments)
		require.Nil(t, survey[0].objects)
		require.Empty(t, survey[0].baseline.locations)
		// A search for the sources of the job would find these segments.
		for _, id := range m.topic().PartitionIDs {
			all := m.partition(id).Segments
			for i := range len(all) - fanIn {
				all[i].Object = all[len(all)-1].Object
			}
		}
		examined := 0
		scope := Scope{SkipObject: func(string) bool { examined++; return false }}
		s := defaultPolicy.refresh(survey, m.state.View(), m.now, scope)[0]
		job := s.Job(Merge)
		require.Len(t, job.Runs, partitions)
		require.Equal(t, partitions*fanIn, examined)
		s.runsIn(job.Sources, func(r Run, _ bool) { require.Len(t, r.Inputs, fanIn) })
	}
}

func TestRefreshDoesNotReadUnchangedPartitions(t *testing.T) {
	m := newModel(t, []modelTopic{{partitions: 4}})
	ids := m.topic().PartitionIDs
	for range fanIn - 1 {
		m.commit(1<<10, ids...)
	}
	survey := defaultPolicy.Survey(m.state.View(), m.now, Scope{})
	m.commit(1<<10, ids[0])
	examined := 0
	scope := Scope{SkipObject: func(string) bool { examined++; return false }}
	require.Len(t, defaultPolicy.refresh(survey, m.state.View(), m.now, scope)[0].merges, 1)
	require.Equal(t, fanIn, examined)
}

func TestMergeTakesSettledSegmentsOfItsSourcesAlong(t *testing.T) {
	m := newModel(t, []modelTopic{{partitions: 2}})
	ids := m.topic().PartitionIDs
	shared := m.commit(1<<10, ids...)
	m.commit(smallBytes, ids[1])
	survey := defaultPolicy.Survey(m.state.View(), m.now, Scope{})
	for range fanIn - 1 {
		m.commit(1<<10, ids[0])
	}
	m.execute(defaultPolicy.refresh(survey, m.state.View(), m.now, Scope{})[0].Job(Merge))
	require.False(t, m.state.View().ObjectListed(shared))
}

func TestMergedEndIsTheBaseOfTheEarliestDueRun(t *testing.T) {
	m := newModel(t, []modelTopic{{partitions: 1}}, Merge)
	id := m.topic().PartitionIDs[0]
	mergedEnd := func() int64 { return defaultPolicy.MergedEnd(m.topic(), m.partition(id)) }
	require.Zero(t, mergedEnd())
	for range 2 {
		m.commit(smallBytes, id)
		for range minFanIn {
			m.commit(1<<10, id)
		}
	}
	require.EqualValues(t, 1, mergedEnd())
	m.commit(smallBytes, id)
	require.EqualValues(t, 1, mergedEnd(), "two runs are due")

	skipping := Scope{SkipObject: func(string) bool { return true }, SkipPartition: func(uint64) bool { return true }}
	survey := defaultPolicy.Survey(m.state.View(), m.now, skipping)
	require.Zero(t, survey[0].Due[Merge].Items)
	m.plan = func() *Shard { return defaultPolicy.refresh(survey, m.state.View(), m.now, Scope{})[0] }
	m.runJobs()
	require.Equal(t, m.partition(id).UploadedEnd, mergedEnd(), "skipped work must not count as settled")
}

func TestRefreshDropsFinishedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		ids := f.createTopic("t", 2)
		compacted := f.createTopic("c", 1, "cleanup.policy", "compact")[0]
		name := f.upload(batches{ids[0]: sized(100, 1000), ids[1]: sized(1, smallBytes)})
		intact := f.upload(batches{compacted: keyed("a=1", "a=2")})
		f.trim(ids[0], 100)
		f.advance(defaultPolicy.PurgeWithin)
		s := f.merger.survey(f.meta.View())[0]
		require.Equal(t, []int{1, 1}, []int{s.Due[Deadline].Items, s.Due[Compact].Items})
		require.True(t, s.HasDeadBytes(name))
		require.False(t, s.HasDeadBytes(intact))

		f.merger.nextSurveyAt = time.Now().Add(time.Hour)
		for range 2 {
			require.True(t, f.merger.runNext(t.Context(), f.meta.View(), f.merger.plan(f.meta.View())))
		}
		refreshed := f.merger.plan(f.meta.View())[0]
		require.Same(t, s.baseline, refreshed.baseline)
		require.Zero(t, refreshed.Due)
		require.Zero(t, refreshed.DeadBytes)
		require.Zero(t, refreshed.DeadSinceMs)
		require.Equal(t, []string{"1:a=2"}, f.contents(compacted))
	})
}

func TestFullSurveyFollowsTimeAndLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, defaultPolicy)
		f.createTopic("t", 1)
		plan := func() *baseline { return f.merger.plan(f.meta.View())[0].baseline }
		first := plan()
		require.Same(t, first, plan())
		f.advance(idleInterval)
		second := plan()
		require.NotSame(t, first, second)
		f.merger.cfg.LedShards = func() []uint32 { return []uint32{0, 1} }
		require.NotSame(t, second, plan())
	})
	require.Equal(t, 10*time.Second, surveyInterval(100*time.Millisecond))
	require.Equal(t, time.Minute, surveyInterval(time.Second))
	require.Equal(t, 200*time.Second, surveyInterval(10*time.Second))
}

// BenchmarkPlan measures the planning of one merge of 100 partitions beside a history in which nothing is due.
func BenchmarkPlan(b *testing.B) {
	for _, segments := range []int{30_000, 300_000} {
		b.Run(fmt.Sprint("history=", segments), func(b *testing.B) {
			m, survey := newAgedModel(b, 100, segments)
			b.Run("plan=refresh", func(b *testing.B) {
				for b.Loop() {
					require.NotNil(b, defaultPolicy.refresh(survey, m.state.View(), m.now, Scope{})[0].Job(Merge))
				}
			})
			b.Run("plan=survey", func(b *testing.B) {
				for b.Loop() {
					require.NotNil(b, defaultPolicy.Survey(m.state.View(), m.now, Scope{})[0].Job(Merge))
				}
			})
		})
	}
}
