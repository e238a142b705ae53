package queue

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// letterBatchBytes limits a batch of dead letters or of redriven jobs, unless it has only one record.
const letterBatchBytes = 512 << 10

// WriteDeadLetters implements share.Node. It moves the letters that are too large for the topic behind those that it stores.
func (s *Service) WriteDeadLetters(ctx context.Context, key share.Key, cfg groupconfig.Share, letters []share.Letter) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
	defer cancel()
	view := s.meta.View()
	from, ok := partitionByID(view, key.PartitionID)
	if !ok {
		return 0, locate.ErrUnknownPartition
	}
	to, err := s.prepareLetterPartition(ctx, view, key.Group, cfg.DeadLetterTopic, from)
	if err != nil {
		return 0, err
	}
	cfg.CopyRecord = cfg.CopyRecord || cfg.DeadLetterTopic == ""
	offsets := make([]int64, len(letters))
	for i, l := range letters {
		offsets[i] = l.Offset
	}
	format := deadletter.Format{Copy: cfg.CopyRecord, Compacted: to.Topic.EffectiveConfig().Compacted}
	var (
		records   []record.Record
		size      int
		tooLarge  error
		lastTried int64
	)
	err = s.visitRecords(ctx, from, offsets, func(i int, original *record.Record) bool {
		f := failureOf(key.Group, from, letters[i], original)
		letter := storedRecord(deadletter.Encode(f, format))
		if cfg.CopyRecord && original != nil {
			if err := s.checkLetterSize(to.Topic, f, &letter); err != nil {
				tooLarge, lastTried = cmp.Or(tooLarge, err), offsets[i]
				return true
			}
		}
		if size += payloadBytes(&letter); size > letterBatchBytes && len(records) > 0 {
			return false
		}
		letters[i].Gone = original == nil
		letters[len(records)], letters[i] = letters[i], letters[len(records)]
		records = append(records, letter)
		return true
	})
	if len(records) == 0 && tooLarge != nil {
		return 0, &share.OversizedError{Cause: tooLarge, Through: lastTried}
	}
	if len(records) == 0 {
		return 0, fmt.Errorf("read the record at offset %d: %w", offsets[0], err)
	}
	if err := s.broker.WriteTrusted(ctx, to, records); err != nil {
		return 0, fmt.Errorf("write to topic %q: %w", to.Topic.Name, err)
	}
	return len(records), nil
}

// prepareLetterPartition returns the partition for the letters of from, in the named topic or else in the automatic
// one. The queue's redrive group must consume the topic before the first letter, because it counts the letters that are
// deleted.
func (s *Service) prepareLetterPartition(
	ctx context.Context, view *fsm.View, queue, named string, from locate.PartitionRef,
) (to locate.PartitionRef, err error) {
	if named == "" {
		to, err = s.automaticPartition(ctx, view, from.Topic)
	} else {
		to, err = letterPartition(view, queue, named, from.Partition.Number)
	}
	if err != nil {
		return to, err
	}
	// A limit must not stop the letters. Retention keeps them all while the queue lacks the group.
	if _, err := s.subscribeHelper(ctx, share.RedriveGroup(queue), to.Topic); err != nil && !hasReason(err, reason.GroupFull) {
		return to, fmt.Errorf("add topic %q to the group for the queue's redrives: %w", to.Topic.Name, err)
	}
	return to, nil
}

// automaticPartition returns the only partition of a topic's automatic dead-letter topic, which it creates if
// necessary.
func (s *Service) automaticPartition(ctx context.Context, view *fsm.View, jobs *fsm.Topic) (locate.PartitionRef, error) {
	name := fsm.LetterTopicName(jobs.Name)
	if err := jobs.CheckNotMirrored(); err != nil { // The source may still create the topic, which the mirror then copies.
		return locate.PartitionRef{}, fmt.Errorf("create topic %q: %w", name, err)
	}
	if fsm.ValidateName(name) != nil {
		return locate.PartitionRef{}, fmt.Errorf("the name of topic %q is too long for an automatic dead-letter topic; set the queue's config %s",
			jobs.Name, groupconfig.DeadLetterTopic)
	}
	if _, exists := view.Topic(name); !exists {
		id := uuid.New()
		create := &metav1.CreateTopic{Name: name, Uuid: id[:], Partitions: 1, TimeMs: clustertime.Now().UnixMilli()}
		if _, err := s.cfg.Commands.Propose(ctx, fsm.NewCommand(create)); err != nil && !hasReason(err, reason.TopicExists) {
			return locate.PartitionRef{}, fmt.Errorf("create topic %q: %w", name, err)
		}
		if err := s.meta.Barrier(ctx); err != nil {
			return locate.PartitionRef{}, err
		}
		view = s.meta.View()
	}
	if t, ok := view.Topic(name); ok {
		if ref, ok := partitionByNumber(view, t, 0); ok {
			return ref, nil
		}
	}
	return locate.PartitionRef{}, locate.TopicNotFound(name)
}

// letterPartition returns the partition for the dead letters of the partition with the given number.
func letterPartition(view *fsm.View, queue, topic string, number int32) (locate.PartitionRef, error) {
	if err := groupconfig.CheckUsable(groupconfig.DeadLetterTopic, topic); err != nil {
		return locate.PartitionRef{}, err
	}
	t, ok := view.Topic(topic)
	if !ok {
		return locate.PartitionRef{}, locate.TopicNotFound(topic)
	}
	if !t.EffectiveConfig().DeadLetters {
		return locate.PartitionRef{}, fmt.Errorf("topic %q does not accept dead letters; set its config %s to true", topic, fsm.ConfigDeadLetters)
	}
	if g, ok := view.ShareGroup(queue); ok && g.HasTopic(t.UUID) { // Each failed letter would cause another.
		return locate.PartitionRef{}, fmt.Errorf("the queue consumes its own dead-letter topic %q", topic)
	}
	if deniesAllWrites(view.Access(), topic) {
		return locate.PartitionRef{}, fmt.Errorf("an ACL denies everyone the permission to write to topic %q; remove the ACL, or set %s to another topic",
			topic, groupconfig.DeadLetterTopic)
	}
	p, _ := view.Partition(t.PartitionIDs[int(number)%len(t.PartitionIDs)])
	return locate.PartitionRef{Topic: t, Partition: p}, nil
}

// deniesAllWrites reports whether an enforced ACL denies writes to a topic for all users on all hosts.
func deniesAllWrites(s *access.State, topic string) bool {
	_, deniedBy := s.Decide(access.Wildcard, access.Wildcard, access.Write, access.Topic(topic))
	return deniedBy != nil && s.Mode() == access.Enforce
}

// checkLetterSize applies the limit of a dead-letter topic to the job, and leaves the rest of the letter a fixed allowance.
func (s *Service) checkLetterSize(t *fsm.Topic, f *deadletter.Failure, letter *record.Record) error {
	size := len(f.Original.GetKey()) + len(f.Original.GetValue())
	for _, h := range withoutRedriveHeader(f.Original.GetHeaders(), f.Queue) {
		size += len(h.GetKey()) + len(h.GetValue())
	}
	limit := s.broker.Limits(t).RecordBytes
	if size = max(size, payloadBytes(letter)-broker.TrustedOverheadBytes); size <= limit {
		return nil
	}
	if fsm.IsLetterTopic(t.Name) {
		return fmt.Errorf("the job at offset %d needs %d bytes, but topic %q has a limit of %d; raise the nodes' --max-record-bytes, "+
			"or name another topic in the queue's config %s", f.Offset, size, t.Name, limit, groupconfig.DeadLetterTopic)
	}
	return fmt.Errorf("the job at offset %d needs %d bytes, but the dead-letter topic %q has a limit of %d; raise the lower of its config %s and "+
		"the nodes' --max-record-bytes, or set the queue's config %s to false for letters without copies",
		f.Offset, size, t.Name, limit, fsm.ConfigMaxMessageBytes, groupconfig.DeadLetterCopy)
}

func failureOf(queue string, from locate.PartitionRef, l share.Letter, original *record.Record) *deadletter.Failure {
	f := &deadletter.Failure{
		Origin:  deadletter.Origin{Queue: queue, Topic: from.Topic.Name, Partition: from.Partition.Number, Offset: l.Offset},
		TopicID: from.Topic.UUID, Partitions: from.Topic.NumPartitions(), Deliveries: l.Deliveries, Original: consumedRecord(original),
	}
	dueTime := dueTimeOf(f.Original)
	switch l.Cause {
	case share.Rejected:
		f.Message = deadletter.MessageRejected
	case share.Exhausted:
		f.Message = deadletter.MessageExhausted
	case share.MalformedDueTime:
		f.Message = fmt.Sprintf("The due time %.80q in the header %s is malformed. It must be %s.", dueTime, share.DeliverAtHeader, duetime.Forms)
	case share.LateDueTime:
		f.Message = fmt.Sprintf("The due time %.80q in the header %s is too late, because retention would delete the record first. "+
			"Raise the topic's config %s.", dueTime, share.DeliverAtHeader, fsm.ConfigQueueRetentionMs)
	}
	return f
}

// dueTimeOf returns the value of the header that a queue takes for a record's due time.
func dueTimeOf(r *streamhousev1.ConsumedRecord) []byte {
	for _, h := range slices.Backward(r.GetHeaders()) {
		if h.GetKey() == share.DeliverAtHeader {
			return h.GetValue()
		}
	}
	return nil
}

// consumedRecord returns a record as workers get it, or nil for nil. The result aliases r.
func consumedRecord(r *record.Record) *streamhousev1.ConsumedRecord {
	if r == nil {
		return nil
	}
	out := &streamhousev1.ConsumedRecord{Offset: r.Offset, TimestampMs: r.TimestampMs, Key: r.Key, Value: r.Value}
	for _, h := range r.Headers {
		out.Headers = append(out.Headers, &streamhousev1.Header{Key: strings.ToValidUTF8(h.Key, "\uFFFD"), Value: h.Value})
	}
	return out
}

// storedRecord does not alias r, because a small record would keep its whole batch in memory.
func storedRecord(r *streamhousev1.ConsumedRecord) record.Record {
	out := record.Record{TimestampMs: r.GetTimestampMs(), Key: bytes.Clone(r.GetKey()), Value: bytes.Clone(r.GetValue())}
	for _, h := range r.GetHeaders() {
		out.Headers = append(out.Headers, record.Header{Key: strings.Clone(h.GetKey()), Value: bytes.Clone(h.GetValue())})
	}
	return out
}

// withoutRedriveHeader omits the header that an earlier redrive of the queue has appended.
func withoutRedriveHeader(headers []*streamhousev1.Header, queue string) []*streamhousev1.Header {
	if n := len(headers) - 1; n >= 0 && headers[n].GetKey() == share.RedriveHeader && string(headers[n].GetValue()) == queue {
		return slices.Clip(headers[:n])
	}
	return headers
}

func payloadBytes(r *record.Record) int {
	n := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

// parseLetter returns false unless a record is a dead letter of the queue.
func parseLetter(queue string, r *streamhousev1.ConsumedRecord) (deadletter.Letter, bool) {
	l, ok := deadletter.Parse(r)
	return l, ok && l.Queue == queue && fsm.ValidateName(l.Topic) == nil
}
