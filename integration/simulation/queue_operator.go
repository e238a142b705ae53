package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/shard/share"
)

// watch describes a queue now and then, and counts the states that no worker can see.
func (x *queueRun) watch(ctx context.Context, q *history.Queue, r *rand.Rand) {
	for ; x.feeding(ctx); think(ctx, r, 400*time.Millisecond) {
		attemptCtx, cancel := context.WithTimeout(ctx, operatorTimeout)
		resp, _ := x.clients[r.IntN(nodes)].queues.DescribeQueue(attemptCtx, &streamhousev1.DescribeQueueRequest{Name: q.Name}) // any fault can explain an error
		cancel()
		for _, p := range resp.GetPartitions() {
			x.mover.add(delayedRecords, int(p.GetCounts().GetDelayed()))
			x.mover.add(blockedRecords, int(p.GetCounts().GetBlocked()))
			if p.GetDeadLetterError() != "" {
				x.mover.add(waitingLetters, int(p.GetCounts().GetDead()))
			}
		}
	}
}

// resetPartitions tries once to reset each partition, while the workers hold its records.
func (x *queueRun) resetPartitions(ctx context.Context, q *history.Queue, r *rand.Rand) {
	for _, i := range r.Perm(len(jobPartitions)) {
		if think(ctx, r, time.Second); !x.feeding(ctx) {
			return
		}
		p, nc := jobPartitions[i], x.clients[r.IntN(nodes)]
		if end, err := endOf(ctx, nc, p); err == nil {
			_ = x.reset(ctx, nc, q, p, r.Int64N(end+1)) // the samples show the outcome
		}
	}
}

func (x *queueRun) reset(ctx context.Context, nc *nodeClient, q *history.Queue, p history.Partition, offset int64) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout) // a new coordinator first waits for its members
	defer cancel()
	q.Resetting(p, offset, x.sample(q))
	_, err := nc.queues.ResetQueue(ctx, &streamhousev1.ResetQueueRequest{
		Name: q.Name, Topic: p.Topic, Partitions: []int32{p.Number}, To: &streamhousev1.ResetQueueRequest_Offset{Offset: offset},
	})
	x.trace.Event("operator", "reset %s to offset %d of %s: %v", q.Name, offset, p, err)
	if err == nil {
		x.mover.count(resets)
	}
	return err
}

func endOf(ctx context.Context, nc *nodeClient, p history.Partition) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	resp, err := nc.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
		Topic: p.Topic, Partitions: []int32{p.Number}, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
	})
	if err != nil {
		return 0, err
	}
	return resp.GetOffsets()[0].GetOffset(), nil
}

func (x *queueRun) redriveRepeatedly(ctx context.Context, q *history.Queue, r *rand.Rand) {
	for think(ctx, r, time.Second); x.feeding(ctx); think(ctx, r, 500*time.Millisecond) {
		nc := x.clients[r.IntN(nodes)]
		x.trace.Event("operator", "a redrive of %s through %s has ended: %v", q.Name, nc.node, x.redrive(ctx, nc, q))
	}
}

func (x *queueRun) redrive(ctx context.Context, nc *nodeClient, q *history.Queue) error {
	ctx, cancel := context.WithTimeout(ctx, nativeTimeout)
	defer cancel()
	letters := lettersTopic
	if q.Automatic { // The other automatic topics lose their letters after a redrive.
		letters = fsm.LetterTopicName(topic)
	}
	end, err := endOf(ctx, nc, history.Partition{Topic: letters})
	if err != nil && errorReason(err) != "TOPIC_NOT_FOUND" {
		return err
	}
	q.Redriving()
	for req := (&streamhousev1.RedriveQueueRequest{Name: q.Name}); ; {
		resp, err := nc.queues.RedriveQueue(ctx, req)
		if err != nil {
			return err
		}
		x.trace.Event("operator", "redrive the letters of %s below offset %d: %v", q.Name, end, resp)
		x.mover.add(requeuedRecords, int(resp.GetRequeued()))
		if req.PageToken = resp.GetNextPageToken(); req.GetPageToken() == "" {
			q.Redriven(end)
			return nil
		}
	}
}

// moveLetters moves the automatic dead-letter topics, which do not exist when the mover gets its topics.
func (x *queueRun) moveLetters(ctx context.Context, r *rand.Rand) {
	for think(ctx, r, time.Second); x.feeding(ctx); think(ctx, r, time.Second) {
		topics := slices.Collect(x.c.Metadata().LetterTopics())
		if len(topics) == 0 {
			continue
		}
		req := &streamhousev1.MovePartitionsRequest{
			Topic: topics[r.IntN(len(topics))].Name, Destination: &streamhousev1.MovePartitionsRequest_Shard{Shard: x.mover.pickShard(r.Uint64())},
		}
		attemptCtx, cancel := context.WithTimeout(ctx, operatorTimeout)
		resp, err := x.clients[r.IntN(nodes)].scaling.MovePartitions(attemptCtx, req)
		cancel()
		if x.trace.Event("operator", "move %v: %v, %v", req, resp, err); err == nil {
			x.mover.count(movedLetters)
		}
	}
}

// refuseLetters makes the dead-letter topic unusable for a while. If it fails to undo that, awaitDrained does.
func (x *queueRun) refuseLetters(ctx context.Context, r *rand.Rand) {
	for _, allow := range []bool{false, true} {
		think(ctx, r, time.Second)
		_ = x.allowLetters(ctx, allow)
	}
}

func (x *queueRun) allowLetters(ctx context.Context, allow bool) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	_, err := x.mover.runningClient().AlterTopic(ctx, &streamhousev1.AlterTopicRequest{
		Name: lettersTopic, SetConfig: map[string]string{fsm.ConfigDeadLetters: strconv.FormatBool(allow)},
	})
	x.trace.Event("operator", "allow letters: %t: %v", allow, err)
	return err
}

// awaitDrained waits until no transaction is open and no queue has lag. The feeders must have stopped.
func (x *queueRun) awaitDrained(ctx context.Context) error {
	c := kafka.NewClient(x.kafkaConfig("run", x.rand(799)))
	defer c.Close(ctx)
	for _, p := range jobPartitions {
		err := retryHealed(ctx, "wait for the transactions", func(ctx context.Context) error {
			addr, err := c.Leader(ctx, p)
			if err != nil {
				return err
			}
			stable, end, err := c.Ends(ctx, addr, p)
			if stable < end {
				return fmt.Errorf("%s is stable only below offset %d of %d", p, stable, end)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return retryHealed(ctx, "drain the queues", x.checkDrained)
}

func (x *queueRun) checkDrained(ctx context.Context) error {
	if t, _ := x.c.Metadata().Topic(lettersTopic); t.Config[fsm.ConfigDeadLetters] != "true" {
		return errors.Join(errors.New("letters are refused"), x.allowLetters(ctx, true))
	}
	for _, q := range x.queues {
		for p, s := range x.sample(q) {
			if s.Oldest != s.Newest {
				return fmt.Errorf("a node has missed the reset of %s in %s", q.Name, p)
			}
		}
		resp, err := x.mover.runningClient().queues.DescribeQueue(ctx, &streamhousev1.DescribeQueueRequest{Name: q.Name})
		if err != nil {
			return err
		}
		for _, p := range resp.GetPartitions() {
			if p.GetUnavailable() || proto.Size(p.GetCounts()) > 0 {
				return fmt.Errorf("queue %s has lag: %v", q.Name, p)
			}
			d := p.GetDropped()
			q.Dropped(history.Partition{Topic: p.GetTopic(), Number: p.GetPartition()}, d.GetFailed()+d.GetDeleted()+d.GetCompacted()+d.GetSkipped())
		}
		x.trace.Event("run", "%s is drained: %v", q.Name, resp.GetPartitions())
	}
	x.trace.Event("run", "the queues are drained")
	return nil
}

// readBack records the remaining letters and jobs. It reads the letters first, so that the original of an erased letter
// is missing too.
func (x *queueRun) readBack(ctx context.Context) error {
	letters, err := x.readLetters(ctx)
	if err != nil {
		return err
	}
	for _, p := range jobPartitions {
		records, err := x.readRetained(ctx, p)
		if err != nil {
			return err
		}
		x.log.ReadBack(p, toHistoryRecords(records))
		for _, r := range records {
			for _, h := range r.GetHeaders() {
				if h.GetKey() == share.RedriveHeader {
					x.log.Copied(p, r.GetOffset(), string(h.GetValue()))
				}
			}
		}
	}
	for _, q := range x.queues {
		q.Drained(x.sample(q), letters[q.Name])
	}
	return nil
}

// readLetters returns the letters of each queue.
func (x *queueRun) readLetters(ctx context.Context) (map[string][]history.Letter, error) {
	topics, view := []string{lettersTopic}, x.c.Metadata()
	for _, name := range jobTopics {
		if t, ok := view.Topic(fsm.LetterTopicName(name)); ok {
			topics = append(topics, t.Name)
		}
	}
	letters := make(map[string][]history.Letter)
	for _, name := range topics {
		records, err := x.readRetained(ctx, history.Partition{Topic: name})
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			queue, l, err := parseLetter(r)
			if err != nil {
				return nil, fmt.Errorf("parse the letter %v: %w", r, err)
			}
			x.trace.Event("run", "a letter of %s in %s: %v", queue, name, l)
			letters[queue] = append(letters[queue], l)
		}
		if x.mover.add(deadLetters, len(records)); name != lettersTopic {
			x.mover.add(automaticLetters, len(records))
		}
	}
	return letters, nil
}

func parseLetter(r *streamhousev1.ConsumedRecord) (queue string, _ history.Letter, _ error) {
	const prefix = "__dlq.errors."
	headers := make(map[string]string)
	for _, h := range r.GetHeaders() {
		headers[h.GetKey()] = string(h.GetValue())
	}
	l := history.Letter{Position: r.GetOffset(), Written: time.UnixMilli(r.GetTimestampMs())}
	l.Partition.Topic, l.Value = headers[prefix+"topic"], string(r.GetValue())
	_, err := fmt.Sscan(headers[prefix+"partition"]+" "+headers[prefix+"offset"], &l.Partition.Number, &l.Offset)
	return headers[prefix+"group"], l, err
}

// readRetained returns the committed records of a partition from its log start offset on.
func (x *queueRun) readRetained(ctx context.Context, p history.Partition) (records []*streamhousev1.ConsumedRecord, err error) {
	next := int64(0)
	err = retryHealed(ctx, "read back "+p.String(), func(ctx context.Context) error {
		nc := x.mover.runningClient()
		end, err := endOf(ctx, nc, p)
		for err == nil && next < end {
			var resp *streamhousev1.ConsumeResponse
			resp, err = nc.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: p.Topic, Partition: p.Number, Offset: next})
			records, next = append(records, resp.GetRecords()...), max(next, resp.GetNextOffset(), logStartOf(err))
		}
		return err
	})
	return records, err
}
