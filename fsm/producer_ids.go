package fsm

import (
	"cmp"
	"math"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).allocateProducerIDs, commandRules{})
}

// allocateProducerIDs reserves a block of unique producer ids. A retry wastes a block.
func (m *mutation) allocateProducerIDs(c *metav1.AllocateProducerIDs) *Rejection {
	n := int64(c.GetCount())
	if n < 1 || n > maxProducerIDs {
		return invalid("count", "got %d; must be between 1 and %d", n, maxProducerIDs)
	}
	if m.nextProducerID > math.MaxInt64-n {
		return reject(reason.Internal, "producer ids are exhausted")
	}
	m.result.FirstProducerId = m.nextProducerID
	m.nextProducerID += n
	return nil
}

// skipProducerIDs returns a next producer id above those that a lost or foreign cluster can have allocated by nowMs.
func skipProducerIDs(next, nowMs int64) int64 { return max(next+recoveryIDGap, nowMs*idsPerMs) }

// FreshProducerID returns the lowest producer id that was allocated after the last deletion of a topic, the last creation
// of a mirror, and the switch to FeatureLevelSafeguards. No Topic.FirstProducerID is higher, so new producers should get
// at least this id.
func (v *View) FreshProducerID() int64 { return v.freshProducerID }

// exemptExistingProducers runs at the switch to FeatureLevelSafeguards. The shards have not recorded which states they
// removed until now, so every existing producer may have lost its state in every existing topic.
func (m *mutation) exemptExistingProducers() {
	m.freshProducerID = m.nextProducerID
	for known := range m.Topics() {
		t := *known
		t.FirstProducerID = m.nextProducerID
		m.setTopic(&t)
	}
}

// firstProducerIDOf returns the FirstProducerID for a new topic.
func (v *View) firstProducerIDOf(name string) int64 {
	if p, ok := v.placements.byTopic.Get(name); ok {
		return cmp.Or(p.firstProducerID, v.freshProducerID)
	}
	return v.placements.evictedProducerID
}

// AllocateProducerIDsCommand returns a command that reserves count producer ids. The broker needs it because it imports
// no protobuf messages.
func AllocateProducerIDsCommand(count uint32) *metav1.Command {
	return NewCommand(&metav1.AllocateProducerIDs{Count: count})
}
