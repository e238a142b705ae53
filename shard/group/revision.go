package group

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/streamhouse/streamhouse/internal/precondition"
)

// Revision identifies all committed offsets of a group, which are what a deletion or a reset replaces. It ignores the
// negative offsets of Kafka clients, like Coordinator.Offsets. Apply compares it, so its form must never change.
func Revision(offsets []Offset) string {
	h := fnv.New64a()
	for _, o := range slices.SortedFunc(slices.Values(offsets), func(a, b Offset) int { return cmp.Compare(a.PartitionID, b.PartitionID) }) {
		if o.Offset >= 0 {
			_, _ = fmt.Fprintf(h, "%d:%d ", o.PartitionID, o.Offset) // A hash never fails.
		}
	}
	return fmt.Sprintf("%016x", h.Sum64())
}

// checkRevision returns an error unless expected is empty or the revision of the group.
func (r *Registry) checkRevision(name, expected string) error {
	if expected == "" {
		return nil
	}
	return precondition.Precondition{Kind: precondition.Group, Name: name, ID: expected}.Check(Revision(r.Offsets(name, nil)))
}
