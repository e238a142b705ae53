package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	segmentSuffix = ".seg"
	// parallelUploads is the event in Coverage for Rewrites.ParallelUploads.
	parallelUploads = "parallel uploads"
	// objectGrace is the grace period in the runs of a seed.
	objectGrace = 2 * time.Second
	// unlistedLimit is how long a healthy cluster may keep an object that its manifest does not list. An orphan waits for
	// up to one grace period four times: to be old enough, for a listing, for a metadata backup, and for its deletion.
	// Each of these steps also waits for a tick of one second.
	unlistedLimit = 6 * objectGrace
)

// mergeFlags returns flags that make the nodes merge, purge or compact about once per second.
func mergeFlags(plan Plan) map[string]string {
	flags := map[string]string{"upload-interval": "400ms", "object-grace": objectGrace.String(), "purge-within": plan.PurgeWithin.String()}
	if plan.Seals() {
		maps.Copy(flags, sealingFlags(plan.GenerationInterval))
	}
	if slices.Contains(plan.Kinds(), CorruptPage) {
		flags["scrub-interval"], flags["scrub-bytes-per-second"] = "4s", "256MiB"
	}
	if plan.SmallUploads {
		flags["upload-bytes"], flags["upload-memory"] = "1KiB", "6KiB"
	}
	return flags
}

// keepForOperator exempts an object from the rule that the janitor deletes all unlisted objects.
func (s *sim) keepForOperator(name string) { s.keptObjects.Store(name, true) }

// takeInventories compares the manifest with the bucket once per second, until the objects that are unlisted at first are
// deleted or overdue. It takes long enough for all records to be uploaded.
func (s *sim) takeInventories(ctx context.Context) error {
	s.c.Bucket.Settle()
	var awaited []string
	for round := range int(unlistedLimit/time.Second) + 2 {
		listed, stored, err := s.inventory(ctx)
		if err != nil {
			return err
		}
		s.h.Inventory(slices.Sorted(maps.Keys(listed)), stored)
		if round == 0 {
			awaited = slices.Clone(stored)
		}
		awaited = slices.DeleteFunc(awaited, func(name string) bool { return listed[name] || !slices.Contains(stored, name) })
		if round >= 2 && (len(awaited) == 0 || s.mover != nil && !s.mover.plan.AwaitJanitor) {
			break
		}
		if err := pause.For(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}

// inventory returns the objects and the copies of pages that hold or locate retained records, and those in the bucket.
// It omits the unlisted objects that the janitor keeps, and the copies that a fault has removed.
func (s *sim) inventory(ctx context.Context) (listed map[string]bool, stored []string, _ error) {
	view := s.c.Metadata()
	names, err := s.c.Bucket.Names(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	sealed, err := s.sealedObjects(ctx, view)
	if err != nil {
		return nil, nil, err
	}
	listed = listedObjects(view)
	for name, retained := range sealed {
		if retained {
			listed[name] = true
		}
	}
	for _, name := range names {
		_, kept := s.keptObjects.Load(name)
		if _, isPage := page.Of(name); isPage || strings.HasSuffix(name, segmentSuffix) && (!kept || listed[name]) {
			stored = append(stored, name)
		}
	}
	maps.DeleteFunc(listed, func(name string, _ bool) bool {
		_, isPage := page.Of(name)
		return isPage && s.sealing.isDamaged(name) && !slices.Contains(stored, name)
	})
	return listed, stored, nil
}

// awaitObjectRepairs waits until no retained record is in an object that a fault has corrupted or removed. That takes
// no fixed time, because a new leader of a shard must first find the object, and then repairs it after a second check.
func (s *sim) awaitObjectRepairs(ctx context.Context) error {
	s.c.Bucket.Settle() // otherwise a hanging request would block the scrubber for a minute
	return retryHealed(ctx, "wait for the repair of objects", func(ctx context.Context) error {
		listed, _, err := s.inventory(ctx)
		for _, name := range slices.Sorted(maps.Keys(listed)) {
			if strings.HasSuffix(name, segmentSuffix) && s.sealing.isDamaged(name) {
				return fmt.Errorf("object %s is still damaged", name)
			}
		}
		return err
	})
}

// sealedObjects reports for each object with a sealed segment whether any such segment has retained records.
func (s *sim) sealedObjects(ctx context.Context, view *fsm.View) (map[string]bool, error) {
	retained := make(map[string]bool)
	for ref := range view.References() {
		entries, err := page.Read(ctx, s.c.Bucket.Direct(), &ref)
		if err != nil {
			return nil, err
		}
		p, _ := view.Partition(ref.PartitionID)
		for i := range entries {
			e := &entries[i]
			retained[e.Object] = retained[e.Object] || ref.DeletedMs == 0 && e.EndOffset > p.LogStart
		}
	}
	return retained, nil
}

// listedObjects returns the objects of the segments in memory, and both copies of the partitions' pages.
func listedObjects(view *fsm.View) map[string]bool {
	listed := make(map[string]bool)
	for t := range view.StoredTopics() {
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			for i := range p.Segments {
				listed[p.Segments[i].Object] = true
				if p.Segments[i].Sealed() {
					listed[page.Copies(p.Segments[i].Object)[1]] = true
				}
			}
		}
	}
	return listed
}

// Rewrites counts how often the nodes rewrote uploaded records, and how often their uploads overlapped.
type Rewrites struct {
	// Merges, Purges and Compactions count the written objects.
	Merges, Purges, Compactions int
	// Passes counts the finished compaction passes over a partition.
	Passes int
	// ParallelUploads counts the objects that a shard started while an earlier one was in flight.
	ParallelUploads int
}

// awaitRewrites waits until the nodes have merged or purged an object, and have finished a compaction pass. Faults can
// prevent that during the whole workload, and a node that the store has throttled pauses its rewrites for a while longer.
func (s *sim) awaitRewrites(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	return retry(ctx, func(context.Context) error {
		r, err := s.countRewrites()
		if err == nil && (r.Merges+r.Purges == 0 || r.Passes == 0) {
			err = fmt.Errorf("rewrites are missing, although all faults are healed: %+v", r)
		}
		return err
	})
}

// countRewrites sums the metrics of all incarnations.
func (s *sim) countRewrites() (r Rewrites, _ error) {
	families, err := s.c.Metrics()
	for _, f := range families {
		for _, m := range f.GetMetric() {
			n := int(m.GetCounter().GetValue())
			switch f.GetName() {
			case "streamhouse_compaction_passes_total":
				r.Passes += n
			case "streamhouse_upload_parallel_objects_total":
				r.ParallelUploads += n
			case "streamhouse_merge_objects_total":
				switch m.GetLabel()[0].GetValue() {
				case "merge":
					r.Merges += n
				case "compact":
					r.Compactions += n
				default:
					r.Purges += n
				}
			}
		}
	}
	return r, err
}
