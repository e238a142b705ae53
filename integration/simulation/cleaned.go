package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// cleanedTopic is a topic from which the cluster removes records. Its segments share their objects with those of the main
// topic, so each removal also causes a purge.
type cleanedTopic struct {
	name       string
	partitions int32
	cleanup    history.Cleanup
}

var (
	compactedTopic = cleanedTopic{"table", 2, history.Cleanup{Compacted: true, DeleteRetention: 2 * objectGrace}}
	expiringTopic  = cleanedTopic{"events", 1, history.Cleanup{Retention: 3 * time.Second}}
	cleanedTopics  = []cleanedTopic{compactedTopic, expiringTopic}
)

func (t cleanedTopic) config() map[string]string {
	ms := func(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }
	if !t.cleanup.Compacted {
		return map[string]string{fsm.ConfigRetentionMs: ms(t.cleanup.Retention)}
	}
	return map[string]string{
		fsm.ConfigCleanupPolicy: "compact", fsm.ConfigDeleteRetention: ms(t.cleanup.DeleteRetention), fsm.ConfigMinDirtyRatio: "0.3",
	}
}

// cleanedPartitions returns the partitions of the given topics.
func cleanedPartitions(topics ...cleanedTopic) (all []history.Partition) {
	for _, t := range topics {
		for number := range t.partitions {
			all = append(all, history.Partition{Topic: t.name, Number: number})
		}
	}
	return all
}

func (s *sim) createCleanedTopics(ctx context.Context) error {
	for _, t := range cleanedTopics {
		_, err := s.clients[0].CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: t.name, Partitions: t.partitions, Config: t.config()})
		if err != nil {
			return fmt.Errorf("create topic %s: %w", t.name, err)
		}
		for _, p := range cleanedPartitions(t) {
			s.h.AddCleanedLog(p, t.cleanup)
		}
	}
	return nil
}

// onAnyNode calls f with the client of a random node, and then with the following ones, until it succeeds.
func (s *sim) onAnyNode(ctx context.Context, r *rand.Rand, f func(context.Context, *nodeClient) error) error {
	i := r.IntN(nodes)
	return retry(ctx, func(ctx context.Context) error {
		i++
		return f(ctx, s.clients[i%nodes])
	})
}

// setCleanupPolicy changes the policy of the compacted topic, and retries until it succeeds.
func (s *sim) setCleanupPolicy(ctx context.Context, r *rand.Rand, policy string) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	err := s.onAnyNode(ctx, r, func(ctx context.Context, nc *nodeClient) error {
		_, err := nc.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{
			Name: compactedTopic.name, SetConfig: map[string]string{fsm.ConfigCleanupPolicy: policy}, Confirm: true,
		})
		return err
	})
	if err != nil {
		return fmt.Errorf("set the cleanup policy to %s: %w", policy, err)
	}
	s.trace.Event("run", "the cleanup policy is %s", policy)
	return nil
}

// randomKeyedBatch returns a batch of values and tombstones. The keys come from a window that advances with the sequence
// number. Each key is therefore written a few times and then never again, so that its last tombstone can expire.
func (s *sim) randomKeyedBatch(r *rand.Rand, sequence int32) ([]history.KeyedRecord, []*streamhousev1.Record) {
	const writesPerKey, window = 4, 6
	written, records := make([]history.KeyedRecord, 1+r.IntN(5)), []*streamhousev1.Record(nil)
	for i := range written {
		w := &written[i]
		w.Key = fmt.Sprintf("k%d", sequence/writesPerKey+r.Int32N(window))
		record := &streamhousev1.Record{Key: []byte(w.Key)}
		if r.IntN(3) > 0 {
			w.Value = s.inEpoch(fmt.Sprintf("v%d", int(sequence)+i))
			record.Value = []byte(w.Value)
		}
		records = append(records, record)
	}
	return written, records
}

// writeCleaned is the only writer of a partition of a cleaned topic. It retries each batch until it is acknowledged.
func (s *sim) writeCleaned(ctx context.Context, p history.Partition, stream uint64) error {
	ctx, cancel := context.WithTimeout(ctx, s.plan.Duration+2*recoveryTimeout)
	defer cancel()
	r, log := s.rand(stream), s.h.CleanedLog(p)
	var producer *streamhousev1.InitProducerResponse
	err := s.onAnyNode(ctx, r, func(ctx context.Context, nc *nodeClient) (err error) {
		producer, err = nc.InitProducer(ctx, &streamhousev1.InitProducerRequest{})
		return err
	})
	for sequence := int32(0); err == nil && !s.stopping(ctx); {
		written, records := s.randomKeyedBatch(r, sequence)
		req := &streamhousev1.ProduceBatchRequest{
			Topic: p.Topic, Partition: &p.Number, Records: records,
			Producer: &streamhousev1.ProducerSequence{ProducerId: producer.GetProducerId(), ProducerEpoch: producer.GetProducerEpoch(), BaseSequence: sequence},
		}
		if r.IntN(s.durableOneIn) == 0 {
			req.Acks = streamhousev1.Acks_ACKS_DURABLE
		}
		op := log.Append(req.GetAcks() == streamhousev1.Acks_ACKS_DURABLE, written...)
		err = s.onAnyNode(ctx, r, func(ctx context.Context, nc *nodeClient) error {
			resp, err := nc.ProduceBatch(ctx, req)
			if err == nil {
				op.OK(resp.GetBatches()[0].GetBaseOffset())
				if req.GetAcks() == streamhousev1.Acks_ACKS_DURABLE {
					op.Uploaded(uploadedEnds(s.c.Metadata())[p])
				}
			}
			return err
		})
		sequence += int32(len(records))
		_ = pause.For(ctx, time.Duration(100+r.IntN(500))*time.Millisecond)
	}
	if errors.Is(err, context.Canceled) {
		return nil // the writer was abandoned, and the outcome of its last batch stays unknown
	}
	return err
}

// scanRepeatedly reads random partitions of the cleaned topics from their start, until the workload stops. Each scan
// starts on the given node and continues on random ones, as a consumer does whose connections fail.
func (s *sim) scanRepeatedly(ctx context.Context, first *nodeClient, stream uint64) error {
	r, all := s.rand(stream), cleanedPartitions(cleanedTopics...)
	for !s.stopping(ctx) {
		p := all[r.IntN(len(all))]
		scan := s.h.CleanedLog(p).Scan()
		for nc, from := first, int64(0); !s.stopping(ctx); nc = s.clients[r.IntN(nodes)] {
			page, err := s.readPage(ctx, nc, p, from, 3+r.Int32N(30))
			if errorReason(err) == "CORRUPT_DATA" && !s.plan.corruptsData() { // a replaced object is not a corrupt one
				return fmt.Errorf("read %s from offset %d on node %s: %w", p, from, nc.node, err)
			}
			if err != nil {
				break
			}
			scan.Received(page)
			if from = page.Next; page.IsLast() {
				break
			}
			_ = pause.For(ctx, time.Duration(r.IntN(700))*time.Millisecond)
		}
		_ = pause.For(ctx, time.Duration(200+r.IntN(800))*time.Millisecond)
	}
	return nil
}

// readPage reads from an offset, or from the log start offset if that is higher.
func (s *sim) readPage(ctx context.Context, nc *nodeClient, p history.Partition, from int64, maxRecords int32) (history.Page, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := &streamhousev1.ConsumeRequest{Topic: p.Topic, Partition: p.Number, Offset: from, MaxRecords: maxRecords}
	lagging := s.c.MissesCompaction(nc.node, p.Topic, p.Number)
	resp, err := nc.Consume(ctx, req)
	logStart := logStartOf(err)
	if logStart > from {
		req.Offset = logStart
		resp, err = nc.Consume(ctx, req)
	}
	if err != nil {
		return history.Page{}, err
	}
	page := history.Page{
		Node: nc.node, From: req.GetOffset(), Next: resp.GetNextOffset(), LogStart: max(logStart, resp.GetLogStartOffset()), HighWatermark: resp.GetHighWatermark(),
		Lagging: lagging,
	}
	for _, r := range resp.GetRecords() {
		page.Records = append(page.Records, history.KeyedRecord{Offset: r.GetOffset(), Key: string(r.GetKey()), Value: string(r.GetValue())})
	}
	return page, nil
}

// scanBack reads all partitions of the cleaned topics through one node after the faults have ended.
func (s *sim) scanBack(ctx context.Context, nc *nodeClient) error {
	for _, p := range cleanedPartitions(cleanedTopics...) {
		scan := s.h.CleanedLog(p).FinalScan()
		// The node's own high watermark may lag, so only an empty response proves that the scan is complete.
		for page := (history.Page{}); page.Node == "" || len(page.Records) > 0; {
			from := page.Next
			err := retry(ctx, func(ctx context.Context) (err error) {
				page, err = s.readPage(ctx, nc, p, from, 0)
				return err
			})
			if err == nil && len(page.Records) > 0 && page.Next <= from {
				err = errors.New("the next offset does not advance")
			}
			if err != nil {
				return fmt.Errorf("read %s from offset %d on node %s: %w", p, from, nc.node, err)
			}
			scan.Received(page)
		}
	}
	return nil
}
