package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/page"
)

// The events that Coverage counts in the runs that seal. They exclude what deleteHistory causes.
const (
	sealingRuns        = "runs that seal"
	sealedEntries      = "sealed entries"
	unsealedEntries    = "entries unsealed by the workload"
	corruptPages       = "corrupt pages"
	sealedRecoveries   = "recoveries with pages"
	entriesInDeletions = "sealed entries in the final deletion"
)

// sealing is what a run knows about its sealed history. It is safe for concurrent use.
type sealing struct {
	// damaged holds the names of the objects and of the copies of pages that a fault has corrupted or removed.
	damaged sync.Map

	mu       sync.Mutex
	coverage Coverage // guarded by mu
}

func (s *sealing) count(event string, n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.coverage[event] += n
}

func (s *sealing) isDamaged(name string) bool {
	_, ok := s.damaged.Load(name)
	return ok
}

// withSealing runs a script while it checks the sealed history. If the plan seals, it then deletes that history.
func (s *sim) withSealing(ctx context.Context, script func(context.Context) error) error {
	if s.flags[pageEntriesFlag] == "" {
		return script(ctx)
	}
	watchCtx, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	var watcher clientGroup
	watcher.run("sealed history", func() error { return s.watchSealed(watchCtx) })
	err := script(ctx)
	if err == nil && s.plan.Seals() {
		err = s.deleteHistory(ctx)
	}
	stopWatching()
	return errors.Join(err, watcher.await())
}

// watchSealed calls checkSealed several times per grace period, so that it sees every marker.
func (s *sim) watchSealed(ctx context.Context) error {
	for pause.For(ctx, objectGrace/4) == nil {
		if err := s.checkSealed(context.WithoutCancel(ctx), s.c.Metadata()); err != nil {
			s.trace.Event("checker", "%v", err)
			return err
		}
	}
	return nil
}

// checkSealed checks that the copies of all pages and the objects of their entries exist, and are not marked for
// deletion. That holds during faults too, and includes the references in the release queue.
func (s *sim) checkSealed(ctx context.Context, view *fsm.View) error {
	if view.Sealed().References == 0 {
		return nil
	}
	stored, err := s.c.Bucket.Sizes(ctx)
	if err != nil {
		return err
	}
	for ref := range view.References() {
		entries, err := page.Read(ctx, s.c.Bucket.Direct(), &ref)
		if err != nil {
			return err
		}
		copies := page.Copies(ref.Object)
		names := copies[:]
		for i := range entries {
			names = append(names, entries[i].Object)
		}
		for _, name := range names {
			_, exists := stored[name]
			if marked := view.ObjectDropped(name); marked || !exists && !s.sealing.isDamaged(name) {
				return fmt.Errorf("the sealed offsets from %d to %d of partition id %d need %s (exists: %t, marked for deletion: %t)",
					ref.BaseOffset, ref.EndOffset-1, ref.PartitionID, name, exists, marked)
			}
		}
	}
	return nil
}

// corruptPage corrupts or removes one copy of an intact page, if there is one.
func (n *nemesis) corruptPage(ctx context.Context, f *Fault) error {
	s := n.s
	refs := slices.DeleteFunc(slices.Collect(s.c.Metadata().References()), s.hasDamagedCopy)
	if len(refs) == 0 {
		return nil
	}
	ref := &refs[f.Random>>2%uint64(len(refs))]
	name := page.Copies(ref.Object)[f.Random>>1%2]
	s.sealing.damaged.Store(name, true)
	s.sealing.count(corruptPages, 1)
	if f.Random%2 != 0 {
		s.trace.Event("nemesis", "flipped a bit in page %s", name)
		if err := s.c.Bucket.FlipBit(ctx, name, bits.Reverse64(f.Random)); err != nil {
			return err
		}
		// A few bits of a zstd frame do not affect its contents. The scrubber has nothing to repair after a flip of one
		// of those, so the copy is removed instead.
		if _, err := page.ReadCopy(ctx, s.c.Bucket.Direct(), name, ref); page.Damaged(err) {
			return nil
		}
	}
	s.trace.Event("nemesis", "removed page %s", name)
	return s.c.Bucket.Remove(ctx, name)
}

func (s *sim) hasDamagedCopy(ref fsm.Reference) bool {
	copies := page.Copies(ref.Object)
	return slices.ContainsFunc(copies[:], s.sealing.isDamaged)
}

// awaitSealing lets the cluster seal what the workload has written, so that the final reads go through pages. It also
// waits until the pages with a damaged copy are replaced.
func (s *sim) awaitSealing(ctx context.Context) error {
	if !s.plan.Seals() {
		return nil
	}
	s.c.Bucket.Settle() // otherwise a hanging request would block the janitor or the scrubber
	if err := pause.For(ctx, 3*s.plan.GenerationInterval+time.Second); err != nil {
		return err
	}
	return retryHealed(ctx, "wait for the repair of pages", func(context.Context) error {
		for ref := range s.c.Metadata().References() {
			if s.hasDamagedCopy(ref) {
				return fmt.Errorf("page %s has a damaged copy", ref.Object)
			}
		}
		return nil
	})
}

// deletionKinds lists the kinds of fault that can strike while deleteHistory releases the sealed history.
var deletionKinds = []Kind{KillNode, PowerCutAll, Partition, StoreFails, StoreFailsLate, SlowStore, StoreDeniesDeletes, CorruptPage}

// deleteHistory trims partitions in the middle of a page, and then deletes all topics during a fault. No object and no
// page may remain.
func (s *sim) deleteHistory(ctx context.Context) error {
	if err := s.countSealing(); err != nil {
		return err
	}
	r := s.rand(77)
	if err := s.trimIntoPages(ctx); err != nil {
		return err
	}
	if r.IntN(2) == 0 { // otherwise the deletion overtakes the trims
		if err := s.awaitExactBucket(ctx, "the trims"); err != nil {
			return err
		}
	}
	for t := range s.c.Metadata().Topics() {
		err := retryHealed(ctx, "delete topic "+t.Name, func(ctx context.Context) error {
			if _, exists := s.c.Metadata().Topic(t.Name); !exists {
				return nil
			}
			_, err := s.clients[0].DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: t.Name})
			return err
		})
		if err != nil {
			return err
		}
	}
	f := Fault{Kind: deletionKinds[r.IntN(len(deletionKinds))], Node: r.IntN(nodes), Random: r.Uint64()}
	f.For = f.millis(200, 2000)
	think(ctx, r, objectGrace)
	if err := errors.Join(newNemesis(s).inject(ctx, &f), s.awaitRecovery(ctx)); err != nil {
		return err
	}
	return s.awaitExactBucket(ctx, "the deletion of all topics")
}

// trimIntoPages deletes the records of each partition up to the middle of one of its references, and reads from there.
func (s *sim) trimIntoPages(ctx context.Context) error {
	r, view := s.rand(78), s.c.Metadata()
	c := kafka.NewClient(s.kafkaConfig("trims", r))
	defer c.Close(ctx)
	for t := range view.Topics() {
		_, compacts := t.CompactionConfig()
		if _, mirrored := view.MirroredTopic(t.PartitionIDs[0]); compacts || mirrored {
			continue
		}
		for number, id := range t.PartitionIDs {
			part, _ := view.Partition(id)
			refs := view.ReferencesIn(id, part.LogStart, part.UploadedEnd)
			if len(refs) == 0 {
				continue
			}
			p, ref := history.Partition{Topic: t.Name, Number: int32(number)}, refs[r.IntN(len(refs))]
			start := ref.BaseOffset + r.Int64N(ref.EndOffset-ref.BaseOffset)
			s.trace.Event("run", "deleting the records of %s below offset %d", p, start)
			err := retryHealed(ctx, "trim "+p.String(), func(ctx context.Context) error {
				if err := c.DeleteRecords(ctx, p, start); err != nil {
					return err
				}
				_, err := s.readPage(ctx, s.clients[r.IntN(nodes)], p, start, 0)
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitExactBucket waits until the release queues are empty, and the bucket has only what the manifest lists.
func (s *sim) awaitExactBucket(ctx context.Context, after string) error {
	s.c.Bucket.Settle()
	return retryHealed(ctx, "wait for the janitor after "+after, func(ctx context.Context) error {
		view := s.c.Metadata()
		for t := range view.Trash() {
			return fmt.Errorf("topic %s is still in the trash", t.Name)
		}
		for queue := range view.ReleaseQueues() {
			return fmt.Errorf("page %s is still in the release queue", queue[0].Object)
		}
		for name := range view.SplitObjects() {
			return fmt.Errorf("object %s still has both dead bytes and sealed segments", name)
		}
		listed, stored, err := s.inventory(ctx)
		if err != nil {
			return err
		}
		stored = slices.DeleteFunc(stored, func(name string) bool { return listed[name] || s.isUncommittedCopy(ctx, view, name) })
		if len(stored) > 0 {
			return fmt.Errorf("the bucket still has %s", strings.Join(stored, ", "))
		}
		return nil
	})
}

// isUncommittedCopy reports whether an object is a mirror's upload that was never committed, and whose offsets are
// still retained. A forced promotion may have given them to other records, and the janitor then keeps the object until
// those are deleted.
func (s *sim) isUncommittedCopy(ctx context.Context, view *fsm.View, name string) bool {
	footer, err := s.c.Bucket.Footer(ctx, name)
	return err == nil && !view.ObjectKnown(name) && slices.ContainsFunc(fsm.FooterEntries(footer), func(e *metav1.SegmentEntry) bool {
		p, ok := view.Partition(e.GetPartitionId())
		return ok && e.GetMirrored() && e.GetEndOffset() > p.LogStart
	})
}

// countSealing adds the metrics of all incarnations to the coverage.
func (s *sim) countSealing() error {
	s.sealing.count(sealingRuns, 1)
	s.sealing.count(entriesInDeletions, int(s.c.Metadata().Sealed().Segments))
	events := map[string]string{
		"streamhouse_history_sealed_segments_total": sealedEntries, "streamhouse_history_unsealed_segments_total": unsealedEntries,
	}
	families, err := s.c.Metrics()
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if event, ok := events[f.GetName()]; ok {
				s.sealing.count(event, int(m.GetCounter().GetValue()))
			}
		}
	}
	return err
}

// sealingCoverage returns the events of the run.
func (s *sim) sealingCoverage() Coverage {
	s.sealing.mu.Lock()
	defer s.sealing.mu.Unlock()
	return maps.Clone(s.sealing.coverage)
}
