package queue

import (
	"context"
	"errors"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	keeperInterval = 5 * time.Second
	// keeperRestFactor limits the share of the time that a node spends on the erasures of one topic.
	keeperRestFactor = 10
)

// keeper looks after the dead-letter topics whose first partition this node leads. Its state only saves work.
type keeper struct {
	s      *Service
	topics map[[16]byte]*keptTopic
}

// keptTopic is what the keeper remembers about an automatic dead-letter topic.
type keptTopic struct {
	// erasure, compacted and deleted describe the job topic at the last check. The last two are sums of its partitions'
	// offsets.
	erasure            *metav1.LetterErasure
	compacted, deleted int64
	// searchUntil is zero unless erased letters may be anywhere in the topic. A letter that was being written during a
	// request can arrive until that time.
	searchUntil time.Time
	// pending is set if a purge applies to letters whose originals still exist.
	pending   bool
	restUntil time.Time
}

// Run makes the redrive groups consume the dead-letter topics of their queues, and deletes the automatic letters that
// must not outlive their originals. It returns when ctx is done.
func (s *Service) Run(ctx context.Context) {
	k := keeper{s: s}
	for pause.For(ctx, pause.Aligned(keeperInterval)) == nil {
		if err := k.round(ctx); err != nil && ctx.Err() == nil {
			s.log.WarnContext(ctx, "failed to maintain the dead letters of queues; retrying", "error", err)
		}
	}
}

func (k *keeper) leads(view *fsm.View, t *fsm.Topic) bool {
	p, _ := view.Partition(t.PartitionIDs[0])
	_, leads := k.s.router.LocalLeader(p.Shard)
	return leads && !t.Mirrored()
}

func (k *keeper) round(ctx context.Context) error {
	view := k.s.meta.View()
	// A helper can lack a topic after an upgrade, a recovery or a promotion. Retention then keeps all records of the
	// topic.
	var errs []error
	for g := range view.ShareGroups("") {
		topics := slices.DeleteFunc(groupconfig.LetterTopics(view, g), func(t *fsm.Topic) bool { return !k.leads(view, t) })
		subscribeCtx, cancel := context.WithTimeout(ctx, routing.DefaultDeadline)
		_, err := k.s.subscribeHelper(subscribeCtx, share.RedriveGroup(g.Name), topics...)
		cancel()
		if len(errs) == 0 && err != nil {
			errs = append(errs, err)
		}
		if err != nil && !hasReason(err, reason.GroupFull) { // The other queues would only wait for the same timeout.
			break
		}
	}
	known := k.topics
	k.topics = make(map[[16]byte]*keptTopic)
	for letters := range view.LetterTopics() {
		if jobs, ok := view.JobTopic(letters); ok && k.leads(view, letters) {
			if k.topics[letters.UUID] = known[letters.UUID]; known[letters.UUID] == nil {
				k.topics[letters.UUID] = &keptTopic{}
			}
			errs = append(errs, k.check(ctx, k.topics[letters.UUID], view, jobs, letters))
		}
	}
	return errors.Join(errs...)
}

// check erases letters if the job topic has lost records since the last check.
func (k *keeper) check(ctx context.Context, kept *keptTopic, view *fsm.View, jobs, letters *fsm.Topic) error {
	var compacted, deleted int64
	for p := range view.PartitionsOf(jobs) {
		compacted, deleted = compacted+p.CompactedEnd, deleted+p.LogStart+p.Expired().Count()
	}
	start := time.Now()
	if letters.Erasure != kept.erasure || compacted != kept.compacted {
		kept.erasure, kept.compacted, kept.searchUntil = letters.Erasure, compacted, start.Add(routing.DefaultDeadline)
	}
	searching := !kept.searchUntil.IsZero()
	if !searching && deleted == kept.deleted || start.Before(kept.restUntil) {
		return nil
	}
	e := eraser{s: k.s, view: k.s.meta.View(), jobs: jobs, letters: letters, search: searching || kept.pending}
	err := e.run(ctx)
	kept.restUntil = time.Now().Add(keeperRestFactor * min(time.Since(start), time.Minute))
	if err != nil {
		return err
	}
	if kept.deleted, kept.pending = deleted, e.pending; start.After(kept.searchUntil) {
		kept.searchUntil = time.Time{}
	}
	return nil
}
