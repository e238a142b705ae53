package mirror

import (
	"cmp"
	"context"
	"maps"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// Pause serves PauseMirror.
func (c *Controller) Pause(ctx context.Context, r *streamhousev1.PauseMirrorRequest) (*streamhousev1.PauseMirrorResponse, error) {
	sel, err := c.selectLatest(ctx, r.GetName(), r.GetTopics())
	if err != nil {
		return nil, err
	}
	sel = sel.unpromoted()
	change := newChange(sel.mirror)
	if len(r.GetTopics()) > 0 {
		if change = newChange(sel.mirror, sel.topics...); len(sel.topics) == 0 {
			return nil, allPromoted("paused")
		}
	}
	change.Change = &metav1.ChangeMirror_Pause_{Pause: &metav1.ChangeMirror_Pause{}}
	if err := c.apply(ctx, r.GetDryRun(), change); err != nil {
		return nil, err
	}
	return &streamhousev1.PauseMirrorResponse{Topics: c.describeAffected(ctx, sel, false)}, nil
}

func allPromoted(action string) error {
	return reason.New(reason.WrongMirrorState, "the selected topics are promoted, so they cannot be %s", action)
}

// Resume serves ResumeMirror.
func (c *Controller) Resume(ctx context.Context, r *streamhousev1.ResumeMirrorRequest) (*streamhousev1.ResumeMirrorResponse, error) {
	sel, err := c.selectLatest(ctx, r.GetName(), r.GetTopics())
	if err != nil {
		return nil, err
	}
	if sel.mirror.Paused && len(r.GetTopics()) > 0 {
		return nil, reason.New(reason.WrongMirrorState, "mirror %s is paused as a whole; resume it without selecting topics", sel.mirror.Name)
	}
	stopped := sel.unpromoted().where(func(t *fsm.Topic) bool { return !sel.view.Copying(t) })
	var n source.Notices
	var changes []*metav1.ChangeMirror
	var confirmed selection
	if r.GetSkip() {
		skips, err := c.planSkips(ctx, stopped.where(hasLoss), &n)
		if err != nil {
			return nil, err
		}
		if confirmed, changes, err = c.planConfirmations(ctx, sel, r.GetTopics(), &n); err != nil {
			return nil, err
		}
		changes = append(changes, skips...)
	}
	lossless := stopped.where(func(t *fsm.Topic) bool { return !hasLoss(t) })
	if !r.GetSkip() {
		for _, t := range stopped.where(hasLoss).topics {
			n.Missingf(noticeTopic, t.Name, "remains stopped until it is reset, or resumed with --skip to accept the loss: %s", t.Mirror.GetMessage())
		}
		stopped = lossless
	}
	if len(lossless.topics) > 0 {
		changes = append(changes, resumeChange(sel.mirror, &metav1.ChangeMirror_Resume{}, lossless.topics...))
	}
	if sel.mirror.Paused {
		changes = append(changes, resumeChange(sel.mirror, &metav1.ChangeMirror_Resume{}))
	}
	if err := c.apply(ctx, r.GetDryRun(), changes...); err != nil {
		return nil, err
	}
	affected := sel.where(func(t *fsm.Topic) bool { return stopped.has(t.Name) || confirmed.has(t.Name) })
	return &streamhousev1.ResumeMirrorResponse{Topics: c.describeAffected(ctx, affected, false), Notices: sortedNotices(n)}, nil
}

// hasLoss reports whether a topic can continue only without records that the source has removed.
func hasLoss(t *fsm.Topic) bool {
	return t.Mirror.GetFault() == fsm.FaultGap || t.Mirror.GetFault() == fsm.FaultStale
}

func resumeChange(m *fsm.Mirror, resume *metav1.ChangeMirror_Resume, topics ...*fsm.Topic) *metav1.ChangeMirror {
	change := newChange(m, topics...)
	change.Change = &metav1.ChangeMirror_Resume_{Resume: resume}
	return change
}

// planSkips returns the changes that continue at the source's log start offsets, and adds notices that say what is lost.
func (c *Controller) planSkips(ctx context.Context, sel selection, n *source.Notices) (changes []*metav1.ChangeMirror, err error) {
	if len(sel.topics) == 0 {
		return nil, nil
	}
	starts, err := c.sourceOffsets(ctx, sel, source.LogStart)
	if err != nil {
		return nil, err
	}
	for _, t := range sel.topics {
		copied, skipTo := copiedEnds(sel.view, t), make(map[int32]int64)
		maps.Copy(skipTo, t.Mirror.GetSkipTo())
		for i, tp := range partitionsOf(t.Name, t.NumPartitions()) {
			if start := starts[tp]; start.Err != nil {
				return nil, start.Err
			} else if start.Offset > copied[i] {
				skipTo[tp.Partition] = start.Offset
				n.Addf(noticeTopic, t.Name, "partition %d skips the offsets %d to %d, which the source has deleted", i, copied[i], start.Offset-1)
			}
		}
		if _, compacted := t.CompactionConfig(); compacted {
			n.Addf(noticeTopic, t.Name, "keys that were deleted at the source may keep their values here")
		}
		changes = append(changes, resumeChange(sel.mirror, &metav1.ChangeMirror_Resume{Skip: true, SkipTo: skipTo}, t))
	}
	return changes, nil
}

// Reset serves ResetMirror. It deletes nothing unless the source has all selected topics, because a copy may be the last
// one.
func (c *Controller) Reset(ctx context.Context, r *streamhousev1.ResetMirrorRequest) (*streamhousev1.ResetMirrorResponse, error) {
	if len(r.GetTopics()) == 0 {
		return nil, reason.Invalid("topics", "must have a pattern, because a reset deletes the copies; '.*' selects all topics")
	}
	sel, err := c.selectLatest(ctx, r.GetName(), r.GetTopics())
	if err != nil {
		return nil, err
	}
	protected := sel.where(sel.view.Protected)
	switch sel = sel.unpromoted(); {
	case len(sel.topics) > 0:
	case len(protected.topics) > 0:
		return nil, sel.view.CheckDeletable(protected.topics[0])
	default:
		return nil, allPromoted("reset")
	}
	changes, err := c.planReset(ctx, sel)
	if err != nil {
		return nil, err
	}
	if err := c.apply(ctx, r.GetDryRun(), changes...); err != nil {
		return nil, err
	}
	return &streamhousev1.ResetMirrorResponse{Topics: c.describeAffected(ctx, sel, false)}, nil
}

func (c *Controller) planReset(ctx context.Context, sel selection) (changes []*metav1.ChangeMirror, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	client, err := c.cfg.Sources.Get(sel.mirror)
	if err != nil {
		return nil, err
	}
	listing, err := client.Metadata(ctx, sel.names()...)
	if err != nil {
		return nil, err
	}
	configs, err := client.Configs(ctx, sel.names()...)
	if err != nil {
		return nil, err
	}
	for _, t := range sel.topics {
		theirs := listing.Topics[t.Name]
		config, err := translateConfigs(t.Name, configs[t.Name], new(source.Notices))
		if err := cmp.Or(theirs.Err, err); err != nil {
			return nil, source.Errorf("nothing was reset, because topic %s cannot be copied again: %w", t.Name, err)
		}
		changes = append(changes, addTopicChange(sel.mirror, theirs, config, t))
	}
	return changes, nil
}

// Delete serves DeleteMirror.
func (c *Controller) Delete(ctx context.Context, r *streamhousev1.DeleteMirrorRequest) (*streamhousev1.DeleteMirrorResponse, error) {
	sel, err := c.selectLatest(ctx, r.GetName(), nil)
	if err != nil {
		return nil, err
	}
	change := newChange(sel.mirror)
	change.Change = &metav1.ChangeMirror_Delete_{Delete: &metav1.ChangeMirror_Delete{DeleteTopics: r.GetDeleteTopics()}}
	if err := c.apply(ctx, r.GetDryRun(), change); err != nil {
		return nil, err
	}
	return &streamhousev1.DeleteMirrorResponse{DeletedTopics: sel.unpromoted().names()}, nil
}
