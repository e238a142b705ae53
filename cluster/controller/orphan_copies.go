package controller

import (
	"context"
	"errors"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// maxComparedSegments limits the segments of an orphan whose records are compared. Each takes four requests.
const maxComparedSegments = 8

// isCopy reports whether the bucket confirms that other objects have the retained records of an orphan.
//
// The manifest alone does not prove that. A listed object may be lost. Disks that were copied after the last backup
// also pass for current ones, and a cluster that starts from them reuses the offsets of the later uploads.
func (j *janitor) isCopy(
	ctx context.Context, view *fsm.View, name string, footer *metav1.ObjectFooter, listing *inventory.Listing,
) (bool, error) {
	compared := 0
	for _, s := range footer.GetSegments() {
		e := s.GetEntry()
		p, ok := view.Partition(e.GetPartitionId())
		if !ok || e.GetEndOffset() <= p.LogStart {
			continue
		}
		for listed, err := range j.cfg.Pages.Scan(ctx, p, e.GetBaseOffset(), nil) {
			if err != nil || listed.Object == name {
				return false, err
			}
			if stored, err := j.stored(ctx, listed.Object, listing); !stored {
				return false, err
			}
			if listed.EndOffset >= e.GetEndOffset() {
				break
			}
		}
		if compared++; compared > maxComparedSegments {
			continue
		}
		if differs, err := j.lastRecordDiffers(ctx, p, &metav1.SegmentRef{Object: name, Entry: e}); differs || err != nil {
			return false, err
		}
	}
	return true, nil
}

// stored reports whether an object is in the bucket. It may be newer than the listing, or in another directory.
func (j *janitor) stored(ctx context.Context, name string, listing *inventory.Listing) (bool, error) {
	if listing.Has(name) || fsm.IsLost(name) {
		return !fsm.IsLost(name), nil
	}
	_, err := j.cfg.Bucket.Head(ctx, name)
	if errors.Is(err, object.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// lastRecordDiffers reports whether a partition has another record at the last offset of an unlisted segment. Logs that
// have diverged differ from some offset on, so the last one is the most telling.
func (j *janitor) lastRecordDiffers(ctx context.Context, p *fsm.Partition, unlisted *metav1.SegmentRef) (bool, error) {
	offset := unlisted.GetEntry().GetEndOffset() - 1
	listed, err := j.cfg.Pages.Find(ctx, p, offset)
	if listed == nil {
		return false, err
	}
	ours, found, err := j.recordAt(ctx, listed.Ref(p.ID), offset)
	if !found {
		return false, err
	}
	theirs, found, err := j.recordAt(ctx, unlisted, offset)
	return found && ours != theirs, err
}

// recordContent is the comparable part of a record.
type recordContent struct {
	timestampMs int64
	key, value  string
}

// recordAt reads a record of a segment. It is not found if compaction has removed it.
func (j *janitor) recordAt(ctx context.Context, ref *metav1.SegmentRef, offset int64) (c recordContent, found bool, err error) {
	batch, err := segment.NewReader(object.RangeReader{Getter: j.cfg.Bucket}, 0).Read(ctx, ref, offset, 1)
	if err != nil || len(batch) == 0 {
		return c, false, err
	}
	for r, err := range record.Batch(batch).All() {
		if err != nil {
			return c, false, err
		}
		if r.Offset == offset {
			return recordContent{r.TimestampMs, string(r.Key), string(r.Value)}, true, nil
		}
	}
	return c, false, nil
}
