package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Protocol is a version of Kafka's transaction protocol.
type Protocol int

const (
	// V1 enlists each participant explicitly, and keeps its epoch from one transaction to the next.
	V1 Protocol = 1
	// V2 enlists a participant with its first write, and uses one epoch for each transaction (KIP-890).
	V2 Protocol = 2
)

// Producer is one instance of a transactional producer. It is not safe for concurrent use.
type Producer struct {
	*Client
	protocol Protocol
	id       string
	timeout  time.Duration

	producerID int64
	epoch      int16
	sequences  map[history.Partition]int32
	// enlisted holds the partitions that the open transaction includes.
	enlisted map[history.Partition]bool
}

// NewProducer returns a producer with a transactional id and a transaction timeout. Call Init first.
func NewProducer(c *Client, protocol Protocol, id string, timeout time.Duration) *Producer {
	return &Producer{
		Client: c, protocol: protocol, id: id, timeout: timeout, producerID: -1, epoch: -1,
		sequences: make(map[history.Partition]int32), enlisted: make(map[history.Partition]bool),
	}
}

// String returns the producer id and the epoch.
func (p *Producer) String() string {
	return fmt.Sprintf("producer %d, epoch %d", p.producerID, p.epoch)
}

func (p *Producer) version(v1, v2 int16) int16 {
	if p.protocol == V1 {
		return v1
	}
	return v2
}

func (p *Producer) coordinator() coordinator { return coordinator{transactionCoordinator, p.id} }

func (p *Producer) startEpoch(producerID int64, epoch int16) {
	p.producerID, p.epoch = producerID, epoch
	clear(p.sequences)
	clear(p.enlisted)
}

// Init starts a new epoch. The first call fences all other instances. A later call recovers from an error (KIP-360), and
// fails if this instance is fenced.
func (p *Producer) Init(ctx context.Context) error {
	resp, err := call(ctx, p.Client, p.coordinator(), &kmsg.InitProducerIDRequest{
		Version: p.version(4, 5), TransactionalID: &p.id, TransactionTimeoutMillis: int32(p.timeout.Milliseconds()), ProducerID: p.producerID, ProducerEpoch: p.epoch,
	}, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	if err == nil {
		p.startEpoch(resp.ProducerID, resp.ProducerEpoch)
	}
	return err
}

// Send writes one batch to the partition of the first write, and returns its base offset. After an error, the caller
// must call Recover.
func (p *Producer) Send(ctx context.Context, writes ...history.Write) (int64, error) {
	to := writes[0].Partition
	if err := p.enlist(ctx, to); err != nil {
		return 0, err
	}
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: p.producerID, ProducerEpoch: p.epoch, BaseSequence: p.sequences[to], Transactional: true})
	for _, w := range writes {
		builder.Append(record.Record{TimestampMs: time.Now().UnixMilli(), Key: []byte(w.Key), Value: []byte(w.Value)})
	}
	batch, err := builder.Build()
	if err != nil {
		return 0, err
	}
	resp, err := call(ctx, p.Client, to, &kmsg.ProduceRequest{
		Version: p.version(11, 12), TransactionID: &p.id, Acks: -1, TimeoutMillis: int32(requestTimeout.Milliseconds()),
		Topics: []kmsg.ProduceRequestTopic{{Topic: to.Topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: to.Number, Records: batch}}}},
	}, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err != nil {
		return 0, err
	}
	p.sequences[to] += int32(len(writes))
	return resp.Topics[0].Partitions[0].BaseOffset, nil
}

func (p *Producer) enlist(ctx context.Context, to history.Partition) error {
	if p.protocol != V1 || p.enlisted[to] {
		return nil
	}
	_, err := call(ctx, p.Client, p.coordinator(), &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: p.id, ProducerID: p.producerID, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: to.Topic, Partitions: []int32{to.Number}}},
	}, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	p.enlisted[to] = err == nil
	return err
}

// SendOffsets adds the offsets of a member's partitions to the transaction. After an error, the caller must call Recover.
func (p *Producer) SendOffsets(ctx context.Context, m *Member, offsets map[int32]int64) error {
	if p.protocol == V1 {
		_, err := call(ctx, p.Client, p.coordinator(), &kmsg.AddOffsetsToTxnRequest{
			Version: 3, TransactionalID: p.id, ProducerID: p.producerID, ProducerEpoch: p.epoch, Group: m.group,
		}, func(r *kmsg.AddOffsetsToTxnResponse) int16 { return r.ErrorCode })
		if err != nil {
			return err
		}
	}
	topic := kmsg.TxnOffsetCommitRequestTopic{Topic: m.topic}
	for _, number := range slices.Sorted(maps.Keys(offsets)) {
		topic.Partitions = append(topic.Partitions, kmsg.TxnOffsetCommitRequestTopicPartition{Partition: number, Offset: offsets[number], LeaderEpoch: -1})
	}
	_, err := call(ctx, p.Client, m.coordinator(), &kmsg.TxnOffsetCommitRequest{
		Version: p.version(3, 5), TransactionalID: p.id, ProducerID: p.producerID, ProducerEpoch: p.epoch,
		Group: m.group, Generation: m.generation, MemberID: m.id, Topics: []kmsg.TxnOffsetCommitRequestTopic{topic},
	}, func(r *kmsg.TxnOffsetCommitResponse) (code int16) {
		for _, part := range r.Topics[0].Partitions {
			code = max(code, part.ErrorCode)
		}
		return code
	})
	return err
}

// End commits or aborts the transaction. After an error, the caller must call Recover, unless Unclear reports true.
func (p *Producer) End(ctx context.Context, commit bool) error {
	resp, err := call(ctx, p.Client, p.coordinator(), &kmsg.EndTxnRequest{
		Version: p.version(3, 5), TransactionalID: p.id, ProducerID: p.producerID, ProducerEpoch: p.epoch, Commit: commit,
	}, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	if err != nil {
		return err
	}
	clear(p.enlisted)
	if p.protocol == V2 {
		p.startEpoch(resp.ProducerID, resp.ProducerEpoch)
	}
	return nil
}

// Unclear reports whether a transaction may be committed although End returned err. The instance must then be replaced.
// Any other error promises that the transaction is aborted. A fenced instance gets no such promise for a retry, because
// the coordinator remembers only the last outcome.
func Unclear(err error) bool {
	if _, rejected := errors.AsType[*kerr.Error](err); !rejected {
		return true
	}
	return errors.Is(err, ErrRetried) && (errors.Is(err, kerr.ProducerFenced) || errors.Is(err, kerr.InvalidProducerIDMapping))
}

// Recover aborts the transaction after an error, and starts a new epoch, because a write may still be in flight. If it
// fails, the instance must be replaced.
func (p *Producer) Recover(ctx context.Context) error {
	err := p.End(ctx, false)
	if err == nil && p.protocol == V2 {
		return nil
	}
	return p.Init(ctx)
}

// DeleteRecords deletes the records of a partition below an offset.
func (c *Client) DeleteRecords(ctx context.Context, p history.Partition, below int64) error {
	_, err := call(ctx, c, p, &kmsg.DeleteRecordsRequest{
		Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: p.Topic, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Partition: p.Number, Offset: below}}}},
	}, func(r *kmsg.DeleteRecordsResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return err
}
