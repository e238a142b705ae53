package integration_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// The subtests share one cluster. The last one kills nodes.
func TestNativeTransactions(t *testing.T) {
	t.Parallel()
	c := startPipelineCluster(t, map[string]string{"max-record-bytes": "256KiB", "max-request-bytes": "1MiB"})
	for name, check := range map[string]func(*testing.T, *nativeFixture){
		"retry":   checkRetriesAreDeduplicated,
		"invalid": checkInvalidTransactionsWriteNothing,
		"abort":   checkAbortsHideRecords,
		"fencing": checkAtomicProducerFencing,
	} {
		t.Run(name, func(t *testing.T) {
			c.CreateTopic(name, nativePartitions, nil)
			check(t, &nativeFixture{c: c, topic: name})
		})
	}
	t.Run("kills", func(t *testing.T) {
		nativePipeline{records: 5000, workers: 2, duration: 6 * time.Second, killInterval: 2 * time.Second}.run(t, c)
	})
}

// nativePartitions gives a topic one partition in each shard.
const nativePartitions = 3

// nativeFixture runs transactions that write to all partitions of a topic.
type nativeFixture struct {
	c     *harness.Cluster
	topic string
}

func (f *nativeFixture) init(t *testing.T, req *streamhousev1.InitTransactionsRequest) (producer *streamhousev1.TransactionalProducer) {
	t.Helper()
	require.NoError(t, harness.Retry(callContext(t), f.c.Clients(), func(ctx context.Context, n *harness.Client) error {
		res, err := n.InitTransactions(ctx, req)
		producer = res.GetProducer()
		return err
	}))
	return producer
}

// start starts a new instance of the transactional id that is named after the topic.
func (f *nativeFixture) start(t *testing.T) *streamhousev1.TransactionalProducer {
	t.Helper()
	return f.init(t, &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_TransactionalId{TransactionalId: f.topic}})
}

func (f *nativeFixture) resume(t *testing.T, p *streamhousev1.TransactionalProducer) *streamhousev1.TransactionalProducer {
	t.Helper()
	return f.init(t, &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_Previous{Previous: p}})
}

func (f *nativeFixture) request(p *streamhousev1.TransactionalProducer, value string) *streamhousev1.CommitTransactionRequest {
	req := &streamhousev1.CommitTransactionRequest{Producer: p}
	for number := range int32(nativePartitions) {
		req.Writes = append(req.Writes, &streamhousev1.TransactionWrite{Topic: f.topic, Partition: number, Records: []*streamhousev1.Record{{Value: []byte(value)}}})
	}
	return req
}

// commit sends a request to one node, and repeats it while that node is unavailable or the outcome is unknown.
func (f *nativeFixture) commit(t *testing.T, node int, req *streamhousev1.CommitTransactionRequest) (next *streamhousev1.TransactionalProducer, err error) {
	t.Helper()
	err = harness.Retry(callContext(t), f.c.Clients()[node:node+1], func(ctx context.Context, n *harness.Client) error {
		res, err := n.CommitTransaction(ctx, req)
		next = res.GetProducer()
		return err
	})
	return next, err
}

// requireValues requires that a committed read of each partition returns exactly these values. It polls, because a
// follower may serve the read. Callers end with a commit, so an unwanted earlier record cannot be missed.
func (f *nativeFixture) requireValues(t *testing.T, want ...string) {
	t.Helper()
	cl := f.c.Client(client.Config{})
	for number := range int32(nativePartitions) {
		harness.Eventually(t, syncTimeout, "the committed values", func(ctx context.Context) error {
			var got []string
			_, err := cl.ReadToEnd(ctx, client.TopicPartition{Topic: f.topic, Partition: number}, 0, func(r client.Record) error {
				got = append(got, string(r.Value))
				return nil
			})
			if err == nil && !slices.Equal(got, want) {
				err = fmt.Errorf("partition %d has %q; expected %q", number, got, want)
			}
			return err
		})
	}
}

// The records have no timestamps, so each node builds different batches from the same request.
func checkRetriesAreDeduplicated(t *testing.T, f *nativeFixture) {
	t.Helper()
	p := f.start(t)
	for i, acks := range []streamhousev1.Acks{streamhousev1.Acks_ACKS_QUORUM, streamhousev1.Acks_ACKS_DURABLE} {
		req := f.request(p, fmt.Sprint(i))
		req.Acks = acks
		next, err := f.commit(t, 0, req)
		require.NoError(t, err)
		require.Equal(t, p.GetProducerEpoch()+1, next.GetProducerEpoch())
		for node := range f.c.Nodes {
			req.Abort = node == 2
			again, err := f.commit(t, node, req)
			require.NoError(t, err)
			require.True(t, proto.Equal(next, again), "got %v; expected %v", again, next)
		}
		p = next
	}
	f.requireValues(t, "0", "1")
}

func checkInvalidTransactionsWriteNothing(t *testing.T, f *nativeFixture) {
	t.Helper()
	p := f.start(t)
	large := func(bytes int) []*streamhousev1.Record { return []*streamhousev1.Record{{Value: make([]byte, bytes)}} }
	type request = streamhousev1.CommitTransactionRequest
	for _, tc := range []struct {
		reason, text string
		change       func(*request)
	}{
		{"TOPIC_NOT_FOUND", `"missing"`, func(r *request) { r.Writes[2].Topic = "missing" }},
		{"TOPIC_NOT_FOUND", f.topic, func(r *request) { r.Writes[2].PartitionId = 1 << 40 }},
		{"PARTITION_NOT_FOUND", "no partition 3", func(r *request) { r.Writes[2].Partition = 3 }},
		{"RECORD_TOO_LARGE", "partition 2", func(r *request) { r.Writes[2].Records = large(256<<10 + 1) }},
		{"REQUEST_TOO_LARGE", "limit", func(r *request) {
			for _, w := range r.GetWrites() {
				w.Records = append(large(200<<10), large(200<<10)...)
			}
		}},
		{"INVALID_FIELD", "twice", func(r *request) { r.Writes[2].Partition = 0 }},
		{"INVALID_FIELD", "writes.records", func(r *request) { r.Writes[2].Records = nil }},
		{"INVALID_FIELD", "writes", func(r *request) { r.Writes = nil }},
		{"INVALID_FIELD", "transactional_id", func(r *request) { r.Producer = nil }},
		{"INVALID_FIELD", "generated", func(r *request) {
			r.Offsets = []*streamhousev1.TransactionOffsets{{Topic: f.topic, Offsets: []*streamhousev1.CommittedOffset{{}}}}
		}},
	} {
		req := f.request(p, "invalid")
		tc.change(req)
		_, err := f.commit(t, 0, req)
		require.Equal(t, tc.reason, harness.Reason(err), harness.Describe(err))
		require.ErrorContains(t, err, tc.text)
	}
	// If any batch had been stored, this one would be taken for its duplicate.
	_, err := f.commit(t, 1, f.request(p, "valid"))
	require.NoError(t, err)
	f.requireValues(t, "valid")
}

func checkAbortsHideRecords(t *testing.T, f *nativeFixture) {
	t.Helper()
	p := f.init(t, &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_Group{Group: "aborters"}})
	req := f.request(p, "not a member")
	req.MemberId, req.Offsets = "stranger", []*streamhousev1.TransactionOffsets{{Topic: f.topic, Offsets: []*streamhousev1.CommittedOffset{{}}}}
	_, err := f.commit(t, 0, req)
	require.Equal(t, "TRANSACTION_ABORTED", harness.Reason(err), harness.Describe(err))
	require.Equal(t, "UNKNOWN_MEMBER", harness.ErrorMetadata(err)["cause"])

	// An attempt that arrives after the abort does not commit.
	p = f.resume(t, p)
	for _, abort := range []bool{true, false} {
		req = f.request(p, "late")
		req.Abort = abort
		_, err = f.commit(t, 1, req)
		require.Equal(t, "TRANSACTION_ABORTED", harness.Reason(err), harness.Describe(err))
	}
	_, err = f.commit(t, 2, f.request(f.resume(t, p), "committed"))
	require.NoError(t, err)
	f.requireValues(t, "committed")
}

func checkAtomicProducerFencing(t *testing.T, f *nativeFixture) {
	t.Helper()
	cl := f.c.Client(client.Config{})
	newProducer := func() func(string) error {
		p, err := client.NewAtomicProducer(cl, client.AtomicProducerConfig{TransactionalID: f.topic, Partitioner: client.Manual})
		require.NoError(t, err)
		return func(value string) error {
			var records []*client.Record
			for number := range int32(nativePartitions) {
				records = append(records, &client.Record{Topic: f.topic, Partition: number, Value: []byte(value)})
			}
			return p.Produce(callContext(t), records...)
		}
	}
	older := newProducer()
	require.NoError(t, older("older"))
	f.start(t)
	require.ErrorIs(t, older("zombie"), client.ErrProducerFenced)
	// The node has aborted the zombie's parts before it responded, without waiting for their leaders to report them.
	written := 0
	for number := range int32(nativePartitions) {
		var bounds *streamhousev1.ConsumeResponse
		harness.Eventually(t, syncTimeout, "the ends of the partition", func(ctx context.Context) (err error) {
			bounds, err = partitionBounds(ctx, f.c, f.topic, number)
			return err
		})
		require.Equal(t, bounds.GetLogEndOffset(), bounds.GetLastStableOffset(), "partition %d", number)
		if bounds.GetLogEndOffset() > 2 { // more than the first record and its marker
			written++
		}
	}
	require.Positive(t, written, "the zombie should have written to the shards other than the coordinator's")
	require.NoError(t, newProducer()("newer"))
	f.requireValues(t, "older", "newer")
}

// nativeTransactionProbes returns the permission probes for the native transaction RPCs. A named transactional id and a
// generated one need different permissions, so each probe sends a request for both.
func nativeTransactionProbes(n *harness.Node) map[string][]probe {
	probeWith := func(send func(context.Context, *harness.Client, *streamhousev1.TransactionalProducer) error) []probe {
		return []probe{func(t *testing.T, tlsConfig *tls.Config, _ [16]byte) string {
			t.Helper()
			conn := harness.Dial(t, n.GRPCAddr, credentials.NewTLS(tlsConfig))
			defer func() { _ = conn.Conn.Close() }()
			var responses []string
			for _, id := range []string{"streamhouse.group/" + probeResource + "/probe", probeResource} {
				responses = append(responses, fmt.Sprint(send(callContext(t), conn, &streamhousev1.TransactionalProducer{TransactionalId: id, ProducerId: 1 << 40})))
			}
			return strings.Join(responses, "\n")
		}}
	}
	return map[string][]probe{
		streamhousev1.StreamHouseService_InitTransactions_FullMethodName: probeWith(func(ctx context.Context, c *harness.Client, p *streamhousev1.TransactionalProducer) error {
			p.ProducerId = 0 // rejected after the authorization, so that no new id appears in the listings of other probes
			_, err := c.InitTransactions(ctx, &streamhousev1.InitTransactionsRequest{Producer: &streamhousev1.InitTransactionsRequest_Previous{Previous: p}})
			return err
		}),
		streamhousev1.StreamHouseService_CommitTransaction_FullMethodName: probeWith(func(ctx context.Context, c *harness.Client, p *streamhousev1.TransactionalProducer) error {
			_, err := c.CommitTransaction(ctx, &streamhousev1.CommitTransactionRequest{
				Producer: p, MemberId: "m", Writes: []*streamhousev1.TransactionWrite{{Topic: probeResource, Records: []*streamhousev1.Record{{}}}},
				Offsets: []*streamhousev1.TransactionOffsets{{Topic: probeResource, Offsets: []*streamhousev1.CommittedOffset{{}}}},
			})
			return err
		}),
	}
}
