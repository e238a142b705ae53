//go:build root

package integration_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// No acknowledged record is lost when one node, or all nodes at once, lose power under load. Only fsynced bytes survive
// a power cut.
func TestAckedRecordsSurvivePowerCuts(t *testing.T) {
	t.Parallel()
	c := startMachines(t, 3, fastUploadFlags(nil))
	topic := c.CreateTopic("orders", 6, nil)
	ledger := harness.NewLedger("orders")
	p := c.StartProducer(ledger, harness.ProducerConfig{Name: "p", Partitions: 6, Window: 5})
	for round := range harness.Repeat(10) {
		leader := c.ShardLeader(topic.GetPartitions()[round%6].GetShard())
		for _, fault := range []harness.Fault{c.powerCut(leader), c.powerCut(c.Nodes...)} {
			ledger.WaitAcked(t, 1000, syncTimeout)
			t.Logf("%s, after %d acknowledged records", fault, ledger.Acked())
			require.NoError(t, fault.Start())
			require.NoError(t, fault.Heal())
			c.WaitInSync(syncTimeout)
		}
	}
	p.Stop(t)
	ledger.Verify(t, c.Nodes...)
}

// One node loses its unsynced log tail in a power cut, a second node returns with a stale log, and the third is paused.
// The first two must not elect a leader that is missing acknowledged records.
func TestElectionAfterPowerCutKeepsAckedRecords(t *testing.T) {
	t.Parallel()
	for round := range harness.Repeat(6) {
		c := startMachines(t, 3, fastUploadFlags(map[string]string{"shards": "1"}))
		c.CreateTopic("orders", 3, nil)
		ledger := harness.NewLedger("orders")
		paused, powerCycled, stale := c.Nodes[round%3], c.Nodes[(round+1)%3], c.Nodes[(round+2)%3]
		c.ProduceN(ledger, harness.ProducerConfig{Name: "early", Partitions: 3}, 20)
		c.WaitInSync(syncTimeout)
		stale.Kill()
		c.ProduceN(ledger, harness.ProducerConfig{Name: "late", Partitions: 3}, 100)
		require.NoError(t, paused.Process().Pause())
		fault := c.powerCut(powerCycled)
		require.NoError(t, fault.Start())
		require.NoError(t, fault.Heal())
		stale.Start()
		c.ProduceN(ledger, harness.ProducerConfig{Name: "after", Partitions: 3, CallTimeout: time.Second}, 5)
		ledger.Verify(t, powerCycled, stale)
		require.NoError(t, paused.Process().Resume())
		c.WaitInSync(syncTimeout)
		ledger.Verify(t, c.Nodes...)
		c.KillAll() // Otherwise the clusters of all rounds would run until the test ends.
	}
}
