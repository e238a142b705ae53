package httpapi

import (
	"context"
	"net/http"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// QueueCounts counts unsettled records by their state.
type QueueCounts struct {
	Ready   int64 `json:"ready" doc:"The records that can be delivered now, including the unexamined offsets."`
	Locked  int64 `json:"locked" doc:"The records that a worker holds."`
	Delayed int64 `json:"delayed" doc:"The records that wait for their due time or for a backoff."`
	Blocked int64 `json:"blocked" doc:"The records that wait for an earlier record with the same key, for an open transaction, or for capacity in a full partition."`
	Dead    int64 `json:"dead" doc:"The records whose dead letters are not stored yet. dead_letters counts the stored ones."`
}

// QueueDrops counts the records that were settled without an accept or a dead letter, since the queue added their topic.
type QueueDrops struct {
	Failed    int64 `json:"failed" doc:"The records that failed permanently while the queue had no dead-letter topic."`
	Deleted   int64 `json:"deleted" doc:"The records and the waiting dead letters that retention, a deletion of records or a recovery removed."`
	Compacted int64 `json:"compacted" doc:"The records that compaction removed."`
	Skipped   int64 `json:"skipped" doc:"The records that a reset passed over."`
	LastMs    int64 `json:"last_ms" doc:"When the last record was dropped, in milliseconds since the Unix epoch."`
}

// QueueSummary is a queue in a list.
type QueueSummary struct {
	Name                  string      `json:"name" example:"mailer" doc:"The name of the queue."`
	Topics                []string    `json:"topics" doc:"The topics of the queue that the caller may describe."`
	Counts                QueueCounts `json:"counts" doc:"The unsettled records of those topics."`
	OldestDueAgeMs        int64       `json:"oldest_due_age_ms" doc:"How long the oldest ready record has been due, or 0."`
	UnavailablePartitions int32       `json:"unavailable_partitions" doc:"The number of partitions that the counts omit, because their leaders did not respond."`
	DeadLetterTopic       string      `json:"dead_letter_topic,omitzero" example:"emails-dead" doc:"The topic for the records that are rejected or reach the delivery limit. It is absent if they are dropped. Unless the queue names a topic, it is one of the automatic topics __dead.TOPIC, which exist from their first letters on. It is (hidden) if the caller may not see the name."`
	Dropped               *QueueDrops `json:"dropped,omitzero" doc:"The dropped records of those topics. It is absent if none were counted. Counting requires feature level 17."`
	UnusableDueTimes      int64       `json:"unusable_due_times,omitzero" doc:"The records so far whose header streamhouse-deliver-at was malformed, or later than the topic config queue.retention.ms allows."`
	DeletedTopics         []string    `json:"deleted_topics,omitzero" doc:"The topics that were deleted while the queue consumed them, together with their unsettled records. A name remains until the queue adds or removes it."`
	DeadLetters           *int64      `json:"dead_letters,omitzero" doc:"The jobs of this queue that have dead letters which no redrive has covered. It is absent if the number is unknown, or if the caller may not describe that topic."`

	HiddenTopics bool `json:"hidden_topics,omitzero" doc:"Whether the queue has topics that the caller may not describe. All figures omit them."`
}

// QueueList is one page of queues.
type QueueList struct {
	Queues     []QueueSummary `json:"queues" doc:"The queues that the caller may describe, sorted by name."`
	NextCursor string         `json:"next_cursor,omitzero" doc:"The cursor of the next page. It is absent on the last page."`
}

// Queue describes a queue.
type Queue struct {
	QueueSummary

	Partitions         []QueuePartition `json:"partitions" doc:"The partitions, sorted by topic and number."`
	Members            []QueueMember    `json:"members" doc:"The Kafka share consumers. HTTP and gRPC workers are not members."`
	MembersUnavailable bool             `json:"members_unavailable,omitzero" doc:"Whether the members are unknown, because the coordinator did not respond."`
	Configs            []QueueConfig    `json:"configs" doc:"The configs, sorted by name. The list is empty if the caller is denied describe-configs."`
	Actions            []string         `json:"actions" enum:"reset,redrive,alter_configs,delete" doc:"What the caller may do with the queue."`
	Revision           string           `json:"revision" doc:"A value for if_revision. It differs after the queue has been recreated, reset or altered."`
}

// QueuePartition describes a queue in one partition.
type QueuePartition struct {
	Topic             string       `json:"topic" example:"emails" doc:"The name of the topic."`
	Partition         int32        `json:"partition" doc:"The partition number."`
	StartOffset       Offset       `json:"start_offset" doc:"All lower offsets are settled. If the leader did not respond, this is the last saved value."`
	EndOffset         *Offset      `json:"end_offset,omitzero" doc:"The end of the records that the queue's isolation level makes visible. It is absent if the leader did not respond."`
	Counts            *QueueCounts `json:"counts,omitzero" doc:"The unsettled records. They are absent if the leader did not respond."`
	OldestDueAgeMs    *int64       `json:"oldest_due_age_ms,omitzero" doc:"How long the oldest ready record has been due, or 0. It is absent if the leader did not respond."`
	Full              bool         `json:"full,omitzero" doc:"Whether the queue reads no further records here, because it has reached a limit on unsettled records."`
	DeadLetterError   string       `json:"dead_letter_error,omitzero" doc:"Why the dead letters cannot be stored."`
	Dropped           *QueueDrops  `json:"dropped,omitzero" doc:"The dropped records. It is absent if none were counted."`
	UnusableDueTimes  int64        `json:"unusable_due_times,omitzero" doc:"The records so far whose due times were malformed, or later than the topic can retain them."`
	BehindTransaction int64        `json:"behind_transaction,omitzero" doc:"How many of the blocked records wait for the open transaction that starts at end_offset."`
	Unexamined        int64        `json:"unexamined,omitzero" doc:"How many of the ready offsets are so far back in the backlog that the leader has not examined them. They may turn out to be delayed, blocked or aborted."`
}

// QueueMember is a Kafka share consumer.
type QueueMember struct {
	ID         string       `json:"id" doc:"The member id."`
	ClientID   string       `json:"client_id" doc:"The name that the application has given itself."`
	ClientHost string       `json:"client_host" example:"10.0.0.7" doc:"The address that the member connects from."`
	Topics     []string     `json:"topics" doc:"The subscribed topics."`
	Assigned   []Assignment `json:"assigned" doc:"The partitions from which the member fetches."`
}

// QueueConfig is one config of a queue.
type QueueConfig struct {
	Name     string `json:"name" example:"share.delivery.count.limit" doc:"The config's name."`
	Value    string `json:"value" example:"5" doc:"The value that the queue sets, or else the default. A value that is out of range is replaced with the one that applies."`
	Explicit bool   `json:"explicit" doc:"Whether the queue sets the config."`
	Note     string `json:"note,omitzero" doc:"Present if the value that the queue sets cannot take effect. It says which value applies instead, and why."`
}

// NewQueue describes a queue to create.
type NewQueue struct {
	Name    string            `json:"name" minLength:"1" example:"mailer" doc:"The name, which no consumer group may have."`
	Topics  []string          `json:"topics" minItems:"1" example:"[\"emails\"]" doc:"The topics whose records the queue delivers."`
	Configs map[string]string `json:"configs,omitzero" example:"{\"share.retry.backoff.ms\":\"1000\"}" doc:"The group configs to set. By default, the queue starts at the oldest record, and delivers only committed records."`
}

// QueueChange describes changes to a queue.
type QueueChange struct {
	Set          map[string]string `json:"set,omitzero" example:"{\"share.delivery.count.limit\":\"10\"}" doc:"The configs to set, by name."`
	Unset        []string          `json:"unset,omitzero" example:"[\"share.retry.backoff.ms\"]" doc:"The configs to reset to their defaults."`
	AddTopics    []string          `json:"add_topics,omitzero" doc:"The topics to add. They start where share.auto.offset.reset says."`
	RemoveTopics []string          `json:"remove_topics,omitzero" doc:"The topics to remove, together with the queue's progress in them. The queue must have no members. A name from deleted_topics is forgotten."`
}

// QueuePath selects a queue.
type QueuePath struct {
	Queue string `path:"queue" example:"mailer" doc:"The name of the queue, percent-encoded."`
}

type listQueuesInput struct {
	Paging

	Search string `query:"search" doc:"Selects the queues whose name contains this text, ignoring case."`
}

type createQueueInput struct{ Body NewQueue }

type alterQueueInput struct {
	QueuePath

	Body QueueChange
}

func (s *Server) registerQueues() {
	handle(s, route{ID: "ListQueues", Method: http.MethodGet, Path: "/queues", Tag: "Queues", Summary: "List queues"}, s.listQueues)
	handle(s, route{
		ID: "CreateQueue", Method: http.MethodPost, Path: "/queues", Tag: "Queues", Summary: "Create a queue",
		Description: "A queue is what Kafka calls a share group, so Kafka's share consumers can work on it too.",
	}, s.createQueue)
	handle(s, route{
		ID: "GetQueue", Method: http.MethodGet, Path: "/queues/{queue}", Tag: "Queues", Summary: "Describe a queue",
		Description: "The response omits the topics that the caller may not describe.",
	}, s.getQueue)
	handle(s, route{
		ID: "AlterQueue", Method: http.MethodPatch, Path: "/queues/{queue}", Tag: "Queues", Summary: "Change the configs or the topics of a queue",
	}, s.alterQueue)
	handle(s, route{
		ID: "DeleteQueue", Method: http.MethodDelete, Path: "/queues/{queue}", Tag: "Queues", Summary: "Delete a queue and its configs",
		Description: "The queue must have no members. Its records and dead letters stay in their topics.",
	}, s.deleteQueue)
	s.registerDeliveries()
	s.registerUnsettled()
	s.registerLetters()
	s.registerQueueActions()
}

func (s *Server) listQueues(ctx context.Context, in *listQueuesInput) (*QueueList, error) {
	res, err := s.admin.ListQueues(ctx, &streamhousev1.ListQueuesRequest{PageSize: int32(in.Limit), PageToken: in.Cursor, Filter: in.Search})
	out := &QueueList{NextCursor: res.GetNextPageToken()}
	for _, q := range res.GetQueues() {
		out.Queues = append(out.Queues, queueSummaryOf(q))
	}
	return out, asCursorError(err)
}

// asCursorError gives an invalid page token the name that it has in this API. It returns other errors unchanged.
func asCursorError(err error) error {
	if err != nil && reason.Of(err).Metadata["field"] == "page_token" {
		return errInvalidCursor
	}
	return err
}

func (s *Server) createQueue(ctx context.Context, in *createQueueInput) (*noContent, error) {
	return withoutContent(s.admin.CreateQueue(ctx, &streamhousev1.CreateQueueRequest{Name: in.Body.Name, Topics: in.Body.Topics, Config: in.Body.Configs}))
}

func (s *Server) alterQueue(ctx context.Context, in *alterQueueInput) (*noContent, error) {
	return withoutContent(s.admin.AlterQueue(ctx, &streamhousev1.AlterQueueRequest{
		Name: in.Queue, SetConfig: in.Body.Set, UnsetConfig: in.Body.Unset, AddTopics: in.Body.AddTopics, RemoveTopics: in.Body.RemoveTopics,
	}))
}

func (s *Server) deleteQueue(ctx context.Context, in *QueuePath) (*noContent, error) {
	return withoutContent(s.admin.DeleteQueue(ctx, &streamhousev1.DeleteQueueRequest{Name: in.Queue}))
}

func (s *Server) getQueue(ctx context.Context, in *QueuePath) (*Queue, error) {
	q, err := s.admin.DescribeQueue(ctx, &streamhousev1.DescribeQueueRequest{Name: in.Queue})
	if err != nil {
		return nil, err
	}
	out := &Queue{QueueSummary: queueSummaryOf(q.GetSummary()), MembersUnavailable: q.GetMembersUnavailable()}
	for _, p := range q.GetPartitions() {
		out.Partitions = append(out.Partitions, queuePartitionOf(p))
	}
	for _, m := range q.GetMembers() {
		member := QueueMember{ID: m.GetMemberId(), ClientID: m.GetClientId(), ClientHost: m.GetClientHost(), Topics: m.GetTopics()}
		for _, a := range m.GetAssignment() {
			member.Assigned = append(member.Assigned, Assignment{Topic: a.GetTopic(), Partitions: a.GetPartitions()})
		}
		out.Members = append(out.Members, member)
	}
	for _, c := range q.GetConfigs() {
		out.Configs = append(out.Configs, QueueConfig{Name: c.GetName(), Value: c.GetValue(), Explicit: c.GetIsSet(), Note: c.GetNote()})
	}
	out.Actions, out.Revision = s.queueActions(ctx, &out.QueueSummary), q.GetRevision()
	return out, nil
}

func (s *Server) queueActions(ctx context.Context, q *QueueSummary) (actions []string) {
	group := access.Group(q.Name)
	mayRead := func(topic string) bool { return s.auth.Allows(ctx, access.Read, access.Topic(topic)) }
	if s.auth.Allows(ctx, access.Read, group) && slices.ContainsFunc(q.Topics, mayRead) {
		actions = append(actions, "reset")
		if fsm.ValidateName(q.DeadLetterTopic) == nil && mayRead(q.DeadLetterTopic) { // neither absent nor hidden
			actions = append(actions, "redrive")
		}
	}
	if s.auth.Allows(ctx, access.AlterConfigs, group) {
		actions = append(actions, "alter_configs")
	}
	if s.auth.Allows(ctx, access.Delete, group) {
		actions = append(actions, "delete")
	}
	return actions
}

func queueSummaryOf(q *streamhousev1.QueueSummary) QueueSummary {
	return QueueSummary{
		Name: q.GetName(), Topics: q.GetTopics(), Counts: queueCountsOf(q.GetCounts()), OldestDueAgeMs: q.GetOldestDueAgeMs(),
		UnavailablePartitions: q.GetUnavailablePartitions(), DeadLetterTopic: q.GetDeadLetterTopic(), DeadLetters: q.DeadLetters,
		Dropped: queueDropsOf(q.GetDropped()), UnusableDueTimes: q.GetUnusableDueTimes(), DeletedTopics: append([]string(nil), q.GetDeletedTopics()...),
		HiddenTopics: q.GetHiddenTopics(),
	}
}

func queueDropsOf(d *streamhousev1.QueueDrops) *QueueDrops {
	if d == nil {
		return nil
	}
	return &QueueDrops{Failed: d.GetFailed(), Deleted: d.GetDeleted(), Compacted: d.GetCompacted(), Skipped: d.GetSkipped(), LastMs: d.GetLastMs()}
}

func queueCountsOf(c *streamhousev1.QueueCounts) QueueCounts {
	return QueueCounts{Ready: c.GetReady(), Locked: c.GetLocked(), Delayed: c.GetDelayed(), Blocked: c.GetBlocked(), Dead: c.GetDead()}
}

func queuePartitionOf(p *streamhousev1.QueuePartition) QueuePartition {
	out := QueuePartition{
		Topic: p.GetTopic(), Partition: p.GetPartition(), StartOffset: Offset(p.GetStartOffset()), Full: p.GetFull(), DeadLetterError: p.GetDeadLetterError(),
		Dropped: queueDropsOf(p.GetDropped()), UnusableDueTimes: p.GetUnusableDueTimes(), BehindTransaction: p.GetBehindTransaction(), Unexamined: p.GetUnexamined(),
	}
	if !p.GetUnavailable() {
		out.EndOffset, out.Counts, out.OldestDueAgeMs = new(Offset(p.GetEndOffset())), new(queueCountsOf(p.GetCounts())), new(p.GetOldestDueAgeMs())
	}
	return out
}
