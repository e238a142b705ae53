package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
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

const (
	// requestTimeout limits one request to the object store.
	requestTimeout = time.Minute
	// maxCorruptObjects limits the number of corrupt objects that the scrubber tracks.
	maxCorruptObjects = 10_000
	// maxRecheckedObjects limits the number of corrupt objects that one recheck reads.
	maxRecheckedObjects = 100
)

// errManifestMismatch means that an object lacks a segment that the manifest lists.
var errManifestMismatch = errors.New("object does not match the manifest")

// listing holds the manifest's segments for one object.
type listing struct {
	entries []*metav1.SegmentEntry
	shares  []share // the same segments, by shard
}

// manifestListings returns the listing of each object for which want returns true.
func manifestListings(view *fsm.View, want func(p *fsm.Partition, object string) bool) map[string]listing {
	found := make(map[string]listing)
	for t := range view.Topics() {
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok {
				continue
			}
			for i := range p.Segments {
				name := p.Segments[i].Object
				if p.Segments[i].Sealed() || fsm.IsLost(name) || !want(p, name) {
					continue
				}
				l := found[name]
				l.add(p, p.Segments[i].Ref(id).GetEntry())
				found[name] = l
			}
		}
	}
	return found
}

// checkObjects checks the objects that the manifest lists for the shards that this node leads. It goes by name, so
// that a round can resume after a restart.
func (s *Scrubber) checkObjects(ctx context.Context, leads map[uint32]bool) {
	view := s.cfg.Metadata.View()
	s.mu.Lock()
	resumeAfter := s.lastChecked
	s.mu.Unlock()
	listings := manifestListings(view, func(p *fsm.Partition, name string) bool { return leads[p.Shard] && name > resumeAfter })
	for _, name := range slices.Sorted(maps.Keys(listings)) {
		l := listings[name]
		err := s.checkObject(ctx, view, name, l.entries)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil && !isObjectCorruption(err):
			s.log.Info("failed to read object; skipping it in this round", "object", name, "error", err)
		case err != nil && s.isListed(name):
			s.setObjectCorrupt(name, true)
			s.metrics.corrupt.WithLabelValues("object").Inc()
			s.log.Error("object is corrupt or missing", "object", name, "error", err)
			s.recordObject(events.Error, l.shards(), "Object %s in the bucket is corrupt or missing. The leader of its shard tries to repair it.", name)
		default:
			s.setObjectCorrupt(name, false)
		}
		s.setLastChecked(name)
	}
	s.setLastChecked("")
}

func (s *Scrubber) setLastChecked(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastChecked, s.unsaved = name, true
}

// ReportCorrupt records that another reader has found an object corrupt or missing. The next recheck confirms or clears
// the finding, and a later one repairs the object if it can.
func (s *Scrubber) ReportCorrupt(name string) {
	if s.cfg.BytesPerSecond > 0 {
		s.setObjectCorrupt(name, true)
	}
}

// finding records a corrupt object.
type finding struct {
	// foundAt is when the corruption was found, or when the finding was loaded after a restart.
	foundAt time.Time
	// lastRecheck is the value of Scrubber.rechecks at the last recheck of the object, or 0.
	lastRecheck uint64
	// logged is set after the scrubber has logged why the object cannot be repaired.
	logged bool
}

// setObjectCorrupt records that an object is corrupt, or removes that record.
func (s *Scrubber) setObjectCorrupt(name string, corrupt bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.corruptObjects[name]
	switch {
	case !corrupt && known:
		delete(s.corruptObjects, name)
	case corrupt && !known && len(s.corruptObjects) < maxCorruptObjects:
		s.corruptObjects[name] = &finding{foundAt: time.Now()}
	default:
		return
	}
	s.unsaved = true
	s.metrics.objects.Set(float64(len(s.corruptObjects)))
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
	selected := make(map[string]bool)
	for _, name := range objects {
		selected[name] = true
	}
	known := manifestListings(view, func(_ *fsm.Partition, object string) bool { return selected[object] })
	for _, name := range objects {
		isOld := s.startRecheck(name)
		l, needed := known[name]
		var err error
		if needed {
			err = s.checkObject(ctx, view, name, l.entries)
		}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			s.log.Info("previously corrupt object is intact or no longer needed", "object", name)
			s.setObjectCorrupt(name, false)
		case !isObjectCorruption(err):
			s.log.Info("failed to recheck a corrupt object; retrying later", "object", name, "error", err)
			return // further requests would also wait for the object store and delay the recheck of replicas
		case isOld && !s.repairObject(ctx, name, l):
			return
		}
	}
}

// toRecheck returns up to maxRecheckedObjects corrupt objects, starting with those that have waited the longest.
func (s *Scrubber) toRecheck() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.SortedFunc(maps.Keys(s.corruptObjects), func(a, b string) int {
		return cmp.Compare(s.corruptObjects[a].lastRecheck, s.corruptObjects[b].lastRecheck)
	})
	return names[:min(len(names), maxRecheckedObjects)]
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
func (s *Scrubber) repairObject(ctx context.Context, name string, l listing) (proceed bool) {
	segments, err := s.rewrite(ctx, name, l)
	if segments > 0 {
		s.metrics.rewritten.Inc()
		s.log.Warn("repaired a corrupt object from the log", "object", name, "segments", segments, "of", len(l.entries))
		s.recordObject(events.Info, l.shards(), "Records of the corrupt object %s were written to a new object from the local log.", name)
	}
	switch {
	case ctx.Err() != nil:
		return false
	case err == nil && !s.isListed(name):
		s.setObjectCorrupt(name, false)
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
	if n := s.corruptObjects[name]; n != nil && !n.logged {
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

// isListed reports whether the manifest still refers to the object. Retention may have removed it.
func (s *Scrubber) isListed(name string) bool { return s.cfg.Metadata.View().ObjectListed(name) }

// checkObject verifies that an object exists, has the expected size, passes all checksums, and contains the segments
// that the manifest lists.
func (s *Scrubber) checkObject(ctx context.Context, view *fsm.View, name string, entries []*metav1.SegmentEntry) error {
	headCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	attrs, err := s.cfg.Bucket.Head(headCtx, name)
	cancel()
	if err != nil {
		return err
	}
	if want, ok := view.ObjectBytes(name); ok && int64(want) != attrs.SizeBytes {
		return fmt.Errorf("%w: size is %d bytes, expected %d", errManifestMismatch, attrs.SizeBytes, want)
	}
	inspection, err := segment.Inspect(ctx, pacedRanges{s.cfg.Bucket, s.pace("object")}, name, attrs.SizeBytes)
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
