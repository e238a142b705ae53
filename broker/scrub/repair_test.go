package scrub

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// fakeRewriter implements Config.Rewrite by listing an object's segments under a new name. If err is set, it fails
// before changing the manifest, or afterwards if failAfterCommit is set.
type fakeRewriter struct {
	t               *testing.T
	m               fakeMetadata
	err             error
	failAfterCommit bool
	calls           int
}

func (r *fakeRewriter) rewrite(_ context.Context, _ uint32, object string, listed []*metav1.SegmentEntry) (int, error) {
	r.calls++
	if r.err != nil && !r.failAfterCommit {
		return 0, r.err
	}
	res, err := r.m.state.Apply(r.m.View().Index()+1, &metav1.Command{Command: &metav1.Command_ReplaceSegments{
		ReplaceSegments: &metav1.ReplaceSegments{Object: object, Replacement: object + "2", ReplacementBytes: 1 << 20, Segments: listed},
	}})
	require.NoError(r.t, err)
	require.Nil(r.t, res.GetRejection())
	return len(listed), r.err
}

// An object is repaired once it has been found corrupt twice, a minute apart, and only from an intact replica. It is
// then no longer reported.
func TestCorruptObjectIsRepaired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, b, data := storedTopic(t)
		require.NoError(t, b.Delete(t.Context(), objectName))
		replica := &fakeReplica{id: "n1/A", leader: true}
		s := newScrubber(t, m, b, LocalReplica{Replica: replica})
		r := &fakeRewriter{t: t, m: m}
		s.cfg.Rewrite, s.cfg.Events = r.rewrite, new(events.Log)
		s.round(t.Context())
		require.Zero(t, r.calls, "a single finding must not trigger a repair")
		s.recheck(t.Context())
		require.Zero(t, r.calls, "an immediate recheck must not trigger a repair")
		<-time.After(recheckInterval)
		require.NoError(t, b.Put(t.Context(), objectName, bytes.NewReader(data), int64(len(data))))
		s.recheck(t.Context())
		require.Zero(t, r.calls)
		require.Empty(t, s.corruptObjects)

		require.NoError(t, b.Delete(t.Context(), objectName))
		s.round(t.Context())
		<-time.After(recheckInterval - 1)
		s.recheckObjects(t.Context())
		require.Zero(t, r.calls, "the earlier, cleared finding must not count")
		<-time.After(1)
		s.setReplicaError("n1/A", &raftlog.CorruptError{File: "f", Reason: "r"})
		s.recheckObjects(t.Context())
		require.Zero(t, r.calls, "a corrupt replica must not be used")
		s.setReplicaError("n1/A", nil)
		r.err = errLogTruncated
		s.recheckObjects(t.Context())
		require.Equal(t, 1, r.calls)
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.objects), 0)
		require.InDelta(t, 0, testutil.ToFloat64(s.metrics.rewritten), 0)
		r.err = nil
		s.recheckObjects(t.Context())
		require.Equal(t, 2, r.calls)
		recorded := s.cfg.Events.Events()
		require.Len(t, recorded, 4)
		for i, want := range []string{"is corrupt or missing", "is corrupt or missing", "cannot be fully repaired", "were written to a new object"} {
			require.Regexp(t, objectName+".* "+want, recorded[i].Message)
		}
		require.InDelta(t, 0, testutil.ToFloat64(s.metrics.objects), 0)
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.rewritten), 0)
		s.recheckObjects(t.Context())
		require.Equal(t, 2, r.calls)
	})
}

// listMissing adds a segment for offsets 10 to 19 to the manifest. The named object does not exist in the bucket.
func (r *fakeRewriter) listMissing(name string) {
	r.t.Helper()
	res, err := r.m.state.Apply(r.m.View().Index()+1, &metav1.Command{Command: &metav1.Command_CommitSegments{CommitSegments: &metav1.CommitSegments{
		Object: name, ObjectBytes: 100, Segments: []*metav1.SegmentEntry{{
			PartitionId: 1, BaseOffset: 10, EndOffset: 20, Position: 8, SizeBytes: 50, IndexPosition: 58, IndexBytes: 20, MaxTimestampMs: 1,
		}},
	}}})
	require.NoError(r.t, err)
	require.Nil(r.t, res.GetRejection())
	require.Equal(r.t, []metav1.SegmentOutcome{metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED}, res.GetSegments())
}

// The advice to restore an earlier version is logged once, and never for a transient error. An error that would affect
// other objects too stops the recheck.
func TestFailedObjectRepairIsLogged(t *testing.T) {
	const advice = "restore an earlier version of the object"
	permanent := map[string]error{
		"truncated": fmt.Errorf("shard 0: %w", shard.ErrBelowLocalLogStart), "other records": fmt.Errorf("partition 1: %w", shard.ErrRecordMismatch),
		"compacted": shard.ErrCompacted,
	}
	for what, err := range permanent {
		t.Run(what, func(t *testing.T) {
			s, r, logOutput := twoCorruptObjects(t)
			r.err = errors.New("503 slow down")
			s.recheckObjects(t.Context())
			require.Equal(t, 1, r.calls, "the second object must be skipped")
			require.NotContains(t, logOutput.String(), advice)
			require.Contains(t, logOutput.String(), "503 slow down")
			r.err = err
			s.recheckObjects(t.Context())
			require.Equal(t, 3, r.calls)
			s.recheckObjects(t.Context())
			require.Equal(t, 5, r.calls)
			require.Equal(t, 2, strings.Count(logOutput.String(), advice), "once per object, despite the earlier transient error")
			require.Contains(t, logOutput.String(), err.Error())
		})
	}
	t.Run("barrier fails after the manifest was updated", func(t *testing.T) {
		s, r, logOutput := twoCorruptObjects(t)
		r.err, r.failAfterCommit = context.DeadlineExceeded, true
		s.recheckObjects(t.Context())
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.rewritten), 0)
		require.Contains(t, logOutput.String(), "repaired a corrupt object from the log")
		require.NotContains(t, logOutput.String(), "level=ERROR")
		require.Len(t, s.corruptObjects, 2)
		s.recheckObjects(t.Context())
		s.recheckObjects(t.Context())
		require.NotContains(t, logOutput.String(), "level=ERROR")
		require.Empty(t, s.corruptObjects, "the objects are no longer needed")
	})
	t.Run("no replica", func(t *testing.T) {
		s, r, logOutput := twoCorruptObjects(t)
		s.cfg.Replicas = func() []LocalReplica { return nil }
		s.recheckObjects(t.Context())
		require.Zero(t, r.calls)
		require.Equal(t, 2, strings.Count(logOutput.String(), advice))
	})
	t.Run("object store is unavailable", func(t *testing.T) {
		s, r, logOutput := twoCorruptObjects(t)
		heads := 0
		s.cfg.Bucket.(*object.Memory).Before = func(context.Context, string, string) error {
			heads++
			return context.DeadlineExceeded
		}
		s.recheckObjects(t.Context())
		require.Equal(t, 1, heads)
		require.Zero(t, r.calls)
		require.NotContains(t, logOutput.String(), "level=ERROR")
		require.Len(t, s.corruptObjects, 2)
	})
}

// twoCorruptObjects returns a scrubber that has found two missing objects, and a buffer with its subsequent log output.
func twoCorruptObjects(t *testing.T) (*Scrubber, *fakeRewriter, *bytes.Buffer) {
	t.Helper()
	m, b, _ := storedTopic(t)
	require.NoError(t, b.Delete(t.Context(), objectName))
	r := &fakeRewriter{t: t, m: m}
	r.listMissing("C/00/0/b.seg")
	s := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{id: "n1/A", leader: true}})
	s.cfg.Rewrite = r.rewrite
	s.round(t.Context())
	require.Len(t, s.corruptObjects, 2)
	for _, n := range s.corruptObjects {
		n.foundAt = n.foundAt.Add(-recheckInterval)
	}
	var logOutput bytes.Buffer
	s.log = slog.New(slog.NewTextHandler(&logOutput, nil))
	return s, r, &logOutput
}

// staleMetadata is a fakeMetadata whose Barrier always times out.
type staleMetadata struct{ fakeMetadata }

func (staleMetadata) Barrier(context.Context) error { return context.DeadlineExceeded }

// A node whose manifest may be stale does not clear any findings.
func TestStaleManifestClearsNoFindings(t *testing.T) {
	m, b, _ := storedTopic(t)
	s := newScrubber(t, m, b)
	s.ReportCorrupt("unknown")
	s.cfg.Metadata = staleMetadata{m}
	s.recheckObjects(t.Context())
	require.Len(t, s.corruptObjects, 1)
	s.cfg.Metadata = m
	s.recheckObjects(t.Context())
	require.Empty(t, s.corruptObjects)
}

// Findings are reported immediately after a restart, and a round that is due starts soon, regardless of how often the
// node restarts.
func TestStateSurvivesRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), "scrub.json")
	synctest.Test(t, func(t *testing.T) {
		m, b, _ := storedTopic(t)
		require.NoError(t, b.Delete(t.Context(), objectName))
		start := func(d time.Duration) *Scrubber {
			t.Helper()
			cfg := newScrubber(t, m, b, LocalReplica{Replica: &fakeReplica{leader: true}}).cfg
			cfg.StatePath = path
			s, err := New(cfg)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			require.NoError(t, s.Run(ctx))
			return s
		}
		rounds := func(s *Scrubber) float64 { return testutil.ToFloat64(s.metrics.rounds) }
		require.InDelta(t, 0, rounds(start(30*time.Minute)), 0)
		require.InDelta(t, 0, rounds(start(29*time.Minute)), 0)
		require.InDelta(t, 1, rounds(start(2*time.Minute)), 0, "an hour after the first start")
		cfg := newScrubber(t, m, b).cfg
		cfg.StatePath = path
		s, err := New(cfg)
		require.NoError(t, err)
		require.InDelta(t, 1, testutil.ToFloat64(s.metrics.objects), 0, "the finding must be reported before any read")
		<-time.After(10 * time.Hour)
		require.InDelta(t, 0, rounds(start(59*time.Second)), 0)
		require.InDelta(t, 1, rounds(start(2*time.Minute)), 0, "an overdue round must start soon after the restart")
		require.InDelta(t, 1, rounds(start(time.Hour)), 0)
	})
}

// If the state file is unreadable, a round is due immediately. If the file cannot be written, the write is retried.
func TestUnreadableState(t *testing.T) {
	dir := t.TempDir()
	m, b, _ := storedTopic(t)
	for name, data := range map[string]string{"torn": `{"version":1,"rou`, "newer": `{"version":2}`, "empty": ""} {
		t.Run(name, func(t *testing.T) {
			cfg := newScrubber(t, m, b).cfg
			cfg.StatePath = filepath.Join(dir, name)
			require.NoError(t, os.WriteFile(cfg.StatePath, []byte(data), 0o600))
			s, err := New(cfg)
			require.NoError(t, err)
			require.Zero(t, s.untilDue())
			s.save()
			state, err := readState(cfg.StatePath)
			require.NoError(t, err)
			require.True(t, state.RoundStart.IsZero())
		})
	}
	cfg := newScrubber(t, m, b).cfg
	cfg.StatePath = filepath.Join(dir, "gone", "scrub.json")
	s, err := New(cfg)
	require.NoError(t, err)
	s.ReportCorrupt("a")
	s.save()
	require.NoError(t, os.Mkdir(filepath.Dir(cfg.StatePath), 0o700))
	s.save()
	state, err := readState(cfg.StatePath)
	require.NoError(t, err)
	require.Equal(t, []string{"a"}, state.CorruptObjects)
	require.NoError(t, os.Remove(cfg.StatePath))
	s.save()
	_, err = readState(cfg.StatePath)
	require.ErrorIs(t, err, os.ErrNotExist, "an unchanged state must not be written")
}
