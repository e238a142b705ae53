package txn

import (
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Usage implements hosted.Machine. Idle ids do not count, because they are evicted when the shard is full.
func (r *Registry) Usage(p *hosted.Part) []slots.Usage {
	ids := slots.Usage{Name: "unfinished transactions", Limit: MaxIDs}
	participants := slots.Usage{Name: "bytes of transaction participants", Limit: maxParticipantBytes}
	for id, s := range r.active {
		if p == nil || p.Slots.Has(RoutingKey(id)) {
			ids.Used += int64(Weight(id))
			participants.Used += int64(s.participantBytes())
		}
	}
	return []slots.Usage{ids, participants}
}
