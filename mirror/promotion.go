package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// quietPeriod is how long the source's ends must stay the same before a promotion.
	quietPeriod = 5 * time.Second
	// promotionInterval separates the checks of a promotion, during which writes are paused.
	promotionInterval = 200 * time.Millisecond
	// acceptedFailures is how often a step must fail before it counts as a gap that the operator has accepted.
	acceptedFailures = 3
)

// attempt is a planned promotion. Its topics are those that are promoting with its deadline. It takes these steps, and
// starts again whenever an end at the source changes:
//
//  1. It waits until the copies have reached the source's high watermarks. No transaction is open then, because the
//     copier reads only below the last stable offsets.
//  2. It copies configs and schemas. Every schema of the records was registered before their ends were read.
//  3. It waits for the rest of the quiet period, which steps 1 and 2 overlap to keep the pause of writes short.
//  4. It copies the offsets of consumer groups.
//  5. It copies the ACLs, and compares the two sides. It returns to step 4 if it finds losses that are not accepted.
//  6. It reads the ends once more, and promotes all topics with one command.
//
// The steps are not stored, because a new leader can repeat them.
type attempt struct {
	*supervisor
	deadlineMs int64
	// timeout limits the attempt if an earlier leader has set the deadline with a clock that was ahead.
	timeout time.Duration
	members selection

	ends                       map[source.TopicPartition]source.Offset
	quietSince                 time.Time
	lastWrites                 string // names the partitions that have restarted the quiet period
	stateCopied, offsetsCopied bool
	// compared is set after step 5, and comparedAll if that step was for the mirror's last topics.
	compared, comparedAll bool
	// gaps holds those that step 5 has let pass.
	gaps source.Notices
	// offsetsErr is why step 4 was skipped. The counts are those of the failures of steps 2 and 4.
	offsetsErr                     error
	schemaFailures, offsetFailures int
}

// drivePromotions runs each attempt in its own goroutine until ctx is done.
func (s *supervisor) drivePromotions(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	var running sync.Map // by deadline
	var seen *fsm.View
	for {
		changed := s.meta.Watch()
		if view := s.meta.View(); seen == nil || !view.SameTopics(seen) {
			seen = view
			for t := range view.MirrorTopics(s.name) {
				if !t.Promoting() {
					continue
				}
				a := &attempt{supervisor: s, deadlineMs: t.Mirror.GetDeadlineMs()}
				a.timeout = time.UnixMilli(a.deadlineMs).Sub(time.UnixMilli(t.Mirror.GetPhaseMs()))
				if _, started := running.LoadOrStore(a.deadlineMs, true); !started {
					wg.Go(func() {
						defer running.Delete(a.deadlineMs)
						a.drive(ctx)
					})
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// drive returns once the attempt has no topics left, or ctx is done.
func (a *attempt) drive(ctx context.Context) {
	cause := a.tryUntilDeadline(ctx)
	for cause != nil && ctx.Err() == nil {
		if a.reload(); len(a.members.topics) == 0 {
			return
		}
		change := newChange(a.members.mirror, a.members.topics...)
		change.Change = &metav1.ChangeMirror_CancelPromotion_{CancelPromotion: &metav1.ChangeMirror_CancelPromotion{DeadlineMs: a.deadlineMs, Message: errorText(cause)}}
		if a.propose(ctx, change) == nil {
			a.log.Warn("failed to promote topics; mirroring continues", "topics", len(a.members.topics), "error", cause)
			return
		}
		_ = pause.For(ctx, pollInterval) // The loop checks ctx.
	}
}

// reload updates the members.
func (a *attempt) reload() {
	all, _ := a.current()
	a.members = all.where(func(t *fsm.Topic) bool { return t.Promoting() && t.Mirror.GetDeadlineMs() == a.deadlineMs })
}

// tryUntilDeadline returns why the attempt must be canceled, or nil if it has no topics left.
func (a *attempt) tryUntilDeadline(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, min(-clustertime.Since(time.UnixMilli(a.deadlineMs)), a.timeout))
	defer cancel()
	defer a.setObstacle(nil)
	var obstacle error
	for ctx.Err() == nil {
		if a.reload(); len(a.members.topics) == 0 {
			return nil
		}
		err := a.step(ctx)
		// A request that the deadline has interrupted says less than the one before it.
		if ctx.Err() == nil || obstacle == nil || errors.Is(err, errIncomplete) && !errors.Is(obstacle, errIncomplete) {
			if err != nil || !errors.Is(obstacle, errIncomplete) { // Repeating step 4 is no progress.
				obstacle = err
			}
			a.setObstacle(obstacle)
		}
		if err != nil {
			_ = pause.For(ctx, promotionInterval) // The loop checks ctx.
		}
	}
	return fmt.Errorf("the promotion timed out: %w", cmp.Or(obstacle, errors.New("the metadata leader could not finish it in time")))
}

func (a *attempt) setObstacle(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.obstacles[a.deadlineMs] = err; err == nil {
		delete(a.obstacles, a.deadlineMs)
	}
}

// step checks the source and takes the next step. It returns what the attempt is waiting for, or nil after progress.
func (a *attempt) step(ctx context.Context) error {
	client, err := a.cfg.Sources.Get(a.members.mirror)
	if err != nil {
		return err
	}
	start := time.Now()
	listing, err := a.checkTopics(ctx, client)
	if err != nil {
		return err
	}
	if err := a.checkEnds(ctx); err != nil {
		return err
	}
	switch {
	case !a.stateCopied:
		err = a.copyState(ctx, client, listing)
		a.stateCopied = err == nil
	case start.Sub(a.quietSince) < quietPeriod:
		err = fmt.Errorf("the source must have no writes for %s%s", quietPeriod, a.lastWrites)
	case !a.offsetsCopied:
		err = a.copyOffsets(ctx)
		a.offsetsCopied, a.compared = err == nil, false
	case !a.compared:
		err = a.compare(ctx)
		a.offsetsCopied, a.compared = err == nil, err == nil
	default:
		err = a.promote(ctx)
	}
	return err
}

// checkTopics fails unless the source still has the same topics with the same partitions. It adds missing partitions.
func (a *attempt) checkTopics(ctx context.Context, client *source.Client) (*source.Metadata, error) {
	listing, err := client.Metadata(ctx, a.members.names()...)
	if err != nil {
		return nil, err
	}
	for _, t := range a.members.topics {
		theirs := listing.Topics[t.Name]
		if cause := orphanCause(t, theirs); cause != "" {
			return nil, fmt.Errorf("%s: %s", t.Name, cause)
		}
		if len(theirs.Partitions) > t.NumPartitions() {
			return nil, cmp.Or(a.copyConfigs(ctx, client, listing), fmt.Errorf("the source has added partitions to topic %s", t.Name))
		}
	}
	return listing, nil
}

// checkEnds fails unless the copies end where the source does. It restarts the attempt if the source has had writes.
func (a *attempt) checkEnds(ctx context.Context) error {
	ends, err := a.sourceOffsets(ctx, a.members, source.HighWatermark)
	if err != nil {
		return err
	}
	var written []string
	for _, tp := range a.members.partitions() {
		if before, known := a.ends[tp]; !known || before.Offset != ends[tp].Offset {
			a.quietSince, a.stateCopied, a.offsetsCopied = time.Now(), false, false
			if known {
				written = append(written, partitionName(tp))
			}
		}
	}
	if a.ends = ends; len(written) > 0 {
		a.lastWrites = "; the last ones went to " + listOf(written, ", ")
	}
	byTopic := a.differences(ctx, a.members, ends)
	var all []string
	for _, t := range a.members.topics {
		all = append(all, byTopic[t.Name]...)
	}
	if len(all) > 0 {
		return errors.New(listOf(all, "; "))
	}
	return nil
}

func partitionName(tp source.TopicPartition) string {
	return fmt.Sprintf("%s/%d", tp.Topic, tp.Partition)
}

// differences describes the partitions whose copies do not end at the given high watermarks, by topic.
func (c *Controller) differences(ctx context.Context, sel selection, ends map[source.TopicPartition]source.Offset) map[string][]string {
	var stable map[source.TopicPartition]source.Offset
	asked, byTopic := false, make(map[string][]string)
	for _, t := range sel.topics {
		copied := copiedEnds(sel.view, t)
		for i, tp := range partitionsOf(t.Name, t.NumPartitions()) {
			end := ends[tp]
			if end.Err == nil && end.Offset == copied[i] {
				continue
			}
			if !asked {
				stable, _ = c.sourceOffsets(ctx, sel, source.LastStable) // They only improve the description.
				asked = true
			}
			text := fmt.Sprintf("ends at offset %d here and at %d at the source", copied[i], end.Offset)
			if open, ok := stable[tp]; end.Err != nil {
				text = fmt.Sprintf("is unavailable (%v)", end.Err)
			} else if ok && open.Err == nil && open.Offset < end.Offset {
				text = fmt.Sprintf("has an open transaction at offset %d", open.Offset)
			}
			byTopic[t.Name] = append(byTopic[t.Name], partitionName(tp)+" "+text)
		}
	}
	return byTopic
}

func (a *attempt) copyConfigs(ctx context.Context, client *source.Client, listing *source.Metadata) error {
	plan, err := a.syncTopics(ctx, client, a.members.mirror, listing)
	if err != nil {
		return err
	}
	for _, t := range a.members.topics {
		if err := plan.failed[t.Name]; err != nil {
			return fmt.Errorf("copy the partitions and configs of topic %s: %w", t.Name, err)
		}
	}
	return nil
}

func (a *attempt) copyState(ctx context.Context, client *source.Client, listing *source.Metadata) error {
	if err := a.copyConfigs(ctx, client, listing); err != nil {
		return err
	}
	if err := a.importSchemas(ctx, a.members.mirror, a.schemas.Final); err != nil && !a.acceptsFailure(&a.schemaFailures) {
		_ = pause.For(ctx, pollInterval) // An import reads the whole registry, so it is not retried at once.
		return fmt.Errorf("copy the schemas: %w", err)
	}
	return nil
}

func (a *attempt) copyOffsets(ctx context.Context) error {
	if a.offsetsErr = a.offsets.Final(ctx); a.offsetsErr != nil && !a.acceptsFailure(&a.offsetFailures) {
		_ = pause.For(ctx, pollInterval) // The caller checks ctx.
		return fmt.Errorf("copy the offsets of consumer groups: %w", a.offsetsErr)
	}
	return nil
}

// accepted reports whether the operator has accepted an incomplete copy.
func (a *attempt) accepted() bool { return a.members.topics[0].Mirror.GetAcceptIncomplete() }

// acceptsFailure counts the failure of a step, and reports whether the attempt proceeds without it.
func (a *attempt) acceptsFailure(count *int) bool {
	*count++
	return a.accepted() && *count >= acceptedFailures
}

func (a *attempt) toleratesGaps() bool { return a.accepted() || !storesAcceptance(a.members.view) }

// compare fails if the copy has gaps that the attempt must wait for.
func (a *attempt) compare(ctx context.Context) error {
	timeout := roundTimeout
	if a.toleratesGaps() { // What does not respond must not hold up the writes.
		timeout = quietPeriod
	}
	comparing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c := comparer{Controller: a.Controller, all: selectAll(a.members.view, a.members.mirror)}
	steps := []func(context.Context) findings{c.topics, c.acls, c.unselectedGroups}
	if a.comparedAll = a.members.coversAllUnpromoted(); a.comparedAll {
		steps = append(steps, c.groups)
	}
	found := gather(comparing, steps...).all()
	a.mu.Lock()
	schemas := a.reports[partSchemas]
	a.mu.Unlock()
	if found = append(found, schemas.notices...); schemas.err != nil {
		found.Missingf(noticeSchema, "", "failed to copy the schemas: %v", schemas.err)
	}
	if a.offsetsErr != nil {
		found.Missingf(noticeGroup, "", "failed to copy the offsets: %v", a.offsetsErr)
	}
	if a.reload(); len(a.members.topics) == 0 { // The comparison may have added topics, after which this is not the last promotion.
		return nil
	}
	if a.gaps = gapsOf(a.members, found); len(losses(a.gaps)) == 0 || a.toleratesGaps() {
		return nil
	}
	a.stateCopied = len(losses(schemas.notices)) == 0 && schemas.err == nil
	_ = pause.For(ctx, pollInterval) // The caller checks ctx.
	return incompleteError(losses(a.gaps))
}

func (a *attempt) promote(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, quietPeriod) // After a longer wait, the ends must be read again.
	defer cancel()
	select {
	case a.promoteTurn <- struct{}{}:
		defer func() { <-a.promoteTurn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if a.reload(); len(a.members.topics) == 0 {
		return nil
	}
	if a.members.coversAllUnpromoted() {
		if a.compared = a.comparedAll; !a.compared { // Another attempt has promoted the remaining topics.
			return nil
		}
		if err := a.addLastTopics(ctx); err != nil {
			return err
		}
	}
	promote := &metav1.ChangeMirror_Promote{DeadlineMs: a.deadlineMs}
	// No later round corrects the gaps, so they must outlast this leader. Any other message would fail all later checks.
	if a.accepted() && len(a.gaps) > 0 {
		promote.Message = acceptedPrefix + gapsText(a.gaps)
	} else {
		promote.Message = gapsText(losses(a.gaps))
	}
	change := newChange(a.members.mirror, a.members.topics...)
	change.Change = &metav1.ChangeMirror_Promote_{Promote: promote}
	if err := a.propose(ctx, change); err != nil {
		return err
	}
	a.log.Info("promoted topics", "topic_names", listOf(a.members.names(), ", "))
	if len(a.gaps) > 0 {
		a.log.Warn("the promoted copy is incomplete", "cause", gapsText(a.gaps))
	}
	return nil
}

// addLastTopics keeps the mirror from finishing without a topic that the source has gained since the comparison.
func (a *attempt) addLastTopics(ctx context.Context) error {
	plan, err := a.addNewTopics(ctx, a.members.mirror)
	if err != nil {
		return fmt.Errorf("look for new topics: %w", err)
	}
	if len(plan.failed) > 0 && !a.toleratesGaps() {
		a.compared = false
		return incompleteError(losses(plan.report(a.members.mirror).notices))
	}
	return nil
}
