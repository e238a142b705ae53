package client

import (
	"context"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Storage describes a cluster's records in the object store.
type Storage struct {
	// Time is the clock of the node that served the request. Use it to compute ages.
	Time time.Time
	// ObjectStore is the URL of the object store, without credentials.
	ObjectStore string
	// Outdated is true if the responding node could not catch up with the metadata group, so the figures may be stale.
	Outdated bool
	// Shards is sorted by shard number.
	Shards []ShardStorage
	// ReleasedObjects is the number of objects that hold no live records, and only await their deletion. The shards do
	// not count them.
	ReleasedObjects int64
	// OldestMarked is when the oldest of those objects was marked for deletion or joined the release queue, or the zero
	// time if there is none.
	OldestMarked time.Time
	// ObjectGrace and PurgeWithin are the responding node's --object-grace and --purge-within.
	ObjectGrace, PurgeWithin time.Duration
	// HeldTopics lists the topics whose compaction is held; see [TopicChange]. It omits the topics that the caller may not
	// describe.
	HeldTopics []string
	// History is nil if the responding node runs a version that does not report it.
	History *History
}

// History describes which part of the manifest is in memory and which is sealed into pages, and how much of the history
// has been checked.
type History struct {
	// EntriesInMemory counts the entries that every node holds: the segments that are not sealed, and the page references.
	EntriesInMemory int64
	// SealedSegments counts the retained segments whose entries are in pages. QueuedSegments counts those whose records
	// were deleted, and that wait in the release queue.
	SealedSegments, QueuedSegments int64
	// PageReferences includes those in the release queue. PageBytes is the size of one copy of their pages.
	PageReferences, PageBytes int64
	// Obstacle explains why nothing is sealed. It is empty if no obstacle is known.
	Obstacle string
	// BackupBytes is the size of the last metadata backup, or nil if the metadata leader did not report one.
	BackupBytes *int64
	// NewestGeneration is the generation of new objects, and UnsweptGenerations is the number of generations that are not
	// swept. Both are 0 below feature level 19.
	NewestGeneration, UnsweptGenerations uint32
	// AuditRatio is the share of the swept generations that the audit's current pass has covered. It is 1 between two
	// passes, and 0 before the first.
	AuditRatio float64
	// Audited is when the audit last finished a pass that could read every page, or the zero time if it never has.
	Audited time.Time
	// ListedWhole is true if the cluster is so small that each pass of the audit is a single listing.
	ListedWhole bool
	// ScrubbedSegments counts the sealed segments that the scrubbers' current passes have checked. It is nil if a leader
	// of sealed segments did not report.
	ScrubbedSegments *int64
	// Scrubbed is the earliest end of those leaders' last full passes. It is the zero time if one of them has finished no
	// pass, or did not report.
	Scrubbed time.Time
	// ScrubObstacle explains why ScrubbedSegments is nil or cannot reach SealedSegments. It is empty otherwise.
	ScrubObstacle string
	// CompactedTopics is sorted by name. It omits the topics that the caller may not describe.
	CompactedTopics []SealedCompactedTopic
}

// SealedCompactedTopic is a topic that became compacted after it was sealed. Its compaction waits until it is unsealed.
type SealedCompactedTopic struct {
	// Name is the name of the topic. State is "unsealing", or "too_large" if the topic has too many segments to unseal.
	Name, State string
	// Segments counts all segments of the topic, and SealedSegments those that are sealed.
	Segments, SealedSegments int64
	// Explanation says in human-readable form what the compaction waits for, and what to do.
	Explanation string
}

// ShardStorage describes the objects that hold a shard's live records.
type ShardStorage struct {
	// Number is the shard number, starting at 0.
	Number uint32
	// Leader is the ID of the leading node, or empty if the leader is unknown.
	Leader string
	// Objects and Segments count the objects, and the live segments in them.
	Objects, Segments int64
	// DeadBytes estimates the bytes in the objects that were deleted or copied to another object. LiveBytes is the rest.
	LiveBytes, DeadBytes int64
	// DeadSince is when the oldest dead bytes became dead, or the zero time if there are none.
	DeadSince time.Time
	// Due has one entry for each reason for which work is due.
	Due []DueWork
	// Obstacle explains why the work does not run or may not run. It is empty if no obstacle is known.
	Obstacle string
	// LastFailure is the last failure since the leader was elected. It is nil if there was none, or the leader did not
	// respond.
	LastFailure *MergeFailure
}

// DueWork is the work of a shard that is due for one reason.
type DueWork struct {
	// Reason is "deadline" or "dead_bytes" for objects to purge, and "compact" or "merge" for partitions.
	Reason string
	// Items is the number of objects or partitions.
	Items int64
	// Since is when the oldest item became due.
	Since time.Time
}

// MergeFailure is an error of a merge, a purge or a compaction pass. The leader retries the work.
type MergeFailure struct {
	// Time is when the job failed.
	Time time.Time
	// Reason is why the job ran; see [DueWork]. Message is the error.
	Reason, Message string
}

// Compaction describes how far a partition is compacted. It covers only the uploaded records.
type Compaction struct {
	// State is "held", "clean", "too_young", "below_ratio", "settling", "due", "open_transaction", "unsealing" or
	// "too_large". Later versions may add states.
	State string
	// Explanation says in human-readable form what the next pass is waiting for.
	Explanation string
	// CompactedEndOffset is the offset below which each key has at most one record.
	CompactedEndOffset int64
	// DirtyRatio is the share of the bytes that is not compacted yet, from 0 to 1.
	DirtyRatio float64
	// LastPass is when the last pass finished. Due is when the next pass became due, or becomes due without further
	// writes. Each is the zero time if there is no such time.
	LastPass, Due time.Time
	// TombstonesEndOffset is the offset below which tombstones await their removal, or 0 if none do.
	TombstonesEndOffset int64
	// TombstonesUntil is the earliest time at which those tombstones are removed.
	TombstonesUntil time.Time
}

// ClusterStorage returns what each shard stores in the object store, and which work is due. It returns
// [ErrFeatureLevelTooLow] if the node runs a version that does not report this.
func (a *Admin) ClusterStorage(ctx context.Context) (Storage, error) {
	res, err := request(ctx, a.c, idempotent, api.GetClusterStorage, &streamhousev1.GetClusterStorageRequest{})
	if err != nil {
		return Storage{}, explainUnimplemented(err, "the node runs a version that does not report its storage; connect to an upgraded node")
	}
	s := Storage{
		Time: time.UnixMilli(res.GetTimeMs()), ObjectStore: res.GetObjectStore(), Outdated: res.GetOutdated(), HeldTopics: res.GetHeldTopics(),
		ReleasedObjects: res.GetReleasedObjects(), OldestMarked: optionalTime(res.GetOldestMarkedMs()), History: historyFrom(res.GetHistory()),
		ObjectGrace: time.Duration(res.GetObjectGraceMs()) * time.Millisecond, PurgeWithin: time.Duration(res.GetPurgeWithinMs()) * time.Millisecond,
	}
	for _, sh := range res.GetShards() {
		s.Shards = append(s.Shards, shardStorageFrom(sh))
	}
	return s, nil
}

func historyFrom(h *streamhousev1.HistoryStatus) *History {
	if h == nil {
		return nil
	}
	out := &History{
		EntriesInMemory: h.GetEntriesInMemory(), SealedSegments: h.GetSealedSegments(), QueuedSegments: h.GetQueuedSegments(),
		PageReferences: h.GetPageReferences(), PageBytes: h.GetPageBytes(), Obstacle: h.GetObstacle(), BackupBytes: h.BackupBytes,
		NewestGeneration: h.GetNewestGeneration(), UnsweptGenerations: h.GetUnsweptGenerations(),
		AuditRatio: h.GetAuditRatio(), Audited: optionalTime(h.GetAuditedMs()), ListedWhole: h.GetListedWhole(),
		ScrubbedSegments: h.ScrubbedSegments, Scrubbed: optionalTime(h.GetScrubbedMs()), ScrubObstacle: h.GetScrubObstacle(),
	}
	for _, t := range h.GetCompactedTopics() {
		out.CompactedTopics = append(out.CompactedTopics, SealedCompactedTopic{
			Name: t.GetName(), State: t.GetState(), Segments: t.GetSegments(), SealedSegments: t.GetSealedSegments(),
			Explanation: t.GetExplanation(),
		})
	}
	return out
}

func shardStorageFrom(s *streamhousev1.ShardStorage) ShardStorage {
	out := ShardStorage{
		Number: s.GetShard(), Leader: s.GetLeader(), Objects: s.GetObjects(), Segments: s.GetSegments(),
		LiveBytes: s.GetLiveBytes(), DeadBytes: s.GetDeadBytes(), DeadSince: optionalTime(s.GetDeadSinceMs()), Obstacle: s.GetObstacle(),
	}
	for _, d := range s.GetDue() {
		out.Due = append(out.Due, DueWork{Reason: d.GetReason(), Items: d.GetItems(), Since: time.UnixMilli(d.GetSinceMs())})
	}
	if f := s.GetLastFailure(); f != nil {
		out.LastFailure = &MergeFailure{Time: time.UnixMilli(f.GetTimeMs()), Reason: f.GetReason(), Message: f.GetMessage()}
	}
	return out
}

// DescribeCompaction is like [Admin.DescribeTopic], but also sets the Compaction of each partition if the topic's
// cleanup.policy includes "compact". It takes longer, because the node queries the partitions' leaders.
func (a *Admin) DescribeCompaction(ctx context.Context, name string) (Topic, error) {
	res, err := request(ctx, a.c, idempotent, api.GetTopic, &streamhousev1.GetTopicRequest{Name: name, IncludeCompaction: true})
	return topicFrom(res.GetTopic()), err
}

func compactionFrom(c *streamhousev1.PartitionCompaction) *Compaction {
	if c == nil {
		return nil
	}
	return &Compaction{
		State: c.GetState(), Explanation: c.GetExplanation(), CompactedEndOffset: c.GetCompactedEndOffset(), DirtyRatio: c.GetDirtyRatio(),
		LastPass: optionalTime(c.GetLastPassMs()), Due: optionalTime(c.GetDueMs()),
		TombstonesEndOffset: c.GetTombstonesEndOffset(), TombstonesUntil: optionalTime(c.GetTombstonesUntilMs()),
	}
}

// optionalTime converts Unix milliseconds to a time, and 0 to the zero time.
func optionalTime(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
