package client

import (
	"context"
	"strings"
	"time"

	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// queuePageSize is the largest page of queues or of unsettled records that a node returns.
const queuePageSize = 1000

// QueueCounts counts the unsettled records of a queue by their state.
type QueueCounts struct {
	// Ready counts the records that can be delivered now; see also [QueuePartition.Unexamined].
	Ready int64
	// Locked counts the records that consumers hold.
	Locked int64
	// Delayed counts the records that wait for their due time or for a backoff.
	Delayed int64
	// Blocked counts the records that wait for an earlier record with the same key, for an open transaction, or for
	// capacity in a full partition.
	Blocked int64
	// Dead counts the records whose dead letters are not stored yet. [QueueSummary.DeadLetters] counts the stored ones.
	Dead int64
}

// Lag returns the number of unsettled records.
func (c QueueCounts) Lag() int64 { return c.Ready + c.Locked + c.Delayed + c.Blocked + c.Dead }

// QueueDrops counts the records that a queue has settled without an accept or a dead letter, since it added their topic. It
// is zero in a cluster below feature level 17.
type QueueDrops struct {
	// Failed counts the records that failed permanently while the queue had no dead-letter topic.
	Failed int64
	// Deleted counts the records that retention, a deletion of records or a recovery removed.
	Deleted int64
	// Compacted counts the records that compaction removed.
	Compacted int64
	// Skipped counts the records that a reset passed over.
	Skipped int64
	// Last is when the last record was dropped, or the zero time.
	Last time.Time
}

// Total returns the number of dropped records.
func (d QueueDrops) Total() int64 { return d.Failed + d.Deleted + d.Compacted + d.Skipped }

// QueueSummary sums up those topics of a queue that the user may describe.
type QueueSummary struct {
	// Name is the name of the queue.
	Name string
	// Topics lists the topics whose records the queue delivers.
	Topics []string
	// Counts omits the unavailable partitions.
	Counts QueueCounts
	// OldestDueAge is how long the oldest ready record has been due, or 0.
	OldestDueAge time.Duration
	// UnavailablePartitions counts the partitions whose leaders did not respond.
	UnavailablePartitions int
	// HiddenTopics is true if the queue has topics that the caller may not describe. All figures omit them.
	HiddenTopics bool
	// DeadLetterTopic is empty if the queue drops the records that fail permanently. Unless the queue names a topic, it is
	// one of the automatic topics __dead.TOPIC, which exist from their first letters on.
	DeadLetterTopic string
	// Dropped is the sum over the partitions.
	Dropped QueueDrops
	// UnusableDueTimes is the sum over the partitions.
	UnusableDueTimes int64
	// DeletedTopics lists the topics that were deleted while the queue consumed them, together with their unsettled records.
	// A name remains until the queue adds a new topic of that name, or until [QueueChange.RemoveTopics] lists it.
	DeletedTopics []string
	// DeadLetters counts the jobs that have dead letters which no redrive has covered. It is nil if the number is
	// unknown, or if the queue has no dead-letter topic.
	DeadLetters *int64
}

// Queue describes a queue, which Kafka calls a share group.
type Queue struct {
	QueueSummary

	// Configs is empty if the user lacks the permission DescribeConfigs.
	Configs []QueueConfig
	// Partitions is sorted by topic and number.
	Partitions []QueuePartition
	// Members lists Kafka's share consumers. A [Worker] is not a member.
	Members []QueueMember
	// MembersUnavailable reports that the members are unknown, because the coordinator did not respond.
	MembersUnavailable bool
	// DeadLetters counts the jobs of this queue that have dead letters which no redrive has covered. It is nil if the number
	// is unknown.
	DeadLetters *int64
}

// QueueConfig is a config of a queue.
type QueueConfig struct {
	// Name and Value are the config and its effective value.
	Name, Value string
	// IsSet is false if the value is the default.
	IsSet bool
	// Note is empty unless the value that the queue sets cannot take effect. It then names that value, the one that applies
	// instead, and the reason.
	Note string
}

// QueuePartition is the state of a queue in one partition.
type QueuePartition struct {
	TopicPartition

	// StartOffset is the first unsettled offset. EndOffset is the end of the records that the queue can see.
	StartOffset, EndOffset int64
	// Counts counts the unsettled records.
	Counts QueueCounts
	// OldestDueAge is how long the oldest ready record has been due, or 0.
	OldestDueAge time.Duration
	// Unavailable reports that the leader did not respond. Only StartOffset, Dropped and UnusableDueTimes are set then, to
	// their last saved values.
	Unavailable bool
	// Full reports that the queue reads no further records, because it has reached a limit on unsettled records.
	Full bool
	// DeadLetterError says why the dead letters cannot be stored, or is empty.
	DeadLetterError string
	// Dropped counts the records that were settled without an accept or a dead letter.
	Dropped QueueDrops
	// UnusableDueTimes counts the records so far whose due times were malformed, or later than the topic can retain them.
	UnusableDueTimes int64
	// BehindTransaction is how many of the blocked records wait for the open transaction that starts at EndOffset.
	BehindTransaction int64
	// Unexamined is how many of the ready offsets are so far back in the backlog that the leader has not examined them. They
	// may turn out to be delayed, blocked or aborted.
	Unexamined int64
}

// QueueMember is a Kafka share consumer.
type QueueMember struct {
	// ID, ClientID and Rack are chosen by the consumer. Host is the address that it connects from.
	ID, ClientID, Host, Rack string
	// Epoch increases when the member's assignment changes.
	Epoch int32
	// Topics lists the subscribed topics.
	Topics []string
	// Assigned lists the partitions from which the member fetches.
	Assigned []TopicPartition
}

func queueRequest[Req, Res any](
	ctx context.Context, a *Admin, policy retryPolicy, method func(api, context.Context, *Req, ...grpc.CallOption) (*Res, error), req *Req,
) (*Res, error) {
	res, err := request(ctx, a.c, policy, method, req)
	return res, explainUnimplemented(err, queuesUnsupported)
}

// CreateQueue creates a queue for existing topics. Unless config says otherwise, the queue starts at the first record
// and skips aborted transactions. docs/reference/queues.md lists the configs.
//
// It returns [ErrQueueExists] if a queue has the name, and [ErrWrongGroupType] if a consumer group has it.
func (a *Admin) CreateQueue(ctx context.Context, name string, topics []string, config map[string]string) error {
	_, err := queueRequest(ctx, a, nonIdempotent, api.CreateQueue, &streamhousev1.CreateQueueRequest{Name: name, Topics: topics, Config: config})
	return err
}

// ListQueues returns all queues that the user may describe, sorted by name.
func (a *Admin) ListQueues(ctx context.Context) ([]QueueSummary, error) {
	var out []QueueSummary
	for token := ""; ; {
		res, err := queueRequest(ctx, a, idempotent, api.ListQueues, &streamhousev1.ListQueuesRequest{PageSize: queuePageSize, PageToken: token})
		if err != nil {
			return nil, err
		}
		for _, q := range res.GetQueues() {
			out = append(out, queueSummaryFrom(q))
		}
		if token = res.GetNextPageToken(); token == "" {
			return out, nil
		}
	}
}

// DescribeQueue returns a queue with its configs, partitions and members, or [ErrGroupNotFound].
func (a *Admin) DescribeQueue(ctx context.Context, name string) (Queue, error) {
	res, err := queueRequest(ctx, a, idempotent, api.DescribeQueue, &streamhousev1.DescribeQueueRequest{Name: name})
	if err != nil {
		return Queue{}, err
	}
	q := Queue{QueueSummary: queueSummaryFrom(res.GetSummary()), MembersUnavailable: res.GetMembersUnavailable(), DeadLetters: res.DeadLetters}
	q.QueueSummary.DeadLetters = q.DeadLetters // An older node leaves it out of the summary.
	for _, c := range res.GetConfigs() {
		q.Configs = append(q.Configs, QueueConfig{Name: c.GetName(), Value: c.GetValue(), IsSet: c.GetIsSet(), Note: c.GetNote()})
	}
	for _, p := range res.GetPartitions() {
		q.Partitions = append(q.Partitions, QueuePartition{
			TopicPartition: TopicPartition{p.GetTopic(), p.GetPartition()}, StartOffset: p.GetStartOffset(), EndOffset: p.GetEndOffset(),
			Counts: queueCountsFrom(p.GetCounts()), OldestDueAge: time.Duration(p.GetOldestDueAgeMs()) * time.Millisecond,
			Unavailable: p.GetUnavailable(), Full: p.GetFull(), DeadLetterError: p.GetDeadLetterError(), Dropped: queueDropsFrom(p.GetDropped()),
			UnusableDueTimes: p.GetUnusableDueTimes(), BehindTransaction: p.GetBehindTransaction(), Unexamined: p.GetUnexamined(),
		})
	}
	for _, m := range res.GetMembers() {
		member := QueueMember{
			ID: m.GetMemberId(), ClientID: m.GetClientId(), Host: m.GetClientHost(), Rack: m.GetRack(), Epoch: m.GetMemberEpoch(), Topics: m.GetTopics(),
		}
		for _, assigned := range m.GetAssignment() {
			for _, number := range assigned.GetPartitions() {
				member.Assigned = append(member.Assigned, TopicPartition{assigned.GetTopic(), number})
			}
		}
		q.Members = append(q.Members, member)
	}
	return q, nil
}

func queueSummaryFrom(s *streamhousev1.QueueSummary) QueueSummary {
	out := QueueSummary{
		Name: s.GetName(), Topics: s.GetTopics(), Counts: queueCountsFrom(s.GetCounts()), DeadLetterTopic: s.GetDeadLetterTopic(),
		OldestDueAge: time.Duration(s.GetOldestDueAgeMs()) * time.Millisecond, UnavailablePartitions: int(s.GetUnavailablePartitions()),
		HiddenTopics: s.GetHiddenTopics(),
		Dropped:      queueDropsFrom(s.GetDropped()), UnusableDueTimes: s.GetUnusableDueTimes(), DeletedTopics: s.GetDeletedTopics(),
	}
	if s != nil {
		out.DeadLetters = s.DeadLetters
	}
	return out
}

func queueDropsFrom(d *streamhousev1.QueueDrops) QueueDrops {
	out := QueueDrops{Failed: d.GetFailed(), Deleted: d.GetDeleted(), Compacted: d.GetCompacted(), Skipped: d.GetSkipped()}
	if d.GetLastMs() != 0 {
		out.Last = time.UnixMilli(d.GetLastMs())
	}
	return out
}

func queueCountsFrom(c *streamhousev1.QueueCounts) QueueCounts {
	return QueueCounts{Ready: c.GetReady(), Locked: c.GetLocked(), Delayed: c.GetDelayed(), Blocked: c.GetBlocked(), Dead: c.GetDead()}
}

// QueueChange describes a change to a queue.
type QueueChange struct {
	// Set holds the configs to set.
	Set map[string]string
	// Unset lists the configs that return to their defaults.
	Unset []string
	// AddTopics lists new topics, which start where share.auto.offset.reset says.
	AddTopics []string
	// RemoveTopics lists the topics whose progress the queue forgets. The queue must have no Kafka members. It may
	// also list those of [QueueSummary.DeletedTopics].
	RemoveTopics []string
}

// AlterQueue atomically changes the configs and the topics of a queue.
func (a *Admin) AlterQueue(ctx context.Context, name string, change QueueChange) error {
	_, err := queueRequest(ctx, a, nonIdempotent, api.AlterQueue, &streamhousev1.AlterQueueRequest{
		Name: name, SetConfig: change.Set, UnsetConfig: change.Unset, AddTopics: change.AddTopics, RemoveTopics: change.RemoveTopics,
	})
	return err
}

// QueueReset selects partitions of a queue and their new start.
type QueueReset struct {
	// To is required. It is [LogStart], [LogEnd], or the result of [AtOffset] or [AtTime].
	To Position
	// Topic is empty to select all topics of the queue.
	Topic string
	// Partitions requires Topic. It is empty to select all partitions.
	Partitions []int32
	// DryRun returns the offsets, but changes nothing.
	DryRun bool
}

// QueueResetResult is the effect of a reset on one partition.
type QueueResetResult struct {
	TopicPartition

	// PreviousOffset and Offset are the start offsets before and after the reset.
	PreviousOffset, Offset int64
	// Skipped counts the unsettled records below Offset, which the queue drops. It is an upper limit if the partition's leader
	// did not respond.
	Skipped int64
}

// ResetQueue restarts partitions at other offsets, and forgets their locks and delivery counts. It returns
// [ErrGroupNotEmpty] if the queue has Kafka members, and [ErrOffsetOutOfRange] for an offset beyond the end.
func (a *Admin) ResetQueue(ctx context.Context, name string, reset QueueReset) ([]QueueResetResult, error) {
	req := &streamhousev1.ResetQueueRequest{Name: name, Topic: reset.Topic, Partitions: reset.Partitions, DryRun: reset.DryRun}
	switch reset.To.kind {
	case positionStart:
		req.To = &streamhousev1.ResetQueueRequest_Earliest{Earliest: true}
	case positionEnd:
		req.To = &streamhousev1.ResetQueueRequest_Latest{Latest: true}
	case positionOffset:
		req.To = &streamhousev1.ResetQueueRequest_Offset{Offset: reset.To.value}
	case positionTime:
		req.To = &streamhousev1.ResetQueueRequest_TimestampMs{TimestampMs: reset.To.value}
	default:
		return nil, invalidFieldError("to", "must be the beginning, the end, an offset or a time")
	}
	res, err := queueRequest(ctx, a, nonIdempotent, api.ResetQueue, req)
	var out []QueueResetResult
	for _, p := range res.GetPartitions() {
		out = append(out, QueueResetResult{TopicPartition{p.GetTopic(), p.GetPartition()}, p.GetPreviousOffset(), p.GetOffset(), p.GetSkipped()})
	}
	return out, err
}

// DeleteQueue deletes a queue and its configs, but no records. It returns [ErrGroupNotEmpty] if the queue has Kafka
// members.
func (a *Admin) DeleteQueue(ctx context.Context, name string) error {
	_, err := queueRequest(ctx, a, nonIdempotent, api.DeleteQueue, &streamhousev1.DeleteQueueRequest{Name: name})
	return err
}

// UnsettledState is the state of an unsettled record.
type UnsettledState string

// The states of unsettled records, which [QueueCounts] explains.
const (
	UnsettledReady   UnsettledState = "ready"
	UnsettledLocked  UnsettledState = "locked"
	UnsettledDelayed UnsettledState = "delayed"
	UnsettledBlocked UnsettledState = "blocked"
	UnsettledDead    UnsettledState = "dead"
)

// UnsettledFilter selects unsettled records. The zero value selects all of them.
type UnsettledFilter struct {
	// Topic selects one topic.
	Topic string
	// Partition selects one partition of Topic.
	Partition *int32
	// State selects one state.
	State UnsettledState
	// Limit is the most records to return.
	Limit int
}

// UnsettledRecord describes a record that a queue has read but not settled.
type UnsettledRecord struct {
	TopicPartition

	// Offset is the offset of the record.
	Offset int64
	// State is the state of the record.
	State UnsettledState
	// DeliveryCount is the number of deliveries so far.
	DeliveryCount int
	// Holder is the name of the worker or the ID of the member that holds a locked record.
	Holder string
	// Due is when a delayed record is due, or when a lock expires. Otherwise it is the zero time.
	Due time.Time
}

// ListUnsettled returns the records that a queue has read but not settled, sorted by topic, partition and offset. A
// queue reads due records only when consumers request them, so the result omits most of a backlog.
func (a *Admin) ListUnsettled(ctx context.Context, name string, filter UnsettledFilter) ([]UnsettledRecord, error) {
	const prefix = "UNSETTLED_STATE_"
	state := streamhousev1.UnsettledState_value[prefix+strings.ToUpper(string(filter.State))]
	if state == 0 && filter.State != "" {
		return nil, invalidFieldError("state", "%q must be ready, locked, delayed, blocked or dead", filter.State)
	}
	req := &streamhousev1.ListUnsettledRequest{
		Name: name, Topic: filter.Topic, Partition: filter.Partition, State: streamhousev1.UnsettledState(state), PageSize: queuePageSize,
	}
	var out []UnsettledRecord
	for {
		if filter.Limit > 0 {
			req.PageSize = int32(min(filter.Limit-len(out), queuePageSize))
		}
		res, err := queueRequest(ctx, a, idempotent, api.ListUnsettled, req)
		if err != nil {
			return nil, err
		}
		for _, r := range res.GetRecords() {
			u := UnsettledRecord{
				TopicPartition: TopicPartition{r.GetTopic(), r.GetPartition()}, Offset: r.GetOffset(), DeliveryCount: int(r.GetDeliveryCount()),
				State: UnsettledState(strings.ToLower(strings.TrimPrefix(r.GetState().String(), prefix))), Holder: r.GetHolder(),
			}
			if r.GetDueMs() != 0 {
				u.Due = time.UnixMilli(r.GetDueMs())
			}
			out = append(out, u)
		}
		if req.PageToken = res.GetNextPageToken(); req.PageToken == "" || filter.Limit > 0 && len(out) >= filter.Limit {
			return out, nil
		}
	}
}

// RedriveResult counts the dead letters that a redrive has covered.
type RedriveResult struct {
	// Requeued counts the letters whose jobs will be delivered again.
	Requeued int64
	// Skipped counts the duplicate letters, and those that SkipUndeliverable has given up on.
	Skipped int64
	// Deleted counts the letters whose jobs were not delivered, because the originals are gone and no copy could take
	// their place.
	Deleted int64
	// Copied is how many of the requeued jobs were written to their topics again, from the copies in their letters.
	Copied int64
	// Waiting is always zero, because a letter that must keep waiting fails the redrive.
	Waiting int64
	// WaitingCause is always empty. The error of the redrive has the cause.
	WaitingCause string
}

// RedriveQueue makes the jobs of a queue's dead letters available again, with new delivery counts. If an original is gone, or
// a due time or the order of a key requires it, it writes a copy to the topic, where other queues skip it but consumer groups
// see it. It covers the letters that exist when it starts and that no earlier redrive has covered.
//
// It fails if a letter must keep waiting, for example because its topic is in the trash.
// After an error, such as [ErrQueueFull], the result has the progress so far, and another call continues from there.
func (a *Admin) RedriveQueue(ctx context.Context, name string) (RedriveResult, error) {
	return a.RedriveQueueWith(ctx, name, RedriveOptions{})
}

// RedriveOptions are the options of [Admin.RedriveQueueWith].
type RedriveOptions struct {
	// SkipUndeliverable gives up on the letters whose jobs cannot be delivered now, which otherwise keep waiting.
	// They stay in the dead-letter topic, but no later redrive covers them.
	SkipUndeliverable bool
	// Strict has no effect, because every redrive fails if a letter must keep waiting.
	Strict bool
	// AllowIncomplete delivers a job although its due time is malformed, or although only a copy without its headers and
	// its timestamp is left. Apache Kafka and release 0.4.0 write such copies.
	AllowIncomplete bool
}

// RedriveQueueWith is like [Admin.RedriveQueue], with options.
func (a *Admin) RedriveQueueWith(ctx context.Context, name string, opts RedriveOptions) (RedriveResult, error) {
	var out RedriveResult
	for token := ""; ; {
		res, err := queueRequest(ctx, a, nonIdempotent, api.RedriveQueue, &streamhousev1.RedriveQueueRequest{
			Name: name, PageToken: token, SkipUndeliverable: opts.SkipUndeliverable, AllowIncomplete: opts.AllowIncomplete,
			Strict: true, // A node of release 0.6.0 would otherwise give up on letters.
		})
		out.Requeued += res.GetRequeued()
		out.Skipped += res.GetSkipped()
		out.Deleted += res.GetDeleted()
		out.Copied += res.GetCopied()
		if token = res.GetNextPageToken(); token == "" {
			return out, err
		}
	}
}
