package share

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// maxSavedOffsets limits the offsets in one metadata command.
	maxSavedOffsets = 2000
	// savedBytesPerSecond spaces out the saves of a share partition whose unsettled records are many and scattered.
	savedBytesPerSecond = 50 << 10
)

// progress is what the metadata learns about a share partition.
type progress struct {
	Key

	generation, letterSequence uint64
	settled                    *settledOffsets
	retainFrom                 int64
	retains                    bool
	drops                      fsm.ShareDrops
	// accounts is false if only the start offset may be saved.
	accounts bool
	// last is the step with which the progress is committed, or nil.
	last *commit
}

// settledOffsets is an immutable set of settled offsets, including those below the start offset.
type settledOffsets struct {
	offsetset.Set

	// encoded returns the encoding of the offsets above the start offset, which the caller must not modify.
	encoded func() []byte
}

func newSettledOffsets(all offsetset.Set) *settledOffsets {
	return &settledOffsets{all, sync.OnceValue(func() []byte { return all.From(all.Skip(0)).Encode() })}
}

// settledCache holds the settled offsets of a draft, and what they were derived from. Deriving them visits every unsettled
// record, and a queue of delayed records can have very many while it is idle.
type settledCache struct {
	sequence  uint64
	inherited offsetset.Set
	settled   *settledOffsets
}

// settledLocked returns the same pointer until there is a new step, or the inherited offsets change.
func (q *queue) settledLocked() *settledOffsets {
	d := q.draft
	c, inherited := &d.cache, q.inherited.From(d.next)
	if len(d.survey.foreign) > 0 {
		inherited = inherited.Union(d.survey.foreign.From(d.next))
	}
	if c.settled == nil || c.sequence != d.sequence || !slices.Equal(c.inherited, inherited) {
		var unsettled offsetSet
		for pg := range d.pagesIn(d.order, 0, d.next) {
			unsettled.add(chunk{pg.number, pg.unsettled})
		}
		all := offsetset.Below(d.next).Without(unsettled.ranges()).Union(inherited.Within(d.next, math.MaxInt64))
		*c = settledCache{d.sequence, inherited, newSettledOffsets(all)}
	}
	return c.settled
}

func (q *queue) progressLocked() progress {
	d := q.draft
	p := progress{Key: q.key, generation: d.generation, letterSequence: d.letterSequence, drops: d.drops, accounts: q.accounts(), last: d.last}
	p.settled = q.settledLocked()
	p.retainFrom, p.retains = q.retainFromLocked()
	return p
}

func (p *progress) proto() *metav1.ShareOffset {
	o := &metav1.ShareOffset{PartitionId: p.PartitionID, Generation: p.generation, Offset: p.settled.Skip(0)}
	if p.accounts {
		if o.Settled, o.Drops = p.settled.encoded(), p.drops.Proto(); p.retains {
			o.RetainFrom = new(p.retainFrom)
		}
	}
	return o
}

// unsavedLocked returns the progress if it is due to be saved, and whether it may have further settled records.
func (q *queue) unsavedLocked() (p progress, due, advanced bool) {
	// A stale view may still have an inherited record that a redrive has revived.
	if q.now.Before(q.saveAt) || !q.caughtUp && q.inheritsLocked() {
		return p, false, false
	}
	p = q.progressLocked()
	o, saved := p.proto(), &q.saved
	advanced = o.GetOffset() > saved.Offset || string(o.GetSettled()) != saved.EncodedSettled()
	due = advanced || o.GetOffset() != saved.Offset || saved.Drops.Max(p.drops) != saved.Drops ||
		(o.RetainFrom != nil) != saved.Retains || o.GetRetainFrom() != saved.RetainFrom
	q.saveAt = q.now.Add(time.Duration(len(o.GetSettled())) * time.Second / savedBytesPerSecond)
	return p, due, advanced
}

// runSaves saves the progress to the metadata, from which a recovery restarts the share partitions, and from which the
// controller learns what retention must keep.
func (t *term) runSaves(ctx context.Context) {
	var uploaded map[Key]uint64
	for {
		select {
		case <-time.After(pause.Aligned(max(t.cfg.SaveInterval, 2*pause.Grid))):
		case <-t.saveNow:
		case <-ctx.Done():
			return
		}
		var err error
		if uploaded, err = t.saveProgress(ctx, uploaded); err != nil && ctx.Err() == nil {
			t.cfg.Logger.Warn("failed to save the start offsets of queues; retrying", "error", err)
		}
	}
}

// saveProgress saves the progress that has changed. A record must not count as settled while a recovery could still lose its
// dead letter. uploaded has the letter sequences up to which that cannot happen, and the result replaces it.
func (t *term) saveProgress(ctx context.Context, uploaded map[Key]uint64) (map[Key]uint64, error) {
	var safe, afterUpload []progress
	sequences, stale := make(map[Key]uint64), false
	for _, q := range t.all() {
		if sequence, ok := uploaded[q.key]; ok {
			sequences[q.key] = sequence
		}
		_ = q.do(func() error { // A share partition that this node does not serve is left to its leader.
			stale = stale || !q.caughtUp && q.inheritsLocked()
			switch p, due, advanced := q.unsavedLocked(); {
			case !due:
			case advanced && p.letterSequence != 0 && p.letterSequence != uploaded[p.Key]:
				afterUpload, sequences[p.Key] = append(afterUpload, p), p.letterSequence
			default:
				safe = append(safe, p)
			}
			return nil
		})
	}
	if stale {
		_ = t.catchUp(ctx) // The next save retries.
	}
	if err := t.save(ctx, safe); err != nil || len(afterUpload) == 0 {
		return uploaded, err
	}
	if err := t.cfg.Partitions.AwaitUploads(ctx); err != nil {
		return uploaded, fmt.Errorf("wait for the upload of dead letters: %w", err)
	}
	return sequences, t.save(ctx, afterUpload)
}

// save saves each progress once it is committed, except for the records that a redrive has revived meanwhile.
func (t *term) save(ctx context.Context, all []progress) error {
	if len(all) == 0 {
		return nil
	}
	if err := t.beginSave(ctx); err != nil {
		return err
	}
	defer t.endSave()
	var changed []progress
	for _, was := range all {
		var now progress
		err := t.with(was.Key, func(q *queue) error { now = q.progressLocked(); return nil })
		if err == nil && now.generation == was.generation { // Otherwise it was deleted or reset, or another shard saves it now.
			if now.settled != was.settled {
				now.settled = newSettledOffsets(now.settled.Intersect(was.settled.Set))
			}
			changed = append(changed, now)
		}
	}
	committing, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	changed = slices.DeleteFunc(changed, func(p progress) bool { return t.await(committing, p.last) != nil })
	return t.proposeOffsets(ctx, changed)
}

// beginSave waits for the turn to save, so that an older offset cannot overwrite one that a redrive has lowered.
func (t *term) beginSave(ctx context.Context) error {
	select {
	case t.saveTurn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *term) endSave() { <-t.saveTurn }

func (t *term) proposeOffsets(ctx context.Context, changed []progress) error {
	slices.SortFunc(changed, func(a, b progress) int { return compareKeys(a.Key, b.Key) })
	var commands []*metav1.Command
	for len(changed) > 0 {
		save, bytes := &metav1.SaveShareOffsets{Group: changed[0].Group}, 0
		for ; len(changed) > 0 && changed[0].Group == save.GetGroup() && len(save.GetOffsets()) < maxSavedOffsets && bytes < offsetset.MaxBytes; changed = changed[1:] {
			o := changed[0].proto()
			save.Offsets, bytes = append(save.Offsets, o), bytes+len(o.GetSettled())
		}
		commands = append(commands, fsm.NewCommand(save))
	}
	for cmd := range fsm.Batches(t.cfg.Metadata.View().FeatureLevel(), commands) {
		attemptCtx, cancel := context.WithTimeout(ctx, taskTimeout)
		_, err := t.cfg.Metadata.Propose(attemptCtx, cmd)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
