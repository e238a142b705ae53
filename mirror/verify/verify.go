package verify

import (
	"context"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/mirror/source"
)

const (
	// A request ends after it has fetched requestBytes from the source, or after requestTime.
	requestBytes = 64 << 20
	requestTime  = 2 * time.Second
	// requestTimeout fails a request whose reads hang.
	requestTimeout = 30 * time.Second
	readBytes      = 1 << 20
)

// Reader is the part of *fetch.Reader that reads the copy.
type Reader interface {
	// ReadTrusted behaves like fetch.Reader.ReadTrusted.
	ReadTrusted(ctx context.Context, ref locate.PartitionRef, offset, end int64, maxBytes int) (fetch.ReadResult, *fsm.Partition, error)
}

// Partition validates and serves one request of VerifyMirror. It checks no permission.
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
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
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
	c := Comparison{
		Source: src, Target: target, FetchBytes: readBytes, Compacted: ref.Topic.EffectiveConfig().Compacted, CheckKeys: true,
		Enough: func(fetchedBytes int) bool { return fetchedBytes >= requestBytes || time.Since(started) >= requestTime },
		ReadCopy: func(ctx context.Context, offset int64) (Stored, error) {
			f, manifest, err := rd.ReadTrusted(ctx, ref, offset, end, readBytes)
			if f.Offset >= f.HighWatermark { // A reader of committed records stops before the final markers.
				f.Offset = max(f.Offset, f.Ends.HighWatermark)
			}
			return Stored{Batches: f.Batches, Next: f.Offset, Manifest: manifest}, err
		},
	}
	res, err := c.Compare(ctx, max(req.GetOffset(), ref.Partition.LogStart), end)
	if err != nil {
		return nil, err
	}
	return &streamhousev1.VerifyMirrorResponse{
		NextOffset: res.Next, EndOffset: end, Done: res.Next == end || res.Difference != "",
		EqualRecords: res.Equal, CompactedRecords: res.Removed, Difference: res.Difference,
	}, nil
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
