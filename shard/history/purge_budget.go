package history

import (
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
)

// purgeBudget limits the segments that are in memory only because their objects await a purge. Hundreds of partitions
// may share each object, so limiting the objects is not enough.
//
// One deletion can fill the limit for days, or indefinitely if its objects are corrupt. The purges that are due may
// therefore use the limit a second time, of which each deletion gets only a small share.
type purgeBudget struct {
	view  *fsm.View
	limit int
	// cutoffMs is the time of the latest deletion whose purges are due.
	cutoffMs int64

	total      int
	byDeletion map[int64]int // by the time of the deletion
}

func (k *Keeper) newPurgeBudget(view *fsm.View) *purgeBudget {
	b := &purgeBudget{
		view: view, limit: k.cfg.MaxInFlight, cutoffMs: clustertime.Now().Add(-k.cfg.Policy.PurgeWithin).UnixMilli(),
		byDeletion: view.UnsealedForPurges(),
	}
	for _, segments := range b.byDeletion {
		b.total += segments
	}
	return b
}

// take charges the objects that fit, in order, and returns them and the others.
func (b *purgeBudget) take(names []string) (taken, rest []string) {
	for _, name := range names {
		deletedMs, limit := b.view.ObjectDeadSinceMs(name), b.limit
		if deletedMs <= b.cutoffMs && 100*b.byDeletion[deletedMs] < smallPercent*limit {
			limit *= 2
		}
		if b.total < limit {
			b.add(name, b.view.ObjectSegments(name))
			taken = append(taken, name)
		} else {
			rest = append(rest, name)
		}
	}
	return taken, rest
}

// refund reverses the charge for an object that stays sealed.
func (b *purgeBudget) refund(name string) { b.add(name, -b.view.ObjectSegments(name)) }

func (b *purgeBudget) add(name string, segments int) {
	b.total += segments
	b.byDeletion[b.view.ObjectDeadSinceMs(name)] += segments
}
