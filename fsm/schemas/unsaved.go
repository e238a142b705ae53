package schemas

import (
	"iter"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/persistent"
)

const (
	// MaxUnsaved limits the changes that the bucket does not hold yet. An ID that an import skips counts as a change. A
	// recovery from the bucket can therefore avoid every lost ID by skipping this many.
	MaxUnsaved = 10_000
	// maxUnsavedBytes limits the memory of those changes, which may include schemas that were deleted since.
	maxUnsavedBytes = MaxStoredBytes
)

// SavedRevision returns the revision up to which the bucket holds all changes.
func (s *State) SavedRevision() uint64 { return s.counters.saved }

// FullRevision returns the revision of the newest backup that holds the whole registry, or zero if there is none.
func (s *State) FullRevision() uint64 { return s.counters.full }

// PurgePendingSinceMs returns the time of the oldest permanent delete after FullRevision, or zero if there is none.
func (s *State) PurgePendingSinceMs() int64 { return s.counters.purgeMs }

// NumUnsaved returns the number of changes after SavedRevision.
func (s *State) NumUnsaved() int { return s.unsaved.Len() }

// IDsAtRisk reports whether an unsaved import has skipped so many IDs that a recovery could later assign its ID again.
// Such an import must not be acknowledged until it is saved.
func (s *State) IDsAtRisk() bool { return s.unsavedIDs > MaxUnsaved }

// Unsaved iterates in order over the changes after SavedRevision.
func (s *State) Unsaved() iter.Seq[*metav1.SchemaEdit] {
	return persistent.Values(s.unsaved.All())
}

func (s *State) addUnsaved(e *metav1.SchemaEdit) {
	s.unsaved = s.unsaved.Set(e.GetRevision(), e)
	s.unsavedIDs += 1 + int64(e.GetSkippedIds())
	s.unsavedBytes += int64(proto.Size(e))
}

// notePurge records that the current revision has permanently deleted a version.
func (s *State) notePurge(timeMs int64) {
	s.counters.purge = s.counters.revision
	if s.counters.purgeMs == 0 {
		s.counters.purgeMs = max(timeMs, 1)
	}
}

// NoteSaved returns the state after the bucket has received the registry up to a revision.
func (s *State) NoteSaved(c *metav1.SchemasSaved) *State {
	next := *s
	revision := min(c.GetRevision(), s.counters.revision)
	next.counters.saved = max(s.counters.saved, revision)
	for e := range s.Unsaved() {
		if e.GetRevision() > revision {
			break
		}
		next.unsaved = next.unsaved.Delete(e.GetRevision())
		next.unsavedIDs -= 1 + int64(e.GetSkippedIds())
		next.unsavedBytes -= int64(proto.Size(e))
	}
	if c.GetFull() {
		next.counters.full = max(s.counters.full, revision)
		if revision >= s.counters.purge {
			next.counters.purgeMs = 0
		}
	}
	return &next
}
