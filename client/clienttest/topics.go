package clienttest

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/units"
)

// CreateTopic creates a topic with a fixed creation time and UUID.
func (n *Node) CreateTopic(_ context.Context, r *streamhousev1.CreateTopicRequest) (*streamhousev1.CreateTopicResponse, error) {
	if err := n.beginRequestAndLock("CreateTopic"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if _, ok := n.c.topics[r.GetName()]; ok {
		return nil, Error(codes.AlreadyExists, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_EXISTS, "topic "+strconv.Quote(r.GetName())+" exists", nil)
	}
	if r.GetPartitions() < 1 || r.GetPartitions() > 100_000 {
		return nil, Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, "partitions must be 1 to 100000", nil)
	}
	t := n.c.createTopicLocked(r.GetName(), int(r.GetPartitions()), r.GetConfig())
	return &streamhousev1.CreateTopicResponse{Topic: t.info}, nil
}

func (c *Cluster) createTopicLocked(name string, partitions int, config map[string]string) *topic {
	t := &topic{info: &streamhousev1.Topic{Name: name, Uuid: slices.Repeat([]byte{0xab}, 16), Config: config, CreatedMs: createdMs}}
	binary.BigEndian.PutUint32(t.info.Uuid, 0xabababab+c.topicsDeleted) // A recreated topic has another UUID.
	c.topics[name] = t
	c.growLocked(t, partitions)
	return t
}

const (
	defaultMaxRecordBytes = 8 << 20
	maxRequestBytes       = 16 << 20
)

func (t *topic) maxRecordBytes() int64 {
	if n, err := strconv.ParseInt(t.info.GetConfig()["max.message.bytes"], 10, 64); err == nil {
		return n
	}
	return defaultMaxRecordBytes
}

func (c *Cluster) growLocked(t *topic, partitions int) {
	for i := len(t.partitions); i < partitions; i++ {
		c.partitionsCreated++
		t.partitions = append(t.partitions, newPartition())
		t.info.Partitions = append(t.info.Partitions, &streamhousev1.Partition{Partition: int32(i), Id: c.partitionsCreated, Shard: uint32(i), Leader: "n1", Replicas: []string{"n1", "n2"}})
	}
}

// checkIDLocked rejects a request for a partition of a deleted topic that had the same name. An ID of 0 matches any
// partition.
func (c *Cluster) checkIDLocked(name string, partition int32, id uint64) error {
	t, err := c.topicLocked(name)
	if err != nil {
		return err
	}
	if id != 0 && int(partition) < len(t.partitions) && t.info.GetPartitions()[partition].GetId() != id {
		return Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_NOT_FOUND, "another topic has the name "+strconv.Quote(name), nil)
	}
	return nil
}

// GetTopic returns a topic.
func (n *Node) GetTopic(_ context.Context, r *streamhousev1.GetTopicRequest) (*streamhousev1.GetTopicResponse, error) {
	if err := n.beginRequestAndLock("GetTopic"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.topicLocked(r.GetName())
	if err != nil {
		return nil, err
	}
	return &streamhousev1.GetTopicResponse{
		Topic: proto.CloneOf(t.info), Nodes: n.c.addressesLocked(), MaxRecordBytes: t.maxRecordBytes(), MaxRequestBytes: maxRequestBytes,
	}, nil
}

// ListTopics returns all topics, sorted by name. The size of a topic is that of its keys and values, and none of it is
// in the object store.
func (n *Node) ListTopics(_ context.Context, r *streamhousev1.ListTopicsRequest) (*streamhousev1.ListTopicsResponse, error) {
	if err := n.beginRequestAndLock("ListTopics"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	resp := &streamhousev1.ListTopicsResponse{}
	for _, name := range slices.Sorted(maps.Keys(n.c.topics)) {
		t := n.c.topics[name].info
		resp.Topics = append(resp.Topics, &streamhousev1.TopicSummary{Name: name, Uuid: t.GetUuid(), Partitions: int32(len(t.GetPartitions())), Config: t.GetConfig(), CreatedMs: t.GetCreatedMs()})
		if summary := resp.Topics[len(resp.Topics)-1]; r.GetIncludeSizes() {
			summary.SizeBytes, summary.BucketBytes = new(n.c.topics[name].sizeBytes()), new(int64(0))
		}
	}
	return resp, nil
}

func (t *topic) sizeBytes() (n int64) {
	for _, p := range t.partitions {
		for _, r := range p.records {
			n += int64(len(r.GetKey()) + len(r.GetValue()))
		}
	}
	return n
}

// AlterTopic changes the settings of a topic and adds partitions. If the topic has records, a lower retention, the
// start of compaction, and new partitions of a compacted topic need a confirmation.
func (n *Node) AlterTopic(_ context.Context, r *streamhousev1.AlterTopicRequest) (*streamhousev1.AlterTopicResponse, error) {
	if err := n.beginRequestAndLock("AlterTopic"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.topicLocked(r.GetName())
	if err != nil {
		return nil, err
	}
	config := make(map[string]string)
	maps.Copy(config, t.info.GetConfig())
	maps.Copy(config, r.GetSetConfig())
	for _, k := range r.GetUnsetConfig() {
		delete(config, k)
	}
	hasRecords := slices.ContainsFunc(t.partitions, func(p *partition) bool { return len(p.records) > 0 })
	if hasRecords && !r.GetConfirm() && deletesSooner(t.info.GetConfig(), config) {
		return nil, Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_CONFIRMATION_REQUIRED,
			"this change needs a confirmation, because topic "+r.GetName()+" can permanently lose its records", nil)
	}
	if hasRecords && !r.GetConfirm() && int(r.GetPartitions()) > len(t.partitions) && strings.Contains(config["cleanup.policy"], "compact") {
		return nil, Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_CONFIRMATION_REQUIRED,
			"adding partitions needs a confirmation, because the compacted topic "+r.GetName()+" has records", nil)
	}
	t.info.Config = config
	n.c.growLocked(t, int(r.GetPartitions()))
	return &streamhousev1.AlterTopicResponse{Topic: t.info, CompactionEnabled: r.GetEnableCompaction()}, nil
}

// deletesSooner reports whether a change of configs adds a cleanup policy, or lowers retention.ms or retention.bytes.
func deletesSooner(before, after map[string]string) bool {
	has := func(config map[string]string, policy string) bool {
		return strings.Contains(cmp.Or(config["cleanup.policy"], "delete"), policy)
	}
	added := func(policy string) bool { return has(after, policy) && !has(before, policy) }
	lowered := func(key, byDefault string) bool {
		return parseLimit(key, cmp.Or(after[key], byDefault)) < parseLimit(key, cmp.Or(before[key], byDefault))
	}
	return added("compact") || added("delete") || has(after, "delete") && (lowered("retention.ms", "7d") || lowered("retention.bytes", "-1"))
}

// parseLimit returns the highest value for a config that sets no limit.
func parseLimit(key, value string) int64 {
	n, err := units.ParseSize(value)
	if strings.HasSuffix(key, ".ms") {
		var d time.Duration
		d, err = units.ParseDurationIn(value, time.Millisecond)
		n = d.Milliseconds()
	}
	if err != nil || n < 0 {
		return math.MaxInt64
	}
	return n
}

// DeleteTopic moves a topic to the trash.
func (n *Node) DeleteTopic(_ context.Context, r *streamhousev1.DeleteTopicRequest) (*streamhousev1.DeleteTopicResponse, error) {
	if err := n.beginRequestAndLock("DeleteTopic"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	name := r.GetName()
	for other, t := range n.c.topics {
		if name == "" && slices.Equal(r.GetUuid(), t.info.GetUuid()) {
			name = other
		}
	}
	t, err := n.c.topicLocked(name)
	if err != nil {
		return nil, err
	}
	if len(r.GetUuid()) > 0 && !slices.Equal(r.GetUuid(), t.info.GetUuid()) {
		return nil, Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_PRECONDITION_FAILED, "the topic has another UUID", nil)
	}
	if err := t.checkUnprotected(); err != nil {
		return nil, err
	}
	resp := &streamhousev1.DeleteTopicResponse{Uuid: t.info.GetUuid(), ExpiresMs: expiryMs(n.c.undeleteWindow)}
	n.c.deleteLocked(t, resp.GetExpiresMs())
	return resp, nil
}

// TrimTopic deletes the oldest records of partitions.
func (n *Node) TrimTopic(_ context.Context, r *streamhousev1.TrimTopicRequest) (*streamhousev1.TrimTopicResponse, error) {
	if err := n.beginRequestAndLock("TrimTopic"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.topicLocked(r.GetName())
	if err != nil {
		return nil, err
	}
	if len(r.GetUuid()) > 0 && !slices.Equal(r.GetUuid(), t.info.GetUuid()) {
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_NOT_FOUND, "the topic has another UUID", nil)
	}
	if err := t.checkUnprotected(); err != nil {
		return nil, err
	}
	if len(r.GetBeforeOffsets()) == 0 {
		return nil, Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, "before_offsets is empty", nil)
	}
	for number, offset := range r.GetBeforeOffsets() {
		switch {
		case offset < 0:
			return nil, Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, "an offset is negative", nil)
		case number < 0 || int(number) >= len(t.partitions):
			return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_PARTITION_NOT_FOUND, "a partition does not exist", nil)
		case offset > t.partitions[number].start+int64(len(t.partitions[number].records)):
			return nil, Error(codes.OutOfRange, streamhousev1.ErrorReason_ERROR_REASON_OFFSET_OUT_OF_RANGE, "an offset is above the end", nil)
		}
	}
	resp := &streamhousev1.TrimTopicResponse{LogStartOffsets: make(map[int32]int64)}
	for number, offset := range r.GetBeforeOffsets() {
		p := t.partitions[number]
		p.trim(max(offset, p.start))
		resp.LogStartOffsets[number] = p.start
	}
	return resp, nil
}
