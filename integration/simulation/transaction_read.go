package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// pageBytes is enough for a whole partition. smallPageBytes holds a few batches, so responses end within transactions.
	pageBytes, smallPageBytes = 64 << 10, 300
	// readTimeout keeps a reader from waiting for one node throughout a fault.
	readTimeout = 500 * time.Millisecond
)

// fetch sends one committed read to a Kafka listener, or to the leader if addr is empty.
func (x *transactionRun) fetch(ctx context.Context, c *kafka.Client, addr string, p history.Partition, from int64, maxBytes int32) (kafka.Page, error) {
	op := x.h.ReadCommitted("a Kafka reader on "+cmp.Or(addr, "the leader"), p, from)
	page, err := c.Fetch(ctx, addr, p, from, maxBytes)
	if err == nil {
		op.OK(page.Next, page.Records)
	}
	return page, err
}

// consumeOnce sends one read over gRPC. It sets no isolation, like a program that predates transactions.
func (x *transactionRun) consumeOnce(ctx context.Context, nc *nodeClient, req *streamhousev1.ConsumeRequest) (*streamhousev1.ConsumeResponse, error) {
	op := x.h.ReadCommitted("a gRPC reader on "+nc.node, history.Partition{Topic: req.GetTopic(), Number: req.GetPartition()}, req.GetOffset())
	resp, err := nc.Consume(ctx, req)
	if err == nil {
		op.OK(resp.GetNextOffset(), toHistoryRecords(resp.GetRecords()))
	}
	return resp, err
}

// readRepeatedly reads random partitions through random nodes, over both APIs. Every other read continues at the highest
// offset that the reader has reached, and the others start at a random earlier one.
func (x *transactionRun) readRepeatedly(ctx context.Context, name string, r *rand.Rand) (err error) {
	c := x.kafkaClient(name, r)
	defer c.Close(ctx)
	reached := make(map[history.Partition]int64)
	for !x.stopping(ctx) && !errors.Is(err, kafka.ErrProtocol) {
		p, node := transactionPartitions[r.IntN(len(transactionPartitions))], r.IntN(nodes)
		from, maxBytes := reached[p], int32(pageBytes)
		if r.IntN(2) == 0 {
			from, maxBytes = r.Int64N(from+1), smallPageBytes
		}
		readCtx, cancel := context.WithTimeout(ctx, readTimeout)
		var page kafka.Page
		if r.IntN(2) == 0 {
			page, err = x.fetch(readCtx, c, x.c.Nodes[node].KafkaAddr(), p, from, maxBytes)
		} else {
			var resp *streamhousev1.ConsumeResponse
			resp, err = x.consumeOnce(readCtx, x.clients[node], &streamhousev1.ConsumeRequest{Topic: p.Topic, Partition: p.Number, Offset: from, MaxBytes: maxBytes})
			page.Next = resp.GetNextOffset()
		}
		cancel()
		if errorReason(err) == "CORRUPT_DATA" {
			return fmt.Errorf("read %s from offset %d: %w", p, from, err)
		}
		reached[p] = max(reached[p], page.Next)
		think(ctx, r, 200*time.Millisecond)
	}
	return protocolError(err)
}

// watchEnds records the ends of random partitions, and the offsets of the pipeline.
func (x *transactionRun) watchEnds(ctx context.Context, name string, r *rand.Rand) error {
	c := x.kafkaClient(name, r)
	defer c.Close(ctx)
	for !x.stopping(ctx) { // the history records the outcomes
		p, nc := transactionPartitions[r.IntN(len(transactionPartitions))], x.clients[r.IntN(nodes)]
		readCtx, cancel := context.WithTimeout(ctx, readTimeout)
		switch r.IntN(5) {
		case 0:
			_, _ = x.visibleEnd(readCtx, nc, p)
		case 1:
			x.fetchGroupOffsets(readCtx, nc)
		default:
			_, _, _ = x.stableEnd(readCtx, c, p)
		}
		cancel()
		think(ctx, r, 160*time.Millisecond)
	}
	return nil
}

// stableEnd asks the leader of a partition for its last stable offset and its high watermark.
func (x *transactionRun) stableEnd(ctx context.Context, c *kafka.Client, p history.Partition) (lastStable, highWatermark int64, _ error) {
	addr, err := c.Leader(ctx, p)
	if err != nil {
		return 0, 0, err
	}
	node := x.c.Nodes[slices.IndexFunc(x.c.Nodes, func(n *cluster.Node) bool { return n.KafkaAddr() == addr })]
	op := x.h.Ends(node.ID, p)
	if lastStable, highWatermark, err = c.Ends(ctx, addr, p); err == nil {
		op.Stable(lastStable, highWatermark)
	}
	return lastStable, highWatermark, err
}

// visibleEnd asks a node for the latest offset of a partition over gRPC.
func (x *transactionRun) visibleEnd(ctx context.Context, nc *nodeClient, p history.Partition) (int64, error) {
	op := x.h.Ends(nc.node, p)
	resp, err := nc.ListOffsets(ctx, &streamhousev1.ListOffsetsRequest{
		Topic: p.Topic, Partitions: []int32{p.Number}, Position: &streamhousev1.ListOffsetsRequest_Latest{Latest: true},
	})
	if err != nil {
		return 0, err
	}
	op.Visible(resp.GetOffsets()[0].GetOffset())
	return resp.GetOffsets()[0].GetOffset(), nil
}

func (x *transactionRun) fetchGroupOffsets(ctx context.Context, nc *nodeClient) {
	var ops []*history.GroupOffset
	for _, p := range orders {
		ops = append(ops, x.h.GroupOffset(p, false))
	}
	resp, _ := nc.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: x.group(), Topic: ordersTopic}) // an error leaves the operations open
	for _, o := range resp.GetOffsets() {
		ops[o.GetPartition()].OK(o.GetOffset())
	}
}

// awaitClosedParts waits until no transaction is open in any partition. The checker reports a part that stays open for
// longer than closeWithin.
func (x *transactionRun) awaitClosedParts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*closeWithin)
	defer cancel()
	c := x.kafkaClient("run", x.rand(90))
	defer c.Close(ctx)
	for _, p := range transactionPartitions {
		err := retry(ctx, func(ctx context.Context) error {
			lastStable, highWatermark, err := x.stableEnd(ctx, c, p)
			if err == nil && lastStable < highWatermark {
				err = fmt.Errorf("the last stable offset is %d, and the high watermark is %d", lastStable, highWatermark)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("wait for the transactions in %s: %w", p, err)
		}
	}
	return nil
}

// catchUp stops the writers, and waits until the pipeline has committed the offsets of all inputs.
func (x *transactionRun) catchUp(ctx context.Context) error {
	x.stopWriters.Store(true)
	x.writers.wg.Wait()
	x.trace.Event("run", "the writers have stopped")
	if err := x.awaitClosedParts(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	c := x.kafkaClient("run", x.rand(91))
	defer c.Close(ctx)
	for _, p := range orders {
		err := retry(ctx, func(ctx context.Context) error {
			end, err := x.visibleEnd(ctx, x.clients[0], p)
			if err != nil {
				return err
			}
			offsets, err := x.stableOffsets(ctx, c, p.Number)
			if err == nil && offsets[p.Number] < end {
				err = fmt.Errorf("the group's offset is %d, and the visible end is %d", offsets[p.Number], end)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("wait for the pipeline to process %s: %w", p, err)
		}
	}
	x.trace.Event("run", "the pipeline has caught up")
	return nil
}

// verifyTransactions reads all partitions through every node, after the last records have been uploaded. Each node serves
// each partition over one of the APIs, and each partition is read over both.
func (x *transactionRun) verifyTransactions(ctx context.Context) error {
	if err := x.awaitClosedParts(ctx); err != nil {
		return err
	}
	if err := errors.Join(pause.For(ctx, x.plan.UploadInterval+pollInterval), x.awaitSealing(ctx)); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	c := x.kafkaClient("run", x.rand(92))
	defer c.Close(ctx)
	for i, p := range transactionPartitions {
		for node := range nodes {
			err := retry(ctx, func(ctx context.Context) error {
				if (uint64(i+node)+x.plan.Seed)%2 == 0 {
					return x.consumeAll(ctx, x.clients[node], p)
				}
				return x.fetchAll(ctx, c, x.c.Nodes[node].KafkaAddr(), p)
			})
			if err != nil {
				return fmt.Errorf("read %s back from %s: %w", p, x.clients[node].node, err)
			}
		}
	}
	return retry(ctx, x.recordLag)
}

// consumeAll reads a partition over gRPC until the reader has no lag.
func (x *transactionRun) consumeAll(ctx context.Context, nc *nodeClient, p history.Partition) error {
	op := x.h.ReadCommitted("the final gRPC reader on "+nc.node, p, 0)
	end, err := x.visibleEnd(ctx, nc, p)
	if err != nil {
		return err
	}
	var records []history.Record
	for next := int64(0); next < end; {
		resp, err := x.consumeOnce(ctx, nc, &streamhousev1.ConsumeRequest{Topic: p.Topic, Partition: p.Number, Offset: next, MaxWait: durationpb.New(time.Second)})
		if err != nil {
			return err
		}
		if resp.GetNextOffset() <= next {
			return fmt.Errorf("the read does not advance from offset %d, although the latest offset is %d", next, end)
		}
		records, next, end = append(records, toHistoryRecords(resp.GetRecords())...), resp.GetNextOffset(), max(end, resp.GetHighWatermark())
	}
	op.Final(end, records)
	return nil
}

// fetchAll reads a partition from a Kafka listener up to the high watermark.
func (x *transactionRun) fetchAll(ctx context.Context, c *kafka.Client, addr string, p history.Partition) error {
	op := x.h.ReadCommitted("the final Kafka reader on "+addr, p, 0)
	_, end, err := x.stableEnd(ctx, c, p)
	if err != nil {
		return err
	}
	var records []history.Record
	for next := int64(0); next < end; {
		page, err := x.fetch(ctx, c, addr, p, next, pageBytes)
		if err != nil {
			return err
		}
		if page.Next <= next {
			return fmt.Errorf("the fetch does not advance from offset %d, although the high watermark is %d", next, end)
		}
		records, next = append(records, page.Records...), page.Next
	}
	op.Final(-1, records)
	return nil
}

func (x *transactionRun) recordLag(ctx context.Context) error {
	resp, err := x.clients[x.plan.Seed%nodes].DescribeGroup(ctx, &streamhousev1.DescribeGroupRequest{Group: x.group()})
	if errorReason(err) == "GROUP_NOT_FOUND" {
		return nil // there was no input; the checker reports it otherwise
	}
	for _, p := range resp.GetPartitions() {
		x.h.FinalLag(orders[p.GetPartition()], p.GetLag())
	}
	return err
}
