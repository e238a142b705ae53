package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
)

// give records that the cluster has given an offset to a reader, and returns the highest such offset.
func (x *mirrorRun) give(p history.Partition, offset int64) int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.given[p] = max(x.given[p], offset)
	return x.given[p]
}

// newReader returns a Kafka client for readCopy, which inspects its errors.
func (x *mirrorRun) newReader(r *rand.Rand) *kafka.Client {
	cfg := x.kafkaConfig("reader", r)
	cfg.OnError = func(history.Partition, error) {}
	return kafka.NewClient(cfg)
}

// readCopy sends one committed read through a node, and returns the offset at which to continue. It uses gRPC if c is nil.
// inspectError reports an offset that is out of range, unless it is below the log start offset.
func (x *mirrorRun) readCopy(ctx context.Context, c *kafka.Client, node int, p history.Partition, from int64) (next int64, err error) {
	var page kafka.Page
	if c != nil {
		page, err = c.Fetch(ctx, x.c.Nodes[node].KafkaAddr(), p, from, 4<<10)
		if !errors.Is(err, kerr.OffsetOutOfRange) || from >= manifestOf(x.c.Metadata(), p).LogStart {
			x.inspectError(fmt.Sprintf("a fetch of offset %d on n%d", from, node+1), p, err)
		}
	} else {
		var resp *streamhousev1.ConsumeResponse
		resp, err = x.clients[node].Consume(ctx, &streamhousev1.ConsumeRequest{
			Topic: p.Topic, Partition: p.Number, Offset: from, MaxBytes: 4 << 10, MaxWait: durationpb.New(50 * time.Millisecond),
		})
		page = kafka.Page{Records: toHistoryRecords(resp.GetRecords()), Next: resp.GetNextOffset()}
		x.give(p, max(resp.GetHighWatermark(), logStartOf(err)))
	}
	if err != nil {
		return from, err
	}
	x.log.Read(p, from, page.Next, page.Records)
	x.give(p, page.Next)
	if len(page.Records) > 0 && !x.promoted.Load() {
		x.mover.count(mirroredReads)
	}
	return page.Next, nil
}

// readRepeatedly reads through one node, often at the highest offset that any node has given out.
func (x *mirrorRun) readRepeatedly(ctx context.Context, node int, r *rand.Rand) error {
	c := x.newReader(r)
	defer c.Close(ctx)
	for ; !x.stopping(ctx); think(ctx, r, 60*time.Millisecond) {
		p := writerPartitions[r.IntN(len(writerPartitions))]
		from := x.give(p, 0)
		if r.IntN(2) == 0 {
			from = earlierOffset(r, from)
		}
		attemptCtx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := x.readCopy(attemptCtx, []*kafka.Client{nil, c}[r.IntN(2)], node, p, from)
		cancel()
		if errors.Is(err, kafka.ErrProtocol) {
			return err
		}
	}
	return nil
}

// readBack reads every partition up to its last write. The first node serves gRPC, and the others serve Kafka.
func (x *mirrorRun) readBack(ctx context.Context) error {
	var readers clientGroup
	for node := range nodes {
		for _, p := range transactionPartitions {
			readers.run(fmt.Sprintf("%s on n%d", p, node+1), func() error {
				var c *kafka.Client
				if node > 0 {
					c = x.newReader(x.rand(591))
					defer c.Close(ctx)
				}
				from, end := manifestOf(x.c.Metadata(), p).LogStart, x.log.CommittedEnd(p, true)
				return retryHealed(ctx, "read back", func(ctx context.Context) error {
					for from < end {
						next, err := x.readCopy(ctx, c, node, p, from)
						if next <= from {
							return errors.Join(fmt.Errorf("%s at offset %d of %d", history.Stuck, from, end), err)
						}
						from = next
					}
					return nil
				})
			})
		}
	}
	return readers.await()
}
