package integration_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Committed readers of every protocol and release get the same records from every node, while a transaction is open and
// after the logs are truncated. One of the four nodes has no replica.
func TestCommittedReadsFromEveryNodeAndRelease(t *testing.T) {
	t.Parallel()
	const topic, aborts = "ledger", 140
	c := harness.NewCluster(t, harness.Options{Nodes: 4, Plaintext: true, Flags: stableLeaderFlags(map[string]string{
		"shards": "1", "upload-interval": "200ms", "log-retain-age": "1s", "http-api": "true",
	})})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic(topic, 1, nil)
	connect := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(kafkaAddrs...), kgo.DefaultProduceTopic(topic))...)
		require.NoError(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	plain, first, second := connect(), connect(kgo.TransactionalID("first")), connect(kgo.TransactionalID("second"))
	write := func(cl *kgo.Client, value string) {
		require.NoError(t, cl.ProduceSync(callContext(t), kgo.StringRecord(value)).FirstErr())
	}
	begin := func(cl *kgo.Client, value string) {
		require.NoError(t, cl.BeginTransaction())
		write(cl, value)
	}
	end := func(cl *kgo.Client, commit kgo.TransactionEndTry) {
		require.NoError(t, cl.EndTransaction(callContext(t), commit))
	}

	begin(first, "a")
	begin(second, "aborted")
	write(plain, "b")
	c.WaitUploaded(topic, syncTimeout) // the outcomes are in a later segment than the records
	end(first, kgo.TryCommit)
	// More aborted ranges than a replica keeps after their upload, so that reads need the lists in the bucket.
	for range aborts {
		end(second, kgo.TryAbort)
		begin(second, "aborted")
	}
	end(second, kgo.TryAbort)
	begin(second, "c")
	end(second, kgo.TryCommit)
	begin(second, "aborted")
	end(second, kgo.TryAbort)
	begin(second, "open")

	admin := client.NewAdmin(c.Client(client.Config{}))
	programs := map[string]string{"current": harness.Binary(t), latestRelease.commit: latestRelease.binary(t)}
	consume := func(program string, args ...string) (values []string) {
		for _, r := range runConsume(t, program, append(args, topic, "--addr", c.Nodes[0].GRPCAddr)...) {
			values = append(values, r.Value)
		}
		return values
	}
	check := func(phase string, want ...string) {
		for _, n := range c.Nodes {
			waitCommittedValues(t, n, topic, want)
			require.Equal(t, len(want), countHTTPRecords(t, n, topic, "from=end"))
		}
		reader := connect(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		var got []string
		for len(got) < len(want) {
			fetches := reader.PollFetches(callContext(t))
			require.NoError(t, fetches.Err())
			fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		}
		require.Equal(t, want, got)
		for name, program := range programs {
			require.Equal(t, want, consume(program, "--group", name+phase, "--partition", "0"), name)
			g, err := admin.DescribeGroup(callContext(t), name+phase)
			require.NoError(t, err)
			require.Len(t, g.Partitions, 1)
			require.Zero(t, g.Lag(), name)
		}
	}
	check("while-open", "a", "b", "c")

	end(second, kgo.TryCommit)
	begin(second, "aborted")
	end(second, kgo.TryAbort)
	const uncommitted = 4 + aborts + 3
	require.Len(t, consume(programs["current"], "--uncommitted"), uncommitted)
	require.Equal(t, uncommitted, countHTTPRecords(t, c.Nodes[0], topic, "isolation=read_uncommitted"))
	c.WaitUploaded(topic, syncTimeout)
	harness.Eventually(t, syncTimeout, "no replica has the records", func(ctx context.Context) error {
		if age, err := c.Sum(ctx, "streamhouse_shard_log_oldest_record_seconds", nil); err != nil || age > 0 {
			return fmt.Errorf("the ages of the oldest records add up to %v s, error: %w", age, err)
		}
		return nil
	})
	check("from-bucket", "a", "b", "c", "open")
}

// streamValues returns the values of a topic's first partition, as a node streams them.
func streamValues(ctx context.Context, n *harness.Node, topic string) (values []string, err error) {
	stream, err := n.ConsumeStream(ctx, &streamhousev1.ConsumeStreamRequest{Topic: topic})
	for err == nil {
		var res *streamhousev1.ConsumeStreamResponse
		res, err = stream.Recv()
		for _, r := range res.GetRecords() {
			values = append(values, string(r.GetValue()))
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return values, err
}

// countHTTPRecords returns the number of records in one page of a topic.
func countHTTPRecords(t *testing.T, n *harness.Node, topic, query string) int {
	t.Helper()
	req, err := http.NewRequestWithContext(callContext(t), http.MethodGet, n.URL("/api/v1/topics/"+topic+"/records?limit=1000&"+query), nil)
	require.NoError(t, err)
	res, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer func() { _ = res.Body.Close() }()
	require.Equal(t, http.StatusOK, res.StatusCode)
	var page struct{ Records []json.RawMessage }
	require.NoError(t, json.NewDecoder(res.Body).Decode(&page))
	return len(page.Records)
}

// waitCommittedValues waits until a node serves exactly these values from partition 0. It fails on any other value.
func waitCommittedValues(t *testing.T, n *harness.Node, topic string, want []string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, n.ID+" serves the committed records of "+topic, func(ctx context.Context) error {
		got, err := streamValues(ctx, n, topic)
		require.Subset(t, want, got)
		if err == nil && strings.Join(got, " ") != strings.Join(want, " ") {
			err = fmt.Errorf("got %v, want %v", got, want) // a marker may still be in flight
		}
		return err
	})
}
