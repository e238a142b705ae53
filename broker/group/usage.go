package group

import "github.com/streamhouse/streamhouse/broker/slots"

// Usage returns how much the groups of some slots use of the shard's limits. A nil set selects all groups.
func (r *Registry) Usage(set *slots.Set) []slots.Usage {
	part := r
	if set != nil {
		part = NewRegistry()
		part.include(r, set)
	}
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
