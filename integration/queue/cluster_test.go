package queue_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// cluster is a plaintext cluster with Kafka listeners and the HTTP API. Like the harness's Apache Kafka, it creates no topic
// automatically.
type cluster struct {
	*harness.Cluster
	*endpoint
	native *client.Client
	admin  *client.Admin
}

// newCluster returns a cluster whose nodes have not started.
func newCluster(t *testing.T, opts harness.Options) *cluster {
	t.Helper()
	flags := map[string]string{"shards": "3", "disk-min-free": "0", "http-api": "true", "kafka-partitions": "0"}
	maps.Copy(flags, opts.Flags)
	opts.Flags, opts.Plaintext = flags, true
	c := &cluster{Cluster: harness.NewCluster(t, opts)}
	c.endpoint, c.native = connect(t, c.ListenKafka()), c.Client(client.Config{})
	c.admin = client.NewAdmin(c.native)
	return c
}

func startCluster(t *testing.T, opts harness.Options) *cluster {
	t.Helper()
	c := newCluster(t, opts)
	c.start()
	return c
}

// startCalmCluster starts a cluster whose leaders stay in place on a busy machine. A leader change would fail the
// acknowledgements of Kafka clients.
func startCalmCluster(t *testing.T) *cluster {
	t.Helper()
	c := startCluster(t, harness.Options{Flags: map[string]string{
		"raft-heartbeat-timeout": "5s", "raft-election-timeout": "5s", "raft-lease-timeout": "5s",
	}})
	c.awaitBalancedLeaders()
	return c
}

func (c *cluster) start() {
	c.t.Helper()
	c.Start()
	c.WaitInSync(waitTimeout)
}

func (c *cluster) awaitBalancedLeaders() {
	c.t.Helper()
	await(c.t, "each node leads a shard", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		leaders := make(map[string]bool)
		for _, s := range st.GetShards() {
			leaders[s.GetLeader()] = true
		}
		if err == nil && (len(leaders) < len(c.Nodes) || leaders[""]) {
			err = fmt.Errorf("the leaders are %v", leaders)
		}
		return err
	})
}

// in returns the cluster for use in a subtest.
func (c *cluster) in(t *testing.T) *cluster {
	t.Helper()
	sub := *c
	sub.endpoint = connect(t, c.addrs)
	return &sub
}

func (c *cluster) queues(node int) streamhousev1.QueueServiceClient {
	return streamhousev1.NewQueueServiceClient(c.Nodes[node].Conn)
}

// createQueue creates a topic and a queue of the same name. Its locks are long and its retries immediate, unless the
// config says otherwise.
func (c *cluster) createQueue(name string, partitions int32, config map[string]string) {
	c.t.Helper()
	c.CreateTopic(name, partitions, nil)
	all := map[string]string{groupconfig.LockDurationMs: longLock, groupconfig.BackoffMs: "0"}
	maps.Copy(all, config)
	require.NoError(c.t, c.admin.CreateQueue(callContext(c.t), name, []string{name}, all))
}

// describe waits until all partitions of a queue respond.
func (c *cluster) describe(name string) (q client.Queue) {
	c.t.Helper()
	await(c.t, name+" is available", func(ctx context.Context) (err error) {
		if q, err = c.admin.DescribeQueue(ctx, name); err == nil && q.UnavailablePartitions > 0 {
			err = fmt.Errorf("%d partitions are unavailable", q.UnavailablePartitions)
		}
		return err
	})
	return q
}

// receive locks exactly n records.
func (c *cluster) receive(queue string, n int) (all []client.Delivery) {
	c.t.Helper()
	for ctx := callContext(c.t); len(all) < n; {
		got, err := c.native.Receive(ctx, queue, client.ReceiveOptions{MaxRecords: n - len(all), MaxWait: waitTimeout / 100})
		if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == "OBJECT_STORE_UNAVAILABLE" && ctx.Err() == nil {
			continue // A read was slow.
		}
		require.NoError(c.t, err, "after %d of %d records", len(all), n)
		all = append(all, got...)
	}
	require.Len(c.t, all, n)
	return all
}

// settle applies an action to deliveries, and returns the first error.
func (c *cluster) settle(queue string, action client.SettleAction, deliveries ...client.Delivery) error {
	var settlements []client.Settlement
	for _, d := range deliveries {
		settlements = append(settlements, client.Settlement{Receipt: d.Receipt, Action: action})
	}
	results, err := c.native.Settle(callContext(c.t), queue, settlements...)
	for _, r := range results {
		if r.Err != nil {
			return r.Err
		}
	}
	return err
}

// cli runs a command against the cluster, and requires it to succeed.
func (c *cluster) cli(args ...string) {
	c.t.Helper()
	cmd := exec.CommandContext(callContext(c.t), harness.Binary(c.t), args...)
	var stderr strings.Builder
	cmd.Env = append(append(harness.ChildEnv(), harness.S3Env()...), "STREAMHOUSE_ADDR="+strings.Join(c.Addrs(), ","))
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(c.t, err, "%v: %s%s", args, out, &stderr)
}
