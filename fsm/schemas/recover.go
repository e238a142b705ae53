package schemas

import (
	"math"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// revisionsPerMs is the number of revisions that are reserved for each millisecond since 1970, so that a recovered
// registry continues above every revision that was lost.
const revisionsPerMs = 1 << 10

// Summary returns a state that has only the saved revision and the highest ID of each context. It tells a recovery what
// the registry's backups must contain, and its size does not depend on the number of schemas.
func (s *State) Summary() *State {
	summary := New().WithIDsOf(s)
	summary.counters.revision, summary.counters.saved = s.counters.saved, s.counters.saved
	return summary
}

// WithIDsOf returns a state that assigns none of the IDs that another state has used.
func (s *State) WithIDsOf(other *State) *State {
	next := *s
	for context := range other.Contexts() {
		next.edit(&metav1.SchemaEdit{Context: context, LastId: other.LastID(context)})
	}
	return &next
}

// Recovered returns the state from which a recovered cluster starts. s is what the bucket held, and missing is the
// number of changes that are known to be lost. Running producers remember the IDs that were lost, so none of them is
// assigned again.
func (s *State) Recovered(timeMs, missing int64) *State {
	next := s.NoteSaved(&metav1.SchemasSaved{Revision: s.counters.revision})
	for _, context := range append(slices.Collect(s.Contexts()), GlobalContext) {
		next.edit(&metav1.SchemaEdit{Context: context, LastId: int32(min(int64(s.LastID(context))+MaxUnsaved+missing, math.MaxInt32))})
	}
	if s.counters.revision > 0 {
		next.counters.revision = max(s.counters.revision+1, uint64(timeMs)*revisionsPerMs)
		next.counters.saved, next.counters.full = next.counters.revision, 0
		next.notePurge(0) // The first full backups replace those of the old cluster.
	}
	return next
}

// StartAfterRecovery returns the initial state of a cluster that was recovered at a feature level without a registry.
// The lost cluster may have reached that level, and assigned IDs, after its last backup. The IDs are skipped by a change
// that fills the backlog, so that no new ID is assigned until another recovery would find that change.
func StartAfterRecovery() *State { return New().SkipIDs() }

// SkipIDs returns a state that never assigns the next MaxUnsaved IDs of any context, including the contexts that do not
// exist yet. Its changes fill the backlog, so the bucket holds them before another ID is assigned.
func (s *State) SkipIDs() *State {
	next := *s
	for _, context := range slices.Compact(slices.Sorted(slices.Values(append(slices.Collect(s.Contexts()), GlobalContext)))) {
		next.counters.revision++
		e := &metav1.SchemaEdit{
			Revision: next.counters.revision, Context: context,
			LastId: int32(min(int64(s.LastID(context))+MaxUnsaved, math.MaxInt32)), SkippedIds: MaxUnsaved - 1,
		}
		next.edit(e)
		next.addUnsaved(e)
	}
	return &next
}
