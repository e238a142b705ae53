package simulation

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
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
	if plan.SmallUploads {
		flags["upload-bytes"], flags["upload-memory"] = "1KiB", "6KiB"
	}
	return flags
}

// keepForOperator exempts objects from the rule that the janitor deletes all unlisted objects.
func (s *sim) keepForOperator(names ...string) {
	for _, name := range names {
		s.keptObjects.Store(name, true)
	}
}

// takeInventories compares the manifest with the bucket once per second, until the objects that are unlisted at first are
// deleted or overdue. It takes long enough for all records to be uploaded.
func (s *sim) takeInventories(ctx context.Context) error {
	s.c.Bucket.Settle()
	var awaited []string
	for round := range int(unlistedLimit/time.Second) + 2 {
		stored, err := s.c.Bucket.Names(ctx, segmentSuffix)
		if err != nil {
			return err
		}
		listed := listedObjects(s.c.Metadata())
		stored = slices.DeleteFunc(stored, func(name string) bool {
			_, kept := s.keptObjects.Load(name)
			return kept && !listed[name]
		})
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

func listedObjects(view *fsm.View) map[string]bool {
	listed := make(map[string]bool)
	for t := range view.Topics() {
		for _, id := range t.PartitionIDs {
			p, _ := view.Partition(id)
			for i := range p.Segments {
				listed[p.Segments[i].Object] = true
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
