package group

import (
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// checkKafkaCommit applies Kafka's rule for a member's commit (KIP-848, KIP-1251). In its current epoch, a member may
// commit any partition. A commit can race with the heartbeat that raises the epoch, so an older epoch is also accepted
// if the member has continuously owned every committed partition since that epoch. It returns ErrUnknownMember or
// the result of errStale on failure.
func (g *Group) checkKafkaCommit(by Committer, offsets []Offset) error {
	m := g.members[by.MemberID]
	switch {
	case m == nil || m.leftTemporarily:
		return ErrUnknownMember
	case by.Epoch == m.epoch:
		return nil
	}
	stale := by.Epoch > m.epoch || slices.ContainsFunc(offsets, func(o Offset) bool {
		since, owned := m.assignmentEpochs[o.PartitionID]
		return !owned || since > by.Epoch
	})
	if stale {
		return m.errStale()
	}
	return nil
}

// errStale returns the error of the member's protocol for a request with the wrong epoch.
func (m *member) errStale() error {
	if m.spec.IsClassic() {
		return classic.ErrIllegalGeneration
	}
	return ErrFencedEpoch
}

// updateAssignmentEpochs updates m.assignmentEpochs after the member's partitions have changed.
func (m *member) updateAssignmentEpochs() {
	before := m.assignmentEpochs
	m.assignmentEpochs = nil
	if !m.spec.Kafka {
		return
	}
	m.assignmentEpochs = make(map[uint64]int32, len(m.assigned)+len(m.revoking))
	for _, id := range slices.Concat(m.assigned, m.revoking) {
		epoch, ok := before[id]
		if !ok {
			epoch = m.epoch
		}
		m.assignmentEpochs[id] = epoch
	}
}

// exportAssignmentEpochs returns the value for Member.AssignmentEpochs.
func (m *member) exportAssignmentEpochs() (epochs []int32) {
	if !m.spec.Kafka {
		return nil
	}
	for _, id := range slices.Concat(m.assigned, m.revoking) {
		epochs = append(epochs, m.assignmentEpochs[id])
	}
	return epochs
}

// restoreAssignmentEpochs is the inverse of exportAssignmentEpochs.
func (m *member) restoreAssignmentEpochs(epochs []int32) error {
	if !m.spec.Kafka {
		return nil
	}
	ids := slices.Concat(m.assigned, m.revoking)
	if len(epochs) != len(ids) {
		return fmt.Errorf("member %q has %d assignment epochs for %d partitions", m.spec.MemberID, len(epochs), len(ids))
	}
	m.assignmentEpochs = make(map[uint64]int32, len(ids))
	for i, id := range ids {
		m.assignmentEpochs[id] = epochs[i]
	}
	return nil
}
