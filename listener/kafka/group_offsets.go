package kafka

import (
	"cmp"
	"context"
	"errors"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// offsetCommit handles OffsetCommit v1-v9 (KIP-211, KIP-320, KIP-345, KIP-848, KIP-1251). An individual partition is
// rejected if it does not exist, if the caller may not read it, or if its commit metadata is too large. The offsets of
// the remaining partitions are stored atomically.
//
// Kafka 4 has removed v1. It is supported here because older releases of sarama send it regardless of the advertised
// versions.
func (c *requestContext) offsetCommit(ctx context.Context, r *kmsg.OffsetCommitRequest) (kmsg.Response, error) {
	commit := c.commitRequest(r)
	_ = c.broker.CommitOffsets(ctx, commit) // the error is also set on each partition, which is where the response reports it
	res := kmsg.NewPtrOffsetCommitResponse()
	for _, t := range commit.Topics {
		out := kmsg.NewOffsetCommitResponseTopic()
		out.Topic = t.Topic
		var firstErr error
		for _, p := range t.Partitions {
			code := commitCode(p.Err, r.Version)
			if errors.Is(p.Err, broker.ErrMetadataTooLarge) {
				code = codeMetadataTooLarge
			}
			if code != codeNotCoordinator { // a redirect is not a failure, and the request may still be forwarded
				firstErr = cmp.Or(firstErr, p.Err)
			}
			c.explain(ctx, code, p.Err, t.Topic, p.Partition)
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: p.Partition, ErrorCode: code})
		}
		if firstErr != nil { // count once per topic, as for a gRPC commit
			c.broker.CountConsumeError(t.Topic, r.Group, firstErr)
		}
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}

// commitRequest translates an OffsetCommit request for the broker.
func (c *requestContext) commitRequest(r *kmsg.OffsetCommitRequest) *broker.OffsetCommit {
	commit := &broker.OffsetCommit{
		Group: r.Group, Topics: make([]broker.TopicCommit, len(r.Topics)), AllowPartial: true, SkipRangeCheck: true,
		KafkaMember: &classic.MemberRef{
			MemberID: r.MemberID, InstanceID: stringOrEmpty(r.InstanceID), Generation: r.Generation, Forwarded: c.conn == nil,
		},
		Reset: c.fromAdminClient(),
	}
	nowMs := clustertime.Now().UnixMilli()
	for i, t := range r.Topics {
		partitions := make([]broker.PartitionCommit, len(t.Partitions))
		for j, p := range t.Partitions {
			partitions[j] = broker.PartitionCommit{Partition: p.Partition, Offset: group.Offset{
				Offset: p.Offset, Metadata: strings.ToValidUTF8(stringOrEmpty(p.Metadata), "\uFFFD"),
				Kafka: true, LeaderEpoch: max(p.LeaderEpoch, -1), ExpiresMs: c.offsetExpiry(r, &p, nowMs),
			}}
		}
		commit.Topics[i] = broker.TopicCommit{Topic: t.Topic, Partitions: partitions}
	}
	return commit
}

// offsetExpiry returns the expiry time of an offset, based on the retention time in v2-v4 or the commit time in v1. It
// returns 0 if the request has neither. A commit time sent by a group member is ignored, because the retention of a
// member's offsets starts when the group becomes empty.
//
// Kafka treats only -1 as unset, and therefore soon deletes the offsets of a client that leaves these fields at 0. This
// function treats 0 as unset too.
func (c *requestContext) offsetExpiry(r *kmsg.OffsetCommitRequest, p *kmsg.OffsetCommitRequestTopicPartition, nowMs int64) int64 {
	fromMs, retentionMs := nowMs, r.RetentionTimeMillis
	if r.Version == 1 {
		if r.Generation >= 0 {
			return 0
		}
		fromMs, retentionMs = p.Timestamp, c.cfg.GroupRetention.Milliseconds()
	}
	if fromMs <= 0 || retentionMs <= 0 {
		return 0
	}
	return fromMs + min(retentionMs, math.MaxInt64-fromMs)
}

// offsetDelete handles OffsetDelete v0 (KIP-496). It rejects the partitions of topics that a member subscribes to.
func (c *requestContext) offsetDelete(ctx context.Context, r *kmsg.OffsetDeleteRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrOffsetDeleteResponse()
	g, err := c.localGroup(ctx, access.Delete, r.Group)
	var subscribes func(topic string) bool
	if err == nil {
		subscribes, err = g.Subscriptions(ctx)
	}
	if res.ErrorCode = groupCode(err); res.ErrorCode != 0 {
		return res, nil
	}
	view := c.broker.View()
	var ids []uint64
	for _, t := range r.Topics {
		out := kmsg.NewOffsetDeleteResponseTopic()
		out.Topic = t.Topic
		authCode := groupCode(c.auth.Authorize(ctx, access.Read, access.Topic(t.Topic)))
		for _, p := range t.Partitions {
			partition := kmsg.NewOffsetDeleteResponseTopicPartition()
			partition.Partition = p.Partition
			id, ok := view.PartitionID(t.Topic, p.Partition)
			switch {
			case authCode != 0:
				partition.ErrorCode = authCode
			case !ok:
				partition.ErrorCode = codeUnknownTopicOrPartition
			case subscribes(t.Topic):
				partition.ErrorCode = codeSubscribedToTopic
			default:
				ids = append(ids, id)
			}
			out.Partitions = append(out.Partitions, partition)
		}
		res.Topics = append(res.Topics, out)
	}
	if res.ErrorCode = groupCode(g.DeleteOffsets(ctx, ids)); res.ErrorCode != 0 {
		res.Topics = nil // otherwise the partitions would appear to have been deleted
	}
	return res, nil
}

// offsetFetch handles OffsetFetch v1-v9 (KIP-88, KIP-320, KIP-447, KIP-709, KIP-848). A partition without a committed
// offset gets offset -1 and no error, even if the group does not exist. With RequireStable, a partition gets
// UNSTABLE_OFFSET_COMMIT while a transaction has a pending offset for it, and the client retries.
func (c *requestContext) offsetFetch(ctx context.Context, r *kmsg.OffsetFetchRequest) (kmsg.Response, error) {
	res := kmsg.NewPtrOffsetFetchResponse()
	if r.Version >= 8 {
		for _, g := range r.Groups {
			res.Groups = append(res.Groups, c.groupOffsets(ctx, &g, r.RequireStable))
		}
		return res, nil
	}
	requested := kmsg.NewOffsetFetchRequestGroup()
	requested.Group = r.Group
	if r.Topics != nil {
		requested.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range r.Topics {
		requested.Topics = append(requested.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	found := c.groupOffsets(ctx, &requested, r.RequireStable)
	res.ErrorCode = found.ErrorCode
	for _, t := range found.Topics {
		out := kmsg.NewOffsetFetchResponseTopic()
		out.Topic = t.Topic
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		res.Topics = append(res.Topics, out)
	}
	return res, nil
}

// groupOffsets returns the committed offsets that r selects, or all of them if the request's list of topics is null. A
// group-level error is repeated in each partition. Version 1 has no other error field, so its clients would otherwise
// conclude that the group has no offsets.
func (c *requestContext) groupOffsets(ctx context.Context, r *kmsg.OffsetFetchRequestGroup, requireStable bool) kmsg.OffsetFetchResponseGroup {
	out := kmsg.NewOffsetFetchResponseGroup()
	out.Group = r.Group
	g, err := c.broker.LocalGroup(ctx, access.Describe, r.Group)
	var offsets []group.Offset
	var unstable map[uint64]bool
	var mirrored bool
	if err == nil && r.Topics != nil { // consumers name their partitions, so only tools ask for all offsets
		offsets, mirrored, err = g.ResumeMirrored(ctx, requireStable)
	}
	if err == nil && !mirrored {
		offsets, unstable, err = g.Offsets(group.Committer{MemberID: stringOrEmpty(r.MemberID), Epoch: r.MemberEpoch})
	}
	if !requireStable {
		unstable = nil
	}
	if out.ErrorCode = offsetFetchCode(err); out.ErrorCode == codeUnknownMember || out.ErrorCode == codeStaleMemberEpoch {
		return out
	}
	view := c.broker.View()
	byID, ids := make(map[uint64]group.Offset, len(offsets)), make([]uint64, len(offsets))
	for i, o := range offsets {
		byID[o.PartitionID], ids[i] = o, o.PartitionID
	}
	topics := r.Topics
	if topics == nil {
		for _, tp := range c.broker.TopicPartitions(ids) {
			if c.auth.Allows(ctx, access.Describe, access.Topic(tp.Topic)) {
				topics = append(topics, kmsg.OffsetFetchRequestGroupTopic{Topic: tp.Topic, Partitions: tp.Partitions})
			}
		}
	}
	for _, t := range topics {
		topic := kmsg.NewOffsetFetchResponseGroupTopic()
		topic.Topic = t.Topic
		code := cmp.Or(out.ErrorCode, groupCode(c.auth.Authorize(ctx, access.Describe, access.Topic(t.Topic))))
		for _, number := range t.Partitions {
			p := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			p.Partition, p.Offset, p.LeaderEpoch, p.Metadata, p.ErrorCode = number, -1, -1, new(string), code
			if id, ok := view.PartitionID(t.Topic, number); ok && code == 0 {
				if unstable[id] {
					p.ErrorCode = codeUnstableOffsetCommit
				} else if o, ok := byID[id]; ok {
					p.Offset, p.Metadata = o.Offset, &o.Metadata
					if o.Kafka {
						p.LeaderEpoch = o.LeaderEpoch
					}
				}
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		out.Topics = append(out.Topics, topic)
	}
	return out
}
