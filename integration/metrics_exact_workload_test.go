package integration_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/storage/record"
)

// workload runs a fixed script against a cluster with one shard, and counts what the metrics should report.
type workload struct {
	t *testing.T
	c *harness.Cluster
	// leader is the shard's leader, follower has another replica, and nonReplica has none.
	leader, follower, nonReplica *harness.Node

	records, bytes, batches map[string]float64 // by topic
	acks                    map[string]float64 // by topic; acknowledged batches, including duplicates
	produceErrors           map[string]float64 // by labels
	consumed, consumeErrors map[string]float64 // by labels
	writes, flushes         map[string]float64 // by labels
	retries, failures       float64            // number of retried and of failed PUT requests
	hits, misses            float64
	cachedBytes             float64
	compressedBytes         float64            // the part of bytes that was produced in compressed batches
	missedBeforeArchive     map[string]float64 // by node; the shard's log cache misses before readHistory, in bytes
}

func newWorkload(t *testing.T, c *harness.Cluster) *workload {
	t.Helper()
	w := &workload{
		t: t, c: c, leader: c.ShardLeader(0),
		records: make(map[string]float64), bytes: make(map[string]float64), batches: make(map[string]float64), acks: make(map[string]float64),
		produceErrors: make(map[string]float64), consumed: make(map[string]float64), consumeErrors: make(map[string]float64),
		writes: make(map[string]float64), flushes: make(map[string]float64), missedBeforeArchive: make(map[string]float64),
	}
	hasReplica := make(map[string]bool)
	for _, r := range c.Status().GetShards()[0].GetReplicas() {
		hasReplica[r.GetNodeId()] = true
	}
	for _, n := range c.Others(w.leader) {
		if hasReplica[n.ID] {
			w.follower = n
		} else {
			w.nonReplica = n
		}
	}
	require.NotNil(t, w.follower)
	require.NotNil(t, w.nonReplica)
	for _, n := range c.Nodes { // on a busy machine, the object store check at startup may have been retried
		w.retries += n.MustScrape(t).Sum("streamhouse_s3_errors_total", harness.Labels{"operation": "PUT", "error_type": "retry"})
	}
	return w
}

// sampleRecords returns n records with various combinations of key, value and headers.
func sampleRecords(n int) []*streamhousev1.Record {
	out := make([]*streamhousev1.Record, 0, n)
	for i := range n {
		r := &streamhousev1.Record{Value: []byte(strings.Repeat("v", 100+i))}
		switch i % 3 {
		case 0:
			r.Key = fmt.Appendf(nil, "key %d", i)
		case 1:
			r.Headers = []*streamhousev1.Header{{Key: "trace", Value: []byte("abc")}, {Key: "trace", Value: nil}}
		default:
			r.Value = nil
		}
		out = append(out, r)
	}
	return out
}

// countStored adds acknowledged records to the expected counts. The argument batches is the number of batches that held
// them.
func (w *workload) countStored(topic string, recs []*streamhousev1.Record, batches int) {
	for _, r := range recs {
		w.bytes[topic] += float64(len(r.GetKey()) + len(r.GetValue()))
		for _, h := range r.GetHeaders() {
			w.bytes[topic] += float64(len(h.GetKey()) + len(h.GetValue()))
		}
	}
	w.records[topic] += float64(len(recs))
	w.batches[topic] += float64(batches)
	w.acks[topic] += float64(batches)
}

// write sends a produce request and returns the result of its last batch.
func (w *workload) write(n *harness.Node, req *streamhousev1.ProduceBatchRequest) *streamhousev1.WrittenBatch {
	w.t.Helper()
	res, err := n.ProduceBatch(callContext(w.t), req)
	require.NoError(w.t, err, harness.Describe(err))
	last := res.GetBatches()[len(res.GetBatches())-1]
	if !last.GetDuplicate() {
		w.countStored(req.GetTopic(), req.GetRecords(), len(res.GetBatches()))
	} else {
		w.acks[req.GetTopic()]++
	}
	return last
}

func batchOf(topic string, partition int32, n int) *streamhousev1.ProduceBatchRequest {
	return &streamhousev1.ProduceBatchRequest{Topic: topic, Partition: &partition, Records: sampleRecords(n)}
}

// writeDurable writes n records with acks=durable, which triggers an upload of all pending records. Each element of
// pending is the label selector of a partition that gets a segment in the uploaded object.
func (w *workload) writeDurable(partition int32, n int, pending ...string) {
	w.t.Helper()
	req := batchOf("orders", partition, n)
	req.Acks = streamhousev1.Acks_ACKS_DURABLE
	w.write(w.follower, req)
	for _, p := range pending {
		w.writes[p]++
		w.flushes[p]++
	}
}

// kafkaBatch encodes records as a Kafka record batch.
func (w *workload) kafkaBatch(recs []*streamhousev1.Record, c record.Compression) []byte {
	w.t.Helper()
	b := record.NewBuilder(record.BuilderConfig{ProducerID: -1, Compression: c})
	for _, r := range recs {
		rec := record.Record{TimestampMs: 1_700_000_000_000, Key: r.GetKey(), Value: r.GetValue()}
		for _, h := range r.GetHeaders() {
			rec.Headers = append(rec.Headers, record.Header{Key: h.GetKey(), Value: h.GetValue()})
		}
		b.Append(rec)
	}
	batch, err := b.Build()
	require.NoError(w.t, err)
	return batch
}

// produce uses every produce RPC, through the leader, a follower, and a node without a replica.
func (w *workload) produce() {
	w.write(w.leader, batchOf("orders", 0, 7))
	w.write(w.follower, batchOf("orders", 1, 5))
	w.write(w.nonReplica, batchOf("orders", 0, 11))
	w.write(w.nonReplica, &streamhousev1.ProduceBatchRequest{Topic: "orders", Records: sampleRecords(12)}) // partitioned by key
	w.write(w.leader, batchOf("short-lived", 2, 2))

	one := sampleRecords(1)[0]
	_, err := w.nonReplica.Produce(callContext(w.t), &streamhousev1.ProduceRequest{Topic: "orders", Record: one})
	require.NoError(w.t, err)
	w.countStored("orders", []*streamhousev1.Record{one}, 1)

	var batches []byte
	for _, c := range []record.Compression{record.None, record.Gzip, record.Snappy, record.LZ4, record.Zstd} {
		recs := sampleRecords(20)
		batches = append(batches, w.kafkaBatch(recs, c)...)
		before := w.bytes["orders"]
		w.countStored("orders", recs, 1)
		if c != record.None {
			w.compressedBytes += w.bytes["orders"] - before
		}
	}
	_, err = w.follower.ProduceRecordBatches(callContext(w.t), &streamhousev1.ProduceRecordBatchesRequest{Topic: "orders", Partition: 1, RecordBatches: batches})
	require.NoError(w.t, err)
	w.produceStream()
	w.produceIdempotent()
}

// produceStream sends two valid batches and one invalid batch on a stream.
func (w *workload) produceStream() {
	s, err := w.nonReplica.ProduceStream(callContext(w.t))
	require.NoError(w.t, err)
	for i, topic := range []string{"orders", "orders", "nothing"} {
		require.NoError(w.t, s.Send(&streamhousev1.ProduceStreamRequest{
			Id: uint64(i), Write: &streamhousev1.ProduceStreamRequest_Batch{Batch: batchOf(topic, 0, 3)},
		}))
	}
	require.NoError(w.t, s.CloseSend())
	rejected := 0
	for {
		res, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(w.t, err)
		if res.GetError() != nil {
			rejected++
			continue
		}
		w.countStored("orders", sampleRecords(3), len(res.GetBatches()))
	}
	require.Equal(w.t, 1, rejected)
	w.produceErrors[`topic="",error_type="not_found"`]++
}

// produceIdempotent writes a batch, retries it through another node, and then sends batches out of order and with a
// stale epoch.
func (w *workload) produceIdempotent() {
	id, err := w.nonReplica.InitProducer(callContext(w.t), &streamhousev1.InitProducerRequest{})
	require.NoError(w.t, err)
	next, err := w.leader.InitProducer(callContext(w.t), &streamhousev1.InitProducerRequest{ProducerId: id.GetProducerId(), ProducerEpoch: id.GetProducerEpoch()})
	require.NoError(w.t, err)
	sequenced := func(epoch, sequence int32) *streamhousev1.ProduceBatchRequest {
		req := batchOf("orders", 0, 4)
		req.Producer = &streamhousev1.ProducerSequence{ProducerId: id.GetProducerId(), ProducerEpoch: epoch, BaseSequence: sequence}
		return req
	}
	first, retried := w.write(w.follower, sequenced(id.GetProducerEpoch(), 0)), w.write(w.leader, sequenced(id.GetProducerEpoch(), 0))
	require.False(w.t, first.GetDuplicate())
	require.True(w.t, retried.GetDuplicate(), "the retry must be detected as a duplicate")
	require.Equal(w.t, first.GetBaseOffset(), retried.GetBaseOffset())
	details := w.produceRejected(w.leader, "OUT_OF_ORDER_SEQUENCE", `topic="orders",error_type="sequence"`, sequenced(id.GetProducerEpoch(), 99))
	require.Equal(w.t, "4", details["expected"])
	w.write(w.nonReplica, sequenced(next.GetProducerEpoch(), 0))
	w.produceRejected(w.follower, "PRODUCER_FENCED", `topic="orders",error_type="sequence"`, sequenced(id.GetProducerEpoch(), 4))
}

// produceRejected sends a request that must fail with the given reason, and returns the error's metadata.
func (w *workload) produceRejected(n *harness.Node, reason, labels string, req *streamhousev1.ProduceBatchRequest) map[string]string {
	w.t.Helper()
	_, err := n.ProduceBatch(callContext(w.t), req)
	require.Equal(w.t, reason, harness.Reason(err), harness.Describe(err))
	w.produceErrors[labels]++
	return harness.ErrorMetadata(err)
}

// produceInvalid triggers each kind of produce error that a client can cause.
func (w *workload) produceInvalid() {
	for _, n := range []*harness.Node{w.leader, w.follower, w.nonReplica} {
		w.produceRejected(n, "TOPIC_NOT_FOUND", `topic="",error_type="not_found"`, batchOf("nothing", 0, 1))
		w.produceRejected(n, "PARTITION_NOT_FOUND", `topic="orders",error_type="not_found"`, batchOf("orders", 9, 1))
		w.produceRejected(n, "INVALID_FIELD", `topic="orders",error_type="invalid"`, batchOf("orders", 0, 0))
		large := batchOf("orders", 0, 1)
		large.Records[0].Value = make([]byte, 9<<20)
		w.produceRejected(n, "RECORD_TOO_LARGE", `topic="orders",error_type="too_large"`, large)
	}
	large := batchOf("orders", 0, 1)
	large.Records = recordsOfSizes(6<<20, 6<<20, 6<<20)
	w.produceRejected(w.follower, "REQUEST_TOO_LARGE", `topic="orders",error_type="too_large"`, large)
	large.Records = append(large.Records, recordsOfSizes(8<<20, 8<<20)...)
	w.produceRejected(w.follower, "", `topic="",error_type="too_large"`, large) // gRPC rejects the request without reading it

	corrupt := w.kafkaBatch(sampleRecords(3), record.None)
	corrupt[len(corrupt)-2] ^= 1
	_, err := w.follower.ProduceRecordBatches(callContext(w.t), &streamhousev1.ProduceRecordBatchesRequest{Topic: "orders", RecordBatches: corrupt})
	require.Equal(w.t, "CORRUPT_BATCH", harness.Reason(err), harness.Describe(err))
	w.produceErrors[`topic="orders",error_type="invalid"`]++
}

// upload triggers three uploads. The first succeeds immediately, and the second after two 503 responses. S3 rejects the
// third, so the node builds a new object.
func (w *workload) upload() {
	p0, p1, shortLived := `topic="orders",partition="0"`, `topic="orders",partition="1"`, `topic="short-lived",partition="2"`
	w.writeDurable(0, 1, p0, p1, shortLived)

	endThrottling := w.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Status: http.StatusServiceUnavailable, Times: 2})
	w.writeDurable(1, 1, p1)
	endThrottling()
	w.retries += 2

	endRejection := w.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: ".seg", Status: http.StatusForbidden, Times: 1})
	w.writeDurable(0, 1, p0)
	endRejection()
	w.failures++
	w.writes[p0]++ // the segment in the rejected object
}

// commit commits an offset, which creates the group and its metric series.
func (w *workload) commit(n *harness.Node, group, topic string, offset int64) {
	w.t.Helper()
	require.NoError(w.t, commit(group, topic, &streamhousev1.CommittedOffset{Offset: offset})(callContext(w.t), n))
}

// read sends one Consume request and counts the records.
func (w *workload) read(n *harness.Node, group string, req *streamhousev1.ConsumeRequest) {
	w.t.Helper()
	req.Group = group
	res, err := n.Consume(callContext(w.t), req)
	require.NoError(w.t, err, harness.Describe(err))
	w.countServed(req.GetTopic(), group, len(res.GetRecords()))
}

func (w *workload) countServed(topic, group string, records int) {
	w.t.Helper()
	require.Positive(w.t, records)
	w.consumed[fmt.Sprintf("topic=%q,consumer_group=%q", topic, group)] += float64(records)
}

// consume uses every consume RPC and triggers each kind of consume error. It reads through the leader, a follower, and
// a node without a replica.
func (w *workload) consume() {
	w.commit(w.nonReplica, "billing", "orders", 3)
	for _, n := range []*harness.Node{w.leader, w.follower, w.nonReplica} {
		w.read(n, "billing", &streamhousev1.ConsumeRequest{Topic: "orders", Offset: 3, MaxRecords: 6})
		w.read(n, "", &streamhousev1.ConsumeRequest{Topic: "orders", Partition: 1})
	}
	res, err := w.follower.ConsumeRecordBatches(callContext(w.t), &streamhousev1.ConsumeRecordBatchesRequest{Topic: "orders", Offset: 2, MaxBytes: 1, Group: "billing"})
	require.NoError(w.t, err)
	w.countServed("orders", "billing", int(res.GetNextOffset()-2))

	s, err := w.leader.ConsumeStream(callContext(w.t), &streamhousev1.ConsumeStreamRequest{Topic: "orders", Partition: 1, MaxBytes: 1})
	require.NoError(w.t, err)
	for {
		res, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(w.t, err)
		w.countServed("orders", "", len(res.GetRecords()))
	}
	w.consumePartitions()
	w.consumeInvalid()
}

// consumePartitions reads one partition to its end on a stream whose other cursor fails.
func (w *workload) consumePartitions() {
	ctx, cancel := context.WithCancel(callContext(w.t))
	defer cancel()
	s, err := w.follower.ConsumePartitions(ctx)
	require.NoError(w.t, err)
	require.NoError(w.t, s.Send(&streamhousev1.ConsumePartitionsRequest{
		Options: &streamhousev1.ConsumePartitionsOptions{Group: "billing"},
		Open:    []*streamhousev1.Cursor{{Id: 1, Topic: "orders", Partition: 1}, {Id: 2, Topic: "orders", Offset: 1 << 40}},
	}))
	for atEnd, failed := false, false; !atEnd || !failed; {
		res, err := s.Recv()
		require.NoError(w.t, err)
		if res.GetError() != nil {
			failed = true
			w.consumeErrors[`topic="orders",consumer_group="billing",error_type="out_of_range"`]++
			continue
		}
		atEnd = res.GetNextOffset() == res.GetHighWatermark()
		w.countServed("orders", "billing", len(res.GetRecords()))
	}
}

func (w *workload) consumeInvalid() {
	requireError := func(labels, reason string, err error) {
		w.t.Helper()
		require.Equal(w.t, reason, harness.Reason(err), harness.Describe(err))
		w.consumeErrors[labels]++
	}
	for _, n := range []*harness.Node{w.leader, w.follower, w.nonReplica} {
		_, err := n.Consume(callContext(w.t), &streamhousev1.ConsumeRequest{Topic: "orders", Offset: 1 << 40, Group: "billing"})
		requireError(`topic="orders",consumer_group="billing",error_type="out_of_range"`, "OFFSET_OUT_OF_RANGE", err)
		_, err = n.Consume(callContext(w.t), &streamhousev1.ConsumeRequest{Topic: "nothing"})
		requireError(`topic="",consumer_group="",error_type="not_found"`, "TOPIC_NOT_FOUND", err)
		_, err = n.Consume(callContext(w.t), &streamhousev1.ConsumeRequest{Topic: "orders", Group: "a\nb"})
		requireError(`topic="orders",consumer_group="",error_type="invalid"`, "INVALID_FIELD", err)
		err = commit("billing", "orders", &streamhousev1.CommittedOffset{Offset: 1 << 40})(callContext(w.t), n)
		requireError(`topic="orders",consumer_group="billing",error_type="out_of_range"`, "OFFSET_OUT_OF_RANGE", err)
		err = commitAs("unknown", 1, &streamhousev1.CommittedOffset{Offset: 1})(callContext(w.t), n)
		requireError(`topic="orders",consumer_group="workers",error_type="membership"`, "UNKNOWN_MEMBER", err)
	}
	s, err := w.nonReplica.ConsumeStream(callContext(w.t), &streamhousev1.ConsumeStreamRequest{Topic: "orders", Partition: 9})
	require.NoError(w.t, err)
	_, err = s.Recv()
	requireError(`topic="orders",consumer_group="",error_type="not_found"`, "PARTITION_NOT_FOUND", err)
}

// rebalance makes two members join and one leave, which results in three group epochs.
func (w *workload) rebalance() {
	one := &streamhousev1.GroupHeartbeatRequest{MemberId: "one", SessionTimeoutMs: 600_000}
	two := &streamhousev1.GroupHeartbeatRequest{MemberId: "two", SessionTimeoutMs: 600_000}
	sendHeartbeat(w.t, w.leader, one)
	sendHeartbeat(w.t, w.nonReplica, two)
	sendHeartbeat(w.t, w.follower, one) // one partition is revoked
	sendHeartbeat(w.t, w.follower, one) // the member confirms the revocation
	require.Len(w.t, sendHeartbeat(w.t, w.nonReplica, two).GetAssigned(), 1)
	_, err := w.leader.LeaveGroup(callContext(w.t), &streamhousev1.LeaveGroupRequest{Group: groupName, MemberId: "two", MemberEpoch: two.GetMemberEpoch()})
	require.NoError(w.t, err)
	require.Len(w.t, sendHeartbeat(w.t, w.leader, one).GetAssigned()[0].GetPartitions(), 2)
	require.EqualValues(w.t, 3, one.GetMemberEpoch(), "number of generations")
	require.NoError(w.t, commitAs("one", one.GetMemberEpoch(), &streamhousev1.CommittedOffset{Offset: 5})(callContext(w.t), w.leader))
}

// readHistory writes an object and reads it twice through the node without a replica. That node reads uploaded records
// only through its cache. The first read misses the index and the batches, and fetches both with one GET. The second
// read has the decoded index, and finds the batches in the cache.
func (w *workload) readHistory() {
	for _, n := range w.c.Nodes {
		w.missedBeforeArchive[n.ID] = n.MustScrape(w.t).Sum("streamhouse_log_cache_missed_bytes_total", harness.Labels{"group": "shard"})
	}
	req := &streamhousev1.ProduceBatchRequest{Topic: "archive", Partition: new(int32), Acks: streamhousev1.Acks_ACKS_DURABLE}
	for range archiveRecords {
		req.Records = append(req.Records, &streamhousev1.Record{Value: make([]byte, archiveRecordBytes)})
	}
	w.write(w.leader, req)
	segment := `topic="archive",partition="0"`
	w.writes[segment]++
	w.flushes[segment]++
	w.commit(w.leader, "auditors", "archive", 0)
	harness.Eventually(w.t, callTimeout, "the node's metadata lists the object", func(ctx context.Context) error {
		res, err := w.nonReplica.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: "archive"})
		if err == nil && res.GetTopic().GetPartitions()[0].GetUploadedEndOffset() != archiveRecords {
			err = errors.New("not listed yet")
		}
		return err
	})
	objects, err := w.c.Gateway.Objects(w.t.Context(), harness.Bucket, "")
	require.NoError(w.t, err)
	for _, size := range objects {
		w.cachedBytes = max(w.cachedBytes, float64(size))
	}
	for range 2 {
		gets := w.c.Proxy.Count(http.MethodGet, ".seg")
		w.read(w.nonReplica, "auditors", &streamhousev1.ConsumeRequest{Topic: "archive", MaxBytes: 8 << 20})
		if w.misses == 0 {
			w.misses = cacheReadsPerSegment
			require.Equal(w.t, gets+1, w.c.Proxy.Count(http.MethodGet, ".seg"))
			continue
		}
		w.hits++
		require.Equal(w.t, gets, w.c.Proxy.Count(http.MethodGet, ".seg"), "the second read must not access S3")
	}
}
