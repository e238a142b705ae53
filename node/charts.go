package node

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/fsm"
)

// startSampler starts sampling the metrics for the charts. A node without --http-api samples too, because the console
// of another node includes it.
func (n *Node) startSampler(ctx context.Context, st *stack) error {
	n.sampler = charts.NewSampler(charts.SamplerConfig{
		Registry: n.reg, Topics: n.cfg.MetricsTopics, Leads: n.leads, LedPartitions: n.ledPartitions, Shards: n.shardsInUse,
	})
	st.push("sampler", serve(ctx, "sampler", n.fatal, n.sampler.Run).stop)
	return nil
}

func (n *Node) leads(shard uint32) bool {
	sh, ok := n.shards.Get(shard)
	return ok && sh.Replica().IsLeader()
}

func (n *Node) shardsInUse() []uint32 {
	return n.group.View().ShardsIn(fsm.ShardActive, fsm.ShardDraining)
}

func (n *Node) ledPartitions() (count int) {
	view := n.group.View()
	for _, shard := range n.ledShards() {
		count += view.ShardPartitions(shard)
	}
	return count
}
