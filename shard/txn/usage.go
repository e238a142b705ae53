package txn

import "github.com/streamhouse/streamhouse/shard/slots"

// Usage returns how much the transactional ids of some slots use of the shard's limits. A nil set selects all ids. Idle
// ids do not count, because they are evicted when the shard is full.
func (r *Registry) Usage(set *slots.Set) []slots.Usage {
	ids := slots.Usage{Name: "unfinished transactions", Limit: MaxIDs}
	participants := slots.Usage{Name: "bytes of transaction participants", Limit: maxParticipantBytes}
	for id, s := range r.active {
		if set == nil || set.Has(RoutingKey(id)) {
			ids.Used += int64(Weight(id))
			participants.Used += int64(s.participantBytes())
		}
	}
	return []slots.Usage{ids, participants}
}
