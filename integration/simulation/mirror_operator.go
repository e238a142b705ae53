package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	mirrorName = "old"
	// divergenceTime is how long a mirror runs after the recovery of its source, so that it can stop or continue.
	divergenceTime = 5 * time.Second
)

// mirrorOf returns the mirror, which is zero if the view lacks it.
func mirrorOf(view *fsm.View) *fsm.Mirror {
	if m, ok := view.Mirror(mirrorName); ok {
		return m
	}
	return &fsm.Mirror{}
}

func (x *mirrorRun) mirrors() streamhousev1.MirrorServiceClient {
	return streamhousev1.NewMirrorServiceClient(x.mover.runningClient().conn)
}

// createMirror creates the mirror, and waits for its topics.
func (x *mirrorRun) createMirror(ctx context.Context) error {
	spec := &streamhousev1.MirrorSpec{
		Topics: x.mover.topics, Groups: []string{pipelineGroup, movingGroup}, Keep: x.plan.Keep, IntervalMs: x.plan.Interval.Milliseconds(),
		AllowTakeover: []string{".*"},
	}
	if x.app != nil {
		spec.Topics, spec.Groups = slices.Concat(spec.Topics, x.app.Topics()), append(spec.Groups, applicationGroup)
		spec.MaxBytesPerSecond = x.plan.Application.BytesPerSecond
	}
	for _, n := range x.source.c.Nodes {
		spec.Source = append(spec.Source, n.KafkaAddr())
	}
	err := retryHealed(ctx, "create the mirror", func(ctx context.Context) error {
		_, err := x.mirrors().CreateMirror(ctx, &streamhousev1.CreateMirrorRequest{Name: mirrorName, Spec: spec})
		return err
	})
	if err != nil {
		return err
	}
	return awaitCondition(ctx, "the mirrored topics", func() bool {
		return len(slices.Collect(x.c.Metadata().MirrorTopics(mirrorName))) == len(spec.GetTopics())
	})
}

// operate resumes the mirror after a recovery, and promotes it when the plan says so. After a recovery, it repeats the
// promotion, as the manual tells operators to.
func (x *mirrorRun) operate(ctx context.Context) error {
	due := x.started.Add(x.plan.PromoteAt)
	for ; !x.stopping(ctx) && !x.promoted.Load(); _ = pause.For(ctx, 50*time.Millisecond) {
		if x.plan.Source.RecoverAt > 0 && !isClosed(x.sourceReady) {
			due = time.Now().Add(divergenceTime)
		}
		view, isDue := x.c.Metadata(), time.Now().After(due)
		for t := range view.MirrorTopics(mirrorName) {
			if t.Mirror.GetFault() != fsm.FaultNone && x.plan.Source.RecoverAt == 0 && t.Name != x.app.Scratch {
				return fmt.Errorf("topic %s is %s, although the source is intact: %s", t.Name, view.MirrorState(t), t.Mirror.GetMessage())
			}
		}
		attemptCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		switch m := mirrorOf(view); {
		case isDue && x.plan.Force:
			_ = x.force(attemptCtx) // any fault can explain an error
		case m.Finished:
			x.promoted.Store(true)
			x.mover.count(plannedPromotions)
		case m.Paused:
			_, err := x.mirrors().ResumeMirror(attemptCtx, &streamhousev1.ResumeMirrorRequest{Name: mirrorName})
			x.trace.Event("operator", "resume the mirror: %v", err)
		case isDue && !isClosed(x.sourceIdle):
			x.source.stop.Store(true)
		case isDue && !slices.ContainsFunc(slices.Collect(view.MirrorTopics(mirrorName)), (*fsm.Topic).Promoting):
			_, err := x.mirrors().PromoteMirror(attemptCtx, &streamhousev1.PromoteMirrorRequest{Name: mirrorName})
			x.trace.Event("operator", "promote the mirror: %v", err)
		}
		cancel()
	}
	return nil
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// force makes one attempt to force the promotion.
func (x *mirrorRun) force(ctx context.Context) error {
	before := x.c.Metadata()
	lags := slices.ContainsFunc(transactionPartitions, func(p history.Partition) bool { return x.lag(p) > 0 })
	_, err := x.mirrors().PromoteMirror(ctx, &streamhousev1.PromoteMirrorRequest{Name: mirrorName, Force: true})
	if x.trace.Event("operator", "force the promotion: %v", err); err != nil {
		return err
	}
	x.promoted.Store(true)
	x.mover.count(forcedPromotions)
	if lags {
		x.mover.count(laggingPromotions)
	}
	for t := range before.MirrorTopics(mirrorName) {
		if t.Mirrored() {
			x.forcedTopics.Store(t.Name, true)
		}
		if t.Mirror.GetFault() != fsm.FaultNone && slices.Contains(x.mover.topics, t.Name) {
			x.mover.count(stoppedTopics)
		}
	}
	return nil
}

// lag returns how far the mirrored part of a partition ends before the source's last committed record.
func (x *mirrorRun) lag(p history.Partition) int64 {
	view := x.c.Metadata()
	return x.log.CommittedEnd(p, false) - view.MirroredEnd(manifestOf(view, p))
}

// checkEnds checks that no copy lacks records at its start, or at its end unless the promotion was forced.
func (x *mirrorRun) checkEnds(context.Context) (err error) {
	for _, p := range transactionPartitions {
		switch start := manifestOf(x.c.Metadata(), p).LogStart; {
		case start > x.trimmed.Load() || start > 0 && p != trimmedPartition:
			err = errors.Join(err, fmt.Errorf("%s: %s starts at offset %d, which the source has not reached", history.Lost, p, start))
		case start > initialTrim:
			x.mover.count(followedTrims)
		}
		view := x.c.Metadata()
		if _, forced := x.forcedTopics.Load(p.Topic); forced {
			if next, lost := view.FirstLoggedOffset(manifestOf(view, p)), x.log.CommittedEnd(p, false); next < lost {
				err = errors.Join(err, fmt.Errorf("%s: %s continues at offset %d, but its source had reached %d", history.Reused, p, next, lost))
			}
		}
		if lag := x.lag(p); lag > 0 && !x.plan.Force {
			err = errors.Join(err, fmt.Errorf("%s: a planned promotion has left %d offsets of %s at the source", history.Lost, lag, p))
		}
	}
	return err
}
