package integration_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// killInterval is the time between two kills.
const killInterval = 5 * time.Second

// Every five seconds, one node or the whole cluster is killed. Meanwhile, idempotent producers keep several batches in
// flight and a consumer group reads and commits. No record may be lost, duplicated or reordered.
func TestKillEveryFiveSeconds(t *testing.T) {
	t.Parallel()
	duration, minRecords := time.Minute, int64(15_000)
	if harness.Nightly() {
		duration, minRecords = 5*time.Minute, 100_000
	}
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	m := watchMemory(t, c)
	l := startLoad(t, c, loadConfig{partitions: 6, interval: 8 * time.Millisecond})
	victims := [][]*harness.Node{{c.Nodes[0]}, {c.Nodes[1]}, {c.Nodes[2]}, c.Nodes}
	kills := 0
	tick := time.NewTicker(killInterval)
	defer tick.Stop()
	// The rate depends on the machine and on the other tests, so the kills continue until there are enough records.
	start := time.Now()
	for ; time.Since(start) < duration || l.totalAcked() < minRecords && time.Since(start) < 3*duration; kills++ {
		<-tick.C
		fault := &harness.Kill{Nodes: victims[kills%len(victims)]}
		require.NoError(t, fault.Start())
		holdFault(500 * time.Millisecond)
		require.NoError(t, fault.Heal())
	}
	total := l.totalAcked()
	t.Logf("%d kills in %v, %d records acknowledged", kills, time.Since(start).Round(time.Second), total)
	l.finish()
	m.stop()
	require.GreaterOrEqual(t, total, minRecords, "too few records were acknowledged")
}

// holdFault leaves the injected faults in place for d.
func holdFault(d time.Duration) {
	time.Sleep(d) //nolint:forbidigo // the duration is part of the fault, so there is nothing to poll for
}

// Acknowledged topic creations and deletions survive several SIGKILLs in a row.
func TestTopicsSurviveRepeatedKills(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: earlyTruncationFlags()})
	ledgers := make(map[string]*harness.Ledger)
	for round := range 2 * harness.Repeat(10) {
		names := []string{topicName(round, "kept"), topicName(round, "deleted")}
		for _, name := range names {
			c.CreateTopic(name, 2, map[string]string{"retention.ms": "3600000"})
			ledgers[name] = harness.NewLedger(name)
			c.ProduceN(ledgers[name], harness.ProducerConfig{Name: "p", Partitions: 2}, 3)
		}
		deleteTopic(t, c, names[1])
		delete(ledgers, names[1])
		for range 3 {
			c.KillAll()
			c.Start()
			holdFault(300 * time.Millisecond)
		}
		c.WaitInSync(syncTimeout)
		for name, l := range ledgers {
			require.Equal(t, map[string]string{"retention.ms": "3600000"}, c.Topic(name).GetConfig(), name)
			l.Verify(t, c.Nodes[round%len(c.Nodes)])
		}
		for _, n := range c.Nodes {
			_, err := consume(callContext(t), n, names[1], 0, 0, 0)
			require.Equal(t, "TOPIC_NOT_FOUND", harness.Reason(err), "a deleted topic must stay deleted, but %s returned %v", n.ID, err)
		}
	}
	for _, l := range ledgers {
		l.Verify(t, c.Nodes...)
	}
}

func topicName(round int, name string) string { return fmt.Sprintf("topic-%d-%s", round, name) }

// deleteTopic deletes a topic, retrying while there is no leader.
func deleteTopic(t *testing.T, c *harness.Cluster, name string) {
	t.Helper()
	retryAdmin(t, c, func(ctx context.Context, cl *harness.Client) error {
		_, err := cl.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: name})
		if harness.Reason(err) == "TOPIC_NOT_FOUND" {
			return nil // an earlier attempt succeeded
		}
		return err
	})
}
