package clienttest

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// trashedTopic is a deleted topic with the state that returns with it.
type trashedTopic struct {
	*topic

	deleted, expires time.Time
	offsets          map[offsetKey]*streamhousev1.CommittedOffset
	queues           map[*queue][]*sharePartition
	// letters is the automatic dead-letter topic that was deleted with the topic, or nil.
	letters *trashedTopic
}

// SetUndeleteWindow sets how long the topics that are deleted from now on can be restored. The default is one hour, and
// 0 makes deletions permanent.
func (c *Cluster) SetUndeleteWindow(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.undeleteWindow = d
}

// checkUnprotected rejects the deletion of a protected topic or of its records.
func (t *topic) checkUnprotected() error {
	if t.info.GetConfig()["deletion.protection.enable"] != "true" {
		return nil
	}
	return Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_PROTECTED, "topic "+t.info.GetName()+" is protected", nil)
}

// expiryMs returns the end of a window that starts now, or 0 if there is none.
func expiryMs(window time.Duration) int64 {
	if window == 0 {
		return 0
	}
	return time.Now().Add(window).UnixMilli()
}

// deleteLocked frees the name of a topic, and keeps the topic in the trash until expiresMs.
func (c *Cluster) deleteLocked(t *topic, expiresMs int64) {
	trashed := &trashedTopic{
		topic: t, deleted: time.Now(), expires: time.UnixMilli(expiresMs),
		offsets: make(map[offsetKey]*streamhousev1.CommittedOffset), queues: make(map[*queue][]*sharePartition),
	}
	for key, offset := range c.offsets {
		if key.topic == t.info.GetName() {
			trashed.offsets[key] = offset
			delete(c.offsets, key)
		}
	}
	for _, q := range c.queues {
		if partitions, ok := q.topics[t]; ok {
			trashed.queues[q] = partitions
			delete(q.topics, t)
		}
	}
	if letters, ok := c.topics[letterPrefix+t.info.GetName()]; ok {
		c.deleteLocked(letters, expiresMs)
		trashed.letters = c.trash[0]
	}
	delete(c.topics, t.info.GetName())
	c.topicsDeleted++
	c.trash = slices.Insert(c.trashLocked(""), 0, trashed)
}

// trashLocked returns the restorable topics that had a name, or all of them, the most recently deleted one first.
func (c *Cluster) trashLocked(name string) []*trashedTopic {
	return slices.DeleteFunc(slices.Clone(c.trash), func(t *trashedTopic) bool {
		return !time.Now().Before(t.expires) || name != "" && t.info.GetName() != name
	})
}

func (t *topic) hasID(id string) bool {
	return strings.HasPrefix(hex.EncodeToString(t.info.GetUuid()), strings.ToLower(strings.ReplaceAll(id, "-", "")))
}

func (c *Cluster) findTrashedLocked(name, id string) (*trashedTopic, error) {
	switch found := slices.DeleteFunc(c.trashLocked(name), func(t *trashedTopic) bool { return name == "" || !t.hasID(id) }); len(found) {
	case 0:
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_NOT_FOUND, fmt.Sprintf("the trash has no topic %q", name), nil)
	case 1:
		return found[0], nil
	default:
		message := fmt.Sprintf("%d deleted topics have the name %q; choose one by its id", len(found), name)
		return nil, Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, message, map[string]string{"field": "id"})
	}
}

func (t *trashedTopic) describe() *streamhousev1.DeletedTopic {
	return &streamhousev1.DeletedTopic{
		Name: t.info.GetName(), Uuid: t.info.GetUuid(), Partitions: int32(len(t.partitions)), Config: t.info.GetConfig(),
		DeletedMs: t.deleted.UnixMilli(), DeletedBy: "anonymous", ExpiresMs: t.expires.UnixMilli(), SizeBytes: new(t.sizeBytes()),
	}
}

// ListDeletedTopics returns the topics in the trash.
func (n *Node) ListDeletedTopics(
	_ context.Context, r *streamhousev1.ListDeletedTopicsRequest,
) (*streamhousev1.ListDeletedTopicsResponse, error) {
	if err := n.beginRequestAndLock("ListDeletedTopics"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	resp := &streamhousev1.ListDeletedTopicsResponse{UndeleteWindowMs: n.c.undeleteWindow.Milliseconds()}
	for _, t := range n.c.trashLocked(r.GetName()) {
		resp.Topics, resp.Total = append(resp.Topics, t.describe()), resp.GetTotal()+1
	}
	return resp, nil
}

// DeleteTopicPermanently deletes a live topic without a window, or removes one from the trash.
func (n *Node) DeleteTopicPermanently(
	_ context.Context, r *streamhousev1.DeleteTopicPermanentlyRequest,
) (*streamhousev1.DeleteTopicPermanentlyResponse, error) {
	if err := n.beginRequestAndLock("DeleteTopicPermanently"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	live, err := n.c.topicLocked(r.GetName())
	if r.GetDeletedOnly() || r.GetId() != "" && (err != nil || !live.hasID(r.GetId())) {
		t, err := n.c.findTrashedLocked(r.GetName(), r.GetId())
		if err != nil {
			return nil, err
		}
		t.expires = time.Time{}
		return &streamhousev1.DeleteTopicPermanentlyResponse{Uuid: t.info.GetUuid()}, nil
	}
	if err != nil {
		return nil, err
	}
	if r.GetId() == "" && len(n.c.trashLocked(r.GetName())) > 0 {
		const message = "id: must be set, because the trash has that name too"
		return nil, Error(codes.InvalidArgument, streamhousev1.ErrorReason_ERROR_REASON_INVALID_FIELD, message, nil)
	}
	if err := live.checkUnprotected(); err != nil {
		return nil, err
	}
	n.c.deleteLocked(live, 0)
	return &streamhousev1.DeleteTopicPermanentlyResponse{Uuid: live.info.GetUuid()}, nil
}

// UndeleteTopic restores a topic with its records, committed offsets and queues.
func (n *Node) UndeleteTopic(_ context.Context, r *streamhousev1.UndeleteTopicRequest) (*streamhousev1.UndeleteTopicResponse, error) {
	if err := n.beginRequestAndLock("UndeleteTopic"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	t, err := n.c.findTrashedLocked(r.GetName(), r.GetId())
	if err != nil {
		return nil, err
	}
	resp := &streamhousev1.UndeleteTopicResponse{Topic: t.describe(), Name: cmp.Or(r.GetNewName(), r.GetName())}
	for key := range t.offsets {
		resp.Groups = append(resp.Groups, key.group)
	}
	for q := range t.queues {
		if n.c.queues[q.name] == q {
			resp.Queues = append(resp.Queues, q.name)
		}
	}
	slices.Sort(resp.GetQueues())
	resp.Groups = slices.Compact(slices.Sorted(slices.Values(resp.GetGroups())))
	successor, taken := n.c.topics[resp.GetName()]
	if taken {
		if !r.GetReplace() {
			return nil, Error(codes.AlreadyExists, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_EXISTS, fmt.Sprintf("topic %q exists", resp.GetName()), nil)
		}
		if err := successor.checkUnprotected(); err != nil {
			return nil, err
		}
		resp.Replaced = successor.describeReplaced(expiryMs(n.c.undeleteWindow))
	}
	if r.GetValidateOnly() {
		return resp, nil
	}
	if taken {
		n.c.deleteLocked(successor, resp.GetReplaced().GetExpiresMs())
	}
	n.c.restoreLocked(t, resp.GetName(), r.GetSetConfig())
	return resp, nil
}

func (t *topic) describeReplaced(expiresMs int64) *streamhousev1.ReplacedTopic {
	var offsets int64
	for _, p := range t.partitions {
		offsets += int64(len(p.records))
	}
	return &streamhousev1.ReplacedTopic{Uuid: t.info.GetUuid(), Partitions: int32(len(t.partitions)), Offsets: &offsets, ExpiresMs: expiresMs}
}

func (c *Cluster) restoreLocked(t *trashedTopic, name string, set map[string]string) {
	config := make(map[string]string)
	maps.Copy(config, t.info.GetConfig())
	maps.Copy(config, set)
	t.info = proto.CloneOf(t.info) // Earlier responses still refer to it.
	t.info.Name, t.info.Config, t.expires = name, config, time.Time{}
	c.partitionsCreated++
	t.info.Incarnation, c.topics[name] = c.partitionsCreated, t.topic
	for key, offset := range t.offsets {
		key.topic = name
		c.offsets[key] = offset
	}
	for q, partitions := range t.queues {
		for _, p := range partitions {
			p.topic = name
		}
		q.topics[t.topic] = partitions
	}
	if t.letters != nil && !t.letters.expires.IsZero() {
		c.restoreLocked(t.letters, letterPrefix+name, nil)
	}
}
