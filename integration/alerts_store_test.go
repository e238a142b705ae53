//go:build root

package integration_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// startStoreCluster starts the cluster for the object store and consumer group scenarios.
func startStoreCluster(t *testing.T) *alertEnv {
	t.Helper()
	return &alertEnv{c: harness.StartCluster(t, harness.Options{Flags: stableLeaderFlags(map[string]string{
		"upload-interval": "200ms", "log-retain-bytes": "0", "log-max-bytes": "24MiB",
		"checkpoint-bytes": "23MiB", // per shard; delays truncation until the log is full enough for the alert
	})})}
}

// requireNoAlertsUnderLoad checks that no alert fires while clients produce and consume.
func requireNoAlertsUnderLoad(t *testing.T, env *alertEnv) {
	t.Helper()
	env.c.CreateTopic("load", 3, nil)
	ledger := harness.NewLedger("load")
	load := env.c.StartProducer(ledger, harness.ProducerConfig{Name: "load", Partitions: 3, Interval: 50 * time.Millisecond})
	stopReads := repeatInBackground(t, 50*time.Millisecond, func(ctx context.Context) {
		for p := range int32(3) {
			_, _ = env.c.Nodes[1].Consume(ctx, &streamhousev1.ConsumeRequest{Topic: "load", Partition: p, Group: "load", MaxRecords: 1})
		}
	})
	ledger.WaitAcked(t, 100, syncTimeout)
	env.requireNoAlerts(t, 20*time.Second, "in a healthy cluster under load")
	stopReads()
	load.Stop(t)
}

// droppedMetadataBackups makes the object store drop the uploads of metadata backups. It then creates a topic, so that
// a backup is due.
func droppedMetadataBackups(t *testing.T, env *alertEnv) func() {
	t.Helper()
	removeFault := env.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: "/metadata/", Drop: true})
	env.c.CreateTopic("unsaved", 1, nil)
	return removeFault
}

// deadConsumer simulates a consumer group that commits once and then stops consuming.
func deadConsumer(t *testing.T, env *alertEnv) func() {
	t.Helper()
	const records = 1200
	env.c.CreateTopic("lagging", 1, nil)
	commitAt := func(offset int64) {
		require.NoError(t, commit("billing", "lagging", &streamhousev1.CommittedOffset{Offset: offset})(callContext(t), env.c.Nodes[0]))
	}
	commitAt(0)
	batch := batchOf("lagging", 0, records)
	batch.Records[0].TimestampMs = new(time.Now().Add(-time.Hour).UnixMilli()) // alertSpeedup does not scale thresholds
	require.NoError(t, produceBatch(batch)(callContext(t), env.c.Nodes[0]))
	return func() { commitAt(records) }
}

// flappingMember repeatedly joins and leaves a consumer group, like a consumer that crashes on a bad record. A
// committed offset keeps the empty group from being deleted.
func flappingMember(t *testing.T, env *alertEnv) func() {
	t.Helper()
	n := env.c.Nodes[0]
	env.c.CreateTopic("poison", 1, nil)
	require.NoError(t, commit("restless", "poison", &streamhousev1.CommittedOffset{})(callContext(t), n))
	members := 0
	return repeatInBackground(t, 50*time.Millisecond, func(ctx context.Context) {
		members++
		id := fmt.Sprintf("member-%d", members)
		joined, err := n.GroupHeartbeat(ctx, &streamhousev1.GroupHeartbeatRequest{
			Group: "restless", MemberId: id, Sequence: 1, Topics: []string{"poison"}, SessionTimeoutMs: 1000,
		})
		if err == nil {
			_, _ = n.LeaveGroup(ctx, &streamhousev1.LeaveGroupRequest{Group: "restless", MemberId: id, MemberEpoch: joined.GetMemberEpoch()})
		}
	})
}

// shardKeyPart returns the part of an object key that identifies the shard of a single-partition topic.
func shardKeyPart(c *harness.Cluster, topic string) string {
	return fmt.Sprintf("/%d/", c.Topic(topic).GetPartitions()[0].GetShard())
}

const (
	// nearlyFull is the fraction of the log size limit at which LogFilling is sure to fire.
	nearlyFull = 0.82
	// maxTruncationBacklog is the largest upload backlog at which a replica still truncates its log.
	maxTruncationBacklog = 64 << 20
)

// droppedShardUploads makes the object store drop the uploads of one shard. It then writes to that shard until no node
// can truncate its log and at least one log is nearly full. Each node last truncated at a different record, so the
// leader's log may fill up before the others.
func droppedShardUploads(t *testing.T, env *alertEnv) func() {
	t.Helper()
	env.c.CreateTopic("filling", 1, nil)
	removeFault := env.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: shardKeyPart(env.c, "filling"), Drop: true})
	value := strings.Repeat("f", 2<<20)
	var fullSince time.Time
	harness.Eventually(t, alertTimeout, "a log stays nearly full", func(ctx context.Context) error {
		fullest, minBacklog := 0.0, math.Inf(1)
		for _, n := range env.c.Nodes {
			m, err := n.Metrics(ctx)
			if err != nil {
				return err
			}
			ratio := m.Sum("streamhouse_shard_log_bytes", nil) / m.Sum("streamhouse_log_limit_bytes", nil)
			fullest, minBacklog = max(fullest, ratio), min(minBacklog, m.Sum("streamhouse_shard_upload_backlog_bytes", nil))
		}
		if fullest >= nearlyFull && minBacklog > maxTruncationBacklog {
			if fullSince.IsZero() {
				fullSince = time.Now()
			}
			if time.Since(fullSince) > 3*time.Second { // any shard checkpoint that was in progress has finished
				return nil
			}
			return errors.New("a shard checkpoint may still truncate the log")
		}
		fullSince = time.Time{}
		if _, err := produce(ctx, env.c.Nodes[0], "filling", 0, value, 0); err != nil {
			return err
		}
		return fmt.Errorf("the fullest log is at %.2f of its limit, and the backlog is %.0f bytes", fullest, minBacklog)
	})
	return removeFault
}

// startLatencyCluster starts a node for slowStore. That scenario cannot share the store cluster, whose logs may fill up
// completely. A node with a full log rejects writes to all shards immediately, so no write or upload would be slow.
func startLatencyCluster(t *testing.T) *alertEnv {
	t.Helper()
	flags := fastUploadFlags(map[string]string{"upload-interval": "200ms"})
	return &alertEnv{c: harness.StartCluster(t, harness.Options{Nodes: 1, Flags: flags})}
}

// slowStore delays every PUT beyond the thresholds of both latency alerts, while producers write with acks=durable.
func slowStore(t *testing.T, env *alertEnv) func() {
	t.Helper()
	env.c.CreateTopic("durable", 3, nil)
	heal := env.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Delay: 8500 * time.Millisecond})
	ends := []func(){heal}
	for p := range int32(3) {
		// Stagger the writes to the partitions. If all uploads finished together, the gaps between the completions
		// would be longer than the alert rule's window.
		interval := time.Duration(1+25*p) * 100 * time.Millisecond
		ends = append(ends, repeatInBackground(t, interval, func(ctx context.Context) {
			_, _ = produce(ctx, env.c.Nodes[0], "durable", p, "v", streamhousev1.Acks_ACKS_DURABLE)
		}))
	}
	return func() {
		for _, end := range ends {
			end()
		}
	}
}

// startExpiryCluster starts a node whose records expire quickly. The store cluster cannot have that setting, because
// its logs must fill up.
func startExpiryCluster(t *testing.T) *alertEnv {
	t.Helper()
	flags := fastUploadFlags(map[string]string{"shards": "1", "log-retain-age": "2s"})
	return &alertEnv{c: harness.StartCluster(t, harness.Options{Nodes: 1, Flags: flags})}
}

// recordNotUploaded writes a record that the node must keep, because the object store drops its upload.
func recordNotUploaded(t *testing.T, env *alertEnv) func() {
	t.Helper()
	env.c.CreateTopic("overdue", 1, nil)
	removeFault := env.c.Proxy.Inject(harness.ProxyFault{Methods: []string{http.MethodPut}, Key: shardKeyPart(env.c, "overdue"), Drop: true})
	env.c.ProduceN(harness.NewLedger("overdue"), harness.ProducerConfig{Name: "overdue", Partitions: 1}, 1)
	return removeFault
}
