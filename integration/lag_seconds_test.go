package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Groups of all three protocols stop in the middle of a batch. Their lag in seconds is the age of their next record,
// also after the cluster has restarted and the record is only in the bucket. Repeated scrapes and descriptions cause no
// GETs.
func TestLagInSeconds(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Plaintext: true, Flags: fastUploadFlags(map[string]string{"http-api": "true", "log-retain-age": "2s"})})
	kafkaAddrs := c.ListenKafka()
	c.Start()
	c.CreateTopic("aging", 1, nil)
	const records = 50
	first := time.Now().Add(-2 * time.Hour).Truncate(time.Millisecond)
	timeOf := func(offset int64) time.Time { return first.Add(time.Duration(offset) * time.Minute) }
	batch := batchOf("aging", 0, records)
	for i, r := range batch.GetRecords() {
		r.TimestampMs = new(timeOf(int64(i)).UnixMilli())
	}
	require.NoError(t, produceBatch(batch)(callContext(t), c.Nodes[0]))

	admin := client.NewAdmin(c.Client(client.Config{}))
	terms := func() (sum uint64) {
		status, err := admin.ClusterStatus(callContext(t))
		require.NoError(t, err)
		for _, s := range status.Shards {
			sum += s.Term
		}
		return sum
	}
	firstTerms := terms()
	offsets := map[string]int64{"grpc": 10, "team a/classic": 20, "consumer": 30, "finished": records}
	for _, name := range []string{"grpc", "finished"} {
		require.NoError(t, commit(name, "aging", &streamhousev1.CommittedOffset{Offset: offsets[name]})(callContext(t), c.Nodes[0]))
	}
	_, err := c.Nodes[0].GroupHeartbeat(callContext(t), &streamhousev1.GroupHeartbeatRequest{
		Group: "grpc", MemberId: "m1", ClientId: "app", Sequence: 1, Topics: []string{"aging"}, SessionTimeoutMs: 1000,
	})
	require.NoError(t, err)
	for name, opts := range map[string][]kgo.Opt{"team a/classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
		member, err := kgo.NewClient(append(opts, kgo.SeedBrokers(kafkaAddrs...), kgo.ClientID("app"), kgo.ConsumerGroup(name),
			kgo.ConsumeTopics("aging"), kgo.DisableAutoCommit())...)
		require.NoError(t, err)
		t.Cleanup(member.Close)
		fetches := member.PollRecords(callContext(t), int(offsets[name]))
		require.Len(t, fetches.Records(), int(offsets[name]), fetches.Errors())
		require.NoError(t, member.CommitRecords(callContext(t), fetches.Records()...))
		member.Close()
	}
	for name, cause := range map[string]string{
		"grpc": "Member app sent no heartbeat within its session timeout of 1s.", "team a/classic": "Member app left", "consumer": "Member app left",
	} {
		requireStalledGroup(t, c, name, cause, func() bool { return terms() != firstTerms })
	}

	checkAges := func(ctx context.Context) error {
		for name, offset := range offsets {
			from := time.Since(timeOf(offset)).Seconds()
			ages, err := reportedAges(ctx, c, admin, name)
			if err != nil {
				return err
			}
			to := time.Since(timeOf(offset)).Seconds()
			if offset == records {
				from, to = 0, 0
			}
			for source, age := range ages {
				if age < from-0.002 || age > to+0.002 {
					return fmt.Errorf("group %s: %s reports %.3f s, want %.3f to %.3f", name, source, age, from, to)
				}
			}
		}
		return nil
	}
	harness.Eventually(t, syncTimeout, "the ages are exact", checkAges)

	c.WaitUploaded("aging", syncTimeout)
	harness.Eventually(t, syncTimeout, "no replica has the records", func(ctx context.Context) error {
		if age, err := c.Sum(ctx, "streamhouse_shard_log_oldest_record_seconds", nil); err != nil || age > 0 {
			return fmt.Errorf("the ages of the oldest records add up to %v s, error: %w", age, err)
		}
		return nil
	})
	objects := fmt.Sprintf("/%d/", c.Topic("aging").GetPartitions()[0].GetShard())
	c.KillAll()
	before := c.Proxy.Count(http.MethodGet, objects)
	c.Start()
	harness.Eventually(t, syncTimeout, "the ages are exact after the restart", checkAges)
	gets := c.Proxy.Count(http.MethodGet, objects)
	require.Greater(t, gets, before, "the records must have come from the bucket")

	const rounds = 10
	for range rounds {
		harness.Eventually(t, syncTimeout, "the ages keep growing", checkAges)
	}
	// The controller may still move a coordinator after the restart, and the new one reads the index and the batch again.
	require.Less(t, c.Proxy.Count(http.MethodGet, objects)-gets, rounds)
	t.Logf("%d GETs after the restart, and %d in %d more rounds", gets-before, c.Proxy.Count(http.MethodGet, objects)-gets, rounds)
	for _, name := range []string{"streamhouse_cache_hits_total", "streamhouse_cache_misses_total", "streamhouse_consumer_records_total"} {
		require.Zero(t, c.MustSum(name, nil), name)
	}
}

// reportedAges returns a group's lag in seconds as DescribeGroup and /metrics report it.
func reportedAges(ctx context.Context, c *harness.Cluster, admin *client.Admin, name string) (map[string]float64, error) {
	g, err := admin.DescribeGroup(ctx, name)
	if err != nil {
		return nil, err
	}
	described, known := g.LagTime()
	if !known {
		return nil, fmt.Errorf("the age of group %s is unknown", name)
	}
	m, err := c.Node(g.Coordinator).Metrics(ctx)
	if err != nil {
		return nil, err
	}
	series := m.Select("streamhouse_consumer_lag_seconds", harness.Labels{"consumer_group": name, "topic": "aging", "partition": "0"})
	if len(series) != 1 {
		return nil, fmt.Errorf("group %s has %d series", name, len(series))
	}
	return map[string]float64{"describe": described.Seconds(), "/metrics": series[0].GetGauge().GetValue()}, nil
}

// requireStalledGroup waits until the HTTP API of every node reports that a group's only member has joined and then
// stopped for the given cause. A new coordinator starts a new history, so the causes may be missing if leadersMoved.
func requireStalledGroup(t *testing.T, c *harness.Cluster, name, cause string, leadersMoved func() bool) {
	t.Helper()
	for _, n := range c.Nodes {
		var g struct {
			State, Outlook string
			Rebalances     []struct {
				Cause      string
				DurationMs *int64 `json:"duration_ms"`
			}
		}
		harness.Eventually(t, syncTimeout, "group "+name+" is stalled", func(ctx context.Context) error {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, n.URL("/api/v1/groups/"+url.PathEscape(name)), http.NoBody)
			require.NoError(t, err)
			res, err := harness.HTTP().Do(req)
			if err != nil {
				return err
			}
			defer func() { _ = res.Body.Close() }()
			if err := json.NewDecoder(res.Body).Decode(&g); err != nil || g.State != "empty" || g.Outlook != "stalled" {
				return fmt.Errorf("%s responds %s with %+v, error: %w", n.ID, res.Status, g, err)
			}
			return nil
		})
		if len(g.Rebalances) < 2 && leadersMoved() {
			continue
		}
		require.GreaterOrEqual(t, len(g.Rebalances), 2)
		require.Contains(t, g.Rebalances[0].Cause, cause)
		require.NotNil(t, g.Rebalances[0].DurationMs)
		require.Contains(t, g.Rebalances[1].Cause, "Member app joined")
		t.Logf("%s: %s %s", n.ID, g.Rebalances[1].Cause, g.Rebalances[0].Cause)
	}
}
