package httpapi

import (
	"context"
	"net/http"

	"github.com/google/uuid"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// DeletedTopic describes a topic in the trash.
type DeletedTopic struct {
	Name        string `json:"name" example:"orders" doc:"The name that the topic had. Several deleted topics and one live topic can have the same name."`
	UUID        string `json:"uuid" format:"uuid" doc:"The topic's UUID, which it keeps when it is restored."`
	Partitions  int32  `json:"partitions" example:"6" doc:"The number of partitions."`
	DeletedMs   int64  `json:"deleted_ms" doc:"When the topic was deleted."`
	DeletedBy   string `json:"deleted_by" example:"terraform" doc:"The user who deleted the topic. Without authentication, it describes the client instead."`
	ExpiresMs   int64  `json:"expires_ms" doc:"The end of the undelete window. The topic is deleted permanently soon after that time."`
	SizeBytes   *int64 `json:"size_bytes,omitzero" doc:"The size of one copy of the records. It is absent if a shard did not report."`
	BucketBytes int64  `json:"bucket_bytes" doc:"The size of the topic's segments in the bucket."`
}

// DeletedTopicList is one page of the trash.
type DeletedTopicList struct {
	Topics []DeletedTopic `json:"topics" doc:"The topics, the most recently deleted one first. The pages end after 10,000 topics, even if total is higher."`
	Page
	UndeleteWindowMs int64 `json:"undelete_window_ms" doc:"How long a topic that is deleted through this node can be restored. It is 0 if deletions are permanent."`
	Outdated         bool  `json:"outdated" doc:"True if this node cannot reach the metadata leader, so the list may be stale."`
}

// TopicUndelete selects a deleted topic, and says how to restore it.
type TopicUndelete struct {
	ID      string       `json:"id,omitzero" example:"6f1c09d2" doc:"Chooses among several deleted topics of the name. It is the topic's uuid, or at least its first four digits."`
	NewName string       `json:"new_name,omitzero" example:"orders-old" doc:"The name under which the topic is restored. The default is its former name."`
	Replace bool         `json:"replace,omitzero" doc:"Move the topic that now has the name to the trash. Otherwise, such a topic causes TOPIC_EXISTS."`
	Configs ConfigValues `json:"configs,omitzero" example:"{\"retention.ms\":\"30d\"}" doc:"The configs to change in the same step, such as a retention.ms that keeps the restored records."`
	Confirm bool         `json:"confirm,omitzero" doc:"Accept that the changed configs can delete records, or that retention deletes most of them immediately."`
	DryRun  bool         `json:"dry_run,omitzero" doc:"Return the response or the error, but change nothing."`
}

// RestoredTopic describes a restore.
type RestoredTopic struct {
	Name             string         `json:"name" example:"orders" doc:"The name under which the topic is restored."`
	Topic            DeletedTopic   `json:"topic" doc:"The topic as it was in the trash."`
	Groups           []string       `json:"groups" doc:"The consumer groups whose offsets return with the topic, except those that the caller may not describe."`
	GroupsIncomplete bool           `json:"groups_incomplete" doc:"True if some groups could not be checked in time. Their offsets return too."`
	Queues           []string       `json:"queues" doc:"The queues that consume the topic again, except those that the caller may not describe."`
	Replaced         *ReplacedTopic `json:"replaced,omitzero" doc:"The topic that had the name. It is absent if the name was free."`
	ExpiringOffsets  int64          `json:"expiring_offsets" doc:"The number of offsets that retention deletes once the topic is restored. For a topic with a long history, it is a lower limit."`
	MissingSubjects  []string       `json:"missing_subjects" doc:"The subjects that schema validation needs under the new name, and that do not exist."`
}

// ReplacedTopic is the topic that a restore moves to the trash.
type ReplacedTopic struct {
	UUID       string `json:"uuid" format:"uuid" doc:"The topic's UUID."`
	Partitions int32  `json:"partitions" doc:"The number of partitions."`
	Offsets    *int64 `json:"offsets,omitzero" doc:"The number of retained offsets in all partitions. It is absent if a shard did not report."`
	ExpiresMs  int64  `json:"expires_ms,omitzero" doc:"Until when the topic can be restored. It is absent if its deletion is permanent."`
}

// PermanentDeletion selects a live topic, or one in the trash.
type PermanentDeletion struct {
	ID          string `json:"id,omitzero" example:"6f1c09d2" doc:"Chooses among the live topic and the deleted topics of the name. It is the topic's uuid, or at least its first four digits. Without it, the request applies to the live topic, and fails if the trash has that name too."`
	DeletedOnly bool   `json:"deleted_only,omitzero" doc:"Require the topic to be in the trash, which spares one that has been restored since it was listed. It requires id."`
}

func (s *Server) registerUndelete() {
	const tag = "Topics"
	handle(s, route{
		ID: "ListDeletedTopics", Method: http.MethodGet, Path: "/deleted-topics", Tag: tag, Summary: "List the topics that can be restored",
		Description: "If the trash changes between two requests, a topic may be skipped or repeated.",
	}, s.listDeletedTopics)
	handle(s, route{
		ID: "UndeleteTopic", Method: http.MethodPost, Path: "/topics/{topic}/undelete", Tag: tag, Summary: "Restore a deleted topic",
		Description: "The topic returns with its records, committed offsets and queues. Retention resumes immediately, and the request needs confirm if that would delete most of the records. " +
			"If the outcome of a request with replace is unknown, repeat it only with an id, because it would otherwise restore the replaced topic.",
	}, s.undeleteTopic)
	handle(s, route{
		ID: "DeleteTopicPermanently", Method: http.MethodPost, Path: "/topics/{topic}/delete-permanently", Tag: tag,
		Summary:     "Delete a topic permanently",
		Description: "A live topic skips the undelete window, and the window of a deleted topic ends. This cannot be undone.",
	}, s.deleteTopicPermanently)
}

func newDeletedTopic(t *streamhousev1.DeletedTopic) DeletedTopic {
	return DeletedTopic{
		Name: t.GetName(), UUID: uuid.UUID(t.GetUuid()).String(), Partitions: t.GetPartitions(), DeletedMs: t.GetDeletedMs(),
		DeletedBy: t.GetDeletedBy(), ExpiresMs: t.GetExpiresMs(), SizeBytes: t.SizeBytes, BucketBytes: t.GetBucketBytes(),
	}
}

type listDeletedTopicsInput struct {
	Name string `query:"name" example:"orders" doc:"Selects the topics that had exactly this name."`
	Paging
}

func (s *Server) listDeletedTopics(ctx context.Context, in *listDeletedTopicsInput) (*DeletedTopicList, error) {
	res, err := s.admin.ListDeletedTopics(ctx, &streamhousev1.ListDeletedTopicsRequest{Name: in.Name})
	if err != nil {
		return nil, err
	}
	topics, page, err := pageByIndex(in.Paging, res.GetTopics())
	if err != nil {
		return nil, err
	}
	page.Total = int(res.GetTotal())
	out := &DeletedTopicList{Page: page, UndeleteWindowMs: res.GetUndeleteWindowMs(), Outdated: res.GetOutdated()}
	for _, t := range topics {
		out.Topics = append(out.Topics, newDeletedTopic(t))
	}
	return out, nil
}

type undeleteTopicInput struct {
	TopicPath
	Body TopicUndelete
}

func (s *Server) undeleteTopic(ctx context.Context, in *undeleteTopicInput) (*RestoredTopic, error) {
	b := in.Body
	res, err := s.admin.UndeleteTopic(ctx, &streamhousev1.UndeleteTopicRequest{
		Name: in.Topic, Id: b.ID, NewName: b.NewName, Replace: b.Replace, SetConfig: b.Configs.strings(), ValidateOnly: b.DryRun,
		Confirm: b.Confirm,
	})
	if err != nil {
		return nil, err
	}
	out := &RestoredTopic{
		Name: res.GetName(), Topic: newDeletedTopic(res.GetTopic()), Groups: res.GetGroups(), GroupsIncomplete: res.GetGroupsIncomplete(),
		Queues: res.GetQueues(), ExpiringOffsets: res.GetExpiringOffsets(), MissingSubjects: res.GetMissingSubjects(),
	}
	if r := res.GetReplaced(); r != nil {
		out.Replaced = &ReplacedTopic{uuid.UUID(r.GetUuid()).String(), r.GetPartitions(), r.Offsets, r.GetExpiresMs()}
	}
	return out, nil
}

type deleteTopicPermanentlyInput struct {
	TopicPath
	Body PermanentDeletion
}

func (s *Server) deleteTopicPermanently(ctx context.Context, in *deleteTopicPermanentlyInput) (*noContent, error) {
	req := &streamhousev1.DeleteTopicPermanentlyRequest{Name: in.Topic, Id: in.Body.ID, DeletedOnly: in.Body.DeletedOnly}
	return withoutContent(s.admin.DeleteTopicPermanently(ctx, req))
}
