package client

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// OutputConfig configures how a [Transactor] writes records. A field's zero value selects its default.
type OutputConfig struct {
	// Acks selects when a transaction is acknowledged. With AcksDurable, its records survive a recovery of the cluster
	// from the object store. The default is AcksQuorum.
	Acks Acks
	// Partitioner chooses the partition of each record. The default is ByKey. All Unassigned records of a topic go to
	// one partition, which is chosen at random for each transaction.
	Partitioner Partitioner
}

// Output collects the records that a transaction writes. It is not safe for concurrent use, and must not be used after
// the function that received it has returned.
type Output struct {
	records []*Record
}

// Add adds records to the transaction. It copies their keys, values and headers, so the caller may reuse them. An
// invalid record makes [Transactor.Transact] fail with a [*RecordError], whose index counts all records added so far.
func (o *Output) Add(records ...Record) {
	for _, r := range records {
		headers := make([]Header, len(r.Headers))
		for i, h := range r.Headers {
			headers[i] = Header{Key: h.Key, Value: bytes.Clone(h.Value)}
		}
		o.records = append(o.records, &Record{
			Topic: r.Topic, Partition: r.Partition, Timestamp: r.Timestamp, Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value), Headers: headers,
		})
	}
}

// transactionRequest validates and partitions the records of a transaction, and returns the request that writes them.
// It sets their partitions and any missing timestamps.
func (c *Client) transactionRequest(ctx context.Context, cfg OutputConfig, records []*Record) (*streamhousev1.CommitTransactionRequest, error) {
	req := &streamhousev1.CommitTransactionRequest{}
	if cfg.Acks == AcksDurable {
		req.Acks = streamhousev1.Acks_ACKS_DURABLE
	}
	if cfg.Partitioner == nil {
		cfg.Partitioner = ByKey
	}
	topics, writes := make(map[string]*outputTopic), make(map[TopicPartition]*streamhousev1.TransactionWrite)
	now, limit := time.Now(), 0
	for i, r := range records {
		r.Offset = unknownOffset
		if r.Timestamp.IsZero() {
			r.Timestamp = now
		}
		t := topics[r.Topic]
		if t == nil {
			meta, err := c.topic(ctx, r.Topic)
			if err != nil {
				return nil, &RecordError{Index: i, Record: r, Err: err}
			}
			t = &outputTopic{meta: meta, unassigned: rand.Int32N(int32(max(len(meta.shards), 1)))}
			topics[r.Topic], limit = t, max(limit, meta.maxRequestBytes)
		}
		if err := t.assign(r, cfg.Partitioner); err != nil {
			c.startRefresh(r.Topic) // the topic may have more partitions or a higher limit by now
			return nil, &RecordError{Index: i, Record: r, Err: err}
		}
		tp := TopicPartition{r.Topic, r.Partition}
		if writes[tp] == nil {
			writes[tp] = &streamhousev1.TransactionWrite{Topic: r.Topic, Partition: r.Partition}
			req.Writes = append(req.Writes, writes[tp])
		}
		encoded := &streamhousev1.Record{Key: r.Key, Value: r.Value, TimestampMs: new(r.Timestamp.UnixMilli())}
		for _, h := range r.Headers {
			encoded.Headers = append(encoded.Headers, &streamhousev1.Header{Key: h.Key, Value: h.Value})
		}
		writes[tp].Records = append(writes[tp].Records, encoded)
	}
	// gRPC would reject a much larger request without naming the setting.
	if size := proto.Size(req); limit > 0 && size > limit {
		return nil, &Error{Code: codes.InvalidArgument, Reason: ErrRequestTooLarge, Message: fmt.Sprintf(
			"the transaction's %d records are %d bytes, which exceeds the node's --max-request-bytes of %d", len(records), size, limit)}
	}
	return req, nil
}

// outputTopic is a topic that a transaction writes to.
type outputTopic struct {
	meta *topicMeta
	// unassigned is the partition for the records that the partitioner leaves unassigned.
	unassigned int32
}

// assign validates a record and sets its partition.
func (t *outputTopic) assign(r *Record, partitioner Partitioner) error {
	if err := r.validate(); err != nil {
		return err
	}
	if size, limit := r.payloadBytes(), t.meta.maxRecordBytes; limit > 0 && size > limit {
		return tooLargeError("record of %d bytes is too large for topic %s; the limit is %d bytes", size, r.Topic, limit)
	}
	n := len(t.meta.shards)
	partition := partitioner(r, int32(n))
	if partition == Unassigned {
		partition = t.unassigned
	}
	if partition < 0 || int(partition) >= n {
		return partitionNotFoundError(TopicPartition{r.Topic, partition}, n)
	}
	r.Partition = partition
	return nil
}

// finishTransaction updates the metrics with the result of a transaction. After a failure, it also refreshes the
// metadata of the topics, because one of them may have been recreated with fewer partitions.
func (c *Client) finishTransaction(records []*Record, err error) {
	type total struct{ records, bytes int }
	totals := make(map[string]total)
	for _, r := range records {
		t := totals[r.Topic]
		totals[r.Topic] = total{t.records + 1, t.bytes + r.payloadBytes()}
	}
	for topic, t := range totals {
		if err != nil {
			c.metrics.produceErrors.of(topic).Add(float64(t.records))
			c.startRefresh(topic)
			continue
		}
		c.metrics.produced.of(topic).Add(float64(t.records))
		c.metrics.producedBytes.of(topic).Add(float64(t.bytes))
	}
}
