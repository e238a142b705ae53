package controller

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync/atomic"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// forgetAfter is how long the metadata keeps the name of a deleted object below fsm.FeatureLevelFloors, where nothing
	// else rejects a late commit. It is longer than any upload can hang.
	forgetAfter = 7 * 24 * time.Hour
	// namesPerCommand limits the number of object names in one command.
	namesPerCommand = 500
	// trimsPerRound limits the number of partitions that one round of retention trims.
	trimsPerRound = 2000
	// callTimeout limits the duration of one call to the metadata group or the object store.
	callTimeout = 30 * time.Second
)

func (c *Config) proposeWithTimeout(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return c.Metadata.Propose(ctx, cmd)
}

// janitor deletes unreferenced objects. It first marks an object for deletion in the metadata, so that the object can
// no longer be committed, and deletes the object after a grace period. Only overdueSeconds is safe for concurrent use.
type janitor struct {
	cfg     *Config
	metrics *metrics
	// deleted holds the marked objects that this janitor has deleted, or has not found in its last listing.
	deleted map[string]bool
	// kept holds the orphans that the last scan of their directory has kept.
	kept                 map[string]bool
	auditNotBefore       time.Time // see charge
	wholeNotBefore       time.Time // set if the bucket had too many objects to be listed as a whole
	lastListedAt         time.Time
	lastRoundAt          time.Time // when the last round ended
	footers              footerCache
	deletes, orphanReads attempts
	// markTimes and writeTimes correct the times of markers and of orphans, by the names of their objects.
	markTimes, writeTimes storedtime.Corrector[string]
	openTimes             storedtime.Corrector[uint32] // by generation
	// oldestDueMs is when the oldest object that the last round left undeleted became due, or 0 if there is none.
	oldestDueMs atomic.Int64
	// trashedUntilMs holds when a deleted topic was last seen in the trash, by the time of its deletion.
	trashedUntilMs map[int64]int64
}

// janitorInterval returns the time between two rounds.
func janitorInterval(objectGrace time.Duration) time.Duration {
	return min(max(objectGrace/4, time.Second), time.Minute)
}

func newJanitor(cfg *Config, m *metrics) *janitor {
	a := attempts{retryTimeout: max(janitorInterval(cfg.ObjectGrace)/2, minRetryTimeout), connections: func() int { return parallelAttempts }}
	j := &janitor{cfg: cfg, metrics: m, deleted: make(map[string]bool), kept: make(map[string]bool), deletes: a, orphanReads: a}
	if cfg.DeleteConnections != nil {
		j.deletes.connections = cfg.DeleteConnections
	}
	return j
}

// round runs each step once. A failed step is logged and retried in the next round.
func (j *janitor) round(ctx context.Context) {
	j.markTimes.Sweep()
	j.openTimes.Sweep()
	defer j.noteOverdue(clustertime.Now())
	if time.Since(j.lastRoundAt) > janitorInterval(j.cfg.ObjectGrace)*3/2 {
		j.lastListedAt = time.Time{} // Another node has led in the meantime, and a listing shows what it has deleted.
	}
	defer func() { j.lastRoundAt = time.Now() }()
	if j.cfg.CheckCurrent != nil {
		if err := j.cfg.CheckCurrent(ctx); err != nil {
			if ctx.Err() == nil {
				j.cfg.Logger.Warn("failed to verify that the metadata is not older than the bucket; skipping this janitor round", "error", err)
			}
			return
		}
	}
	steps := []struct {
		name string
		do   func(context.Context) error
	}{
		{"mark unused objects", j.dropUnused},
		{"open a generation", j.openGeneration},
		{"scan for orphaned objects", j.scanRecent},
		{"seal and unseal entries", j.keepHistory},
		{"delete marked objects", j.deleteDropped},
		{"forget deleted objects", j.forget},
		{"audit swept generations", j.audit},
	}
	for _, s := range steps {
		err := s.do(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil { // The remaining steps can still run.
			j.cfg.Logger.Warn("failed to run a janitor step; retrying in the next round", "step", s.name, "error", err)
		}
	}
}

func (j *janitor) drop(ctx context.Context, names []string) error {
	for chunk := range slices.Chunk(names, namesPerCommand) {
		if err := j.mark(ctx, &metav1.DropObjects{Objects: chunk}); err != nil {
			return err
		}
	}
	return nil
}

func (j *janitor) mark(ctx context.Context, c *metav1.DropObjects) error {
	c.TimeMs = clustertime.Now().UnixMilli()
	res, err := j.cfg.proposeWithTimeout(ctx, fsm.NewCommand(c))
	j.countMarked(len(res.GetDropped()))
	return err
}

func (j *janitor) countMarked(objects int) {
	if objects > 0 {
		j.metrics.objectsMarked.Add(float64(objects))
		j.cfg.Logger.Info("marked unreferenced objects for deletion", "objects", objects)
	}
}

func (j *janitor) keepHistory(ctx context.Context) error {
	if j.cfg.History == nil {
		return nil
	}
	marked, err := j.cfg.History.Round(ctx)
	j.countMarked(marked)
	return err
}

// dropUnused marks for deletion the objects left behind by retention, topic deletion and lost upload races.
func (j *janitor) dropUnused(ctx context.Context) error {
	return j.drop(ctx, slices.Collect(j.cfg.Metadata.View().UnusedObjects()))
}

// marked returns the objects that are marked for deletion, with corrected times.
func (j *janitor) marked(view *fsm.View) iter.Seq[fsm.DroppedObject] {
	return func(yield func(fsm.DroppedObject) bool) {
		for d := range view.DroppedObjects() {
			if d.DroppedMs = j.markTimes.Correct(d.Name, d.DroppedMs); !yield(d) {
				return
			}
		}
	}
}

// deleteDropped deletes the objects that were marked more than a grace period ago. No other code deletes segment
// objects. The most recently marked go first, because a new leader that cannot list the bucket repeats the others.
//
// An object also waits until a metadata backup has its marker. The newest backup then never lists a deleted object, and
// a recovery from it does not depend on the merged objects that were written later.
func (j *janitor) deleteDropped(ctx context.Context) error {
	view, backup := j.cfg.Metadata.View(), j.cfg.LastBackup()
	if backup == nil {
		return nil
	}
	cutoff := clustertime.Now().Add(-j.cfg.ObjectGrace).UnixMilli()
	var due []fsm.DroppedObject
	for d := range j.marked(view) {
		if d.DroppedMs > cutoff || j.deleted[d.Name] || !backup.ObjectDropped(d.Name) {
			continue
		}
		due = append(due, d)
	}
	slices.SortStableFunc(due, func(a, b fsm.DroppedObject) int { return cmp.Compare(b.DroppedMs, a.DroppedMs) })
	names := make([]string, len(due))
	for i, d := range due {
		names[i] = d.Name
	}
	deleted, err := j.deletes.run(ctx, names, j.deleteObject)
	for _, name := range deleted {
		j.deleted[name] = true
	}
	j.metrics.objectsDeleted.Add(float64(len(deleted)))
	return err
}

// deleteObject deletes an object, or both copies of a page.
func (j *janitor) deleteObject(ctx context.Context, name string) error {
	if !fsm.IsPage(name) {
		return j.cfg.Bucket.Delete(ctx, name)
	}
	copies := page.Copies(name)
	return cmp.Or(j.cfg.Bucket.Delete(ctx, copies[0]), j.cfg.Bucket.Delete(ctx, copies[1]))
}

// noteOverdue records the oldest object that was due at the start of a round and is still not deleted. That includes
// the objects that wait in a release queue, and the split ones, which the shard leaders' surveys skip. The
// sealed objects of a deleted topic are dated by its deletion, but they are not due while it is in the trash.
func (j *janitor) noteOverdue(roundStart time.Time) {
	var oldestMs int64
	view, trashedUntilMs := j.cfg.Metadata.View(), make(map[int64]int64)
	for t := range view.Trash() {
		trashedUntilMs[t.Deletion.DeletedMs] = roundStart.UnixMilli()
	}
	note := func(sinceMs int64) {
		dueMs := sinceMs + j.cfg.ObjectGrace.Milliseconds()
		if untilMs, ok := j.trashedUntilMs[sinceMs]; ok {
			dueMs, trashedUntilMs[sinceMs] = max(dueMs, untilMs), max(trashedUntilMs[sinceMs], untilMs)
		}
		if dueMs <= roundStart.UnixMilli() {
			oldestMs = min(cmp.Or(oldestMs, dueMs), dueMs)
		}
	}
	for d := range j.marked(view) {
		if !j.deleted[d.Name] {
			note(d.DroppedMs)
		}
	}
	for queue := range view.ReleaseQueues() {
		note(queue[0].DeletedMs)
	}
	for name := range view.SplitObjects() {
		if sinceMs := view.ObjectDeadSinceMs(name); sinceMs != 0 { // A recovery can split an object without deleting from it.
			note(sinceMs + j.cfg.PurgeWithin.Milliseconds())
		}
	}
	j.oldestDueMs.Store(oldestMs)
	j.trashedUntilMs = trashedUntilMs
}

func (j *janitor) overdueSeconds() float64 {
	dueMs := j.oldestDueMs.Load()
	if dueMs == 0 || !j.cfg.Metadata.IsLeader() {
		return 0
	}
	return max(clustertime.Since(time.UnixMilli(dueMs)).Seconds(), 0)
}

// forget removes the names of deleted objects from the metadata. Even if an object was never written, its marker stays
// for the grace period, so that the commit floor stays behind the commits that are in flight.
func (j *janitor) forget(ctx context.Context) error {
	keep := j.cfg.ObjectGrace
	if j.cfg.Metadata.View().FeatureLevel() < fsm.FeatureLevelFloors {
		keep = max(keep, forgetAfter)
	}
	cutoff := clustertime.Now().Add(-keep).UnixMilli()
	var names []string
	deleted := make(map[string]bool)
	for d := range j.marked(j.cfg.Metadata.View()) {
		if !j.deleted[d.Name] {
			continue
		}
		deleted[d.Name] = true
		if d.DroppedMs <= cutoff {
			names = append(names, d.Name)
		}
	}
	j.deleted = deleted // Drop the names that another leader has already removed.
	for chunk := range slices.Chunk(names, namesPerCommand) {
		_, err := j.cfg.proposeWithTimeout(ctx, fsm.NewCommand(&metav1.ForgetObjects{Objects: chunk}))
		if err != nil {
			return err
		}
		for _, name := range chunk {
			delete(j.deleted, name)
		}
	}
	return nil
}
