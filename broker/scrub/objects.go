package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// requestTimeout limits one request to the object store.
const requestTimeout = time.Minute

// viewLifetime is how long a round uses one view of the manifest.
const viewLifetime = time.Hour

// errManifestMismatch means that an object lacks a segment that the manifest lists.
var errManifestMismatch = errors.New("object does not match the manifest")

// listing holds the manifest's segments for one object.
type listing struct {
	entries []*metav1.SegmentEntry
	shares  []share // the same segments, by shard
}

// locations returns the locations of the segments.
func (l *listing) locations() (all []location) {
	for _, e := range l.entries {
		all = append(all, location{e.GetPartitionId(), e.GetBaseOffset()})
	}
	return all
}

// manifestListings iterates by name over the objects of the segments in memory for which want returns true. It keeps
// only pointers into the view, and builds one listing at a time.
func manifestListings(view *fsm.View, want func(p *fsm.Partition, object string) bool) iter.Seq2[string, listing] {
	type pointer struct {
		p *fsm.Partition
		s *fsm.Segment
	}
	return func(yield func(string, listing) bool) {
		var wanted []pointer
		for p := range partitions(view) {
			for i := range p.Segments {
				if s := &p.Segments[i]; !s.Sealed() && !fsm.IsLost(s.Object) && want(p, s.Object) {
					wanted = append(wanted, pointer{p, s})
				}
			}
		}
		slices.SortFunc(wanted, func(a, b pointer) int {
			return cmp.Or(cmp.Compare(a.s.Object, b.s.Object), cmp.Compare(a.p.ID, b.p.ID))
		})
		for len(wanted) > 0 {
			name, l := wanted[0].s.Object, listing{}
			for ; len(wanted) > 0 && wanted[0].s.Object == name; wanted = wanted[1:] {
				l.add(wanted[0].p, wanted[0].s.Ref(wanted[0].p.ID).GetEntry())
			}
			if !yield(name, l) {
				return
			}
		}
	}
}

// checkObjects checks the objects that the manifest lists in memory for the shards that this node leads. It goes by
// name, so that a round can resume after a restart.
//
// A round can take weeks, and its view would keep all entries in memory that are sealed in the meantime. It therefore
// changes to a current view from time to time, and leaves the sealed objects to the pass. It ignores later generations,
// because it would never end in a cluster that writes faster than the scrubber reads.
func (s *Scrubber) checkObjects(ctx context.Context, leads map[uint32]bool) {
	newest := s.cfg.Metadata.View().Generations().Newest
	for ctx.Err() == nil {
		if s.checkView(ctx, func(p *fsm.Partition, name string) bool { return leads[p.Shard] && fsm.GenerationOf(name) <= newest }) {
			s.setLastChecked("")
			return
		}
	}
}

// checkView checks the wanted objects that the round has not reached yet, and reports whether it has finished. It stops
// early if its view has become too old.
func (s *Scrubber) checkView(ctx context.Context, want func(p *fsm.Partition, object string) bool) (finished bool) {
	view, start := s.cfg.Metadata.View(), time.Now()
	s.mu.Lock()
	resumeAfter := s.lastChecked
	s.mu.Unlock()
	for name, l := range manifestListings(view, func(p *fsm.Partition, name string) bool { return name > resumeAfter && want(p, name) }) {
		// Without generations, nothing is sealed, and only the view keeps new objects out of the round.
		if time.Since(start) >= viewLifetime && s.cfg.Metadata.View().Generations().Newest > 0 {
			return false
		}
		err := s.checkObject(ctx, view, name, l.entries)
		switch {
		case ctx.Err() != nil:
			return false
		case err == nil:
			s.clearObject(name)
		case !isObjectCorruption(err):
			s.log.Info("failed to read object; skipping it in this round", "object", name, "error", err)
		case s.isListed(ctx, name, l):
			s.addObject(name, maxCorruptObjects, l.locations()...)
			s.reportObject(name, l.shards(), err)
		}
		s.setLastChecked(name)
	}
	return true
}

func (s *Scrubber) setLastChecked(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChecked, s.unsaved = name, true
}

// recheckObjects rereads the objects that were found corrupt. It does so even if another node now leads their shards,
// so that a leader change does not lose a finding. If an object was restored or is no longer needed, its finding is
// cleared without waiting for the next round.
//
// An object that is still corrupt one recheck interval after it was found is repaired from the local log, if possible.
// The recheck stops early if a request fails. The next one continues with the other objects, so an object that always
// fails cannot keep them waiting.
func (s *Scrubber) recheckObjects(ctx context.Context) {
	objects := s.toRecheck()
	if len(objects) == 0 || s.barrier(ctx) != nil {
		return // this node's manifest may be stale
	}
	view := s.cfg.Metadata.View()
	known := listingsOf(view, objects)
	var unlocated []string
	for _, name := range objects {
		isOld, l := s.startRecheck(name), known[name]
		witness, err := s.recheckObject(ctx, view, name, l)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errUnlocated): // The page has its own finding.
		case err == nil && len(l.entries) == 0 && witness == nil && mayHaveSealed(view, name):
			unlocated = append(unlocated, name)
		case err == nil:
			s.clearRecheckedObject(name)
		case !isObjectCorruption(err):
			s.log.Info("failed to recheck a corrupt object; retrying later", "object", name, "error", err)
			return // further requests would also wait for the object store and delay the recheck of replicas
		case isOld && !s.repairObject(ctx, view, name, l):
			return
		}
	}
	s.searchPages(ctx, view, unlocated)
}

// listingsOf returns the segments in memory of the named objects.
func listingsOf(view *fsm.View, names []string) map[string]listing {
	selected := make(map[string]bool)
	for _, name := range names {
		if view.ObjectListed(name) {
			selected[name] = true
		}
	}
	if len(selected) == 0 {
		return nil
	}
	return maps.Collect(manifestListings(view, func(_ *fsm.Partition, object string) bool { return selected[object] }))
}

// recheckObject checks an object against its segments in memory, or else against a sealed one, which it returns. It
// checks nothing if it finds neither.
func (s *Scrubber) recheckObject(ctx context.Context, view *fsm.View, name string, l listing) (*sealedSegment, error) {
	if len(l.entries) > 0 {
		s.updateObject(name, func(f *finding) { s.addLocationsLocked(f, l.locations()) }) // They may be sealed later.
		return nil, s.checkObject(ctx, view, name, l.entries)
	}
	e, err := s.findWitness(ctx, view, name)
	if e == nil {
		return nil, err
	}
	return e, s.checkContents(ctx, name, e.ObjectBytes, []*metav1.SegmentEntry{e.Ref(e.partitionID).GetEntry()})
}

func (s *Scrubber) clearRecheckedObject(name string) {
	s.log.Info("previously corrupt object is intact or no longer needed", "object", name)
	s.clearObject(name)
}

// toRecheck returns up to maxRecheckedObjects corrupt objects, starting with those that have waited the longest.
func (s *Scrubber) toRecheck() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return longestWaiting(s.corruptObjects)
}

// startRecheck moves an object to the end of the queue, and reports whether it was found at least one recheck interval
// ago. Rechecks and rounds are independent, so a recheck may run just after an object was found.
func (s *Scrubber) startRecheck(name string) (isOld bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.corruptObjects[name]
	if n == nil {
		return false
	}
	s.rechecks++
	n.lastRecheck = s.rechecks
	return time.Since(n.foundAt) >= s.effectiveRecheckInterval()
}

// repairObject rebuilds as much of a corrupt object as the local log contains. The finding remains until the manifest
// no longer refers to the object. If the repair can never succeed on this node, repairObject logs once that the object
// must be restored from an earlier version.
//
// It returns false after an error that would also affect other objects, such as an object store that rejects writes.
func (s *Scrubber) repairObject(ctx context.Context, view *fsm.View, name string, l listing) (proceed bool) {
	unsealed, err := s.unsealForRepair(ctx, view, name, &l)
	if err != nil {
		s.log.Info("failed to unseal the segments of a corrupt object; retrying later", "object", name, "error", err)
		return false
	}
	if len(l.entries) == 0 {
		return true // All are sealed, and stay so.
	}
	segments, err := s.rewrite(ctx, name, l)
	if segments > 0 {
		s.metrics.rewritten.Inc()
		s.log.Warn("repaired a corrupt object from the log", "object", name, "segments", segments, "of", len(l.entries))
		s.recordObject(events.Info, l.shards(), "Records of the corrupt object %s were written to a new object from the local log.", name)
	}
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil && mayHaveSealed(s.cfg.Metadata.View(), name):
		return true // The janitor has sealed the segments again, or has yet to unseal the others.
	case err == nil && !s.cfg.Metadata.View().ObjectListed(name):
		s.clearObject(name)
		return true
	case err == nil:
		err = errPartialRepair
	case segments > 0:
		s.log.Info("repaired a corrupt object, but failed to read the updated manifest; retrying later", "object", name, "error", err)
		return false
	case !isPermanent(err):
		s.log.Info("failed to repair a corrupt object; retrying later", "object", name, "error", err)
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.corruptObjects[name]
	if n == nil {
		return true
	}
	if !n.NotInLog && (unsealed > 0 || !errors.Is(err, errNoReplica) && !errors.Is(err, errReplicaCorrupt)) {
		n.NotInLog, s.unsaved = true, true
	}
	if !n.logged {
		n.logged = true
		s.log.Error("cannot fully repair a corrupt object from the log of this node; restore an earlier version of the object", "object", name, "error", err)
		s.recordObject(events.Error, l.shards(), "Object %s cannot be fully repaired from the local log. Restore an earlier version of it.", name)
	}
	return true
}

// Reasons why an object cannot be repaired.
var (
	errNoReplica      = errors.New("this node no longer has a replica of the shard")
	errReplicaCorrupt = errors.New("this node's replica is corrupt or differs from other replicas")
	errPartialRepair  = errors.New("the log contains only part of the object")
)

// isPermanent reports whether err means that this node will never be able to repair the object.
func isPermanent(err error) bool {
	return errors.Is(err, errNoReplica) || errors.Is(err, errReplicaCorrupt) || errors.Is(err, shard.ErrBelowLocalLogStart) ||
		errors.Is(err, shard.ErrCompacted) || errors.Is(err, shard.ErrRecordMismatch) || errors.Is(err, shard.ErrTransactionsUnreadable)
}

// replicaError returns an error if this node has no replica of the shard, or if its replica was found corrupt or
// diverged.
func (s *Scrubber) replicaError(number uint32) error {
	err := errNoReplica
	for _, r := range s.cfg.Replicas() {
		if r.IsMetadata || r.Shard != number {
			continue
		}
		err = nil
		id := r.Status().ReplicaID
		s.mu.Lock()
		found := s.replicaErrors[id] != nil
		s.mu.Unlock()
		if found {
			return errReplicaCorrupt
		}
	}
	return err
}

func (s *Scrubber) barrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return s.cfg.Metadata.Barrier(ctx)
}

// isObjectCorruption reports whether err is caused by the object itself, and not by an unavailable object store.
func isObjectCorruption(err error) bool {
	return errors.Is(err, segment.ErrCorrupt) || errors.Is(err, segment.ErrVersion) || errors.Is(err, object.ErrNotFound) || errors.Is(err, errManifestMismatch)
}

// isListed reports whether the manifest may still refer to an object. Since its listing was made, retention may have
// removed the segments, or the janitor may have sealed them.
func (s *Scrubber) isListed(ctx context.Context, name string, l listing) bool {
	view := s.cfg.Metadata.View()
	if !view.MayBeSealed(name) {
		return view.ObjectListed(name)
	}
	found, err := s.sealedAt(ctx, view, name, l.locations(), 1)
	return len(found) > 0 || err != nil
}

// checkObject calls checkContents for an object in memory.
func (s *Scrubber) checkObject(ctx context.Context, view *fsm.View, name string, entries []*metav1.SegmentEntry) error {
	wantBytes, _ := view.ObjectBytes(name)
	return s.checkContents(ctx, name, wantBytes, entries)
}

// checkSize returns the size of an object, or an error unless it is wantBytes. Zero accepts any size.
func (s *Scrubber) checkSize(ctx context.Context, name string, wantBytes uint64) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	attrs, err := s.cfg.Bucket.Head(ctx, name)
	if err == nil && wantBytes != 0 && int64(wantBytes) != attrs.SizeBytes {
		err = fmt.Errorf("%w: size is %d bytes, expected %d", errManifestMismatch, attrs.SizeBytes, wantBytes)
	}
	return attrs.SizeBytes, err
}

// checkContents verifies that an object exists, has the expected size, passes all checksums, and contains the segments
// that the manifest lists.
func (s *Scrubber) checkContents(ctx context.Context, name string, wantBytes uint64, entries []*metav1.SegmentEntry) error {
	sizeBytes, err := s.checkSize(ctx, name, wantBytes)
	if err != nil {
		return err
	}
	inspection, err := segment.Inspect(ctx, pacedRanges{s.cfg.Bucket, s.pace("object")}, name, sizeBytes)
	if err != nil {
		return err
	}
	for i := range inspection.Segments {
		inspection.Segments[i].Entry.Mirrored = false // only the footer records who wrote a segment
	}
	for _, e := range entries {
		found := false
		for i := range inspection.Segments {
			found = found || proto.Equal(inspection.Segments[i].Entry, e)
		}
		if !found {
			return fmt.Errorf("%w: missing segment of partition id %d, offsets %d to %d", errManifestMismatch, e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset())
		}
	}
	return nil
}

// pacedRanges reads ranges of objects at the scrubber's rate limit.
type pacedRanges struct {
	bucket Bucket
	pace   func(context.Context, int64) error
}

// ReadRange returns length bytes starting at offset, or fewer if the object ends first.
func (r pacedRanges) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	readCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	data, err := object.RangeReader{Getter: r.bucket}.ReadRange(readCtx, name, offset, length)
	if err != nil {
		return nil, err
	}
	return data, r.pace(ctx, int64(len(data)))
}
