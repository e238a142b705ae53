package shard

import (
	"context"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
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
	// uncommitted holds the number of offsets between a partition's uploaded end and its run, which earlier uploads have.
	uncommitted map[uint64]int64
	bytes       int64
	// links refer to the acks=durable requests that started waiting since the previous upload. This may include a request
	// that arrived just after the batches were collected. If the upload fails, the next one inherits the links.
	links []trace.Link
}

// plannedObject lists the partitions whose pending batches will share one object.
type plannedObject struct {
	ids   []uint64
	bytes int64
}

// runUploader uploads committed records while this replica is the leader. It runs until ctx is done, but fails early if
// it cannot log the uploads of the previous leader. Each upload has these steps:
//
//  1. Collect the pending batches of every partition that no upload in flight has.
//  2. Wait until the bucket holds their schemas, and write them to one or more objects.
//  3. Commit the segments of each object to the manifest in the metadata group.
//  4. Log an Uploaded entry, which advances the uploaded ends on all replicas.
//
// Step 2 runs concurrently for several objects, which take steps 3 and 4 in order; see uploadPipeline.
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
	// acks=durable may still be waiting for them on that node. So are the records of an upload that has failed.
	urgent := true
	backoff := pause.Backoff{Min: minUploadBackoff, Max: maxUploadBackoff}
	pipeline := uploadPipeline{s: s}
	defer pipeline.abandon()
	for ctx.Err() == nil {
		pipeline.start(ctx)
		uploadNow := s.uploadNow
		if pipeline.busy() {
			uploadNow = nil // the writes that arrive during an upload share the next one
		}
		var err error
		mayBeDue := !pipeline.busy()
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
			ticker.Reset(pause.Aligned(uploadTick))
		case <-uploadNow:
			if err := pause.For(ctx, durableDelay); err != nil {
				return err
			}
		case <-s.fsm.wake:
		case pipeline.nextSlot() <- struct{}{}:
			err = pipeline.addWithSlot(ctx)
		case <-pipeline.oldestDone():
			if err = pipeline.finishOldest(); err == nil {
				backoff.Reset()
			}
		}
		if mayBeDue {
			urgent = s.adopted.Swap(false) || urgent
			switch pending := s.uploadableBytes(); {
			case pending == 0:
				pipeline.intervalStart, urgent = time.Now(), false
			case urgent, pending >= s.uploadThreshold(), time.Since(pipeline.intervalStart) >= s.cfg.UploadInterval, s.durableWaiters.Load() > 0:
				urgent = urgent && pending >= s.cfg.UploadBytes
				err = pipeline.add(ctx)
			}
		}
		if err != nil && ctx.Err() == nil {
			urgent = true
			delay := backoff.Next()
			s.log.WarnContext(ctx, "failed to upload records; retrying", "error", err, "retry_in", delay.String(), "backlog_bytes", s.uploadableBytes())
			if err := pause.For(ctx, delay/2+rand.N(delay/2)); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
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

// collectPending returns the batches for the next upload. It takes the pinned batches first and then reads the log in
// order, so that each run is contiguous. A run starts at its partition's uploaded end, or at its offset in queuedEnds if
// that is higher.
func (s *Shard) collectPending(ctx context.Context, queuedEnds map[uint64]int64) (cut, error) {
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
	c := cut{runs: make(map[uint64]memRun), transactions: make(map[uint64]*segment.Transactions), uncommitted: make(map[uint64]int64)}
	s.fsm.mu.RLock()
	for id, p := range s.fsm.state.partitions {
		if end := queuedEnds[id]; end > p.uploaded {
			c.uncommitted[id] = end - p.uploaded
		}
		if p.lacksAbortedRanges() {
			c.outdated = append(c.outdated, id)
		} else if p.txns != nil && p.uploaded < p.next {
			c.transactions[id] = p.transactionsAtCut()
		}
	}
	for id, run := range s.fsm.local.pinned {
		if c.uncommitted[id] > 0 {
			run, _ = run.from(queuedEnds[id])
		}
		if known(id) && len(run) > 0 {
			c.runs[id] = slices.Clone(run)
			c.bytes += run.bytes()
		}
	}
	unpinned, err := s.unpinnedLocked(s.fsm.index, queuedEnds, endOffset)
	s.fsm.mu.RUnlock()
	if err != nil || c.bytes >= s.cfg.UploadBytes {
		return c, err
	}
	err = s.scanPending(ctx, unpinned, func(id uint64, m memBatch) error {
		c.runs[id] = append(c.runs[id], m)
		if c.bytes += int64(len(m.data)); c.bytes >= s.cfg.UploadBytes {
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

// commitSegments commits the object's segments to the manifest. It returns the new uploaded ends, whether the manifest
// has accepted all segments, and those that it has rejected for their base offsets. The command is idempotent, so it is
// safe to retry after a timeout leaves its outcome unknown.
func (s *Shard) commitSegments(
	ctx context.Context, name string, obj *segment.Object,
) (ends []uploadedEnd, accepted bool, rejected []*metav1.SegmentRef, err error) {
	cmd := fsm.NewCommand(&metav1.CommitSegments{
		Object: name, ObjectBytes: uint64(obj.SizeBytes), Shard: s.cfg.Shard, Segments: obj.Segments, TimeMs: s.nowMs(),
	})
	res, err := upload.Commit(ctx, s.cfg.Metadata, s.log, name, cmd)
	if err != nil {
		return nil, false, nil, err
	}
	var stale []uint64
	for i, outcome := range res.GetSegments() {
		seg := obj.Segments[i]
		switch outcome {
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED, metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED:
			ends = append(ends, uploadedEnd{seg.GetPartitionId(), seg.GetEndOffset()})
			s.cfg.Metrics.countSegments(s.cfg.Metadata.View(), seg.GetPartitionId(), 0, 1)
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_STALE_BASE:
			stale, rejected = append(stale, seg.GetPartitionId()), append(rejected, &metav1.SegmentRef{Object: name, Entry: seg})
		case metav1.SegmentOutcome_SEGMENT_OUTCOME_WRONG_WRITER: // the metadata has lost a promotion
			s.log.ErrorContext(ctx, "failed to upload records, because their topic is mirrored; keeping them in the log", "partition_id", seg.GetPartitionId())
		default: // the partition was deleted or has moved
		}
	}
	accepted = len(ends) == len(obj.Segments)
	if len(stale) > 0 {
		if err := s.cfg.Metadata.Barrier(ctx); err != nil {
			return nil, false, nil, err
		}
		ends = append(ends, s.manifestEnds(stale)...)
	}
	return ends, accepted, rejected, nil
}
