package integration_test

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Retention leaves gaps around waiting jobs, also at the end of the partition. The latest release's client reads to
// that end, and a standby that is created afterwards takes the jobs over.
func TestClientsAndMirrorsReadAroundWaitingJobs(t *testing.T) {
	t.Parallel()
	opts := harness.Options{Nodes: 1, Plaintext: true, Flags: fastUploadFlags(map[string]string{"shards": "1", "object-grace": "5s"})}
	source := &harness.MirrorSource{Cluster: harness.NewCluster(t, opts)}
	source.KafkaAddrs = source.ListenKafka()
	source.Start()
	program := harness.Binary(t)
	try := func(ctx context.Context, n *harness.Node, args ...string) (string, error) {
		cmd := exec.CommandContext(ctx, program, append(args, "--addr", n.GRPCAddr)...)
		cmd.Env = harness.ChildEnv()
		out, err := cmd.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%v: %w: %s", args, err, out)
		}
		return string(out), err
	}
	run := func(n *harness.Node, args ...string) string {
		out, err := try(t.Context(), n, args...)
		require.NoError(t, err)
		return out
	}
	read := func(binary string, n *harness.Node, args ...string) (offsets []int64) {
		for _, r := range runConsume(t, binary, append(args, "jobs", "--addr", n.GRPCAddr)...) {
			offsets = append(offsets, r.Offset)
		}
		return offsets
	}
	n, waiting := source.Nodes[0], []int64{0, 4}
	source.CreateTopic("jobs", 1, map[string]string{"retention.ms": "2000"})
	run(n, "queue", "create", "mailer", "--topic", "jobs")
	run(n, "group", "reset", "audit", "--topic", "jobs", "--to", "0", "--execute")
	cl := source.Client(client.Config{})
	finishAllBut(t, cl, "mailer", "jobs", 7, waiting)
	harness.Eventually(t, syncTimeout, "the finished jobs expire", func(context.Context) error {
		if got := read(program, n); !slices.Equal(got, waiting) {
			return fmt.Errorf("the topic has the offsets %v", got)
		}
		return nil
	})

	require.Contains(t, run(n, "group", "describe", "audit"), "EXPIRED")
	_, stderr, code := runCLI(callContext(t), t, n, "consume", "jobs", "--group", "audit")
	require.Equal(t, 1, code)
	require.Regexp(t, `retention deleted 5 records that the group had not read(?s:.*)it lacks 3 deleted records`, stderr)
	run(n, "consume", "jobs", "--group", "audit") // The group has passed them.
	require.Equal(t, waiting, read(latestRelease.binary(t), n))
	require.Equal(t, waiting, read(latestRelease.binary(t), n, "--group", "released"))
	require.Empty(t, read(latestRelease.binary(t), n, "--group", "released"))

	standby := harness.StartCluster(t, opts)
	source.MirrorTo(standby.Nodes[0], "old")
	harness.Eventually(t, syncTimeout, "the mirror is complete", func(ctx context.Context) error {
		_, err := try(ctx, standby.Nodes[0], "mirror", "status", "old", "--check")
		return err
	})
	run(standby.Nodes[0], "mirror", "verify", "old")
	run(standby.Nodes[0], "mirror", "promote", "old")
	require.Equal(t, waiting, read(program, standby.Nodes[0]))
	admin := client.NewAdmin(standby.Client(client.Config{}))
	harness.Eventually(t, syncTimeout, "the standby has only the waiting jobs", func(ctx context.Context) error {
		q, err := admin.DescribeQueue(ctx, "mailer")
		if err == nil && (q.Counts.Delayed != 2 || q.Counts.Ready != 0 || q.Dropped != client.QueueDrops{}) {
			return fmt.Errorf("the queue has %+v, and has dropped %+v", q.Counts, q.Dropped)
		}
		return err
	})
}

// finishAllBut writes jobs to a topic with one partition. It delays those at the given offsets, and accepts the others.
func finishAllBut(t *testing.T, cl *client.Client, queue, topic string, jobs int, delayed []int64) {
	t.Helper()
	producer, err := client.NewProducer(cl, client.ProducerConfig{})
	require.NoError(t, err)
	for offset := range int64(jobs) {
		r := &client.Record{Topic: topic, Value: []byte("job")}
		if slices.Contains(delayed, offset) {
			r.Headers = []client.Header{{Key: client.DeliverAtHeader, Value: strconv.AppendInt(nil, time.Now().AddDate(0, 0, 1).UnixMilli(), 10)}}
		}
		require.NoError(t, producer.ProduceSync(callContext(t), r))
	}
	require.NoError(t, producer.Close(callContext(t)))
	for ctx, left := callContext(t), jobs-len(delayed); left > 0; {
		got, err := cl.Receive(ctx, queue, client.ReceiveOptions{MaxRecords: 1, MaxWait: time.Second})
		require.NoError(t, err)
		for _, d := range got {
			_, err := cl.Settle(ctx, queue, client.Settlement{Receipt: d.Receipt, Action: client.SettleAccept})
			require.NoError(t, err)
			left--
		}
	}
}
