package integration_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// Concurrent requests have the same outcome as in some sequence.
func TestConcurrentAdminRequests(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: fastUploadFlags(nil)})
	addrs := c.ListenKafka()
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic("orders", 1, nil)
	const requests, key = 12, "leader.replication.throttled.replicas"
	ctx, admin := callContext(t), client.NewAdmin(c.Client(client.Config{}))
	var eg errgroup.Group
	created := make([]error, requests)
	for i := range requests {
		kafka, err := kadm.NewOptClient(kgo.SeedBrokers(addrs...))
		require.NoError(t, err)
		t.Cleanup(kafka.Close)
		eg.Go(func() error {
			created[i] = admin.CreateUser(ctx, "ann", false)
			res, err := kafka.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.AppendConfig, Name: key, Value: new(fmt.Sprint("0:", i))}}, "orders")
			if err != nil {
				return err
			}
			return res[0].Err
		})
	}
	require.NoError(t, eg.Wait())
	require.Len(t, strings.Split(c.Topic("orders").GetConfig()[key], ","), requests)
	rejections := slices.DeleteFunc(created, func(err error) bool { return err == nil })
	require.Len(t, rejections, requests-1)
	for _, err := range rejections {
		require.ErrorContains(t, err, "already exists")
	}
}

func TestWaitingCommandNoticesAnotherShardCount(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: fastUploadFlags(map[string]string{"shards": "1"})})
	n := c.MetadataLeader()
	c.Others(n)[0].Stop() // Two nodes cannot add a shard, so the first command keeps waiting.
	stop := repeatInBackground(t, 500*time.Millisecond, func(ctx context.Context) {
		_, _ = streamhousev1.NewScalingServiceClient(n.Conn).SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: 1})
	})
	defer stop()
	_, errOut, code := runCLI(t.Context(), t, n, "cluster", "shards", "5", "--wait", "--timeout", syncTimeout.String())
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "the change of the shards was canceled by another request")
}
