package admin

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// trimConcurrency is how many partitions are trimmed concurrently, so that they share uploads and Raft commits.
	trimConcurrency = 64
	// trimUploadTimeout limits the wait for the uploads of one request. At most half of the request's time is spent on
	// them, so that the caller learns why they failed.
	trimUploadTimeout = 25 * time.Second
)

// TrimTopic deletes the oldest records of partitions as DeleteRecords does. It validates all offsets first, so an
// invalid request deletes nothing.
func (a *Topics) TrimTopic(ctx context.Context, r *streamhousev1.TrimTopicRequest) (*streamhousev1.TrimTopicResponse, error) {
	trims, err := a.planTrims(ctx, r)
	if err != nil {
		return nil, err
	}
	uploadTimeout := trimUploadTimeout
	if deadline, ok := ctx.Deadline(); ok {
		uploadTimeout = min(uploadTimeout, time.Until(deadline)/2)
	}
	uploadDeadline, starts := time.Now().Add(uploadTimeout), make([]int64, len(trims))
	var (
		eg           errgroup.Group
		maybeDeleted atomic.Bool
	)
	eg.SetLimit(trimConcurrency)
	for i, t := range trims {
		eg.Go(func() (err error) {
			starts[i], err = a.applyTrim(ctx, t, time.Until(uploadDeadline))
			if e := reason.Of(err); e == nil || e.Reason == reason.DeadlineExceeded || !routing.IsDefiniteFailure(e.Reason) {
				maybeDeleted.Store(true)
			}
			return err
		})
	}
	switch err := eg.Wait(); {
	case err != nil && maybeDeleted.Load():
		return nil, partialTrimError(err)
	case err != nil:
		return nil, err
	}
	res := &streamhousev1.TrimTopicResponse{LogStartOffsets: make(map[int32]int64, len(trims))}
	for i, t := range trims {
		res.LogStartOffsets[t.ref.Partition.Number] = starts[i]
	}
	return res, nil
}

// partialTrimError returns the error of a request that may have deleted records although a partition failed with err.
// Clients take reasons such as NO_LEADER to mean that nothing has changed, so only those remain that they do not retry.
func partialTrimError(err error) error {
	switch e := reason.Of(err); e.Reason {
	case reason.DeadlineExceeded, reason.FeatureLevelTooLow:
		return err
	default:
		return reason.New(reason.OutcomeUnknown, "failed to trim some of the partitions: %s", e.Message)
	}
}

// findTrimmedTopic returns the topic of a request from current metadata.
func (a *Topics) findTrimmedTopic(ctx context.Context, r *streamhousev1.TrimTopicRequest) (*fsm.Topic, error) {
	if err := a.auth.Authorize(ctx, access.Delete, access.Topic(r.GetName())); err != nil {
		return nil, err
	}
	want, err := uuid.FromBytes(r.GetUuid())
	if err != nil && len(r.GetUuid()) > 0 {
		return nil, reason.Invalid("uuid", "got %d bytes; must be 16 bytes or empty", len(r.GetUuid()))
	}
	finder := a.locator.NewTopicFinder()
	finder.Latest = true
	t, err := finder.Find(ctx, locate.TopicRef{Name: &r.Name})
	if err == nil && len(r.GetUuid()) > 0 && t.UUID != want {
		return nil, reason.New(reason.TopicNotFound, "topic %q has the UUID %s; expected %s, so it may have been recreated",
			t.Name, uuid.UUID(t.UUID), want).With("topic", t.Name)
	}
	return t, err
}

// planTrims resolves the name only once, so that all partitions belong to the same incarnation of the topic.
func (a *Topics) planTrims(ctx context.Context, r *streamhousev1.TrimTopicRequest) ([]trim, error) {
	t, err := a.findTrimmedTopic(ctx, r)
	if err == nil {
		err = locate.CheckTopic(ctx, t)
	}
	if err != nil {
		return nil, err
	}
	before := r.GetBeforeOffsets()
	if len(before) == 0 {
		return nil, reason.Invalid("before_offsets", "must have at least one partition")
	}
	if r.GetBeforeMs() < 0 {
		return nil, reason.Invalid("before_ms", "got %d; must not be negative", r.GetBeforeMs())
	}
	numbers := slices.Sorted(maps.Keys(before))
	view, trims := a.meta.View(), make([]trim, len(numbers))
	for i, number := range numbers {
		switch {
		case before[number] < 0:
			return nil, reason.Invalid("before_offsets", "got %d for partition %d; must not be negative", before[number], number)
		case number < 0:
			return nil, reason.Invalid("partition", "got %d; must not be negative", number)
		case int(number) >= len(t.PartitionIDs):
			return nil, locate.PartitionNotFound(t.Name, number)
		}
		p, ok := view.Partition(t.PartitionIDs[number])
		if !ok {
			return nil, locate.TopicNotFound(t.Name)
		}
		trims[i].ref = locate.PartitionRef{Topic: t, Partition: p}
	}
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(trimConcurrency)
	for i, number := range numbers {
		eg.Go(func() (err error) {
			trims[i], err = a.planTrim(ctx, trims[i].ref, before[number])
			trims[i].beforeMs = r.GetBeforeMs()
			return err
		})
	}
	return trims, eg.Wait()
}
