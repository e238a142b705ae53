package matrix_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/harness"
)

const recordsPerTransaction = 10

// transactor runs the transact command, which doc.go describes.
type transactor func(t *testing.T, bootstrap, topic string, count int, steps ...string) output

// transactionalClient is a client release whose transactions are tested.
type transactionalClient struct {
	name string
	run  transactor
	// retriesEndTxn is set for the clients that run the scenario with a delayed EndTxn request. Of these, the clients
	// with oldProtocol depend on the connection rule.
	retriesEndTxn, oldProtocol bool
	// noOffsets is set if the client sends only the offsets of records that it has consumed.
	noOffsets bool
}

// installedTransactor installs a release from the matrix.
func installedTransactor(t *testing.T, name, version string) transactor {
	t.Helper()
	c := clients[slices.IndexFunc(clients, func(c client) bool { return c.name == name })]
	i := slices.IndexFunc(c.releases, func(r release) bool { return r.version == version })
	require.NotEqual(t, -1, i, "the matrix lacks %s %s", name, version)
	d := c.install(t, c.releases[i])
	return func(t *testing.T, bootstrap, topic string, count int, steps ...string) output {
		t.Helper()
		return d.run(t, "transact", bootstrap, topic, count, steps...)
	}
}

// Clients of both versions of the transaction protocol commit, abort, send offsets and fence each other. A delayed
// EndTxn request does not end their next transaction, but it does in the old protocol without the connection rule.
func TestTransactions(t *testing.T) {
	all := []transactionalClient{
		{name: "Java-3.9.1", run: installedTransactor(t, "Java", "3.9.1"), retriesEndTxn: true, oldProtocol: true},
		{name: "Java-4.4.0", run: installedTransactor(t, "Java", "4.4.0"), retriesEndTxn: true},
		{name: "librdkafka", run: installedTransactor(t, "librdkafka", "2.16.2"), retriesEndTxn: true, oldProtocol: true},
		{name: "kafka-python", run: installedTransactor(t, "kafka-python", "3.0.13")},
		{name: "KafkaJS", run: installedTransactor(t, "KafkaJS", "2.2.4")},
		{name: "sarama", run: inProcess(saramaClient{}), retriesEndTxn: true, oldProtocol: true},
		{name: "franz-go-v1", run: inProcess(franzOldProtocol), retriesEndTxn: true, oldProtocol: true, noOffsets: true},
		{name: "franz-go-v2", run: inProcess(franzClient{}), retriesEndTxn: true, noOffsets: true},
	}
	c := startDelayingCluster(t, harness.Options{})
	withoutRule := startDelayingCluster(t, harness.Options{Nodes: 1, Flags: map[string]string{"transaction-connection-rule": "false"}})
	for _, cl := range all {
		t.Run(cl.name, func(t *testing.T) {
			t.Parallel()
			t.Run("commit-abort-fence", func(t *testing.T) {
				tp := c.createTopic(t, cl.name, 4)
				out := cl.run(t, c.direct, tp.name, 2*recordsPerTransaction, "commit:A", "abort:B", "fence:C", "commit:D")
				require.Equal(t, []string{"A", "B", "D"}, out.acked, "failures: %v", out.failed)
				require.Regexp(t, `(?i)fenced|old epoch|newer producer`, out.failed["C"])
				requireCommitted(t, tp, out, "A", "D")
				cl.requireOffsets(t, tp, map[int32]int64{0: 1, 3: 1})
			})
			if cl.retriesEndTxn {
				t.Run("delayed-EndTxn", func(t *testing.T) {
					tp, out := c.runDelayed(t, cl)
					require.Equal(t, []string{"A", "B", "C"}, out.acked, "failures: %v", out.failed)
					requireCommitted(t, tp, out, "A", "C")
					cl.requireOffsets(t, tp, map[int32]int64{0: 1, 2: 1})
				})
			}
			if cl.oldProtocol {
				t.Run("delayed-EndTxn-without-rule", func(t *testing.T) {
					tp, out := withoutRule.runDelayed(t, cl)
					require.Contains(t, out.failed, "B", "the abort must fail, because the delayed request has committed B")
					requireCommitted(t, tp, out, "A", "B")
				})
			}
		})
	}
	for name, franz := range map[string]franzClient{"franz-go-v1-group": franzOldProtocol, "franz-go-v2-group": {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			franz.checkGroupTransactions(t, c.createTopic(t, name+"-input", 1), c.createTopic(t, name+"-output", 3))
		})
	}
}

// delayingCluster is a cluster whose nodes have a direct listener, and one that advertises a delayingProxy.
type delayingCluster struct {
	*cluster
	delayed string
	delays  *delayingProxy
}

func startDelayingCluster(t *testing.T, opts harness.Options) delayingCluster {
	t.Helper()
	opts.Plaintext = true
	c := delayingCluster{cluster: &cluster{nodes: harness.NewCluster(t, opts)}, delays: newDelayingProxy()}
	for _, n := range c.nodes.Nodes {
		proxied := harness.FreeAddr(t)
		c.direct, c.delayed = harness.FreeAddr(t), listen(t, proxied, c.delays.forward)
		n.SetFlag("kafka-addr", "direct="+c.direct+",delayed="+proxied)
		n.SetFlag("kafka-advertise", "delayed="+c.delayed)
	}
	c.nodes.Start()
	c.nodes.WaitInSync(timeout)
	var err error
	c.admin, err = kgo.NewClient(kgo.SeedBrokers(c.direct), kgo.MetadataMinAge(100*time.Millisecond))
	require.NoError(t, err)
	t.Cleanup(c.admin.Close)
	return c
}

// runDelayed lets a client commit A, abort B and commit C, while the first request to commit A arrives during B.
func (c delayingCluster) runDelayed(t *testing.T, cl transactionalClient) (topic, output) {
	t.Helper()
	tp := c.createTopic(t, cl.name+"-delayed", 3)
	out := cl.run(t, c.delayed, tp.name, 2*recordsPerTransaction, "commit:A", "abort:B", "commit:C")
	require.True(t, c.delays.delivered(tp.name), "no delayed request was delivered; failures: %v", out.failed)
	return tp, out
}

// requireCommitted checks that the records of exactly the named transactions are committed, and that the client has read
// them.
func requireCommitted(t *testing.T, tp topic, out output, names ...string) {
	t.Helper()
	stored := tp.readCommitted(t)
	require.ElementsMatch(t, keys(recordsPerTransaction, names...), keysOf(stored), "committed keys")
	require.Equal(t, sortedByPartition(stored), sortedByPartition(out.records), "records that the client has read")
}

// requireOffsets checks the offsets that the client's transactions have committed, if it sends any.
func (cl transactionalClient) requireOffsets(t *testing.T, tp topic, want map[int32]int64) {
	t.Helper()
	if !cl.noOffsets {
		require.Equal(t, want, tp.committed(t, tp.name), "committed offsets")
	}
}

// readCommitted waits until the topic has no open transaction, and returns all its committed records.
func (tp topic) readCommitted(t *testing.T) []record {
	t.Helper()
	var ends map[int32]int64
	harness.Eventually(t, timeout, "all transactions in "+tp.name+" end", func(ctx context.Context) error {
		stable, _, err := tp.listEnds(ctx, readCommitted)
		if err != nil {
			return err
		}
		if ends, _, err = tp.endOffsets(ctx); err == nil && !maps.Equal(stable, ends) {
			return fmt.Errorf("the last stable offsets are %v, but the ends are %v", stable, ends)
		}
		return err
	})
	// The last record of each partition is a marker, so the markers show when the reader has reached the end.
	consumer, err := kgo.NewClient(kgo.SeedBrokers(tp.direct), kgo.ConsumeTopics(tp.name), kgo.FetchMaxWait(100*time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	require.NoError(t, err)
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	var records []record
	for len(ends) > 0 {
		fetches := consumer.PollFetches(ctx)
		require.NoError(t, fetches.Err(), "ends not reached: %v", ends)
		for _, r := range fetches.Records() {
			if !r.Attrs.IsControl() {
				records = append(records, recordOf(r))
			}
			if r.Offset+1 >= ends[r.Partition] {
				delete(ends, r.Partition)
			}
		}
	}
	return records
}

func recordOf(r *kgo.Record) record {
	return record{partition: r.Partition, offset: r.Offset, key: string(r.Key), value: string(r.Value)}
}

func keysOf(records []record) []string {
	var out []string
	for _, r := range records {
		out = append(out, r.key)
	}
	return out
}
