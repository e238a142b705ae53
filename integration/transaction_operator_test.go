package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafkatxn"
)

// With more nodes than replicas, one shard can lose its quorum while another keeps it.
const operatorNodes, operatorShards = 4, 3

// operatorTest is a cluster with a Kafka listener, and a Prometheus server that scrapes it.
type operatorTest struct {
	c          *harness.Cluster
	kafka      []string
	admin      *client.Admin
	prometheus *harness.Prometheus
}

func TestOperatorFindsAndAbortsTransactions(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: operatorNodes, Plaintext: true, Flags: stableLeaderFlags(map[string]string{
		"shards": fmt.Sprint(operatorShards), "http-api": "true", "metrics-topics": "orders",
	})})
	o := &operatorTest{c: c, kafka: c.ListenKafka()}
	c.Start()
	c.WaitInSync(syncTimeout)
	o.admin = client.NewAdmin(c.Client(client.Config{}))
	o.prometheus = harness.StartPrometheus(t, c, harness.PrometheusOptions{ScrapeInterval: 500 * time.Millisecond})
	c.CreateTopic("orders", operatorShards, nil)
	c.CreateTopic("unlisted", 1, nil)
	o.prometheus.WaitValue(scrapeTimeout, "count(streamhouse_transactions_total == 0)", 6*operatorNodes)
	o.prometheus.WaitValue(scrapeTimeout, "count(streamhouse_transaction_oldest_open_seconds == 0)", 2*operatorNodes)
	o.prometheus.WaitValue(scrapeTimeout, "count(streamhouse_transaction_limit_usage_ratio == 0)", 4*operatorShards)

	_ = t.Run("the commands name the transaction that blocks readers", o.testCommands) &&
		t.Run("the metrics are exact", o.testMetrics) &&
		t.Run("an unavailable shard is reported", o.testUnavailableShard)
}

// cli runs a command that must succeed, and returns its output.
func (o *operatorTest) cli(t *testing.T, n *harness.Node, args ...string) string {
	t.Helper()
	stdout, stderr, code := runCLI(callContext(t), t, n, args...)
	require.Zero(t, code, stderr)
	return stdout
}

// waitFinished waits until no transaction is unfinished.
func (o *operatorTest) waitFinished(t *testing.T) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "all transactions are finished", func(ctx context.Context) error {
		list, err := o.admin.ListTransactions(ctx, client.TransactionFilter{})
		if err == nil && len(list.Transactions)+len(list.UnavailableShards) > 0 {
			err = fmt.Errorf("got %+v", list)
		}
		return err
	})
}

// waitCondition waits until the condition of an alert, with lower thresholds, is met or is not met.
func (o *operatorTest) waitCondition(t *testing.T, name string, results float64) {
	t.Helper()
	lower := strings.NewReplacer("[1m]", "[2s]", "> 60", "> 1", "> 0.8", "> 0", "> 3", "> 0")
	o.prometheus.WaitValue(scrapeTimeout, "count(count("+lower.Replace(readAlerts(t)[name].Expr)+")) or vector(0)", results)
}

func (o *operatorTest) testCommands(t *testing.T) {
	const stuck, newer = "team/ü\x1b[2J", "newer"
	n := o.c.Nodes[0]
	require.NotContains(t, o.cli(t, n, "topic", "describe", "orders"), "BLOCKED BY")
	_, err := produce(callContext(t), n, "orders", 1, "plain", 0)
	require.NoError(t, err)
	producer := kafkatxn.Open(t, o.kafka, stuck, "orders", []int32{0, 1})
	second := kafkatxn.Open(t, o.kafka, newer, "orders", []int32{1, 2})

	for _, n := range o.c.Nodes {
		require.Regexp(t, `\nnewer +open +\S+ +30m +2 +n\d +orders 2\nteam/ü\\u001b\[2J +open +\S+ +30m +2 +n\d +orders 0-1\n$`, o.cli(t, n, "txn", "list"))
	}
	require.Regexp(t, `BLOCKED BY.*\n0 +0 +team/\S+ +open +\S+\n1 +1 +team/\S+ +open +\S+\n2 +0 +newer +open`, o.cli(t, n, "topic", "describe", "orders"))
	require.Regexp(t, `VISIBLE END\n.*\n1 +\d +\S+ +\S+ +0 +3 .* 1\n`, o.cli(t, n, "topic", "describe", "orders"))
	require.Regexp(t, `"high_watermark": 1,[^}]*"log_end_offset": 3`, o.cli(t, n, "topic", "describe", "orders", "-o", "json"))
	require.Regexp(t, `^20`, sendRoute(t, n, nil, `PUT /groups/audit/offsets/orders {"offsets":[{"partition":1,"offset":"2"}]}`))
	waitOutput(t, n, `DATA END\norders +1 +2 +3 +0 .* 1\n`, "group", "describe", "audit")
	require.Regexp(t, `(?s)^Transactional id newer is open.*\norders +1 +open +2 +no\norders +2 +open +0 +yes\n$`, o.cli(t, n, "txn", "describe", newer))
	require.NotContains(t, o.cli(t, n, "txn", "describe", stuck), "\x1b")
	require.Empty(t, o.cli(t, n, "txn", "list", "-o", "value", "--topic", "unlisted"))
	require.Empty(t, o.cli(t, n, "txn", "list", "-o", "value", "--older-than", "20m"))
	var described struct {
		ID             string
		TimeoutSeconds float64 `json:"timeout_seconds"`
	}
	require.NoError(t, json.Unmarshal([]byte(o.cli(t, n, "txn", "describe", stuck, "-o", "json")), &described))
	require.Equal(t, stuck, described.ID)
	require.InDelta(t, 1800, described.TimeoutSeconds, 0)
	require.Regexp(t, `^200 .*"state":"open".*"actions":\["abort"\]`, sendRoute(t, n, nil, "GET /transactions/describe?id="+url.QueryEscape(stuck)))
	require.Regexp(t, `^4\d\d .*another producer`, sendRoute(t, n, nil, `POST /transactions/abort {"id":"newer","producer_id":"987654321"}`))

	o.prometheus.WaitValue(scrapeTimeout, "sum(streamhouse_transactions_open)", 2)
	o.prometheus.WaitValue(scrapeTimeout, `count(streamhouse_transaction_oldest_open_seconds{topic="orders"} > 0) > bool 0`, 1)
	o.prometheus.WaitValue(scrapeTimeout, `round(100000 * sum(streamhouse_transaction_limit_usage_ratio{limit="open_parts"}))`, 4)
	o.prometheus.WaitValue(scrapeTimeout, "max(streamhouse_transaction_overdue_seconds)", 0)

	export, complaint, code := runCLI(callContext(t), t, n, "consume", "orders", "--export", "--timeout", "12s")
	require.Equal(t, 1, code, complaint)
	require.Contains(t, complaint, "the records after the open transaction of ")
	require.NotContains(t, export, `"more":false`)

	_, preview, code := runCLI(callContext(t), t, n, "txn", "abort", stuck)
	require.Equal(t, 2, code)
	require.Regexp(t, `(?s)is open, .* it writes to orders .*--yes`, preview)
	o.cli(t, n, "txn", "abort", stuck, "--yes")
	o.cli(t, n, "txn", "abort", stuck, "--yes") // a repeat succeeds, and is not counted
	waitOutput(t, n, `BLOCKED BY.*\n1 +2 +newer .*\n2 +0 +newer .*\n(\n|$)`, "topic", "describe", "orders")
	require.Error(t, producer.EndTransaction(callContext(t), kgo.TryCommit), "the producer is fenced")
	require.Equal(t, 1, strings.Count(o.cli(t, n, "cluster", "events"), "An operator aborted the transaction"))

	require.NoError(t, second.EndTransaction(callContext(t), kgo.TryCommit))
	require.ErrorIs(t, o.admin.AbortTransaction(callContext(t), newer), client.ErrInvalidTransactionState)
	require.ErrorIs(t, o.admin.AbortTransaction(callContext(t), "missing"), client.ErrTransactionNotFound)
	_, err = o.admin.DescribeTransaction(callContext(t), "missing")
	require.ErrorIs(t, err, client.ErrTransactionNotFound)
	o.waitFinished(t)
	require.Contains(t, o.cli(t, n, "consume", "orders", "--export"), `"more":false`)
	require.Regexp(t, `\nnewer +committed .*\nteam/\S+ +aborted `, o.cli(t, n, "txn", "list", "--all"))
	require.NotContains(t, o.cli(t, n, "topic", "describe", "orders"), "BLOCKED BY")
}

// testMetrics adds to the commit and the abort of testCommands.
func (o *operatorTest) testMetrics(t *testing.T) {
	all := []int32{0, 1, 2}
	require.NoError(t, kafkatxn.Open(t, o.kafka, "aborted", "orders", all).EndTransaction(callContext(t), kgo.TryAbort))
	kafkatxn.Open(t, o.kafka, "restarted", "orders", all)
	restarted := kafkatxn.Open(t, o.kafka, "restarted", "unlisted", []int32{0})
	o.prometheus.WaitValue(scrapeTimeout, `count(streamhouse_transaction_oldest_open_seconds{topic="(other)"} > 0)`, 1)
	require.NoError(t, restarted.EndTransaction(callContext(t), kgo.TryCommit))
	abandoned, err := kgo.NewClient(kgo.SeedBrokers(o.kafka...), kgo.TransactionalID("abandoned"), kgo.TransactionTimeout(time.Second))
	require.NoError(t, err)
	defer abandoned.Close()
	require.NoError(t, abandoned.BeginTransaction())
	_ = abandoned.ProduceSync(callContext(t), &kgo.Record{Topic: "orders"}) // on a slow machine, the timeout overtakes the write
	o.waitFinished(t)

	for _, e := range slices.Concat(
		expectSums("streamhouse_transactions_total", map[string]float64{
			`outcome="committed"`: 2, `outcome="aborted"`: 1, `outcome="fenced"`: 1, `outcome="timed_out"`: 1, `outcome="operator"`: 1,
		}),
		[]expectation{
			{query: "sum(streamhouse_transaction_commit_seconds_count)", want: 2},
			{query: "sum(streamhouse_transactions_open)"},
			{query: "sum(streamhouse_transaction_orphans_total)"},
			{query: "sum(streamhouse_transaction_ids_evicted_total)"},
			{query: "max(streamhouse_transaction_oldest_open_seconds)"},
			{query: "max(streamhouse_transaction_undelivered_seconds)"},
			{query: `round(100000 * sum(streamhouse_transaction_limit_usage_ratio{limit="ids"}))`, want: 5},
			{query: `sum(streamhouse_transaction_limit_usage_ratio{limit!="ids"})`},
		},
	) {
		o.prometheus.WaitValue(scrapeTimeout, e.query, e.want)
	}
	o.waitCondition(t, "TransactionTimeoutsHigh", 1)
	o.waitCondition(t, "TransactionLimitNear", 1)
	require.Contains(t, o.cli(t, o.c.Nodes[0], "cluster", "events"), `"abandoned" exceeded its timeout`)
}

// idInShard returns a transactional id that a shard coordinates.
func idInShard(prefix string, shard uint32) string {
	for i := 0; ; i++ {
		id, h := fmt.Sprint(prefix, i), fnv.New32a()
		if _, _ = h.Write([]byte(id)); h.Sum32()%fsm.GroupSlots%operatorShards == shard {
			return id
		}
	}
}

func (o *operatorTest) testUnavailableShard(t *testing.T) {
	topic, err := o.admin.DescribeTopic(callContext(t), "orders")
	require.NoError(t, err)
	lost := topic.Partitions[0]
	i := slices.IndexFunc(topic.Partitions, func(p client.Partition) bool {
		return slices.ContainsFunc(p.Replicas, func(node string) bool { return !slices.Contains(lost.Replicas, node) })
	})
	require.GreaterOrEqual(t, i, 0, "all shards are on the same nodes")
	kept := topic.Partitions[i]
	survivor := o.c.Node(kept.Leader)
	victims := []*harness.Node{
		o.c.Node(lost.Replicas[slices.IndexFunc(lost.Replicas, func(node string) bool { return !slices.Contains(kept.Replicas, node) })]),
		o.c.Node(lost.Replicas[slices.IndexFunc(lost.Replicas, func(node string) bool { return slices.Contains(kept.Replicas, node) && node != kept.Leader })]),
	}
	undelivered, uncoordinated := idInShard("a-", kept.Shard), idInShard("b-", lost.Shard)
	kafkatxn.Open(t, o.kafka, undelivered, "orders", []int32{lost.Number})
	kafkatxn.Open(t, o.kafka, uncoordinated, "orders", []int32{kept.Number})

	for _, n := range victims {
		n.Kill()
	}
	o.cli(t, survivor, "txn", "abort", undelivered, "--yes")
	waitOutput(t, survivor, fmt.Sprintf(`\na-\d+ +aborting .*\nb-\d+ +unknown .* orders %d\n$`, kept.Number), "txn", "list")
	_, stderr, code := runCLI(callContext(t), t, survivor, "txn", "list")
	require.Equal(t, 1, code)
	require.Regexp(t, `the result is incomplete: shards? \S+ did not respond`, stderr)
	o.waitCondition(t, "TransactionMarkersUndelivered", 1)
	o.waitCondition(t, "TransactionOverdue", 1)

	for _, n := range victims {
		n.Start()
	}
	o.waitCondition(t, "TransactionMarkersUndelivered", 0)
	o.waitCondition(t, "TransactionOverdue", 0)
	o.cli(t, survivor, "txn", "abort", uncoordinated, "--yes")
	o.waitFinished(t)
}

// A transactional id is visible only to users who may describe it, and any one of three permissions allows an abort.
func TestTransactionPermissionsOfOperators(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Enforce: true, Flags: fastUploadFlags(map[string]string{"http-api": "true"})})
	kafka, n := c.ListenKafka(), c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	admin := client.NewAdmin(c.Client(client.Config{}))
	c.CreateTopic("hidden-topic", 1, nil)
	const generated = "streamhouse.group/readers/1"
	for _, id := range []string{"hidden-id", "seen", "written", generated} {
		kafkatxn.Open(t, kafka, id, "hidden-topic", []int32{0}, kgo.DialTLSConfig(harness.ClientTLS()))
	}
	require.NoError(t, admin.AddACLs(callContext(t),
		allowACL("alice", "describe", "transactional-id", "seen"), allowACL("alice", "write", "transactional-id", "written"),
		allowACL("alice", "read", "group", "readers"), allowACL("alice", "describe", "cluster", ""), allowACL("bob", "alter", "cluster", "")))
	as := func(user, request string) string { return sendRoute(t, n, harness.TLSOfUser(user), request) }
	abort := func(user, id string) string { return as(user, `POST /transactions/abort {"id":"`+id+`"}`) }

	list := as("alice", "GET /transactions")
	require.Regexp(t, `^200 .*"seen".*"`+generated+`".*"written"`, list)
	require.NotContains(t, list, "hidden")
	require.Regexp(t, `^403 `, as("alice", "GET /transactions?topic=hidden-topic"))
	require.Regexp(t, `^403 `, as("alice", "GET /transactions/describe?id=hidden-id"))
	require.Regexp(t, `^200 .*"actions":\[\]`, as("alice", "GET /transactions/describe?id=seen"))
	require.Regexp(t, `^200 .*"actions":\["abort"\]`, as("alice", "GET /transactions/describe?id="+generated))

	require.Regexp(t, `^403 `, abort("alice", "seen"))
	require.Regexp(t, `^204 `, abort("alice", "written"))
	require.Regexp(t, `^204 `, abort("alice", generated))
	require.Regexp(t, `^204 `, abort("bob", "hidden-id"))
	events := as("alice", "GET /cluster/events")
	require.Contains(t, events, "written")
	require.NotContains(t, events, "hidden-id")
	require.Contains(t, sendRoute(t, n, harness.ClientTLS(), "GET /cluster/events"), "hidden-id")
}
