package scrub

import (
	"fmt"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

func (s *Scrubber) recordCorruptReplica(r LocalReplica, replicaID string, cause error) {
	e := events.Event{Kind: events.KindRepair, Severity: events.Error, Node: fsm.NodeOf(replicaID)}
	group := "the metadata group"
	if !r.IsMetadata {
		group, e.Shards = fmt.Sprintf("shard %d", r.Shard), []uint32{r.Shard}
	}
	e.Message = fmt.Sprintf("Node %s found that its replica of %s is corrupt: %v.", e.Node, group, cause)
	s.cfg.Events.Record(e)
}

// recordObject records an event about an object. format takes the object's name.
func (s *Scrubber) recordObject(severity events.Severity, shards []uint32, format, name string) {
	s.cfg.Events.Record(events.Event{Kind: events.KindRepair, Severity: severity, Shards: shards, Message: fmt.Sprintf(format, name)})
}
