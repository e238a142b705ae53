package controller

import (
	"cmp"
	"context"
	"errors"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/page"
)

// The janitor compares the bucket with the metadata in two ways. Once per grace period, it lists the generations that
// are not swept, where nearly all orphans appear. The audit goes through the swept ones in batches, and finds late
// uploads and missing objects. A small cluster is listed as a whole instead, which does both.

const (
	// scanRequests is the number of requests that listings and the audit may make on average in a generation interval.
	scanRequests = 2500
	// minAuditPass is the least time between the end of one pass of the audit and the start of the next, in generation
	// intervals. It keeps a cluster of moderate size from spending all of scanRequests.
	minAuditPass = 24
	// maxSweepDelay is the number of generations for which an orphan that is not examined yet holds up the sweep. It is
	// then left to the audit, because nothing is sealed in the meantime.
	maxSweepDelay = 3
)

// scanRecent lists the unswept generations or the whole cluster, drops the orphans, and sweeps the closed generations.
func (j *janitor) scanRecent(ctx context.Context) error {
	now, before := time.Now(), j.cfg.Metadata.View()
	if before.ClusterID() == "" || now.Sub(j.lastListedAt) < j.cfg.ObjectGrace {
		return nil
	}
	list := func() (*inventory.Listing, error) { return j.lister(before).Unswept(ctx, before.Generations()) }
	if j.listsWhole(before) && !now.Before(j.auditNotBefore) {
		list = func() (*inventory.Listing, error) { return j.lister(before).Whole(ctx) }
	}
	// A shorter grace period asks for more of these listings. They count for less then, or the audit would never get a
	// turn.
	found, err := j.scan(ctx, before, min(j.cfg.GenerationInterval, j.cfg.ObjectGrace), list)
	if errors.Is(err, inventory.ErrTooMany) {
		j.wholeNotBefore = now.Add(minAuditPass * j.cfg.GenerationInterval)
	}
	if err != nil {
		return err
	}
	j.writeTimes.Sweep()
	j.lastListedAt = now
	closed := before.Generations().FirstOpen()
	if err := j.sweep(ctx, min(closed, max(found.firstUnfinished, closed-min(closed, maxSweepDelay)))); err != nil {
		return err
	}
	// Each command causes a backup, so an idle cluster records only some of its passes.
	g := j.cfg.Metadata.View().Generations()
	due := clustertime.Since(time.UnixMilli(g.AuditEndedMs)).Abs() >= time.Hour
	if found.listing.Complete() && !found.unread.GaveUp() && g.FirstUnswept > 0 && due {
		if err := j.noteAudit(ctx, 0, found.unread.Any()); err != nil {
			return err
		}
	}
	return found.readErr
}

// audit scans the next batch of swept generations, if the limit on requests allows that.
func (j *janitor) audit(ctx context.Context) error {
	now, before := time.Now(), j.cfg.Metadata.View()
	g := before.Generations()
	resting := g.AuditNext == 0 && clustertime.Since(time.UnixMilli(g.AuditEndedMs)).Abs() < minAuditPass*j.cfg.GenerationInterval
	if g.FirstUnswept == 0 || resting || j.listsWhole(before) || now.Before(j.auditNotBefore) {
		return nil
	}
	last := inventory.FirstOf(g.FirstUnswept) - 1
	found, err := j.scan(ctx, before, j.cfg.GenerationInterval, func() (*inventory.Listing, error) {
		return j.lister(before).Batch(ctx, min(inventory.Directory(g.AuditNext), last), last)
	})
	if err != nil {
		return err
	}
	if found.unread.GaveUp() {
		return found.readErr
	}
	next := found.listing.Last + 1
	if next > last {
		next = 0
	}
	// A few unreadable pages must not stop the audit, but the pass then does not count as a full one.
	if err := j.noteAudit(ctx, next, g.AuditSkipped || found.unread.Any()); err != nil {
		return err
	}
	return found.readErr
}

func (j *janitor) noteAudit(ctx context.Context, next inventory.Directory, skipped bool) error {
	note := &metav1.NoteAudit{NextDirectory: uint32(next), TimeMs: clustertime.Now().UnixMilli(), Skipped: skipped}
	_, err := j.cfg.proposeWithTimeout(ctx, fsm.NewCommand(note))
	return err
}

func (j *janitor) listsWhole(view *fsm.View) bool {
	return j.lister(view).FitsOneBatch(view) && !time.Now().Before(j.wholeNotBefore)
}

func (j *janitor) lister(view *fsm.View) inventory.Lister {
	return inventory.Lister{Bucket: j.cfg.Bucket, ClusterID: view.ClusterID(), BatchObjects: j.cfg.BatchObjects}
}

// charge postpones the audit by the time that some requests take at a rate of scanRequests per period.
func (j *janitor) charge(requests int, period time.Duration) {
	j.metrics.scanRequests.Add(float64(requests))
	if now := time.Now(); j.auditNotBefore.Before(now) {
		j.auditNotBefore = now
	}
	j.auditNotBefore = j.auditNotBefore.Add(period / scanRequests * time.Duration(requests))
}

// reportMissing reports the objects and pages of swept generations that a listing should have found. The scrubber would
// find them too, but takes years to read a long history. before and after are the metadata around the listing.
func (j *janitor) reportMissing(before, after *fsm.View, listing *inventory.Listing, sealed *inventory.Sealed) {
	missing, first := sealed.NumMissing, ""
	report := func(name string, partitionID uint64, offset int64) {
		if first = cmp.Or(first, name); j.cfg.OnMissing != nil {
			j.cfg.OnMissing(name, partitionID, offset)
		}
	}
	for i := range sealed.Lost {
		missing++
		report(sealed.Lost[i].Object, 0, 0)
	}
	for name := range before.ListedObjects() {
		if !before.Generations().Swept(name) || !listing.Covers(name) || !after.ObjectListed(name) {
			continue
		}
		if !listing.Has(name) || fsm.IsPage(name) && listing.Pages[name].Copies < page.NumCopies {
			missing++
			report(name, 0, 0)
		}
	}
	for i := range sealed.Missing {
		report(sealed.Missing[i].Object, sealed.Missing[i].PartitionID, sealed.Missing[i].BaseOffset)
	}
	if missing > 0 {
		j.cfg.Logger.Error("the audit has found objects or pages that are missing or corrupt", "objects", missing, "first", first)
	}
}
