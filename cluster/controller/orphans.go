package controller

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// maxKept limits the kept orphans that the janitor remembers and counts.
const maxKept = 100_000

// findings describes a scan.
type findings struct {
	listing *inventory.Listing
	// unread holds the pages with which the listing could not be compared.
	unread inventory.Unread
	// firstUnfinished is the oldest generation with an orphan that is too young, or could not be examined.
	firstUnfinished uint32
	// readErr is the first failure to read a page or to examine an orphan.
	readErr error
}

// scan lists a part of the bucket, and notes which marked objects are gone. It marks an object for deletion if it is
// older than the grace period, unknown to the metadata, and provably unneeded according to its contents. That proof is
// required because the metadata itself may have lost data. before must be the metadata from before the listing, and
// period is passed to charge.
func (j *janitor) scan(
	ctx context.Context, before *fsm.View, period time.Duration, list func() (*inventory.Listing, error),
) (*findings, error) {
	start := clustertime.Now()
	listing, err := list()
	if listing != nil { // A failed listing has made requests too.
		j.charge(listing.Requests, period)
	}
	if err != nil {
		return nil, err
	}
	// An earlier leader may have deleted a marked object. A PUT that had timed out can also recreate one after its
	// deletion, and it must then be deleted again.
	for d := range before.DroppedObjects() {
		if listing.Covers(d.Name) {
			j.deleted[d.Name] = !listing.Has(d.Name)
		}
	}
	// The view may have been stale. After the barrier, it includes every object that was committed before the listing.
	barrierCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := j.cfg.Metadata.Barrier(barrierCtx); err != nil {
		return nil, err
	}
	view := j.cfg.Metadata.View()
	sealed := listing.Compare(ctx, j.cfg.Bucket, view)
	j.charge(sealed.Requests, period)
	j.reportMissing(before, view, listing, sealed)
	found := &findings{listing: listing, unread: sealed.Unread, firstUnfinished: math.MaxUint32}
	orphans := make(map[string]object.Attributes)
	for name, a := range listing.All() {
		switch {
		case view.ObjectKnown(name) || sealed.MayHave(name):
		case start.Sub(time.UnixMilli(j.writeTimes.Correct(name, a.ModTime.UnixMilli()))) > j.cfg.ObjectGrace:
			orphans[name] = a
		default:
			found.firstUnfinished = min(found.firstUnfinished, fsm.GenerationOf(name))
		}
	}
	var unneeded, kept []string
	unneeded, kept, found.readErr = j.classifyOrphans(ctx, view, orphans, listing)
	j.noteKept(listing, kept)
	for name := range j.orphanReads.failedIn {
		found.firstUnfinished = min(found.firstUnfinished, fsm.GenerationOf(name))
	}
	found.readErr = cmp.Or(sealed.Err, found.readErr, j.dropUnderPages(ctx, view, orphans, unneeded))
	return found, j.drop(ctx, slices.DeleteFunc(unneeded, view.MayBeSealed))
}

// dropUnderPages marks the unneeded orphans that the metadata cannot tell from sealed objects. It unseals the entries
// for their offsets, and passes their footers along, so that the state machine can see for itself that they are not
// listed.
func (j *janitor) dropUnderPages(ctx context.Context, view *fsm.View, orphans map[string]object.Attributes, unneeded []string) (err error) {
	for _, name := range unneeded {
		if view.MayBeSealed(name) && ctx.Err() == nil {
			err = cmp.Or(err, j.dropWithProof(ctx, orphans[name]))
		}
	}
	return err
}

func (j *janitor) dropWithProof(ctx context.Context, o object.Attributes) error {
	footer, err := j.footerOf(ctx, o)
	if err != nil {
		return err
	}
	entries := fsm.FooterEntries(footer)
	for _, e := range entries {
		if err := j.cfg.History.Unseal(ctx, e.GetPartitionId(), e.GetBaseOffset(), e.GetEndOffset()); err != nil {
			return err
		}
	}
	return j.mark(ctx, &metav1.DropObjects{Objects: []string{o.Name}, OrphanSegments: entries})
}

// noteKept replaces the kept orphans in the directories of a listing.
func (j *janitor) noteKept(listing *inventory.Listing, kept []string) {
	maps.DeleteFunc(j.kept, func(name string, _ bool) bool { return listing.Covers(name) })
	for _, name := range kept[:min(len(kept), max(maxKept-len(j.kept), 0))] {
		j.kept[name] = true
	}
	j.footers.retainOnly(slices.Collect(maps.Keys(j.kept)))
	j.metrics.objectsKept.Set(float64(len(j.kept)))
	if len(kept) > 0 {
		j.cfg.Logger.Warn("keeping objects that are unknown to the metadata because they may still be needed",
			"objects", len(kept), "first", kept[0])
	}
}

// classifyOrphans splits orphans into those that are provably unneeded and those that must be kept. An orphan that cannot
// be examined is kept, and err is the first such failure.
func (j *janitor) classifyOrphans(
	ctx context.Context, view *fsm.View, orphans map[string]object.Attributes, listing *inventory.Listing,
) (unneeded, kept []string, err error) {
	names := slices.Sorted(maps.Keys(orphans))
	var proven sync.Map
	_, err = j.orphanReads.run(ctx, names, func(ctx context.Context, name string) error {
		drop, err := j.provenSuperfluous(ctx, view, orphans[name], listing)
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

func (j *janitor) provenSuperfluous(ctx context.Context, view *fsm.View, o object.Attributes, listing *inventory.Listing) (bool, error) {
	if _, ok := page.Of(o.Name); ok {
		return true, nil // A page has no records, and no backup that the metadata includes refers to an unknown one.
	}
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
	return j.isCopy(ctx, view, o.Name, footer, listing)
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
