package fetch

import (
	"context"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// boundsTimeout is how long Bounds waits for the leaders, so that a dead node does not stall the caller.
	boundsTimeout = time.Second
	// maxSingleQueries is the number of partitions in a shard up to which Bounds queries each one. For more, one query
	// of their usage is cheaper, if the leader's release supports it.
	maxSingleQueries = 4
	// A partition without a replica on this node has to be polled. The interval grows with the number of such
	// partitions, which limits the load on their leaders.
	minPollInterval          = 100 * time.Millisecond
	pollIntervalPerPartition = time.Millisecond
)

// TopicReader reads one incarnation of a topic on behalf of a caller. Its methods fail with TOPIC_NOT_FOUND once the
// topic is deleted, even if it was recreated. They are safe for concurrent use, except for Refresh.
//
// Its reads reserve no memory, because they may run concurrently. The caller accounts for them.
type TopicReader struct {
	rd        *Reader
	topic     *fsm.Topic
	isolation Isolation
}

// OpenTopic returns a reader of the named topic, if the caller may read it.
func (rd *Reader) OpenTopic(ctx context.Context, name string) (*TopicReader, error) {
	t, err := rd.locator.FindTopic(ctx, access.Read, name)
	if err != nil {
		return nil, err
	}
	return &TopicReader{rd: rd, topic: t}, nil
}

// SetIsolation selects ReadCommitted, which is the default, or ReadUncommitted. Call it before the first read.
func (r *TopicReader) SetIsolation(isolation Isolation) { r.isolation = isolation }

// Topic returns the topic as of the last Refresh.
func (r *TopicReader) Topic() *fsm.Topic { return r.topic }

// Refresh checks the caller's permission again, and picks up the partitions that the topic has gained.
func (r *TopicReader) Refresh(ctx context.Context) error {
	if err := r.rd.stillMayRead(ctx, r.topic.Name, ""); err != nil {
		return err
	}
	ref, err := r.partition(ctx, 0)
	if err == nil {
		r.topic = ref.Topic
	}
	return err
}

// Require returns an error unless the topic has the given partition. It finds a partition that was just added through
// another node. Like Refresh, it must not be called concurrently.
func (r *TopicReader) Require(ctx context.Context, number int32) error {
	if _, err := r.partition(ctx, number); err != nil {
		return err
	}
	return r.Refresh(ctx)
}

func (r *TopicReader) partition(ctx context.Context, number int32) (locate.PartitionRef, error) {
	ref, err := r.rd.locator.Partition(ctx, r.topic.Name, number)
	if err == nil && ref.Topic.PartitionIDs[0] != r.topic.PartitionIDs[0] {
		err = locate.TopicNotFound(r.topic.Name)
	}
	return ref, err
}

// Bounds is the range of offsets in a partition.
type Bounds struct {
	// Start is the log start offset, and End is the end for the reader's isolation.
	Start, End int64
	// AfterEnd is the number of offsets between End and the high watermark. A read may start there, and finds no
	// records.
	AfterEnd int64
	// Confirmed means that End comes from the leader. Otherwise the partition may have newer records.
	Confirmed bool

	gaps offsetset.Set
}

// Check returns an OFFSET_OUT_OF_RANGE error if a read cannot start at offset.
func (b Bounds) Check(offset int64) error {
	if b.gaps.Skip(offset) < b.Start || offset > b.End+b.AfterEnd && b.Confirmed {
		return OutOfRange(offset, b.Start, b.End)
	}
	return nil
}

// raise raises the bounds to the given ends.
func (b *Bounds) raise(ends shard.Bounds, isolation Isolation) {
	highWatermark := max(b.End+b.AfterEnd, ends.HighWatermark)
	b.End = max(b.End, isolation.End(ends))
	b.AfterEnd = highWatermark - b.End
}

// Bounds returns the bounds of the given partitions. With confirm, it queries all leaders, and otherwise only those of
// the shards that have no replica on this node. If a leader does not respond within a second, the bounds are what this
// node can serve without it.
func (r *TopicReader) Bounds(ctx context.Context, numbers []int32, confirm bool) ([]Bounds, error) {
	out := make([]Bounds, len(numbers))
	queries := make(map[uint32]map[*fsm.Partition]*Bounds) // by shard
	for i, number := range numbers {
		ref, err := r.partition(ctx, number)
		if err != nil {
			return nil, err
		}
		p := ref.Partition
		out[i] = Bounds{Start: p.LogStart, End: p.LogStart, gaps: p.OffsetGaps}
		out[i].raise(routing.ManifestBounds(p), r.isolation)
		local, ok := r.rd.locator.Holder(p)
		if ok {
			out[i].raise(local.Bounds(p.ID), r.isolation)
		}
		if ok && !confirm {
			continue
		}
		if queries[p.Shard] == nil {
			queries[p.Shard] = make(map[*fsm.Partition]*Bounds)
		}
		queries[p.Shard][p] = &out[i]
	}
	queryCtx, cancel := context.WithTimeout(ctx, boundsTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, bounds := range queries {
		wg.Go(func() { r.rd.confirmBounds(queryCtx, bounds, r.isolation) })
	}
	wg.Wait()
	return out, ctx.Err()
}

// confirmBounds queries a shard's leader for the ends of partitions. A failed query leaves its bounds
// unconfirmed.
func (rd *Reader) confirmBounds(ctx context.Context, bounds map[*fsm.Partition]*Bounds, isolation Isolation) {
	confirm := func(p *fsm.Partition, ends shard.Bounds) {
		bounds[p].raise(rd.watermarks.Raise(p.ID, ends), isolation)
		bounds[p].Confirmed = true
	}
	if len(bounds) > maxSingleQueries {
		query := make(locate.UsageQueries)
		for p := range bounds {
			query.Add(p, false)
		}
		usage := rd.locator.QueryUsage(ctx, query)
		byID, responses := usage.ByPartition(), usage.Responses()
		for p := range bounds {
			if s := responses[p.ID]; s != nil && s.Reported {
				confirm(p, byID[p.ID].Bounds())
				delete(bounds, p)
			}
		}
	}
	var eg errgroup.Group
	eg.SetLimit(listConcurrency)
	for p := range bounds {
		if ctx.Err() != nil {
			break
		}
		eg.Go(func() error {
			if ends, err := rd.router.Ends(ctx, p); err == nil {
				confirm(p, ends)
			}
			return nil
		})
	}
	_ = eg.Wait()
}

// FindTime returns the offset of the first record whose timestamp is at least timestampMs in each of the given
// partitions, or the end if there is no such record.
func (r *TopicReader) FindTime(ctx context.Context, numbers []int32, timestampMs int64) ([]int64, error) {
	offsets := make([]int64, len(numbers))
	eg, ctx := errgroup.WithContext(inflight.WithoutResponse(ctx))
	eg.SetLimit(listConcurrency)
	for i, number := range numbers {
		eg.Go(func() error {
			ref, err := r.partition(ctx, number)
			if err == nil {
				offsets[i], _, err = r.rd.findTime(ctx, ref, timestampMs, r.isolation)
			}
			return err
		})
	}
	return offsets, eg.Wait()
}

// TopicRead is the result of TopicReader.Read.
type TopicRead struct {
	Batches []byte
	// Offset is where the log continues. It is after the requested offset if the records there no longer exist, or are
	// markers or aborted.
	Offset, LogStart int64
	// Lost is the CORRUPT_DATA error for the offsets in [LostFrom, Offset), if they were lost before a recovery.
	Lost     error
	LostFrom int64
}

// Read reads a partition at an offset below its end, and charges the bytes to the caller's quota. If the record at
// offset was deleted, lost or aborted, the result may have no batches. The caller will stop at end, so the batches
// after it are neither prefetched, returned nor charged.
func (r *TopicReader) Read(ctx context.Context, number int32, offset, end int64, maxBytes int) (TopicRead, error) {
	if r.rd.polls.Ended() {
		return TopicRead{}, errShuttingDown
	}
	ref, err := r.partition(ctx, number)
	if err != nil {
		return TopicRead{}, err
	}
	if start := ref.Partition.LogStart; offset < start {
		return TopicRead{Offset: start, LogStart: start}, nil
	}
	ctx, cancel := context.WithTimeout(inflight.WithoutResponse(ctx), routing.DefaultDeadline) // a stream has no deadline
	defer cancel()
	f, err := r.rd.readVisible(withPrefetchEnd(ctx, end), ref, readQuery{offset: offset, maxBytes: maxBytes, isolation: r.isolation}, end)
	if next, ok := endOfGap(err); ok {
		gap := TopicRead{Offset: next, LogStart: ref.Partition.LogStart, Lost: err, LostFrom: offset}
		if s, ok := ref.Partition.FindSegment(next - 1); ok { // the read may have skipped segments that compaction has emptied
			gap.LostFrom = max(offset, s.BaseOffset)
		}
		return gap, nil
	}
	if err != nil {
		if start, parseErr := strconv.ParseInt(reason.Of(err).Metadata["log_start_offset"], 10, 64); parseErr == nil && offset < start {
			return TopicRead{Offset: start, LogStart: start}, nil // the records were deleted during the read
		}
		return TopicRead{}, err
	}
	out := TopicRead{Batches: batchesBefore(f.Batches, end), Offset: f.Offset, LogStart: f.LogStart}
	if len(out.Batches) == 0 && len(f.Batches) > 0 {
		out.Offset = max(out.Offset, end)
	}
	if err := r.rd.accountPartition(ctx, ref, "", len(out.Batches)); err != nil {
		return TopicRead{}, err
	}
	return out, nil
}

// batchesBefore returns the batches that start before an offset. It leaves malformed data for the caller to report.
func batchesBefore(batches []byte, end int64) []byte {
	for rest := batches; len(rest) > 0; {
		batch, next, err := record.ParseVerified(rest)
		if err != nil {
			break
		}
		if batch.BaseOffset() >= end {
			return batches[:len(batches)-len(rest)]
		}
		rest = next
	}
	return batches
}

var errShuttingDown = reason.Sentinel(reason.ShuttingDown, "the node is shutting down")

// ReplacementsEnd returns an offset after every record with which compaction can have replaced one that an earlier read
// skipped. It is 0 unless the topic is compacted. The partition's CompactedEnd would not do, because a pass raises it
// only after it has removed the records.
func (r *TopicReader) ReplacementsEnd(number int32) int64 {
	p, ok := r.rd.meta.View().Partition(r.topic.PartitionIDs[number])
	if !ok || !r.topic.EffectiveConfig().Compacted {
		return 0
	}
	return routing.ManifestBounds(p).VisibleEnd()
}

// Throttle waits until the caller's quota allows another read of the given size.
func (r *TopicReader) Throttle(ctx context.Context, bytes int) error {
	return r.rd.auth.WaitForQuota(ctx, access.ConsumeBytes, bytes)
}

// Count adds records that the caller receives to the consumer metrics and to the caller's row. bytes is the size of
// their keys, values and headers.
func (r *TopicReader) Count(ctx context.Context, records, bytes int) {
	r.rd.cfg.CountRecords(r.topic.Name, "", records)
	auth.ClientRow(ctx).CountRead(r.topic.Name, bytes, records)
}

// Await waits at most d for one of the given partitions to get a record at or after its offset. It may return early
// without such a record, so the caller checks the bounds afterward.
func (r *TopicReader) Await(ctx context.Context, numbers []int32, offsets []int64, d time.Duration) error {
	type watched struct {
		replica routing.Replica
		ids     []uint64
		offsets []int64
	}
	shards, polled := make(map[uint32]*watched), 0
	for i, number := range numbers {
		ref, err := r.partition(ctx, number)
		if err != nil {
			return err
		}
		local, ok := r.rd.router.Local(ref.Partition.Shard)
		if !ok {
			polled++
			continue
		}
		w := shards[ref.Partition.Shard]
		if w == nil {
			w = &watched{replica: local}
			shards[ref.Partition.Shard] = w
		}
		w.ids, w.offsets = append(w.ids, ref.Partition.ID), append(w.offsets, offsets[i])
	}
	if polled > 0 {
		d = min(d, max(minPollInterval, time.Duration(polled)*pollIntervalPerPartition))
	}
	changed := make(chan struct{}, 1)
	for _, w := range shards {
		defer w.replica.Watch(w.ids, changed)()
		for i, id := range w.ids {
			if r.isolation.End(w.replica.Bounds(id)) > w.offsets[i] {
				return nil
			}
			if !w.replica.Holds(id) { // new records may go to another shard
				d = min(d, minPollInterval)
			}
		}
	}
	waitCtx, cancel := r.rd.polls.WithTimeout(ctx, d)
	defer cancel()
	select {
	case <-changed:
	case <-waitCtx.Done():
	}
	if r.rd.polls.Ended() {
		return errShuttingDown
	}
	return ctx.Err()
}
