//go:build nightly

package matrix_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	shclient "github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// rollingRestart is how long consumers wait for the takeover. It exceeds the default timeouts and retry limits of all clients.
const rollingRestart = 100 * time.Second

// The consumers of a group move to a mirror in a rolling restart, so the first one waits until the last has left the source.
// It then continues at the group's final offset.
func TestConsumersOutlastTheWaitForATakeover(t *testing.T) {
	const topic = "moving"
	drivers := make(map[string]driver)
	for _, cl := range clients {
		for i, r := range cl.releases {
			if cl.inCI(i) { // All of them run concurrently.
				drivers[cl.name+"-"+r.version] = cl.install(t, r)
			}
		}
	}
	source := harness.StartMirrorSource(t)
	source.CreateTopic(topic, 1, nil)
	connect := func(opts ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(source.KafkaAddrs...), kgo.DefaultProduceTopic(topic))...)
		require.NoError(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	producer := connect(kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, producer.ProduceSync(t.Context(), kgo.KeyStringRecord("a", "1"), kgo.KeyStringRecord("b", "2")).FirstErr())
	var members []*kgo.Client
	for name := range drivers {
		var offsets kadm.Offsets
		offsets.AddOffset(topic, 0, 0, -1)
		require.NoError(t, kadm.NewClient(producer).CommitAllOffsets(t.Context(), name, offsets))
		members = append(members, connect(kgo.ConsumerGroup(name), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit()))
	}
	for _, m := range members {
		require.NoError(t, m.PollRecords(t.Context(), 1).Err())
	}
	target := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true})
	addrs := target.ListenKafka()
	target.Start()
	source.MirrorTo(target.Nodes[0], "old", ".*")
	admin := shclient.NewAdmin(target.Client(shclient.Config{}))
	harness.Eventually(t, timeout, "the groups are copied", func(ctx context.Context) error {
		groups, err := admin.ListGroups(ctx)
		if err == nil && len(groups) < len(drivers) {
			err = fmt.Errorf("got %d groups", len(groups))
		}
		return err
	})

	var consumers sync.WaitGroup
	defer consumers.Wait()
	for name, d := range drivers {
		consumers.Go(func() {
			t.Run(name, func(t *testing.T) {
				if strings.HasPrefix(name, "kafka-go") { // It reports the third failed join to the application, whatever the code.
					require.NoError(t, pause.For(t.Context(), rollingRestart-20*time.Second))
				}
				d.delay = rollingRestart
				require.Equal(t, []record{{offset: 1, key: "b", value: "2"}}, d.run(t, "consume", addrs[0], topic, 1, name).records)
			})
		})
	}
	require.NoError(t, pause.For(t.Context(), rollingRestart))
	for _, m := range members {
		require.NoError(t, m.CommitUncommittedOffsets(t.Context()))
		m.Close()
	}
}
