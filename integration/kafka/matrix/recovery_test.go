package matrix_test

import (
	"context"
	"os/exec"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	shclient "github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Each client reads across the offset gap of a recovery in one partition, and from inside the gap in another. Only the
// oldest releases run, unless the run is nightly.
func TestConsumersCrossAnOffsetGap(t *testing.T) {
	const topic = "recovered"
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true})
	addr, n := c.ListenKafka()[0], c.Nodes[0]
	c.Start()
	c.WaitInSync(timeout)
	c.CreateTopic(topic, 2, nil)
	write := func(key string) (written []record) {
		for partition := range int32(2) {
			harness.Eventually(t, timeout, "write "+key, func(ctx context.Context) error {
				resp, err := n.Produce(ctx, &streamhousev1.ProduceRequest{
					Topic: topic, Partition: &partition, Acks: streamhousev1.Acks_ACKS_DURABLE,
					Record: &streamhousev1.Record{Key: []byte(key), Value: []byte(valueOf(key))},
				})
				if err == nil {
					written = append(written, record{partition: partition, offset: resp.GetOffset(), key: key, value: valueOf(key)})
				}
				return err
			})
		}
		return written
	}
	old := write("old")
	c.KillAll()
	n.Wipe()
	cmd := exec.CommandContext(t.Context(), harness.Binary(t), "cluster", "recover", "--object-store", c.ObjectStore(), "--settle", "1s", "--execute")
	cmd.Env = append(harness.ChildEnv(), harness.S3Env()...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	c.Start()
	c.WaitInSync(timeout)
	want := slices.Concat(old[:1], write("new"))
	require.EqualValues(t, 1+fsm.OffsetGap, want[1].offset)

	admin := shclient.NewAdmin(c.Client(shclient.Config{}))
	for _, cl := range clients {
		for i, r := range cl.selected() {
			if i > 0 && !harness.Nightly() {
				break
			}
			group := cl.name + "-" + r.version
			t.Run(group, func(t *testing.T) {
				t.Parallel()
				require.NoError(t, admin.CommitOffsets(t.Context(), group, topic, map[int32]shclient.Committed{0: {}, 1: {Offset: 50}}))
				require.Equal(t, want, sortedByPartition(cl.install(t, r).run(t, "consume", addr, topic, len(want), group).records))
				g, err := admin.DescribeGroup(t.Context(), group)
				require.NoError(t, err)
				require.Zero(t, g.Lag())
			})
		}
	}
}
