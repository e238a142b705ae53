package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	hotTopic  = "hot"
	hotBytes  = 16 << 10
	replayers = 24
	// replayHost is the host of all replaying consumers. Each has its own connections.
	replayHost = 99
	// replayMetadataAge is how long a consumer keeps the leader that it has looked up. For each lookup, the witness has
	// the leader confirm itself. With one lookup per read, these responses alone would exceed the share of the full link
	// that the connection between the two nodes gets, and all forwarded requests would queue behind them.
	replayMetadataAge = 5 * time.Second
)

// limitUplinks gives every node the same capacity for all that it sends to the other nodes and to the replaying
// consumers. A link serves its connections in turn, so their number delays an echo by more than the limit of a healthy
// link.
func limitUplinks(c *cluster.Cluster, links map[[2]string]wire.Link, f *Fault) {
	l := cluster.HealthyLink
	l.BytesPerSecond, l.Uplink = f.between(640<<10, 900<<10), true
	for _, from := range c.Nodes {
		links[[2]string{from.IP, cluster.ClientIP(replayHost)}] = l
		for _, to := range c.Nodes {
			if from != to {
				links[[2]string{from.IP, to.IP}] = l
			}
		}
	}
}

// startReplays starts consumers that read one record again and again while the fault lasts, always from its leader.
func (x *sickRun) startReplays(ctx context.Context, clients *clientGroup) error {
	_, err := x.witness.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: hotTopic, Partitions: 1})
	if err != nil {
		return fmt.Errorf("create topic %s: %w", hotTopic, err)
	}
	err = retry(ctx, func(ctx context.Context) error {
		record := &streamhousev1.Record{Value: make([]byte, hotBytes)}
		_, err := x.witness.Produce(ctx, &streamhousev1.ProduceRequest{Topic: hotTopic, Record: record})
		return err
	})
	for i := range replayers {
		clients.run(fmt.Sprint("replay ", i), func() error { return x.replay(ctx) })
	}
	return err
}

func (x *sickRun) replay(ctx context.Context) (err error) {
	conns := make(map[string]*nodeClient)
	for _, n := range x.c.Nodes {
		c, dialErr := newNodeClient(x.c, n, replayHost)
		if dialErr != nil {
			return dialErr
		}
		conns[n.ID] = c
		defer func() { err = errors.Join(err, c.conn.Close()) }()
	}
	var leader *nodeClient
	var refreshAt time.Time
	// The links are limited from the start of the fault. Before that, the consumers would read millions of times.
	for delay := time.Until(x.start) + time.Second; pause.For(ctx, delay) == nil && time.Until(x.end) > time.Second; delay = 0 {
		err := retry(ctx, func(ctx context.Context) error {
			if leader == nil || time.Now().After(refreshAt) {
				res, err := x.witness.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: hotTopic})
				if err != nil {
					return err
				}
				leader, refreshAt = conns[res.GetTopic().GetPartitions()[0].GetLeader()], time.Now().Add(replayMetadataAge)
			}
			if leader == nil {
				return errors.New("the partition has no leader")
			}
			_, err := leader.Consume(ctx, &streamhousev1.ConsumeRequest{Topic: hotTopic})
			return err
		})
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// checkBusy checks that the status names one busy node, and the topic that the consumers replay.
func checkBusy(status *streamhousev1.GetClusterStatusResponse) error {
	if !slices.ContainsFunc(status.GetNodes(), func(n *streamhousev1.NodeStatus) bool {
		return n.GetReport().GetBusy() != "" && n.GetReport().GetBusiestTopic() == hotTopic
	}) {
		return fmt.Errorf("the status names no node that is busy with topic %s", hotTopic)
	}
	return nil
}
