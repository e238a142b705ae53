package client

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Admin manages topics, consumer groups, schemas, mirrors, nodes, users, ACLs and quotas. It is safe for concurrent use
// and does not need to be closed.
//
// Operations that are not idempotent, such as CreateTopic, are retried only if they certainly had no effect. If such an
// operation fails with [ErrOutcomeUnknown] or a lost connection, check whether it took effect before you retry it.
//
// The operations that are not idempotent are those whose names start with Create or Delete, and SetPassword, RemoveACLs,
// MovePartitions, ResetMirror, TrimTopic and UndeleteTopic.
//
// A node without a metadata leader still describes topics, moves and the cluster, because the whole cluster may have
// lost its quorum. It marks such a response as outdated, and the client sends its next request to another node.
type Admin struct{ c *Client }

// NewAdmin returns an Admin that sends its requests through c.
func NewAdmin(c *Client) *Admin { return &Admin{c} }

// Outdated reports whether the client's latest description of topics, queues, moves, mirrors or the cluster was marked
// as outdated. It is meant for a caller that sends one request at a time.
func (a *Admin) Outdated() bool { return a.c.outdated.Load() }

// Topic describes a topic and its partitions.
type Topic struct {
	// Name is the name of the topic.
	Name string
	// ID identifies the topic. A topic that is deleted and recreated with the same name gets a new ID.
	ID uuid.UUID
	// Created is the creation time, with millisecond precision.
	Created time.Time
	// Config holds the settings that were set explicitly. All other settings have their default values.
	Config map[string]string
	// Partitions is sorted by partition number.
	Partitions []Partition
	// CompactionHeld is true if the topic is not compacted until that is enabled; see [TopicChange].
	CompactionHeld bool
	// Mirror names the mirror that copies the topic, which is then read-only. It is empty once the topic is promoted.
	Mirror string
	// NodeRecordLimit is the node's --max-record-bytes if that overrides a higher max.message.bytes, and otherwise 0. Only
	// [Admin.DescribeTopic] sets it.
	NodeRecordLimit int
}

// Partition describes the placement and the size of a partition.
type Partition struct {
	// Number is the partition number within the topic, starting at 0.
	Number int32
	// ID identifies the partition across the whole cluster.
	ID uint64
	// Shard is the Raft group that replicates the partition.
	Shard uint32
	// Pinned is true if the balancer may not move the partition; see [Admin.PinPartitions].
	Pinned bool
	// Leader is the ID of the node that leads the shard, or empty if the leader is unknown.
	Leader string
	// Replicas lists the nodes that hold a replica of the shard.
	Replicas []string
	// LogStartOffset is the first retained offset. UploadedEndOffset is the offset after the last record in the object
	// store.
	LogStartOffset, UploadedEndOffset int64
	// Segments and SegmentBytes are the number and the total size of the partition's segments in the object store.
	Segments, SegmentBytes int64
	// Compaction is set only by [Admin.DescribeCompaction].
	Compaction *Compaction
}

// TopicSummary describes a topic without the details of its partitions.
type TopicSummary struct {
	// Name is the name of the topic.
	Name string
	// ID identifies the topic; see [Topic].
	ID uuid.UUID
	// Created is the creation time, with millisecond precision.
	Created time.Time
	// Partitions is the number of partitions.
	Partitions int32
	// Config holds the settings that were set explicitly.
	Config map[string]string
	// Mirror names the mirror that copies the topic; see [Topic].
	Mirror string
	// SizeBytes is the size of one copy of the retained records, as they are stored. BucketBytes is the part that is in
	// the object store. Only [Admin.ListTopicsWithSizes] sets them, and each is nil if it is unknown.
	SizeBytes, BucketBytes *int64
}

// TopicChange describes the changes that [Admin.AlterTopic] applies.
type TopicChange struct {
	// Set maps the names of settings to their new values.
	Set map[string]string
	// Unset lists the settings to reset to their defaults.
	Unset []string
	// Partitions is the new partition count, or 0 to keep the current count. The count can only grow. Adding partitions
	// changes the mapping from keys to partitions.
	Partitions int32
	// EnableCompaction starts the compaction of a topic that already had the compact policy before the cluster was
	// upgraded to a version that compacts. Compaction then deletes the older values of each key.
	EnableCompaction bool
	// Confirm accepts that the change can delete records, as a lower retention or the start of compaction does. Without
	// it, such a change of a topic that has records fails with [ErrConfirmationRequired], which describes the effect.
	Confirm bool
}

func topicFrom(t *streamhousev1.Topic) Topic {
	out := Topic{
		Name: t.GetName(), ID: uuidFrom(t.GetUuid()), Created: time.UnixMilli(t.GetCreatedMs()), Config: t.GetConfig(), CompactionHeld: t.GetCompactionHeld(),
		Mirror: t.GetMirror(),
	}
	for _, p := range t.GetPartitions() {
		out.Partitions = append(out.Partitions, Partition{
			Number: p.GetPartition(), ID: p.GetId(), Shard: p.GetShard(), Leader: p.GetLeader(), Replicas: p.GetReplicas(), Pinned: p.GetPinned(),
			LogStartOffset: p.GetLogStartOffset(), UploadedEndOffset: p.GetUploadedEndOffset(),
			Segments: p.GetSegments(), SegmentBytes: p.GetSegmentBytes(), Compaction: compactionFrom(p.GetCompaction()),
		})
	}
	return out
}

func uuidFrom(b []byte) uuid.UUID {
	id, _ := uuid.FromBytes(b) // nodes always send 16 bytes
	return id
}

// CreateTopic creates a topic with 1 to 100,000 partitions. config may set retention.ms (default 7 days),
// retention.bytes (default unlimited), max.message.bytes, cleanup.policy and message.timestamp.*. It returns
// [ErrTopicExists] if the name is in use and [ErrInvalidField] if an argument is invalid.
func (a *Admin) CreateTopic(ctx context.Context, name string, partitions int32, config map[string]string) (Topic, error) {
	res, err := request(ctx, a.c, nonIdempotent, api.CreateTopic, &streamhousev1.CreateTopicRequest{Name: name, Partitions: partitions, Config: config})
	return topicFrom(res.GetTopic()), err
}

// DescribeTopic returns a topic and its partitions, or [ErrTopicNotFound].
func (a *Admin) DescribeTopic(ctx context.Context, name string) (Topic, error) {
	res, err := request(ctx, a.c, idempotent, api.GetTopic, &streamhousev1.GetTopicRequest{Name: name})
	t := topicFrom(res.GetTopic())
	if set, _ := strconv.ParseInt(t.Config["max.message.bytes"], 10, 64); set > res.GetMaxRecordBytes() {
		t.NodeRecordLimit = int(res.GetMaxRecordBytes())
	}
	return t, err
}

// MaxRecordBytes returns the size limit of a record in a topic, counted as its key, value and headers. It is the lower
// of the topic's max.message.bytes and the node's --max-record-bytes.
func (a *Admin) MaxRecordBytes(ctx context.Context, topic string) (int, error) {
	res, err := request(ctx, a.c, idempotent, api.GetTopic, &streamhousev1.GetTopicRequest{Name: topic})
	return int(res.GetMaxRecordBytes()), err
}

// ListTopics returns all topics, sorted by name.
func (a *Admin) ListTopics(ctx context.Context) ([]TopicSummary, error) {
	return a.listTopics(ctx, &streamhousev1.ListTopicsRequest{})
}

// ListTopicsWithSizes is like [Admin.ListTopics], and adds the size of each topic. The node waits up to a second for
// the leaders of the shards. A size is unknown if one of the topic's leaders does not respond, or if a node runs an
// older version.
func (a *Admin) ListTopicsWithSizes(ctx context.Context) ([]TopicSummary, error) {
	return a.listTopics(ctx, &streamhousev1.ListTopicsRequest{IncludeSizes: true})
}

func (a *Admin) listTopics(ctx context.Context, req *streamhousev1.ListTopicsRequest) ([]TopicSummary, error) {
	res, err := request(ctx, a.c, idempotent, api.ListTopics, req)
	if err != nil {
		return nil, err
	}
	out := make([]TopicSummary, 0, len(res.GetTopics()))
	for _, t := range res.GetTopics() {
		out = append(out, TopicSummary{
			Name: t.GetName(), ID: uuidFrom(t.GetUuid()), Created: time.UnixMilli(t.GetCreatedMs()), Partitions: t.GetPartitions(), Config: t.GetConfig(),
			Mirror: t.GetMirror(), SizeBytes: t.SizeBytes, BucketBytes: t.BucketBytes,
		})
	}
	return out, nil
}

// AlterTopic applies change and returns the updated topic. It returns [ErrTopicNotFound] if the topic does not exist
// and [ErrInvalidField] if the change is invalid. It returns [ErrFeatureLevelTooLow] if the cluster is too old to enable
// compaction. A node of an older version applies the rest of such a change nevertheless.
func (a *Admin) AlterTopic(ctx context.Context, name string, change TopicChange) (Topic, error) {
	res, err := request(ctx, a.c, idempotent, api.AlterTopic, &streamhousev1.AlterTopicRequest{
		Name: name, SetConfig: change.Set, UnsetConfig: change.Unset, Partitions: change.Partitions, EnableCompaction: change.EnableCompaction,
		Confirm: change.Confirm,
	})
	if err == nil && change.EnableCompaction && !res.GetCompactionEnabled() {
		return Topic{}, &Error{
			Code: codes.FailedPrecondition, Reason: ErrFeatureLevelTooLow,
			Message: "the node runs a version without compaction, and applied only the other changes; upgrade all nodes",
		}
	}
	return topicFrom(res.GetTopic()), err
}

// DeleteTopic deletes a topic, its records, and the offsets that consumer groups committed for it. The name is free
// immediately, but [Admin.UndeleteTopic] can restore the topic during the node's --undelete-window. It returns
// [ErrTopicNotFound] if the topic does not exist, and [ErrTopicProtected] if it is protected.
func (a *Admin) DeleteTopic(ctx context.Context, name string) error {
	_, err := a.DeleteTopicWithExpiry(ctx, name)
	return err
}

// TrimTopic deletes the records below the given offsets, and returns the offsets at which those partitions now start.
// Both maps are keyed by partition number. For a time, use [Admin.ListOffsets] and [Admin.TrimTopicByTime].
//
// id is the [Topic.ID] from before you looked up the offsets. It protects a topic that has been recreated since, for
// which TrimTopic returns [ErrTopicNotFound]. With [uuid.Nil], the call applies to whichever topic has the name.
//
// It deletes nothing if it returns [ErrTopicNotFound], [ErrPartitionNotFound], [ErrTopicProtected], or
// [ErrOffsetOutOfRange] for an offset above the end of its partition. After other errors, some of the records may be
// deleted, and the call can be repeated.
// It returns [ErrFeatureLevelTooLow] if the node, or a leader that must upload a batch first, runs an older version.
func (a *Admin) TrimTopic(ctx context.Context, name string, id uuid.UUID, before map[int32]int64) (map[int32]int64, error) {
	return a.trim(ctx, id, &streamhousev1.TrimTopicRequest{Name: name, BeforeOffsets: before})
}

// TrimTopicByTime is like [Admin.TrimTopic], for offsets that you have looked up for the time t. A trim also erases the
// automatic dead letters of all records below its offsets, but this one keeps those of records from t on.
func (a *Admin) TrimTopicByTime(
	ctx context.Context, name string, id uuid.UUID, before map[int32]int64, t time.Time,
) (map[int32]int64, error) {
	return a.trim(ctx, id, &streamhousev1.TrimTopicRequest{Name: name, BeforeOffsets: before, BeforeMs: max(t.UnixMilli(), 1)})
}

func (a *Admin) trim(ctx context.Context, id uuid.UUID, req *streamhousev1.TrimTopicRequest) (map[int32]int64, error) {
	if id != uuid.Nil {
		req.Uuid = id[:]
	}
	res, err := request(ctx, a.c, nonIdempotent, api.TrimTopic, req) // Without an ID, a late retry could reach a new topic.
	return res.GetLogStartOffsets(), explainUnimplemented(err, "the node runs a version that cannot trim topics; upgrade all nodes")
}

// ListOffsets resolves a position to an offset in each of the given partitions, or in all partitions if none are given.
// The result is keyed by partition number. A position outside the log resolves to the nearer end of the log.
//
// It returns [ErrTopicNotFound] or [ErrPartitionNotFound] if the topic or a partition does not exist.
func (a *Admin) ListOffsets(ctx context.Context, topic string, at Position, partitions ...int32) (map[int32]int64, error) {
	offsets, err := a.c.findOffsets(ctx, topic, at, partitions...)
	if err != nil {
		return nil, fmt.Errorf("list offsets of %s: %w", topic, err)
	}
	out := make(map[int32]int64, len(offsets))
	for _, o := range offsets {
		out[o.GetPartition()] = o.GetOffset()
	}
	return out, nil
}

// OffsetGap is a range of offsets that a recovery or a forced promotion has skipped. It has no records.
type OffsetGap struct {
	// Start is the first offset of the gap, and End is the offset after it.
	Start, End int64
}

// OffsetGaps returns the offset gaps of the given partitions of a topic, or of all partitions if none are given. Those
// of one partition are in ascending order. Subtract them from a difference of offsets to estimate a number of records.
func (a *Admin) OffsetGaps(ctx context.Context, topic string, partitions ...int32) (map[int32][]OffsetGap, error) {
	offsets, err := a.c.findOffsets(ctx, topic, LogStart, partitions...)
	if err != nil {
		return nil, fmt.Errorf("list offset gaps of %s: %w", topic, err)
	}
	out := make(map[int32][]OffsetGap)
	for _, o := range offsets {
		for _, g := range o.GetGaps() {
			out[o.GetPartition()] = append(out[o.GetPartition()], OffsetGap{g.GetStartOffset(), g.GetEndOffset()})
		}
	}
	return out, nil
}
