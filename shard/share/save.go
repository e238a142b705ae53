package share

import (
	"context"
	"fmt"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// maxSavedOffsets limits the offsets in one metadata command.
const maxSavedOffsets = 2000

// progress is the applied start offset of a share partition.
type progress struct {
	Key
	generation, letterSequence uint64
	start                      int64
}

// runSaves saves the start offsets to the metadata, from which a recovery restarts the share partitions.
func (t *term) runSaves(ctx context.Context) {
	var uploaded map[Key]uint64
	for pause.For(ctx, pause.Aligned(max(t.cfg.SaveInterval, 2*pause.Grid))) == nil {
		var err error
		if uploaded, err = t.saveProgress(ctx, uploaded); err != nil && ctx.Err() == nil {
			t.cfg.Logger.Warn("failed to save the start offsets of queues; retrying", "error", err)
		}
	}
}

// saveProgress saves the start offsets that have changed. An offset must not pass a record whose dead letter a recovery
// could still lose. uploaded has the letter sequences up to which that cannot happen, and the result replaces it.
func (t *term) saveProgress(ctx context.Context, uploaded map[Key]uint64) (map[Key]uint64, error) {
	var all, safe, afterUpload []progress
	t.cfg.Log.Read(func(r *Registry) {
		for key, p := range r.partitions {
			all = append(all, progress{key, p.generation, p.letterSequence, p.start()})
		}
	})
	view, sequences := t.cfg.Metadata.View(), make(map[Key]uint64)
	for _, p := range all {
		if p.letterSequence != 0 {
			sequences[p.Key] = p.letterSequence
		}
		switch saved, _ := view.ShareStart(p.Group, p.PartitionID); {
		case saved.Generation != p.generation || saved.Offset == p.start:
		case p.start > saved.Offset && p.letterSequence != 0 && p.letterSequence != uploaded[p.Key]:
			afterUpload = append(afterUpload, p)
		default:
			safe = append(safe, p)
		}
	}
	if err := t.save(ctx, safe); err != nil || len(afterUpload) == 0 {
		return uploaded, err
	}
	if err := t.cfg.Partitions.AwaitUploads(ctx); err != nil {
		return uploaded, fmt.Errorf("wait for the upload of dead letters: %w", err)
	}
	return sequences, t.save(ctx, afterUpload)
}

// save saves each offset, or the current start offset if a redrive has lowered that meanwhile.
func (t *term) save(ctx context.Context, offsets []progress) error {
	if err := t.beginSave(ctx); err != nil {
		return err
	}
	defer t.endSave()
	var changed []progress
	t.cfg.Log.Read(func(r *Registry) {
		for _, was := range offsets {
			if p := r.partitions[was.Key]; p != nil { // Otherwise it was deleted, or another shard saves it now.
				was.start = min(was.start, p.start())
				changed = append(changed, was)
			}
		}
	})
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
		save := &metav1.SaveShareOffsets{Group: changed[0].Group}
		for ; len(changed) > 0 && changed[0].Group == save.GetGroup() && len(save.GetOffsets()) < maxSavedOffsets; changed = changed[1:] {
			p := changed[0]
			save.Offsets = append(save.Offsets, &metav1.ShareOffset{PartitionId: p.PartitionID, Generation: p.generation, Offset: p.start})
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
