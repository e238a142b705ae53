package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func TestClusterStorage(t *testing.T) {
	s := newShell(t)
	golden(t, "cluster-storage-empty.txt", s.ok("", "cluster", "storage"))
	require.Equal(t, "0\n", s.ok("", "cluster", "storage", "-o", "value"))

	s.node.Before = func(string) error { return status.Error(codes.Unimplemented, "unknown method") }
	s.requireFailures(map[string]string{
		"cluster storage": "the node runs a version that does not report its storage; connect to an upgraded node (FEATURE_LEVEL_TOO_LOW)",
	})
}

func TestStorageOutput(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	storage := client.Storage{
		Time: now, ObjectStore: "s3://bucket", ReleasedObjects: 17, OldestMarked: now.Add(-52 * time.Minute),
		ObjectGrace: time.Hour, PurgeWithin: 24 * time.Hour, HeldTopics: []string{"prices", "profiles"},
		History: &client.History{
			EntriesInMemory: 53, SealedSegments: 900, QueuedSegments: 12, PageReferences: 2, PageBytes: 48 << 10, BackupBytes: new(int64(9000)),
			NewestGeneration: 417, UnsweptGenerations: 2, AuditRatio: 0.9999, Audited: now.Add(-72 * time.Hour), ScrubbedSegments: new(int64(90)),
			CompactedTopics: []client.SealedCompactedTopic{
				{Name: "users", State: "unsealing", Segments: 40, SealedSegments: 30, Explanation: "the first pass waits"},
			},
		},
		Shards: []client.ShardStorage{
			{
				Number: 0, Leader: "n1", Objects: 120, Segments: 950, LiveBytes: 3 << 30, DeadBytes: 1 << 30, DeadSince: now.Add(-26 * time.Hour),
				Due:         []client.DueWork{{Reason: "deadline", Items: 2, Since: now.Add(-2 * time.Hour)}, {Reason: "merge", Items: 1, Since: now.Add(-time.Second)}},
				LastFailure: &client.MergeFailure{Time: now.Add(-3 * time.Minute), Reason: "deadline", Message: "read object x.seg: access denied"},
			},
			{Number: 1, Objects: 1, Segments: 1, LiveBytes: 900, Obstacle: "no leader"},
			{Number: 2, Obstacle: "no leader"},
		},
	}
	for name, format := range map[string]output.Format{"cluster-storage.txt": output.Table, "cluster-storage.json": output.JSON} {
		var out bytes.Buffer
		require.NoError(t, (&app{stdout: output.Pipe{W: &out}}).showStorage(format, storage))
		golden(t, name, out.String())
	}
}

func TestStorageNeverShowsUnknownAsZero(t *testing.T) {
	show := func(format output.Format, h *client.History) string {
		var out bytes.Buffer
		require.NoError(t, (&app{stdout: output.Pipe{W: &out}}).showStorage(format, client.Storage{History: h}))
		return out.String()
	}
	require.Regexp(t, `Manifest +unknown`, show(output.Table, nil))
	require.Regexp(t, `"history": ?null`, show(output.JSON, nil))
	h := &client.History{SealedSegments: 9, PageReferences: 1, NewestGeneration: 5, UnsweptGenerations: 2, ScrubObstacle: "no leader"}
	require.Regexp(t, `(?s)Last backup +unknown.*no pass has finished yet.*Scrubber +unknown; no leader`, show(output.Table, h))
	require.Regexp(t, `(?s)"backup_bytes": ?null.*"scrubbed_segments": ?null`, show(output.JSON, h))
}
