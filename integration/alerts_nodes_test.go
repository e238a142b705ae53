//go:build root

package integration_test

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// startPartitionCluster starts the cluster for the network partition scenarios.
func startPartitionCluster(t *testing.T) *alertEnv {
	t.Helper()
	c := harness.StartCluster(t, harness.Options{Network: true, Flags: fastUploadFlags(map[string]string{
		"raft-heartbeat-timeout": "2s", "raft-election-timeout": "2s", "raft-lease-timeout": "2s",
	})})
	c.CreateTopic("orders", 3, nil)
	return &alertEnv{c: c}
}

// flappingLeaders repeatedly transfers the leadership of a shard. Transfers change the leader faster than election
// timeouts would.
func flappingLeaders(t *testing.T, env *alertEnv) func() {
	t.Helper()
	next := 0
	return repeatInBackground(t, 500*time.Millisecond, func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		next++
		_, _ = env.c.Nodes[0].TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{Shard: 0, NodeId: env.c.Nodes[next%3].ID})
	})
}

// gossipPartition blocks gossip between one node and the others. All other traffic is unaffected.
func gossipPartition(t *testing.T, env *alertEnv) func() {
	t.Helper()
	n := env.c.Nodes[2]
	env.c.Network.CutGossip(n, env.c.Others(n)...)
	return env.c.Network.HealGossip
}

// isolatedNode partitions one node from the others. Prometheus can still scrape it.
func isolatedNode(t *testing.T, env *alertEnv) func() {
	t.Helper()
	isolated, rest := env.c.Nodes[2], env.c.Nodes[:2]
	env.c.Network.Isolate(isolated, rest...)
	round := 0
	stopWrites := repeatInBackground(t, 100*time.Millisecond, func(ctx context.Context) {
		round++
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		for p := range int32(3) {
			_, _ = produce(ctx, rest[round%2], "orders", p, "v", 0)
		}
		_, _ = rest[round%2].AlterTopic(ctx, &streamhousev1.AlterTopicRequest{
			Name: "orders", SetConfig: map[string]string{"retention.ms": strconv.Itoa(1_000_000_000 + round)}, Confirm: true,
		})
	})
	return func() {
		stopWrites()
		env.c.Network.Heal()
	}
}

// startCrashCluster starts the cluster for the scenarios that kill nodes.
func startCrashCluster(t *testing.T) *alertEnv {
	t.Helper()
	return &alertEnv{c: harness.StartCluster(t, harness.Options{Flags: stableLeaderFlags(nil)})}
}

// requireNoAlertsWhenIdle checks that no alert fires in a cluster whose only activity is the creation of a topic.
func requireNoAlertsWhenIdle(t *testing.T, env *alertEnv) {
	t.Helper()
	env.c.CreateTopic("orders", 3, nil)
	env.requireNoAlerts(t, 20*time.Second, "in an idle cluster with a new topic")
}

// twoNodesDown kills two of the three nodes while clients keep sending requests.
func twoNodesDown(t *testing.T, env *alertEnv) func() {
	t.Helper()
	survivor := env.c.Nodes[0]
	env.c.Nodes[1].Kill()
	env.c.Nodes[2].Kill()
	repeatWithTimeout := func(f func(ctx context.Context)) func() {
		return repeatInBackground(t, 100*time.Millisecond, func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			f(ctx)
		})
	}
	stopWrites := repeatWithTimeout(func(ctx context.Context) { _, _ = produce(ctx, survivor, "orders", 0, "v", 0) })
	stops := []func(){stopWrites}
	for p := range int32(3) {
		stops = append(stops, repeatWithTimeout(func(ctx context.Context) { _, _ = consume(ctx, survivor, "orders", p, 1<<30, 0) }))
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
		env.c.Start()
		env.c.WaitInSync(syncTimeout)
	}
}

// crashLoop kills and restarts a node three times in quick succession.
func crashLoop(t *testing.T, env *alertEnv) func() {
	t.Helper()
	n := env.c.Nodes[0]
	uptime := `streamhouse_uptime_seconds{node="` + n.ID + `"}`
	for restarts := 0; restarts < 3; {
		// A restart shows only if its first sample is lower than the last one before it.
		var before, after float64
		harness.Eventually(t, syncTimeout, "Prometheus has scraped the node several times", func(ctx context.Context) (err error) {
			if before, err = env.p.Value(ctx, uptime); err == nil && before < 3*alertScrapeInterval.Seconds() {
				err = fmt.Errorf("the uptime is only %v", before)
			}
			return err
		})
		n.Kill()
		killedAt := time.Now()
		n.Start()
		harness.Eventually(t, syncTimeout, "Prometheus has seen the restart", func(ctx context.Context) (err error) {
			if after, err = env.p.Value(ctx, uptime); err == nil && after > time.Since(killedAt).Seconds() {
				err = fmt.Errorf("the uptime is still %v", after)
			}
			return err
		})
		if after < before {
			restarts++
		}
	}
	env.c.WaitInSync(syncTimeout)
	return func() {}
}

// failedRenewal gives a node a certificate that expires in one day and does not cover kafkaHost. It then mounts a
// renewed certificate with a mismatched key, so the node fails to reload its certificate.
func failedRenewal(t *testing.T, env *alertEnv) func() {
	t.Helper()
	n := env.c.Nodes[0]
	expiringFiles, renewedFiles := n.NewTLSFiles(harness.CA, 24*time.Hour), withKafkaHost(t, n)
	n.Mount(expiringFiles)
	waitCertificateServed(t, n, expiringFiles)
	n.Mount(withWrongKey(renewedFiles))
	return func() { n.Mount(renewedFiles) }
}
