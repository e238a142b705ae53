package controller

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// dropOrphans marks an object for deletion if it is older than the grace period, unknown to the metadata, and provably
// unneeded according to its contents. That proof is required because the metadata itself may have lost data.
// dropOrphans lists the bucket once per grace period, and also notes which marked objects are gone.
func (j *janitor) dropOrphans(ctx context.Context) error {
	now, before := time.Now(), j.cfg.Metadata.View()
	if before.ClusterID() == "" || now.Sub(j.lastListedAt) < j.cfg.ObjectGrace {
		return nil
	}
	orphans, present := make(map[string]object.Attributes), make(map[string]bool)
	err := object.Walk(ctx, j.cfg.Bucket, before.ClusterID()+"/", func(a object.Attributes) error {
		present[a.Name] = true
		if strings.HasSuffix(a.Name, segment.NameSuffix) && !j.cfg.Metadata.View().ObjectKnown(a.Name) &&
			now.Sub(time.UnixMilli(j.writeTimes.Correct(a.Name, a.ModTime.UnixMilli()))) > j.cfg.ObjectGrace {
			orphans[a.Name] = a
		}
		return nil
	})
	if err != nil {
		return err
	}
	j.writeTimes.Sweep()
	// An earlier leader may have deleted a marked object. A PUT that had timed out can also recreate one after its
	// deletion, and it must then be deleted again.
	for d := range before.DroppedObjects() {
		j.deleted[d.Name] = !present[d.Name]
	}
	// The view may have been stale. After the barrier, it includes every object that was committed before the listing.
	barrierCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := j.cfg.Metadata.Barrier(barrierCtx); err != nil {
		return err
	}
	stored := func(name string) bool { return present[name] || !before.ObjectListed(name) } // A newer object may have missed the listing.
	unneeded, kept, readErr := j.classifyOrphans(ctx, j.cfg.Metadata.View(), orphans, stored)
	j.footers.retainOnly(kept)
	j.metrics.objectsKept.Set(float64(len(kept)))
	if len(kept) > 0 {
		j.cfg.Logger.Warn("keeping objects that are unknown to the metadata because they may still be needed",
			"objects", len(kept), "first", kept[0])
	}
	if err := j.drop(ctx, unneeded); err != nil {
		return err
	}
	j.lastListedAt = now
	return readErr
}

// classifyOrphans splits orphans into those that are provably unneeded and those that must be kept. An orphan that cannot
// be examined is kept, and err is the first such failure.
func (j *janitor) classifyOrphans(
	ctx context.Context, view *fsm.View, orphans map[string]object.Attributes, stored func(string) bool,
) (unneeded, kept []string, err error) {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(orphans)), view.ObjectKnown)
	var proven sync.Map
	_, err = j.orphanReads.run(ctx, names, func(ctx context.Context, name string) error {
		drop, err := j.provenSuperfluous(ctx, view, orphans[name], stored)
		if drop {
			proven.Store(name, true)
		}
		return err
	})
	for _, name := range names {
		if _, ok := proven.Load(name); ok {
			unneeded = append(unneeded, name)
		} else {
			kept = append(kept, name)
		}
	}
	return unneeded, kept, err
}

func (j *janitor) provenSuperfluous(ctx context.Context, view *fsm.View, o object.Attributes, stored func(string) bool) (bool, error) {
	footer, err := j.footerOf(ctx, o)
	if err != nil || footer == nil {
		return false, err
	}
	if segment.RecoveryID(o.Name, footer, view.RecoveryID()) != view.RecoveryID() {
		return false, nil // The object is from another recovery epoch, so an operator must decide.
	}
	if !view.ObjectUnneeded(footer) {
		return false, nil
	}
	return j.isCopy(ctx, view, o.Name, footer, stored)
}

// footerOf returns the footer of an orphan from the cache or the bucket. It returns nil if the object is corrupt, has
// an unsupported version or is missing, or if access is denied.
func (j *janitor) footerOf(ctx context.Context, o object.Attributes) (*metav1.ObjectFooter, error) {
	if footer, known := j.footers.get(o); known {
		return footer, nil
	}
	footer, err := segment.ReadFooter(ctx, object.RangeReader{Getter: j.cfg.Bucket}, o.Name, o.SizeBytes)
	switch {
	case err == nil:
	case errors.Is(err, segment.ErrCorrupt), errors.Is(err, segment.ErrVersion):
		footer = nil
	case errors.Is(err, object.ErrNotFound), errors.Is(err, object.ErrDenied):
		return nil, nil //nolint:nilnil // An unreadable object is kept. It may be archived, or its encryption key may be disabled.
	default:
		return nil, err
	}
	j.footers.add(o, footer)
	return footer, nil
}
