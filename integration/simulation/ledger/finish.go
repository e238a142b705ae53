package ledger

import (
	"context"
	"errors"
	"fmt"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// Finish drains the queue, redrives its letters, drains it again, and returns an error for each violation. Only a worker may
// still be running, and one must be. retry calls its argument until it succeeds, or gives up.
func (l *Ledger) Finish(ctx context.Context, retry func(func(context.Context) error) error) (Totals, error) {
	l.update(func() { l.finishing = true })
	var end ending
	drain := func(ctx context.Context) error { return l.checkDrained(ctx, &end) }
	readLetters := func(ctx context.Context) error { return l.readLetters(ctx, &end) }
	// Retention deletes automatic letters right after their redrive.
	for _, step := range []func(context.Context) error{l.emptyTrash, drain, readLetters, l.Redrive, drain} {
		if err := errors.Join(ctx.Err(), retry(step)); err != nil {
			return Totals{}, fmt.Errorf("finish queue %s: %w", Queue, err)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var errs []error
	for _, v := range l.check(end) {
		errs = append(errs, errors.New(v.String()))
	}
	return l.totals, errors.Join(errs...)
}

// emptyTrash permanently deletes the earlier incarnations of RecreatedTopic. A redrive fails while their letters wait
// for a restore, and a recovery can keep them in the trash for a day.
func (l *Ledger) emptyTrash(ctx context.Context) error {
	n := l.anyNode()
	resp, err := n.ListDeletedTopics(ctx, &streamhousev1.ListDeletedTopicsRequest{Name: RecreatedTopic})
	for _, t := range resp.GetTopics() {
		req := &streamhousev1.DeleteTopicPermanentlyRequest{Name: t.GetName(), Id: uuid.UUID(t.GetUuid()).String()}
		if _, err := n.DeleteTopicPermanently(ctx, req); err != nil {
			return err
		}
	}
	return err
}

// checkDrained returns an error unless the queue consumes both topics and has no lag, and the worker knows that.
func (l *Ledger) checkDrained(ctx context.Context, end *ending) error {
	n := l.anyNode()
	end.incarnations, end.dropped = make(map[string]string), make(map[string]int)
	for _, topic := range []string{GrowingTopic, RecreatedTopic} {
		var err error
		if end.incarnations[topic], _, err = l.locate(ctx, n, topic); err != nil {
			return err
		}
	}
	resp, err := n.DescribeQueue(ctx, &streamhousev1.DescribeQueueRequest{Name: Queue})
	end.droppedLetters = int(resp.GetSummary().GetDropped().GetDeleted())
	for _, p := range resp.GetPartitions() {
		if p.GetUnavailable() || proto.Size(p.GetCounts()) > 0 {
			return fmt.Errorf("the queue has lag: %v", p)
		}
		d := p.GetDropped()
		end.dropped[p.GetTopic()] += int(d.GetFailed() + d.GetDeleted() + d.GetCompacted() + d.GetSkipped())
		end.droppedLetters -= int(d.GetDeleted())
	}
	settling := 0
	if l.update(func() { settling = l.settling }); settling > 0 {
		return errors.New("the worker has not recorded its last settlement yet")
	}
	l.cfg.Logf("drained: %v, %v", resp.GetPartitions(), err)
	return err
}

func (l *Ledger) readLetters(ctx context.Context, end *ending) error {
	n, topics := l.anyNode(), []string{LettersTopic}
	if l.cfg.Automatic {
		topics = []string{fsm.LetterTopicName(GrowingTopic), fsm.LetterTopicName(RecreatedTopic)}
	}
	end.letters = nil
	for _, topic := range topics {
		letters, err := n.readRetained(ctx, topic)
		if err != nil && (!l.cfg.Automatic || status.Code(err) != codes.NotFound) { // The first letter creates an automatic topic.
			return err
		}
		end.letters = append(end.letters, letters...)
	}
	return nil
}

// readRetained returns the records of a topic with one partition.
func (n node) readRetained(ctx context.Context, topic string) (records []*streamhousev1.ConsumedRecord, _ error) {
	first, err := n.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
		Topic: topic, Position: &streamhousev1.ListOffsetsRequest_Earliest{Earliest: true},
	})
	if err != nil {
		return nil, err
	}
	last, err := n.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
		Topic: topic, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
	})
	for next := first.GetOffsets()[0].GetOffset(); err == nil && next < last.GetOffsets()[0].GetOffset(); {
		var page *streamhousev1.ConsumeResponse
		page, err = n.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: topic, Offset: next})
		records, next = append(records, page.GetRecords()...), page.GetNextOffset()
	}
	return records, err
}
