package controller

import (
	"context"
	"errors"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// dropOrphans marks an object for deletion if it is older than the grace period, unknown to the metadata, and provably
// unneeded according to its footer. The footer check is required because the metadata itself may have lost data.
// dropOrphans lists the bucket once per grace period.
func (j *janitor) dropOrphans(ctx context.Context) error {
	now := time.Now()
	clusterID := j.cfg.Metadata.View().ClusterID()
	if clusterID == "" || now.Sub(j.lastListedAt) < j.cfg.ObjectGrace {
		return nil
	}
	var orphans []object.Attributes
	err := object.Walk(ctx, j.cfg.Bucket, clusterID+"/", func(a object.Attributes) error {
		// A PUT that had timed out can recreate an object after its deletion. The object is still marked, so it is not an
		// orphan, and must be deleted again.
		delete(j.deleted, a.Name)
		if strings.HasSuffix(a.Name, segment.NameSuffix) && now.Sub(a.ModTime) > j.cfg.ObjectGrace &&
			!j.cfg.Metadata.View().ObjectKnown(a.Name) {
			orphans = append(orphans, a)
		}
		return nil
	})
	if err != nil {
		return err
	}
	// The view may have been stale. After the barrier, it includes every object that was committed before the listing.
	barrierCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if err := j.cfg.Metadata.Barrier(barrierCtx); err != nil {
		return err
	}
	unneeded, kept, err := j.classifyOrphans(ctx, j.cfg.Metadata.View(), orphans)
	if err != nil {
		return err
	}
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
	return nil
}

// classifyOrphans splits orphans into those that are provably unneeded and those that must be kept.
func (j *janitor) classifyOrphans(ctx context.Context, view *fsm.View, orphans []object.Attributes) (unneeded, kept []string, err error) {
	for _, o := range orphans {
		if view.ObjectKnown(o.Name) {
			continue
		}
		drop, err := j.provenSuperfluous(ctx, view, o)
		if err != nil {
			return nil, nil, err
		}
		if drop {
			unneeded = append(unneeded, o.Name)
		} else {
			kept = append(kept, o.Name)
		}
	}
	return unneeded, kept, nil
}

func (j *janitor) provenSuperfluous(ctx context.Context, view *fsm.View, o object.Attributes) (bool, error) {
	footer, err := j.footerOf(ctx, o)
	if err != nil || footer == nil {
		return false, err
	}
	if segment.RecoveryID(o.Name, footer, view.RecoveryID()) != view.RecoveryID() {
		return false, nil // The object is from another recovery epoch, so an operator must decide.
	}
	return view.ObjectUnneeded(footer), nil
}

// footerOf returns the footer of an orphan from the cache or the bucket. It returns nil if the object is corrupt, has
// an unsupported version or is missing, or if access is denied.
func (j *janitor) footerOf(ctx context.Context, o object.Attributes) (*metav1.ObjectFooter, error) {
	if footer, known := j.footers.get(o); known {
		return footer, nil
	}
	attemptCtx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	footer, err := segment.ReadFooter(attemptCtx, object.RangeReader{Getter: j.cfg.Bucket}, o.Name, o.SizeBytes)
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
