package integration_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// keyedTopic is a topic with the compact policy, whose partitions hold the values of one key.
type keyedTopic struct {
	cluster *harness.Cluster
	name    string
	// values holds the acknowledged values by partition and offset.
	values map[int32]map[int64]string
}

// newKeyedTopic creates a topic with a partition in every shard. Its configs make every upload due for compaction.
func newKeyedTopic(c *harness.Cluster, name string) *keyedTopic {
	k := &keyedTopic{cluster: c, name: name, values: make(map[int32]map[int64]string)}
	for partition := range int32(len(c.Status().GetShards())) {
		k.values[partition] = make(map[int64]string)
	}
	c.CreateTopic(name, int32(len(k.values)), map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
	return k
}

// update writes a new value to every partition.
func (k *keyedTopic) update(t *testing.T) {
	t.Helper()
	var producer *streamhousev1.InitProducerResponse
	require.NoError(t, harness.Retry(callContext(t), k.cluster.Clients(), func(ctx context.Context, cl *harness.Client) (err error) {
		producer, err = cl.InitProducer(ctx, &streamhousev1.InitProducerRequest{})
		return err
	}))
	for partition, values := range k.values {
		value := strconv.Itoa(len(values))
		require.NoError(t, harness.Retry(callContext(t), k.cluster.Clients(), func(ctx context.Context, cl *harness.Client) error {
			_, err := cl.ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{
				Topic: k.name, Partition: &partition, Records: []*streamhousev1.Record{{Key: []byte("key"), Value: []byte(value)}},
				Producer: &streamhousev1.ProducerSequence{ProducerId: producer.GetProducerId(), ProducerEpoch: producer.GetProducerEpoch()},
			})
			return err
		}))
		values[int64(len(values))] = value
	}
}

// waitCompacted waits until every node serves only the last values.
func (k *keyedTopic) waitCompacted(t *testing.T) {
	t.Helper()
	want := make(map[int32]map[int64]string)
	for partition, values := range k.values {
		last := int64(len(values) - 1)
		want[partition] = map[int64]string{last: values[last]}
	}
	for _, n := range k.cluster.Nodes {
		waitValues(t, n, k.name, want)
	}
}

// heldTopic is a keyedTopic that a release created. That release kept every value, and so must the upgrade.
type heldTopic struct{ *keyedTopic }

func (h heldTopic) check(t *testing.T) {
	t.Helper()
	h.update(t)
}

// stop waits until a newer topic with the same configs is compacted. The held topic was due earlier, in the same shards.
func (h heldTopic) stop(t *testing.T) {
	t.Helper()
	control := newKeyedTopic(h.cluster, "prices-after-upgrade")
	control.update(t)
	control.update(t)
	control.waitCompacted(t)
}

func (h heldTopic) verify(t *testing.T) {
	t.Helper()
	for _, n := range h.cluster.Nodes {
		require.Equal(t, h.values, readValues(t, n, h.name), n.ID)
	}
	assert.Contains(t, h.run(t, "describe"), "--enable-compaction")
}

// enable enables compaction, and waits until the older values are gone.
func (h heldTopic) enable(t *testing.T) {
	t.Helper()
	h.run(t, "alter", "--enable-compaction", "--execute")
	h.waitCompacted(t)
	assert.NotContains(t, h.run(t, "describe"), "--enable-compaction")
}

// run runs a subcommand of `streamhouse topic`, and returns all of its output.
func (h heldTopic) run(t *testing.T, args ...string) string {
	t.Helper()
	stdout, stderr, code := runCLI(callContext(t), t, h.cluster.Nodes[0], append(append([]string{"topic"}, args...), h.name)...)
	require.Zero(t, code, stderr)
	return stdout + stderr
}
