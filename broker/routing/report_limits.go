package routing

import (
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// ShardLimit is the usage of one limit of a shard.
type ShardLimit struct {
	slots.Usage

	Shard uint32
}

func shardLimitsToProto(limits []ShardLimit) (out []*streamhousev1.ShardLimit) {
	for _, l := range limits {
		out = append(out, &streamhousev1.ShardLimit{Shard: l.Shard, Name: l.Name, Used: l.Used, Limit: l.Limit})
	}
	return out
}

func shardLimitsFromProto(limits []*streamhousev1.ShardLimit) (out []ShardLimit) {
	for _, l := range limits {
		out = append(out, ShardLimit{Shard: l.GetShard(), Usage: slots.Usage{Name: l.GetName(), Used: l.GetUsed(), Limit: l.GetLimit()}})
	}
	return out
}
