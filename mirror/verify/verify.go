package verify

import (
	"cmp"
	"context"
	"errors"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// A request ends after it has fetched requestBytes from the source, or after requestTime.
	requestBytes = 64 << 20
	requestTime  = 2 * time.Second
	// requestTimeout applies to a request without a deadline.
	requestTimeout = 30 * time.Second
	// maxResponseTime is the most of a request's time that is reserved for its response to reach the caller.
	maxResponseTime = time.Second
	// confirmedWait is how long a source may be silent about offsets that an operator has confirmed as empty.
	confirmedWait = 5 * time.Second
	readBytes     = 1 << 20
)

// Reader is the part of *fetch.Reader that reads the copy.
type Reader interface {
	// ReadTrusted behaves like fetch.Reader.ReadTrusted.
	ReadTrusted(ctx context.Context, ref locate.PartitionRef, offset, end int64, maxBytes int) (fetch.ReadResult, *fsm.Partition, error)
	// Pages behaves like fetch.Reader.Pages.
	Pages() *page.Cache
}

// Partition validates and serves one request of VerifyMirror. It checks no permission. The request waits for a slow
// source until shortly before the deadline of ctx. If it has compared anything, it reports that instead of a timeout.
func Partition(
	ctx context.Context, rd Reader, src *source.Client, view *fsm.View, req *streamhousev1.VerifyMirrorRequest,
) (*streamhousev1.VerifyMirrorResponse, error) {
	ref, err := findPartition(view, req)
	if err != nil {
		return nil, err
	}
	end := view.MirroredEnd(ref.Partition)
	if req.GetEndOffset() > 0 {
		end = min(end, req.GetEndOffset())
	}
	ctx, cancel := withResponseTime(ctx)
	defer cancel()
	started := time.Now()
	meta, err := src.Metadata(ctx, ref.Topic.Name)
	if err != nil {
		return nil, err
	}
	target, err := meta.FetchTarget(ref.Topic, req.GetPartition())
	if err != nil {
		return nil, err
	}
	start, confirmed := max(req.GetOffset(), ref.Partition.LogStart), ref.Topic.Mirror.GetSkipTo()[req.GetPartition()]
	c := Comparison{
		Source: src, Target: target, FetchBytes: readBytes, Compacted: ref.Topic.EffectiveConfig().Compacted, CheckKeys: true,
		Pages: rd.Pages(),
		// A copy with a retention of its own does not tell that of its source.
		Queued: meta.IsStreamHouse() && hasQueue(view, ref.Topic) && (target.MayExpire || !view.FollowsSourceRetention(ref.Topic)),
		Enough: func(fetchedBytes int) bool { return fetchedBytes >= requestBytes || time.Since(started) >= requestTime },
		Silent: func(e *source.SilenceError) Reaction {
			if e.End == confirmed && time.Since(started) >= confirmedWait {
				return Fail
			}
			return Retry
		},
		ReadCopy: func(ctx context.Context, offset int64) (Stored, error) {
			f, manifest, err := rd.ReadTrusted(ctx, ref, offset, end, readBytes)
			if f.Offset >= f.HighWatermark { // A reader of committed records stops before the final markers.
				f.Offset = max(f.Offset, f.Ends.HighWatermark)
			}
			return Stored{Batches: f.Batches, Next: f.Offset, Manifest: manifest}, err
		},
	}
	res, err := c.Compare(ctx, start, end)
	done := res.Next == end || res.Difference != ""
	if err == nil && done && res.Difference == "" {
		err = checkComplete(ctx, src, view, ref, target)
	} else if err != nil && !isSlow(ctx, err) {
		return nil, err
	}
	// An error carries no counts, so after some progress it is left to the next request.
	if err != nil && res.Next <= start && !errors.Is(err, source.ErrThrottled) {
		return nil, explainSilence(err, confirmed)
	}
	return &streamhousev1.VerifyMirrorResponse{
		NextOffset: res.Next, EndOffset: end, Done: done && err == nil,
		EqualRecords: res.Equal, CompactedRecords: res.Removed, Difference: res.Difference,
	}, nil
}

// hasQueue reports whether a queue or its redrives consume a topic.
func hasQueue(view *fsm.View, t *fsm.Topic) bool {
	for g := range view.ShareGroups("") {
		if g.HasTopic(t.UUID) {
			return true
		}
	}
	return false
}

// withResponseTime returns a context that ends early enough for a response to reach the caller.
func withResponseTime(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithTimeout(ctx, requestTimeout)
	}
	return context.WithDeadline(ctx, deadline.Add(-min(time.Until(deadline)/10, maxResponseTime)))
}

// isSlow reports whether a comparison has failed only because it could not wait any longer.
func isSlow(ctx context.Context, err error) bool {
	_, silent := errors.AsType[*source.SilenceError](err)
	return silent || ctx.Err() != nil
}

func explainSilence(err error, confirmed int64) error {
	switch e, silent := errors.AsType[*source.SilenceError](err); {
	case !silent:
		return err
	case e.End == confirmed:
		return source.Errorf("%w, which were skipped on an operator's confirmation and remain unverified", err)
	default:
		return source.Errorf("%w, so they remain unverified; if it reads them from slow storage, raise the timeout", err)
	}
}

// checkComplete returns an error if the absence of a difference does not mean that a partition's copy works.
func checkComplete(ctx context.Context, src *source.Client, view *fsm.View, ref locate.PartitionRef, t source.FetchTarget) error {
	switch {
	case !ref.Topic.Mirrored():
		return nil
	case ref.Topic.Mirror.GetFault() != fsm.FaultNone:
		return reason.New(reason.WrongMirrorState, "no copied record differs, but the topic is stopped as %s: %s",
			view.MirrorState(ref.Topic), ref.Topic.Mirror.GetMessage())
	case len(ref.Partition.Segments) > 0:
		return nil
	}
	var offsets [2]int64
	for i, pos := range []source.Position{source.LogStart, source.LastStable} {
		found, err := src.Offsets(ctx, pos, []source.TopicPartition{t.TopicPartition})
		if err = cmp.Or(err, found[t.TopicPartition].Err); err != nil {
			return err
		}
		offsets[i] = found[t.TopicPartition].Offset
	}
	if first := max(offsets[0], ref.Partition.NextBase()); offsets[1] > first {
		return reason.New(reason.WrongMirrorState, "nothing is copied yet, although the source has the offsets %d to %d", first, offsets[1]-1)
	}
	return nil
}

func findPartition(view *fsm.View, req *streamhousev1.VerifyMirrorRequest) (ref locate.PartitionRef, err error) {
	t, ok := view.Topic(req.GetTopic())
	switch n := req.GetPartition(); {
	case req.GetOffset() < 0:
		return ref, reason.Invalid("offset", "got %d; must not be negative", req.GetOffset())
	case req.GetEndOffset() < 0:
		return ref, reason.Invalid("end_offset", "got %d; must not be negative", req.GetEndOffset())
	case !ok || t.Mirror == nil || t.Mirror.GetMirror() != req.GetName():
		return ref, reason.New(reason.TopicNotFound, "mirror %.64q has no topic %.249q", req.GetName(), req.GetTopic())
	case n < 0 || int(n) >= t.NumPartitions():
		return ref, reason.New(reason.PartitionNotFound, "topic %s has no partition %d; it has %d partitions", t.Name, n, t.NumPartitions())
	}
	p, _ := view.Partition(t.PartitionIDs[req.GetPartition()])
	return locate.PartitionRef{Topic: t, Partition: p}, nil
}
