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
	OldestMarkedMs  int64          `json:"oldest_marked_ms,omitzero" doc:"When the oldest of those objects was marked for deletion."`
	ObjectGraceMs   int64          `json:"object_grace_ms" doc:"The value of --object-grace: how long a marked object stays in the bucket."`
	PurgeWithinMs   int64          `json:"purge_within_ms" doc:"The value of --purge-within."`
	HeldTopics      []string       `json:"held_topics" doc:"The topics whose compaction is held, without those that the caller may not describe."`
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
		ObjectGraceMs: c.ObjectGraceMs, PurgeWithinMs: c.PurgeWithinMs,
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
