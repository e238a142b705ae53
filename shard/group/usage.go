package group

import (
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// Usage implements hosted.Machine.
func (r *Registry) Usage(p *hosted.Part) []slots.Usage {
	part := r.part(p)
	return []slots.Usage{
		{Name: "committed offsets", Used: int64(part.offsets + part.pendingOffsets), Limit: maxOffsets},
		{Name: "consumer groups", Used: int64(len(part.groups)), Limit: maxGroups},
		{Name: "group members", Used: int64(part.size.Members), Limit: maxShardMembers},
		{Name: "bytes of subscriptions", Used: int64(part.size.TopicBytes), Limit: maxTopicBytes},
		{Name: "bytes of long group names", Used: int64(part.longNameBytes()), Limit: maxLongNameBytes},
	}
}

// longNameBytes returns the size that maxLongNameBytes limits.
func (r *Registry) longNameBytes() (total int) {
	for name, g := range r.groups {
		if len(name) > maxNameBytes {
			total += len(name) * (1 + len(g.offsets))
		}
	}
	for name, commits := range r.pending {
		for i := 0; i < len(commits) && len(name) > maxNameBytes; i++ {
			total += len(name) * (1 + len(commits[i].Offsets))
		}
	}
	return total
}

// limitsGrowthOnly reports whether commits may set Commit.LimitGrowthOnly.
func (c *Coordinator) limitsGrowthOnly() bool {
	return c.view().FeatureLevel() >= fsm.FeatureLevelSafeguards
}

// hasAllOffsets reports whether a group exists and has committed before for the partition of each offset.
func (r *Registry) hasAllOffsets(name string, offsets []Offset) bool {
	g := r.groups[name]
	return g != nil && !slices.ContainsFunc(offsets, func(o Offset) bool { _, has := g.offsets[o.PartitionID]; return !has })
}

// fitsPending reports whether the shard has capacity for the offsets of a transaction. Offsets that will only replace
// committed ones compete only with the other pending offsets.
func (r *Registry) fitsPending(p *PendingCommit) bool {
	pending := (r.pendingOffsets + len(p.Offsets)) * txn.Weight(p.Transaction.ID)
	return r.offsets+pending <= maxOffsets || p.LimitGrowthOnly && pending <= maxOffsets && r.hasAllOffsets(p.Group, p.Offsets)
}
