package controller

import (
	"cmp"
	"context"
	"math"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// openGeneration opens the next generation once the newest one has been open for the generation interval.
//
// It waits until a metadata backup has the newest one. A recovery from the newest backup then finds every later object
// in the generations that the backup knows, and in the next one.
func (j *janitor) openGeneration(ctx context.Context) error {
	view, backup := j.cfg.Metadata.View(), j.cfg.LastBackup()
	g := view.Generations()
	if g.Newest == 0 {
		return nil
	}
	// An unknown time counts from the moment at which this janitor first saw it, as a time in the future does.
	opened := time.UnixMilli(j.openTimes.Correct(g.Newest, cmp.Or(g.OpenedMs, math.MaxInt64)))
	if clustertime.Since(opened) < j.cfg.GenerationInterval || backup == nil || backup.Generations().Newest < g.Newest ||
		!view.HasUnsweptObjects() {
		return nil
	}
	open := &metav1.OpenGeneration{Generation: g.Newest + 1, TimeMs: clustertime.Now().UnixMilli()}
	_, err := j.cfg.proposeWithTimeout(ctx, fsm.NewCommand(open))
	if err == nil {
		j.lastListedAt = time.Time{} // This round can sweep the generation that has just closed.
	}
	return err
}

// sweep records that the janitor has examined the orphans of the generations below end.
func (j *janitor) sweep(ctx context.Context, end uint32) error {
	if end <= j.cfg.Metadata.View().Generations().FirstUnswept {
		return nil
	}
	_, err := j.cfg.proposeWithTimeout(ctx, fsm.NewCommand(&metav1.SweepGenerations{End: end}))
	return err
}
