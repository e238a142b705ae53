package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/record"
)

// unknownOffset marks an offset that has not been determined yet.
const unknownOffset = int64(-1)

// fetchGrace is added to FetchMaxWait to get the timeout of a fetch.
const fetchGrace = 5 * time.Second

// If FetchBytes is not set, the fetch size adapts. A fetch uses largeFetchBytes only if the previous one returned at
// least half of smallFetchBytes within fastFetchTime, because a large fetch would time out on a slow link.
const (
	smallFetchBytes = 1 << 20
	largeFetchBytes = 4 << 20
	fastFetchTime   = 250 * time.Millisecond
)

// partition is the consumer's state for one partition. Consumer.mu guards it.
type partition struct {
	TopicPartition
	wakeup // wakes the fetcher

	ownershipID uint64
	id          uint64             // cluster-wide partition ID; 0 until known
	started     bool               // the fetcher has started
	stop        context.CancelFunc // stops the fetcher; set once started
	abort       context.CancelFunc // cancels the fetch in flight, if any

	// position is the next offset that Poll returns. processed is the position when Poll was last called. committed is
	// the last offset that this consumer committed.
	position, processed, committed int64
	fetchOffset                    int64 // offset of the next fetch
	generation                     int   // incremented by clearLocked, so that the results of older fetches are discarded
	batches                        []record.Batch
	batchBytes                     int
	decoded                        []Record // decoded records that did not fit in the last Poll
	highWatermark                  int64
	useLargeFetch                  bool // the last fetch was fast and returned at least half of smallFetchBytes

	paused       bool
	revoked      bool   // about to be released; Poll returns no more of its records
	failure      error  // stops the partition until the next Seek
	lastReported Reason // reason of the last error reported to Poll
	// aboveEndSince is when nodes started to report that fetchOffset is out of range, or zero if they do not report it.
	aboveEndSince time.Time
}

// addLocked adds a partition. Fetching starts with startLocked.
func (r *Consumer) addLocked(tp TopicPartition) *partition {
	r.lastOwnershipID++
	p := &partition{
		TopicPartition: tp, ownershipID: r.lastOwnershipID, wakeup: newWakeup(),
		position: unknownOffset, processed: unknownOffset, committed: unknownOffset, fetchOffset: unknownOffset, highWatermark: unknownOffset,
	}
	r.partitions[tp] = p
	r.ring = append(r.ring, p)
	return p
}

func (r *Consumer) startLocked(p *partition) {
	if p.started {
		return
	}
	p.started = true
	ctx, cancel := context.WithCancel(r.ctx)
	p.stop = cancel
	r.wg.Go(func() { r.fetch(ctx, p) })
}

// removeLocked stops reading a partition and drops its prefetched records.
func (r *Consumer) removeLocked(p *partition) {
	r.clearLocked(p)
	if p.stop != nil {
		p.stop()
	}
	delete(r.partitions, p.TopicPartition)
	r.ring = slices.DeleteFunc(r.ring, func(o *partition) bool { return o == p })
}

// clearLocked drops the prefetched records and cancels the fetch in flight. The next fetch starts at p.position.
func (r *Consumer) clearLocked(p *partition) {
	r.addBufferedLocked(p, -p.batchBytes)
	p.batches, p.decoded, p.fetchOffset = nil, nil, p.position
	p.generation++
	if p.abort != nil {
		p.abort()
	}
	for _, o := range r.ring {
		o.notify() // prefetch capacity was freed
	}
}

// isRecreated reports whether id differs from the partition's known ID, which means that its topic was deleted and
// recreated.
func (p *partition) isRecreated(id uint64) bool { return id != 0 && p.id != 0 && id != p.id }

// restartLocked replaces a partition whose topic was deleted and recreated, and returns true. Records that Poll
// returned from the old partition can no longer be committed. For a group member, restartLocked only triggers a
// heartbeat and returns false, because the group may assign the new partition to another member.
func (r *Consumer) restartLocked(p *partition) bool {
	if r.member != nil {
		r.member.notify()
		return false
	}
	r.removeLocked(p)
	replacement := r.addLocked(p.TopicPartition)
	replacement.paused = p.paused
	r.startLocked(replacement)
	r.c.cfg.Logger.Warn("topic was recreated; resetting the position", "partition", p.String())
	return true
}

func (r *Consumer) addBufferedLocked(p *partition, bytes int) {
	p.batchBytes += bytes
	r.prefetchedBytes += bytes
	r.c.metrics.prefetched.Add(float64(bytes))
}

// seekLocked moves the position to offset and clears the partition's error state.
func (r *Consumer) seekLocked(p *partition, offset int64) {
	p.position, p.processed, p.failure, p.lastReported, p.aboveEndSince = offset, offset, nil, "", time.Time{}
	r.clearLocked(p)
}

// failLocked reports err to Poll and stops reading the partition until the next seek.
func (r *Consumer) failLocked(p *partition, err error) {
	p.failure = err
	r.pushErrorLocked(&PartitionError{p.TopicPartition, err})
}

// reportLocked reports err to Poll, unless it has the same reason as the partition's previous error. The consumer keeps
// reading the partition.
func (r *Consumer) reportLocked(p *partition, err error) {
	if reason := reasonOf(err); reason != p.lastReported {
		p.lastReported = reason
		r.pushErrorLocked(&PartitionError{p.TopicPartition, err})
	}
}

// fetch prefetches records from a partition until ctx is done.
func (r *Consumer) fetch(ctx context.Context, p *partition) {
	var avoid *conn
	for tries := 0; ctx.Err() == nil; {
		attempt, maxBytes, ok := r.startFetch(ctx, p)
		if !ok {
			select {
			case <-p.wakeup:
			case <-ctx.Done():
			}
			continue
		}
		node, err := r.read(attempt, p, avoid, maxBytes) //nolint:contextcheck // the attempt has a context that is derived from ctx
		attempt.cancel()
		if err == nil {
			tries, avoid = 0, nil
			continue
		}
		if ctx.Err() != nil || attempt.superseded(r, p) {
			continue
		}
		r.c.metrics.fetchErrors.Inc()
		if r.handleFetchError(ctx, p, attempt, err) {
			continue
		}
		avoid = node
		if node != nil {
			r.c.recordFailure(node, err)
		}
		r.c.startRefresh(p.Topic)
		_ = pause.For(ctx, backoffAfter(tries)) // the loop condition checks ctx
		tries++
	}
}

// fetchAttempt describes one fetch in flight.
type fetchAttempt struct {
	ctx        context.Context //nolint:containedctx // scoped to this fetch
	cancel     context.CancelFunc
	startedAt  time.Time
	offset     int64
	generation int
}

// superseded reports whether the partition was repositioned, paused or removed after the fetch started.
func (attempt fetchAttempt) superseded(r *Consumer, p *partition) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return attempt.generation != p.generation
}

// fetchBytesLocked returns the size limit of the partition's next fetch. The same value limits the partition's
// prefetched bytes.
func (r *Consumer) fetchBytesLocked(p *partition) int {
	if p.useLargeFetch {
		return cmp.Or(r.cfg.FetchBytes, largeFetchBytes)
	}
	return cmp.Or(r.cfg.FetchBytes, smallFetchBytes)
}

// startFetch prepares the next fetch. It returns false if the partition must not be fetched now or the prefetch buffer
// is full.
func (r *Consumer) startFetch(ctx context.Context, p *partition) (attempt fetchAttempt, maxBytes int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	removed := ctx.Err() != nil // removeLocked cancels ctx, and may leave the ring empty
	if removed || p.paused || p.revoked || p.failure != nil || p.batchBytes >= r.fetchBytesLocked(p) || r.prefetchedBytes >= r.cfg.PrefetchBytes {
		return attempt, 0, false
	}
	const minBytes = 64 << 10
	maxBytes = min(r.fetchBytesLocked(p), max(r.cfg.PrefetchBytes/len(r.ring), minBytes))
	attempt = fetchAttempt{startedAt: time.Now(), offset: p.fetchOffset, generation: p.generation}
	attempt.ctx, attempt.cancel = context.WithTimeout(ctx, r.cfg.FetchMaxWait+fetchGrace)
	p.abort, p.useLargeFetch = attempt.cancel, false
	return attempt, maxBytes, true
}

// read performs one fetch, or resolves the start offset if the position is unknown. It returns the node that it fetched
// from, if any.
func (r *Consumer) read(attempt fetchAttempt, p *partition, avoid *conn, maxBytes int) (*conn, error) {
	t, err := r.topicOf(attempt.ctx, p.TopicPartition)
	if err != nil {
		return nil, err
	}
	id := r.pinID(p, t.ids[p.Partition])
	if attempt.offset == unknownOffset {
		offset, err := r.startOffset(attempt.ctx, p.TopicPartition, id)
		if err != nil {
			return nil, err
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if attempt.generation == p.generation {
			p.position, p.processed, p.fetchOffset = offset, offset, offset
		}
		return nil, nil
	}
	node, err := r.c.leader(t.shards[p.Partition], avoid)
	if err != nil {
		return nil, err
	}
	ctx, stop := r.watchFetch(attempt.ctx, p.Topic, t.shards[p.Partition], node)
	defer stop()
	res, err := node.api().ConsumeRecordBatches(ctx, &streamhousev1.ConsumeRecordBatchesRequest{
		Topic: p.Topic, Partition: p.Partition, PartitionId: id, Offset: attempt.offset, MaxWait: durationpb.New(r.cfg.FetchMaxWait),
		MaxBytes: int32(maxBytes), Group: r.cfg.Group, AcceptSparse: true, Isolation: r.cfg.Isolation.proto(),
	})
	if err != nil {
		if ctx.Err() != nil && attempt.ctx.Err() == nil {
			err = nil // the next fetch goes to the new leader
		}
		return node, err
	}
	r.c.recordSuccess()
	batches, err := record.SplitStored(res.GetRecordBatches())
	if err != nil {
		return node, &Error{Reason: ErrCorruptData, Message: fmt.Sprintf("invalid response from %s for offset %d: %v", node.addr, attempt.offset, err)}
	}
	r.handleFetched(p, attempt, res, batches)
	return node, nil
}

// topicOf returns the metadata of the partition's topic. It refreshes the metadata if the cached copy lacks the
// partition.
func (r *Consumer) topicOf(ctx context.Context, tp TopicPartition) (*topicMeta, error) {
	t, err := r.c.topic(ctx, tp.Topic)
	if err == nil && int(tp.Partition) >= len(t.shards) {
		t, err = r.c.refresh(ctx, tp.Topic)
	}
	if err != nil {
		return nil, err
	}
	if n := len(t.shards); int(tp.Partition) >= n {
		return nil, &Error{Reason: ErrPartitionNotFound, Message: fmt.Sprintf("the topic has partitions 0 to %d", n-1)}
	}
	return t, nil
}

// pinID returns the ID of the partition that the consumer started reading. If no ID is known yet, it stores and returns
// id.
func (r *Consumer) pinID(p *partition, id uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p.id == 0 {
		p.id = id
	}
	return p.id
}

// handleFetched buffers the records of a completed fetch, unless the fetch has been superseded.
func (r *Consumer) handleFetched(p *partition, attempt fetchAttempt, res *streamhousev1.ConsumeRecordBatchesResponse, batches []record.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if attempt.generation != p.generation {
		return
	}
	p.lastReported, p.aboveEndSince = "", time.Time{}
	p.useLargeFetch = len(res.GetRecordBatches()) >= smallFetchBytes/2 && time.Since(attempt.startedAt) < fastFetchTime
	p.highWatermark = res.GetHighWatermark()
	p.fetchOffset = max(p.fetchOffset, res.GetNextOffset())
	if len(batches) == 0 {
		p.skipGap()
		return
	}
	p.batches = append(p.batches, batches...)
	r.addBufferedLocked(p, len(res.GetRecordBatches()))
	r.notify()
}

// skipGap moves the position past offsets without records, such as transaction markers, once Poll has returned all
// fetched records. Otherwise the position would never reach an end that follows such offsets.
func (p *partition) skipGap() {
	if len(p.batches) == 0 && len(p.decoded) == 0 && p.failure == nil && !p.revoked {
		p.position = max(p.position, p.fetchOffset)
	}
}

// startOffset returns the offset at which to start reading: the group's committed offset, or else the Start or Reset
// position. A lagging node may return offsets of a deleted topic with the same name, in which case startOffset returns
// a retryable error.
func (r *Consumer) startOffset(ctx context.Context, tp TopicPartition, id uint64) (int64, error) {
	if r.cfg.Group != "" {
		res, err := r.c.getOffsets(ctx, r.cfg.Group, tp.Topic, tp.Partition)
		if err != nil {
			return unknownOffset, err
		}
		for _, o := range res {
			if o.GetPartition() == tp.Partition {
				return o.GetOffset(), checkID(id, o.GetPartitionId())
			}
		}
	}
	at := r.cfg.Start
	switch {
	case at != Position{}:
	case r.cfg.Reset == ResetNone:
		return unknownOffset, ErrNoOffset
	case r.cfg.Reset == ResetLatest:
		at = LogEnd
	}
	offsets, err := r.c.findOffsets(ctx, tp.Topic, at.With(r.cfg.Isolation), tp.Partition)
	if err != nil {
		return unknownOffset, err
	}
	for _, o := range offsets {
		if o.GetPartition() == tp.Partition {
			return o.GetOffset(), checkID(id, o.GetPartitionId())
		}
	}
	return unknownOffset, &Error{Reason: ErrPartitionNotFound, Message: "no offset was returned for partition " + tp.String()}
}

// checkID returns an error if a response refers to a different partition than the request. An ID of 0 matches any
// partition.
func checkID(want, got uint64) error {
	if want != 0 && got != 0 && want != got {
		return &Error{Code: codes.Unavailable, Message: "the response refers to a different topic with the same name"}
	}
	return nil
}

// drainLocked appends the partition's prefetched records to out, until out holds MaxPollRecords or the budget is full.
func (r *Consumer) drainLocked(p *partition, out []Record, budget *pollBudget) ([]Record, error) {
	first := len(out)
	defer func() {
		r.markDeliveredLocked(p, out[first:])
		p.skipGap()
	}()
	for len(out) < r.cfg.MaxPollRecords && !budget.full {
		if len(p.decoded) > 0 {
			n := budget.take(p.decoded[:min(len(p.decoded), r.cfg.MaxPollRecords-len(out))])
			out = append(out, p.decoded[:n]...)
			p.decoded = p.decoded[n:]
			continue
		}
		if len(p.batches) == 0 {
			break
		}
		b := p.batches[0]
		p.batches = p.batches[1:]
		r.addBufferedLocked(p, -b.SizeBytes())
		var err error
		if remaining := r.cfg.MaxPollRecords - len(out); int(b.NumRecords()) <= remaining && budget.limit == 0 {
			if out == nil {
				out = make([]Record, 0, remaining)
			}
			out, err = p.decode(b, out)
		} else {
			p.decoded, err = p.decode(b, make([]Record, 0, b.NumRecords()))
		}
		if err != nil {
			decoded := p.decoded // keep the records before the corruption
			r.clearLocked(p)     // drop the records after it
			p.decoded = decoded
			return out, &Error{Reason: ErrCorruptData, Message: err.Error()}
		}
	}
	if p.batchBytes < r.fetchBytesLocked(p) {
		p.notify()
	}
	return out, nil
}

// decode appends the records of b to out, skipping records below p.position.
func (p *partition) decode(b record.Batch, out []Record) ([]Record, error) {
	for rec, err := range b.All() {
		if err != nil {
			return out, err
		}
		if rec.Offset < p.position {
			continue
		}
		out = append(out, Record{
			Topic: p.Topic, Partition: p.Partition, Offset: rec.Offset, Timestamp: time.UnixMilli(rec.TimestampMs),
			Key: rec.Key, Value: rec.Value, Headers: rec.Headers, ownershipID: p.ownershipID,
		})
	}
	return out, nil
}

// markDeliveredLocked advances the position past records and updates the metrics.
func (r *Consumer) markDeliveredLocked(p *partition, records []Record) {
	if len(records) == 0 {
		return
	}
	p.position = records[len(records)-1].Offset + 1
	bytes := 0
	for i := range records {
		bytes += records[i].payloadBytes()
	}
	r.c.metrics.consumed.of(p.Topic).Add(float64(len(records)))
	r.c.metrics.consumedBytes.of(p.Topic).Add(float64(bytes))
}
