package client

import (
	"context"
	"time"

	"github.com/google/uuid"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

const noTrash = "the node runs a version in which every deletion is permanent; upgrade all nodes"

// TopicDeletion says whether the deletion of a topic can be undone.
type TopicDeletion struct {
	// ID identifies the deleted topic. It is [uuid.Nil] if the node runs an older version.
	ID uuid.UUID
	// Expires is the time until which [Admin.UndeleteTopic] can restore the topic. It is zero if the deletion is
	// permanent: below feature level 19, with an --undelete-window of 0, and for a mirror's copy that was not promoted.
	Expires time.Time
}

// DeletedTopic describes a topic in the trash.
type DeletedTopic struct {
	// Name is the name that the topic had. Several deleted topics and one live topic can have the same name.
	Name string
	// ID identifies the topic, which keeps it when it is restored.
	ID uuid.UUID
	// Partitions is the number of partitions.
	Partitions int32
	// Config holds the settings that were set explicitly.
	Config map[string]string
	// Deleted is the time of the deletion, and Expires is the end of the undelete window.
	Deleted, Expires time.Time
	// DeletedBy is the user who deleted the topic. Without authentication, it describes the client instead.
	DeletedBy string
	// SizeBytes is the size of one copy of the records, or nil if it is unknown.
	SizeBytes *int64
	// BucketBytes is the part of the size that is in the object store.
	BucketBytes int64
}

// Trash lists the deleted topics that can be restored.
type Trash struct {
	// Topics has at most 10,000 topics, the most recently deleted one first.
	Topics []DeletedTopic
	// Total also counts the topics that are not listed.
	Total int
	// Window is how long a topic that is deleted through the responding node can be restored. It is 0 if deletions are
	// permanent.
	Window time.Duration
	// Outdated is true if the responding node could not catch up with the metadata group, so the list may be stale.
	Outdated bool
}

// UndeleteOptions control [Admin.UndeleteTopic]. The zero value restores the only deleted topic of a name.
type UndeleteOptions struct {
	// ID chooses among several deleted topics of the name. It is a [DeletedTopic.ID], or at least its first four digits.
	ID string
	// NewName is the name under which the topic is restored. The default is its former name.
	NewName string
	// Replace moves the topic that now has the name to the trash.
	Replace bool
	// Config holds settings to change in the same step, such as a retention.ms that keeps the restored records.
	Config map[string]string
	// Confirm accepts that Config can delete records; see [TopicChange].Confirm. Without it, a restore also fails with
	// [ErrConfirmationRequired] if retention would delete most of the records immediately.
	Confirm bool
	// DryRun returns the result or the error, but changes nothing.
	DryRun bool
}

// RestoredTopic is the result of [Admin.UndeleteTopic].
type RestoredTopic struct {
	// Name is the name under which the topic is restored.
	Name string
	// From describes the topic as it was in the trash.
	From DeletedTopic
	// Groups lists the consumer groups whose offsets return with the topic, and Queues the queues that consume it again.
	// Both are sorted, and omit those that the caller may not describe.
	Groups, Queues []string
	// GroupsIncomplete is true if some groups could not be checked in time. Their offsets return too.
	GroupsIncomplete bool
	// Replaced is the topic that had the name, or nil if the name was free.
	Replaced *ReplacedTopic
	// ExpiringOffsets is the number of offsets that retention deletes once the topic is restored. For a topic with a long
	// history, it is a lower limit.
	ExpiringOffsets int64
	// MissingSubjects lists the subjects that schema validation needs under the new name, and that do not exist.
	MissingSubjects []string
}

// ReplacedTopic is the topic that a restore moves to the trash.
type ReplacedTopic struct {
	TopicDeletion

	// Partitions is the number of partitions.
	Partitions int32
	// Offsets is the number of retained offsets in all partitions, or nil if it is unknown.
	Offsets *int64
}

// PermanentDeletionOptions select the topic for [Admin.DeleteTopicPermanently]. The zero value selects the live topic,
// unless the trash has that name too.
type PermanentDeletionOptions struct {
	// ID chooses among the live topic and the deleted topics of the name, like [UndeleteOptions.ID].
	ID string
	// DeletedOnly requires the topic to be in the trash, which spares one that has been restored since you listed it. It
	// requires an ID.
	DeletedOnly bool
}

func topicDeletionFrom(id []byte, expiresMs int64) TopicDeletion {
	return TopicDeletion{ID: uuidFrom(id), Expires: optionalTime(expiresMs)}
}

func deletedTopicFrom(t *streamhousev1.DeletedTopic) DeletedTopic {
	out := DeletedTopic{
		Name: t.GetName(), ID: uuidFrom(t.GetUuid()), Partitions: t.GetPartitions(), Config: t.GetConfig(), BucketBytes: t.GetBucketBytes(),
		Deleted: time.UnixMilli(t.GetDeletedMs()), Expires: time.UnixMilli(t.GetExpiresMs()), DeletedBy: t.GetDeletedBy(),
	}
	if t != nil {
		out.SizeBytes = t.SizeBytes
	}
	return out
}

// DeleteTopicWithExpiry is like [Admin.DeleteTopic], and reports until when the topic can be restored.
func (a *Admin) DeleteTopicWithExpiry(ctx context.Context, name string) (TopicDeletion, error) {
	res, err := request(ctx, a.c, nonIdempotent, api.DeleteTopic, &streamhousev1.DeleteTopicRequest{Name: name})
	return topicDeletionFrom(res.GetUuid(), res.GetExpiresMs()), err
}

// DeleteTopicByID is like [Admin.DeleteTopicWithExpiry] for the topic with a [Topic.ID], so it spares another topic
// that has taken the name. It returns [ErrTopicNotFound] if the topic has been deleted. A node that runs an older
// version rejects the request, and deletes nothing.
func (a *Admin) DeleteTopicByID(ctx context.Context, id uuid.UUID) (TopicDeletion, error) {
	res, err := request(ctx, a.c, nonIdempotent, api.DeleteTopic, &streamhousev1.DeleteTopicRequest{Uuid: id[:]})
	return topicDeletionFrom(res.GetUuid(), res.GetExpiresMs()), err
}

// DeleteTopicPermanently deletes a live topic without an undelete window, or ends the window of a deleted one. It
// returns the ID of that topic, or [ErrTopicNotFound] or [ErrTopicProtected]. It requires the permission to alter the
// cluster.
func (a *Admin) DeleteTopicPermanently(ctx context.Context, name string, options PermanentDeletionOptions) (uuid.UUID, error) {
	req := &streamhousev1.DeleteTopicPermanentlyRequest{Name: name, Id: options.ID, DeletedOnly: options.DeletedOnly}
	res, err := request(ctx, a.c, nonIdempotent, api.DeleteTopicPermanently, req)
	return uuidFrom(res.GetUuid()), explainUnimplemented(err, noTrash)
}

// ListDeletedTopics returns the topics in the trash that had a name, or all of them if name is empty.
func (a *Admin) ListDeletedTopics(ctx context.Context, name string) (Trash, error) {
	res, err := request(ctx, a.c, idempotent, api.ListDeletedTopics, &streamhousev1.ListDeletedTopicsRequest{Name: name})
	if err != nil {
		return Trash{}, explainUnimplemented(err, noTrash)
	}
	out := Trash{Total: int(res.GetTotal()), Window: time.Duration(res.GetUndeleteWindowMs()) * time.Millisecond, Outdated: res.GetOutdated()}
	for _, t := range res.GetTopics() {
		out.Topics = append(out.Topics, deletedTopicFrom(t))
	}
	return out, nil
}

// UndeleteTopic restores a topic from the trash, with its records, the offsets of its consumer groups, and its queues.
// Retention resumes immediately, so first check [RestoredTopic.ExpiringOffsets] with DryRun.
//
// It returns [ErrTopicNotFound] if the trash has no such topic, and [ErrTopicExists] if the name is taken. With
// Replace, it returns [ErrTopicProtected] if the topic that has the name is protected.
//
// If the outcome of a call with Replace is unknown, repeat it only with an ID. Without one, a second call would restore
// the topic that the first has replaced.
func (a *Admin) UndeleteTopic(ctx context.Context, name string, options UndeleteOptions) (RestoredTopic, error) {
	policy := nonIdempotent
	if options.DryRun {
		policy = patient
	}
	res, err := request(ctx, a.c, policy, api.UndeleteTopic, &streamhousev1.UndeleteTopicRequest{
		Name: name, Id: options.ID, NewName: options.NewName, Replace: options.Replace, SetConfig: options.Config, ValidateOnly: options.DryRun,
		Confirm: options.Confirm,
	})
	if err != nil {
		return RestoredTopic{}, explainUnimplemented(err, noTrash)
	}
	out := RestoredTopic{
		Name: res.GetName(), From: deletedTopicFrom(res.GetTopic()), Groups: res.GetGroups(), GroupsIncomplete: res.GetGroupsIncomplete(),
		Queues: res.GetQueues(), ExpiringOffsets: res.GetExpiringOffsets(), MissingSubjects: res.GetMissingSubjects(),
	}
	if r := res.GetReplaced(); r != nil {
		out.Replaced = &ReplacedTopic{topicDeletionFrom(r.GetUuid(), r.GetExpiresMs()), r.GetPartitions(), r.Offsets}
	}
	return out, nil
}
