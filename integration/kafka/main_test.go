package kafka_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// syncTimeout limits the wait for all replicas to be in sync. Tests also use it as a general timeout.
const syncTimeout = time.Minute

// cluster is a test cluster whose nodes have Kafka listeners.
type cluster struct {
	*harness.Cluster
	addrs []string
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	return startClusterWith(t, nil)
}

// startClusterWith starts a cluster with additional node flags.
func startClusterWith(t *testing.T, flags map[string]string) *cluster {
	t.Helper()
	c := &cluster{Cluster: harness.NewCluster(t, harness.Options{Plaintext: true, Flags: flags})}
	c.addrs = c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	return c
}

// kgo returns a franz-go client that is closed when the test ends.
func (c *cluster) kgo(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	t.Helper()
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(c.addrs...)}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(cl.Close)
	return cl
}

// readAll calls f for every record of a topic.
func (c *cluster) readAll(ctx context.Context, topic string, f func(*streamhousev1.ConsumedRecord) error) error {
	n := c.Running()[0]
	ends, err := n.HighWatermarks(ctx, topic)
	if err != nil {
		return err
	}
	for partition, end := range ends {
		if err := n.Read(ctx, topic, partition, 0, end, f); err != nil {
			return err
		}
	}
	return nil
}
