package admin

import (
	"context"
	"maps"
	"slices"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// checkDrainFits rejects a number of shards that cannot hold the cluster's consumer groups and transactions. It only
// spares the operator a drain that cannot finish, because the destination of each move enforces its own limits. A shard
// whose leader does not respond therefore counts as empty.
func (a *Scaling) checkDrainFits(ctx context.Context, view *fsm.View, shards int) error {
	active := view.ShardsIn(fsm.ShardActive)
	if shards >= len(active) {
		return nil
	}
	nodes := view.Nodes()
	reports := make([]*routing.NodeReport, len(nodes))
	forEachConcurrently(len(nodes), func(i int) { reports[i] = a.report(ctx, nodes[i].ID) })
	var limits []routing.ShardLimit
	for _, r := range reports {
		if r != nil {
			limits = append(limits, r.ShardLimits...)
		}
	}
	return checkLimitsFit(limits, active[:shards]) // The controller drains the highest numbers.
}

// checkLimitsFit returns an error unless the remaining shards have capacity for what the others use.
func checkLimitsFit(limits []routing.ShardLimit, remaining []uint32) error {
	byName := make(map[string]map[uint32]slots.Usage) // Two nodes report a shard while its leader changes.
	for _, l := range limits {
		if byName[l.Name] == nil {
			byName[l.Name] = make(map[uint32]slots.Usage)
		}
		byName[l.Name][l.Shard] = l.Usage
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		var moving, spare, limit int64
		for number, u := range byName[name] {
			if !slices.Contains(remaining, number) {
				moving, limit = moving+u.Used, u.Limit
			}
		}
		for _, number := range remaining {
			spare += slots.Usage{Used: byName[name][number].Used, Limit: limit}.Spare()
		}
		if moving > spare {
			return cannotMove("cannot reduce the number of shards to %d: %d %s would have to move, but the remaining shards can take only %d, "+
				"because moves may fill a shard to %d%% of its limit of %d", len(remaining), moving, name, spare, slots.MoveFillPercent, limit)
		}
	}
	return nil
}
