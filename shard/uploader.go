package shard

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/tracing"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// ownObjectBytes is the amount of pending data at which a partition gets its own object.
	ownObjectBytes = 8 << 20
	// maxSharedPartitions limits the number of partitions in one object. The command that commits this many segments
	// takes about 512 KiB, which is below the lowest message size limit of a node (1 MiB).
	maxSharedPartitions = 10_000
	// durableDelay is how long the uploader waits for more records after a write with acks=durable requests an upload.
	durableDelay = 100 * time.Millisecond
	// minUploadBackoff and maxUploadBackoff are the limits of the backoff after a failed upload.
	minUploadBackoff = 500 * time.Millisecond
	maxUploadBackoff = 15 * time.Second
	// commitTimeout limits one request to the metadata group. The shard leader retries failed requests until it loses
	// leadership.
	commitTimeout = 10 * time.Second
)

// Uploader is the shard's interface to the object store, implemented by object.Bucket.
type Uploader interface {
	// Getter reads the lists of transactions in uploaded segments, for repair and recovery.
	object.Getter
	// Put creates an object and never overwrites an existing one. Every attempt reads body from the start.
	Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error
}

// cut holds the batches of one upload, and the transactions of their partitions from the same applied state.
type cut struct {
	runs         map[uint64]memRun
	transactions map[uint64]*segment.Transactions
	// outdated lists the partitions that were skipped because their uploaded ends must catch up with the manifest.
	outdated []uint64
}

// plannedObject lists the partitions whose pending batches will share one object.
type plannedObject struct {
	ids   []uint64
	bytes int64
}

// runUploader uploads committed records while this replica is the leader. It runs until ctx is done, but fails early if
// it cannot log the uploads of the previous leader. Each upload has these steps:
//
//  1. Collect the pending batches of every partition, starting at its uploaded end.
//  2. Wait until the bucket holds their schemas, and write them to one or more objects.
//  3. Commit the segments of each object to the manifest in the metadata group.
//  4. Log an Uploaded entry, which advances the uploaded ends on all replicas.
//
// Invariant: an uploaded end never exceeds the partition's end in the manifest. A leader that fails between steps 3 and
// 4 leaves the uploaded end too low, so every new leader first catches up with adoptManifest.
func (s *Shard) runUploader(ctx context.Context) error {
	defer s.durableTraces.take() // discard the links, because the next leader uploads the remaining records
	if err := s.adoptManifest(ctx); err != nil {
		return err
	}
	ticker := time.NewTicker(uploadTick)
	defer ticker.Stop()
	// Records inherited from the previous leader or from another shard are uploaded immediately, because a write with
	// acks=durable may still be waiting for them on that node.
	inherited := true
	intervalStart := time.Now() // start of the current upload interval
	backoff := pause.Backoff{Min: minUploadBackoff, Max: maxUploadBackoff}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
			ticker.Reset(pause.Aligned(uploadTick))
		case <-s.uploadNow:
			if err := pause.For(ctx, durableDelay); err != nil {
				return err
			}
		case <-s.fsm.wake:
		}
		inherited = s.adopted.Swap(false) || inherited
		pending := s.uploadableBytes()
		if pending == 0 {
			intervalStart, inherited = time.Now(), false
			continue
		}
		if !inherited && pending < s.uploadThreshold() && time.Since(intervalStart) < s.cfg.UploadInterval && s.durableWaiters.Load() == 0 {
			continue
		}
		start := time.Now()
		switch err := s.uploadOnce(ctx); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil:
			delay := backoff.Next()
			s.log.WarnContext(ctx, "failed to upload records; retrying", "error", err, "retry_in", delay.String(), "backlog_bytes", pending)
			if err := pause.For(ctx, delay/2+rand.N(delay/2)); err != nil {
				return err
			}
		default:
			backoff.Reset()
			intervalStart, inherited = start, inherited && pending >= s.cfg.UploadBytes
		}
	}
}

// uploadableBytes is like PendingBytes, but omits arriving partitions. No upload can reduce their backlog, so it would
// trigger one small upload after another.
func (s *Shard) uploadableBytes() int64 {
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	bytes := s.fsm.state.pendingBytes
	for _, t := range s.fsm.state.transfers {
		for _, id := range t.partitions {
			if p := s.fsm.state.partitions[id]; p.in(arriving) {
				bytes -= p.pendingBytes()
			}
		}
	}
	return bytes
}

// uploadThreshold returns the backlog size that triggers an immediate upload. When a checkpoint is due, the threshold
// is capped at what a snapshot may include, so that the backlog cannot block truncation.
func (s *Shard) uploadThreshold() int64 {
	if s.replica.LogBytes() > s.checkpointBytes.Load() {
		return min(s.cfg.UploadBytes, maxPinnedBytes)
	}
	return s.cfg.UploadBytes
}

// uploadTick is the interval at which the age of pending records is checked.
const uploadTick = 250 * time.Millisecond

// adoptManifest logs the uploads that a previous leader committed to the manifest but did not record in the shard's
// log.
func (s *Shard) adoptManifest(ctx context.Context) error {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, commitTimeout)
		err := s.cfg.Metadata.Barrier(attemptCtx)
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		s.log.WarnContext(ctx, "failed to read the manifest; retrying", "error", err)
		if err := pause.For(ctx, minUploadBackoff); err != nil {
			return err
		}
	}
	return s.logUploaded(ctx, s.manifestEnds(s.fsm.partitionIDs()))
}

// manifestEnds returns the manifest's end offset for each partition in ids whose uploaded end in this shard is lower.
func (s *Shard) manifestEnds(ids []uint64) []uploadedEnd {
	view := s.cfg.Metadata.View()
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	var ends []uploadedEnd
	for _, id := range ids {
		p, ok := view.Partition(id)
		if !ok {
			continue
		}
		end := max(p.UploadedEnd, p.LogStart)
		if local := s.fsm.state.partitions[id]; local != nil && end > local.uploaded {
			ends = append(ends, uploadedEnd{id, end})
		}
	}
	return ends
}

func (s *Shard) logUploaded(ctx context.Context, ends []uploadedEnd) error {
	if len(ends) == 0 {
		return nil
	}
	_, err := s.propose(ctx, encodeUploaded(s.nowMs(), ends))
	return err
}

// uploadOnce uploads the oldest pending records, up to about UploadBytes.
//
// The span of each object links to the acks=durable requests that started waiting since the previous upload. This may
// include a request that arrived just after the batches were collected. If the upload fails, the next upload inherits
// the links, because it contains the same records.
func (s *Shard) uploadOnce(ctx context.Context) error {
	c, err := s.collectPending(ctx)
	if err == nil && len(c.outdated) > 0 {
		s.adopted.Store(true) // their remaining batches must not wait for the upload interval
		err = s.logUploaded(ctx, s.manifestEnds(c.outdated))
	}
	if err != nil || len(c.runs) == 0 {
		return err
	}
	if err := s.awaitSchemas(ctx); err != nil {
		return err
	}
	links := s.durableTraces.take()
	for _, o := range planObjects(c.runs) {
		if err := s.uploadObject(ctx, o, c, links); err != nil {
			s.durableTraces.putBack(links)
			return err
		}
	}
	return nil
}

// collectPending returns the batches for the next upload. It takes the pinned batches first and then reads the log in
// order, so that each run is contiguous and starts at its partition's uploaded end.
func (s *Shard) collectPending(ctx context.Context) (cut, error) {
	view := s.cfg.Metadata.View()
	known := func(id uint64) bool { // the manifest would reject the segments of a partition that has moved
		p, ok := view.Partition(id)
		local := s.fsm.state.partitions[id]
		return ok && p.Shard == s.cfg.Shard && local.uploadsHere() && !local.lacksAbortedRanges()
	}
	endOffset := func(id uint64, p *partition) int64 {
		if !known(id) {
			return 0
		}
		return p.next
	}
	runs, bytes := make(map[uint64]memRun), int64(0)
	c := cut{runs: runs, transactions: make(map[uint64]*segment.Transactions)}
	s.fsm.mu.RLock()
	for id, p := range s.fsm.state.partitions {
		if p.lacksAbortedRanges() {
			c.outdated = append(c.outdated, id)
		} else if p.txns != nil && p.uploaded < p.next {
			c.transactions[id] = p.transactionsAtCut()
		}
	}
	for id, run := range s.fsm.local.pinned {
		if known(id) {
			runs[id] = slices.Clone(run)
			bytes += run.bytes()
		}
	}
	unpinned, err := s.unpinnedLocked(s.fsm.index, endOffset)
	s.fsm.mu.RUnlock()
	if err != nil || bytes >= s.cfg.UploadBytes {
		return c, err
	}
	err = s.scanPending(ctx, unpinned, func(id uint64, m memBatch) error {
		runs[id] = append(runs[id], m)
		if bytes += int64(len(m.data)); bytes >= s.cfg.UploadBytes {
			return errStopScan
		}
		return nil
	})
	return c, err
}

// planObjects assigns partitions to objects. A partition with at least ownObjectBytes gets its own object. The other
// partitions share objects, with at most maxSharedPartitions per object.
func planObjects(runs map[uint64]memRun) []plannedObject {
	var objects []plannedObject
	var shared plannedObject
	for _, id := range slices.Sorted(maps.Keys(runs)) {
		bytes := runs[id].bytes()
		if bytes >= ownObjectBytes {
			objects = append(objects, plannedObject{ids: []uint64{id}, bytes: bytes})
			continue
		}
		shared.ids = append(shared.ids, id)
		shared.bytes += bytes
		if len(shared.ids) == maxSharedPartitions {
			objects = append(objects, shared)
			shared = plannedObject{}
		}
	}
	if len(shared.ids) > 0 {
		objects = append(objects, shared)
	}
	return objects
}

// uploadObject calls writeObject in a new trace.
func (s *Shard) uploadObject(ctx context.Context, o plannedObject, c cut, links []trace.Link) error {
	ctx, span := s.tracer.Root(ctx, "upload", links...)
	if span.IsRecording() {
		span.SetAttributes(attribute.Int64("streamhouse.shard", int64(s.cfg.Shard)), attribute.Int("streamhouse.partitions", len(o.ids)),
			attribute.Int64("streamhouse.bytes", o.bytes))
	}
	err := s.writeObject(ctx, o, c)
	tracing.End(span, err)
	return err
}

// writeObject uploads one object, commits its segments to the manifest, and logs the new uploaded ends.
func (s *Shard) writeObject(ctx context.Context, o plannedObject, c cut) error {
	name, obj, err := s.buildObject(o.ids, c.runs, func(p *fsm.Partition) *segment.Transactions {
		return transactionsOf(c.transactions[p.ID], p, c.runs[p.ID])
	})
	if err != nil || obj == nil {
		return err
	}
	for _, e := range obj.Segments {
		s.cfg.Metrics.countSegments(s.cfg.Metadata.View(), e.GetPartitionId(), 1, 0)
	}
	if err := s.cfg.Uploads.Put(ctx, name, obj.Body(), obj.SizeBytes); err != nil {
		return fmt.Errorf("put object %s: %w", name, err)
	}
	ends, err := s.commitSegments(ctx, name, obj)
	if err != nil {
		return err
	}
	return s.logUploaded(ctx, ends)
}

// commitSegments commits the object's segments to the manifest and returns the new uploaded ends. The command is
// idempotent, so it is safe to retry after a timeout leaves its outcome unknown.
func (s *Shard) commitSegments(ctx context.Context, name string, obj *segment.Object) ([]uploadedEnd, error) {
	cmd := fsm.NewCommand(&metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(obj.SizeBytes), Shard: s.cfg.Shard, Segments: obj.Segments, TimeMs: s.nowMs(),
	})
	res, err := upload.Commit(ctx, s.cfg.Metadata, s.log, name, cmd)
	if err != nil {
		return nil, err
	}
	var ends []uploadedEnd
	var stale []uint64
	for i, outcome := range res.GetSegments() {
		seg := obj.Segments[i]
		switch outcome {
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED, metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED:
			ends = append(ends, uploadedEnd{seg.GetPartitionId(), seg.GetEndOffset()})
			s.cfg.Metrics.countSegments(s.cfg.Metadata.View(), seg.GetPartitionId(), 0, 1)
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE:
			stale = append(stale, seg.GetPartitionId())
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_WRONG_WRITER: // the metadata has lost a promotion
			s.log.ErrorContext(ctx, "failed to upload records, because their topic is mirrored; keeping them in the log", "partition_id", seg.GetPartitionId())
		default: // the partition was deleted or has moved
		}
	}
	if len(stale) > 0 {
		if err := s.cfg.Metadata.Barrier(ctx); err != nil {
			return nil, err
		}
		ends = append(ends, s.manifestEnds(stale)...)
	}
	return ends, nil
}
