package httpapi

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// ClusterStorage describes the records in the object store.
type ClusterStorage struct {
	TimeMs          int64          `json:"time_ms" doc:"The responding node's clock."`
	ObjectStore     string         `json:"object_store" example:"s3://logs/prod" doc:"The URL of the object store, without credentials."`
	Outdated        bool           `json:"outdated" doc:"True if the responding node could not confirm that its metadata is current."`
	Shards          []ShardStorage `json:"shards" doc:"The shards, sorted by number."`
	ReleasedObjects int            `json:"released_objects" doc:"The number of objects that hold no live records and only await their deletion. The shards do not count them."`
	OldestMarkedMs  int64          `json:"oldest_marked_ms,omitzero" doc:"When the oldest of those objects was marked for deletion or joined the release queue."`
	ObjectGraceMs   int64          `json:"object_grace_ms" doc:"The value of --object-grace: how long a marked object stays in the bucket."`
	PurgeWithinMs   int64          `json:"purge_within_ms" doc:"The value of --purge-within."`
	HeldTopics      []string       `json:"held_topics" doc:"The topics whose compaction is held, without those that the caller may not describe."`
	History         HistoryStatus  `json:"history" doc:"The state of the manifest and its pages."`
}

// HistoryStatus describes which part of the manifest is in memory and which is sealed into pages, and how much of the
// history has been checked.
type HistoryStatus struct {
	EntriesInMemory    int64                  `json:"entries_in_memory" doc:"The entries that every node holds in memory: the segments that are not sealed, and the page references."`
	SealedSegments     int64                  `json:"sealed_segments" doc:"The retained segments whose entries are in pages."`
	PageReferences     int64                  `json:"page_references" doc:"The page references, including those in the release queue."`
	PageBytes          int64                  `json:"page_bytes" doc:"The size of the pages that they refer to. The bucket holds two copies of each."`
	QueuedSegments     int64                  `json:"queued_segments" doc:"The sealed segments whose records were deleted, and that wait in the release queue."`
	Obstacle           string                 `json:"obstacle,omitzero" doc:"Why nothing is sealed."`
	BackupBytes        *int64                 `json:"backup_bytes,omitzero" doc:"The size of the last metadata backup. It is absent if the metadata leader did not report one."`
	NewestGeneration   uint32                 `json:"newest_generation" doc:"The generation of new objects, or 0 below feature level 19."`
	UnsweptGenerations uint32                 `json:"unswept_generations" doc:"The number of generations that are not swept, or 0 below feature level 19."`
	AuditRatio         float64                `json:"audit_ratio" doc:"The share of the swept generations that the audit's current pass has covered. It is 1 between two passes, and 0 before the first."`
	AuditedMs          int64                  `json:"audited_ms,omitzero" doc:"When the audit last finished a pass that could read every page."`
	ListedWhole        bool                   `json:"listed_whole" doc:"True if the cluster is so small that each pass of the audit is a single listing."`
	ScrubbedSegments   *int64                 `json:"scrubbed_segments,omitzero" doc:"The sealed segments that the scrubbers' current passes have checked. It is absent if a leader of sealed segments did not report."`
	ScrubbedMs         int64                  `json:"scrubbed_ms,omitzero" doc:"The earliest end of those leaders' last full passes. It is absent if one of them has finished no pass, or did not report."`
	ScrubObstacle      string                 `json:"scrub_obstacle,omitzero" doc:"Why scrubbed_segments is absent or cannot reach sealed_segments."`
	CompactedTopics    []SealedCompactedTopic `json:"compacted_topics" doc:"The compacted topics that have sealed segments, without those that the caller may not describe."`
}

// SealedCompactedTopic is a topic that became compacted after it was sealed. Its compaction waits until it is unsealed.
type SealedCompactedTopic struct {
	Name           string `json:"name" doc:"The topic's name."`
	State          string `json:"state" enum:"unsealing,too_large" doc:"Whether the topic is being unsealed, or has too many segments for that."`
	Segments       int64  `json:"segments" doc:"All segments of the topic."`
	SealedSegments int64  `json:"sealed_segments" doc:"The segments that are sealed."`
	Explanation    string `json:"explanation" doc:"What the compaction waits for, and what to do."`
}

func newHistoryStatus(h *streamhousev1.HistoryStatus) HistoryStatus {
	out := HistoryStatus{
		EntriesInMemory: h.EntriesInMemory, SealedSegments: h.SealedSegments, PageReferences: h.PageReferences, PageBytes: h.PageBytes,
		QueuedSegments: h.QueuedSegments, Obstacle: h.Obstacle, BackupBytes: h.BackupBytes,
		NewestGeneration: h.NewestGeneration, UnsweptGenerations: h.UnsweptGenerations,
		AuditRatio: h.AuditRatio, AuditedMs: h.AuditedMs, ListedWhole: h.ListedWhole,
		ScrubbedSegments: h.ScrubbedSegments, ScrubbedMs: h.ScrubbedMs, ScrubObstacle: h.ScrubObstacle,
	}
	for _, t := range h.CompactedTopics {
		out.CompactedTopics = append(out.CompactedTopics, SealedCompactedTopic{
			Name: t.Name, State: t.State, Segments: t.Segments, SealedSegments: t.SealedSegments, Explanation: t.Explanation,
		})
	}
	return out
}

// ShardStorage describes the objects that hold a shard's live records.
type ShardStorage struct {
	Shard       uint32        `json:"shard" doc:"The shard's number."`
	Leader      string        `json:"leader,omitzero" example:"n1" doc:"The leading node, if one is known."`
	Objects     int           `json:"objects" doc:"The number of objects."`
	Segments    int           `json:"segments" doc:"The number of segments in the objects."`
	LiveBytes   int64         `json:"live_bytes" doc:"The size of the objects without their dead bytes."`
	DeadBytes   int64         `json:"dead_bytes" doc:"An estimate of the bytes that were deleted or copied to another object."`
	DeadSinceMs int64         `json:"dead_since_ms,omitzero" doc:"When the oldest dead bytes became dead."`
	Due         []DueWork     `json:"due" doc:"The work that is due, with one entry for each reason that has any."`
	Obstacle    string        `json:"obstacle,omitzero" doc:"Why the work does not run or may not run."`
	LastFailure *MergeFailure `json:"last_failure,omitzero" doc:"The last failure since the leader was elected."`
}

// DueWork is the work of a shard that is due for one reason.
type DueWork struct {
	Reason  string `json:"reason" enum:"deadline,dead_bytes,compact,merge" doc:"Why the work is due; see streamhouse cluster storage --help."`
	Items   int    `json:"items" doc:"The number of objects for deadline and dead_bytes, and otherwise the number of partitions."`
	SinceMs int64  `json:"since_ms" doc:"When the oldest item became due."`
}

// MergeFailure is an error of a merge, a purge or a compaction pass.
type MergeFailure struct {
	TimeMs  int64  `json:"time_ms" doc:"When the work failed. The leader retries it."`
	Reason  string `json:"reason" example:"compact" doc:"Why the work ran."`
	Message string `json:"message" doc:"The error."`
}

func (s *Server) getClusterStorage(ctx context.Context, _ *noInput) (*ClusterStorage, error) {
	c, err := s.admin.GetClusterStorage(ctx, &streamhousev1.GetClusterStorageRequest{})
	if err != nil {
		return nil, err
	}
	out := &ClusterStorage{
		TimeMs: c.TimeMs, ObjectStore: c.ObjectStore, Outdated: c.Outdated, HeldTopics: c.HeldTopics,
		ReleasedObjects: int(c.ReleasedObjects), OldestMarkedMs: c.OldestMarkedMs,
		ObjectGraceMs: c.ObjectGraceMs, PurgeWithinMs: c.PurgeWithinMs, History: newHistoryStatus(c.History),
	}
	for _, sh := range c.Shards {
		shard := ShardStorage{
			Shard: sh.Shard, Leader: sh.Leader, Objects: int(sh.Objects), Segments: int(sh.Segments),
			LiveBytes: sh.LiveBytes, DeadBytes: sh.DeadBytes, DeadSinceMs: sh.DeadSinceMs, Obstacle: sh.Obstacle,
		}
		for _, due := range sh.Due {
			shard.Due = append(shard.Due, DueWork{Reason: due.Reason, Items: int(due.Items), SinceMs: due.SinceMs})
		}
		if f := sh.LastFailure; f != nil {
			shard.LastFailure = &MergeFailure{TimeMs: f.TimeMs, Reason: f.Reason, Message: f.Message}
		}
		out.Shards = append(out.Shards, shard)
	}
	return out, nil
}
