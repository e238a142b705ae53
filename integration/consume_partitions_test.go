package integration_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// A denial closes the cursors of its topic, whether it is in force when they are opened or is added later.
func TestDeniedCursorLeavesTheOthers(t *testing.T) {
	t.Parallel()
	c, admin := startEnforcingCluster(t, 1, nil)
	c.CreateTopic("revoked", 1, nil)
	c.CreateTopic("secret", 1, nil)
	require.NoError(t, admin.AddACLs(callContext(t), allowACL("app", "read", "topic", "revoked")))
	conn, ctx := dialWithoutCert(t, c.Nodes[0]), withToken(callContext(t), createAppToken(t, admin))
	s, err := conn.ConsumePartitions(ctx, grpc.WaitForReady(true))
	require.NoError(t, err)
	require.NoError(t, s.Send(&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{
		{Id: 1, Topic: "logs"}, {Id: 2, Topic: "revoked"}, {Id: 3, Topic: "secret"}, {Id: 4, Topic: "missing"},
	}}))
	next := func() string {
		res, err := s.Recv()
		require.NoError(t, err)
		if res.GetError() != nil {
			return res.GetTopic() + " " + res.GetError().GetReason().String()
		}
		return res.GetTopic() + " " + strconv.Itoa(len(res.GetRecords()))
	}
	const denied = " ERROR_REASON_PERMISSION_DENIED"
	require.ElementsMatch(t, []string{"logs 0", "revoked 0", "secret" + denied, "missing" + denied}, []string{next(), next(), next(), next()})
	require.NoError(t, admin.AddACLs(callContext(t), denyACL("app", "read", "topic", "revoked")))
	require.Equal(t, "revoked"+denied, next())
	_, err = conn.Produce(ctx, &streamhousev1.ProduceRequest{Topic: "logs", Record: &streamhousev1.Record{}})
	require.NoError(t, err)
	require.Equal(t, "logs 1", next())
}

// Neither many cursors nor replacing them gets a client past its quota.
func TestQuotaLimitsAllCursors(t *testing.T) {
	t.Parallel()
	const partitions, recordBytes, perSecond = 16, 50_000, 200_000
	c, admin := startEnforcingCluster(t, 1, nil)
	c.CreateTopic("wide", partitions, nil)
	require.NoError(t, admin.AddACLs(callContext(t), allowACL("app", "read", "topic", "wide")))
	require.NoError(t, admin.SetQuotas(callContext(t), client.Quota{User: "app", Kind: "consume-bytes", PerSecond: perSecond}))
	var open []*streamhousev1.Cursor
	for p := range int32(partitions) {
		record := &streamhousev1.Record{Value: make([]byte, recordBytes)}
		_, err := c.Nodes[0].Produce(callContext(t), &streamhousev1.ProduceRequest{Topic: "wide", Partition: &p, Record: record})
		require.NoError(t, err)
		open = append(open, &streamhousev1.Cursor{Id: uint64(p + 1), Topic: "wide", Partition: p})
	}
	started := time.Now()
	s, err := dialWithoutCert(t, c.Nodes[0]).ConsumePartitions(withToken(callContext(t), createAppToken(t, admin)), grpc.WaitForReady(true))
	require.NoError(t, err)
	require.NoError(t, s.Send(&streamhousev1.ConsumePartitionsRequest{Open: open}))
	for i := range uint64(partitions) {
		res, err := s.Recv()
		require.NoError(t, err)
		require.Len(t, res.GetRecords(), 1)
		again := &streamhousev1.Cursor{Id: 100 + i, Topic: "wide", Partition: res.GetPartition()}
		require.NoError(t, s.Send(&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{again}}))
	}
	require.Greater(t, time.Since(started), 2*time.Second, "the records cost four seconds, and the quota allows a burst of one")
}

// A stream through any node gets every record once and in order, although a leader freezes and another is killed.
func TestCursorsFollowFailovers(t *testing.T) {
	t.Parallel()
	const partitions = 6
	c := harness.StartCluster(t, harness.Options{Nodes: 3})
	c.CreateTopic("t", partitions, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	n := c.Nodes[0]
	producer, err := client.NewProducer(c.Client(client.Config{}), client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(t, err)
	s, err := n.ConsumePartitions(ctx)
	require.NoError(t, err)
	next, lastID := make([]int64, partitions), uint64(0)
	open := func(p int32) {
		lastID++
		cursor := &streamhousev1.Cursor{Id: lastID, Topic: "t", Partition: p, Offset: next[p]}
		require.NoError(t, s.Send(&streamhousev1.ConsumePartitionsRequest{Open: []*streamhousev1.Cursor{cursor}}))
	}
	for p := range int32(partitions) {
		open(p)
	}
	round := func() {
		for p := range int32(partitions) {
			require.NoError(t, producer.ProduceSync(ctx, &client.Record{Topic: "t", Partition: p, Value: []byte(strconv.FormatInt(next[p], 10))}))
		}
		for missing := partitions; missing > 0; {
			res, err := s.Recv()
			require.NoError(t, err)
			if res.GetError() != nil { // An election can take longer than a cursor waits.
				require.Equal(t, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, res.GetError().GetReason())
				open(res.GetPartition())
			}
			for _, r := range res.GetRecords() {
				require.Equal(t, strconv.FormatInt(next[res.GetPartition()], 10), string(r.GetValue()))
				next[res.GetPartition()]++
				missing--
			}
		}
	}
	round()
	require.NoError(t, c.Nodes[1].Process().Pause())
	round()
	require.NoError(t, c.Nodes[1].Process().Resume())
	round()
	c.Nodes[2].Kill()
	round()
	require.NoError(t, producer.Close(ctx))
}
