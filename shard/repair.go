package shard

import (
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// repairTimeout limits the repair of one object. A repair that times out is retried under a new object name.
const repairTimeout = 5 * time.Minute

// RepairObject replaces segments of a corrupt object with copies rebuilt from the local log. It works on any replica,
// because applied entries are committed and identical everywhere. The partitions of the segments must belong to one
// shard. That may be another shard, if they have moved away. The steps are:
//
//  1. Read the batches of each listed segment that the local log still contains completely. Skip the segments that
//     compaction may have filtered, because their copies would bring removed records back. Also skip those
//     whose lists of transactions cannot be read from the corrupt object, because the log does not have them.
//  2. Build a new object from them, and verify that its segments match the manifest.
//  3. Upload the object under a new name.
//  4. Propose ReplaceSegments, which points the manifest at the new object.
//
// Invariant: a repair never overwrites or deletes an object, and the manifest refers to the new object only after it is
// uploaded. The janitor removes the corrupt object once the manifest no longer refers to it. It also removes a new
// object that a failed repair left unreferenced.
//
// RepairObject returns the number of replaced segments. This may be fewer than requested, and is 0 if another node
// repaired them first. ErrBelowLocalLogStart means that none of the segments is completely in the log,
// ErrCompacted that those in the log were compacted, ErrTransactionsUnreadable that their lists are lost, and
// ErrRecordMismatch that the log contains different records. Any other error may
// be transient, and does not rule out that segments were replaced.
func (s *Shard) RepairObject(ctx context.Context, name string, listed []*metav1.SegmentEntry) (segments int, err error) {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	if level := s.cfg.Metadata.View().FeatureLevel(); level < fsm.FeatureLevelReplace {
		return 0, fmt.Errorf("cluster is at feature level %d, but repairing objects requires level %d; upgrade all nodes", level, fsm.FeatureLevelReplace)
	}
	listed = slices.DeleteFunc(slices.Clone(listed), func(e *metav1.SegmentEntry) bool {
		return isRewritten(e) && e.GetBaseOffset() < s.compactedEnd(e.GetPartitionId())
	})
	if len(listed) == 0 {
		return 0, ErrCompacted
	}
	runs, err := s.listedRuns(ctx, listed)
	if err != nil {
		return 0, err
	}
	ids := make([]uint64, 0, len(runs))
	filtered := false
	for _, e := range listed {
		switch run := runs[e.GetPartitionId()]; {
		case len(run) == 0:
		case isRewritten(e) && uint64(run.bytes()) != e.GetSizeBytes():
			filtered = true // by a compaction pass that has not finished
		default:
			ids = append(ids, e.GetPartitionId())
		}
	}
	if filtered && len(ids) == 0 {
		return 0, ErrCompacted
	}
	transactions, err := s.listedTransactions(ctx, name, listed, ids)
	if err != nil {
		return 0, err
	}
	if ids = slices.DeleteFunc(ids, func(id uint64) bool { _, ok := transactions[id]; return !ok }); len(ids) == 0 && len(runs) > 0 {
		return 0, ErrTransactionsUnreadable
	}
	replacement, obj, err := s.buildObject(ids, runs, nil, func(p *fsm.Partition) *segment.Transactions { return transactions[p.ID] })
	if err != nil || obj == nil {
		return 0, err
	}
	if err := checkSegmentsMatch(obj.Segments, listed); err != nil {
		return 0, fmt.Errorf("cannot repair object %s: %w", name, err)
	}
	checkedIndex, err := upload.Watch(s.cfg.Metadata, replacement, func() error {
		return s.cfg.Uploads.Put(ctx, replacement, obj.Body(), obj.SizeBytes)
	})
	if err != nil {
		return 0, fmt.Errorf("put object %s: %w", replacement, err)
	}
	owner := s.cfg.Shard
	if p, ok := s.cfg.Metadata.View().Partition(obj.Segments[0].GetPartitionId()); ok {
		owner = p.Shard
	}
	res, err := upload.Commit(ctx, s.cfg.Metadata, s.log, replacement, fsm.NewCommand(&metav1.ReplaceSegments{
		Object: name, Replacement: replacement, ReplacementBytes: uint64(obj.SizeBytes), Shard: owner, Segments: obj.Segments,
		CheckedIndex: checkedIndex,
	}))
	if err != nil {
		return 0, err
	}
	for _, outcome := range res.GetSegments() {
		if outcome == metav1.SegmentOutcome_SEGMENT_OUTCOME_COMMITTED || outcome == metav1.SegmentOutcome_SEGMENT_OUTCOME_ALREADY_COMMITTED {
			segments++
		}
	}
	return segments, s.cfg.Metadata.Barrier(ctx)
}

// listedTransactions returns the transactions of the listed segments of the partitions in ids. It omits a partition whose
// lists are corrupt or missing.
func (s *Shard) listedTransactions(ctx context.Context, name string, listed []*metav1.SegmentEntry, ids []uint64) (map[uint64]*segment.Transactions, error) {
	found := make(map[uint64]*segment.Transactions, len(ids))
	for _, id := range ids {
		found[id] = nil
	}
	for _, e := range listed {
		id := e.GetPartitionId()
		if _, wanted := found[id]; !wanted || e.GetTransactions() == nil {
			continue
		}
		switch lists, err := s.indexes().Lists(ctx, &metav1.SegmentRef{Object: name, Entry: e}); {
		case aborts.Unreadable(err):
			delete(found, id)
		case err != nil:
			return nil, err
		default:
			found[id] = &segment.Transactions{Lists: lists, DataEnd: e.GetTransactions().GetDataEnd()}
		}
	}
	return found, nil
}

// indexes returns a reader for the indexes of uploaded segments. It has no cache, because the shard reads each only once.
func (s *Shard) indexes() *segment.Reader {
	return segment.NewReader(object.RangeReader{Getter: s.cfg.Uploads}, 0)
}

// isRewritten reports whether a merge or a compaction wrote the segment. Any other segment is a copy of the log.
func isRewritten(e *metav1.SegmentEntry) bool { return e.GetLastUploadMs() != 0 }

// listedRuns reads the batches of each listed segment that is completely in the local log, at most one segment per
// partition. It returns ErrBelowLocalLogStart if no segment is complete.
func (s *Shard) listedRuns(ctx context.Context, listed []*metav1.SegmentEntry) (map[uint64]memRun, error) {
	cursors := make(map[uint64]*cursor)
	want := make(map[uint64]*metav1.SegmentEntry)
	s.fsm.mu.RLock()
	r, first := logRange{local: s.fsm.local, to: s.fsm.index}, s.replica.FirstIndex()
	for _, e := range listed {
		id := e.GetPartitionId()
		cur, ok := s.fsm.cursorLocked(id, e.GetBaseOffset(), first)
		if ok && e.GetEndOffset() <= s.fsm.highWatermarkLocked(id) {
			cursors[id], want[id] = &cur, e
		}
	}
	s.fsm.mu.RUnlock()
	if len(want) == 0 {
		return nil, ErrBelowLocalLogStart
	}
	runs := make(map[uint64]memRun, len(want))
	left := len(want)
	err := s.scan(ctx, r, cursors, func(id uint64, m memBatch) error {
		e := want[id]
		if m.next() <= e.GetBaseOffset() || m.base >= e.GetEndOffset() {
			return nil
		}
		runs[id] = append(runs[id], m)
		if m.next() < e.GetEndOffset() {
			return nil
		}
		if left--; left == 0 {
			return errStopScan
		}
		return nil
	})
	return runs, err // raft.ErrLogNotFound if the log was truncated meanwhile; a retry reads what remains
}

// checkSegmentsMatch returns an error if a rebuilt segment differs from its entry in the manifest. Batches are stored
// byte for byte, so a different size or timestamp implies different records.
func checkSegmentsMatch(rebuilt, listed []*metav1.SegmentEntry) error {
	want := make(map[uint64]*metav1.SegmentEntry, len(listed))
	for _, e := range listed {
		want[e.GetPartitionId()] = e
	}
	for _, e := range rebuilt {
		w := want[e.GetPartitionId()]
		if e.GetBaseOffset() != w.GetBaseOffset() || e.GetEndOffset() != w.GetEndOffset() || e.GetSizeBytes() != w.GetSizeBytes() ||
			e.GetMaxTimestampMs() != w.GetMaxTimestampMs() {
			return fmt.Errorf("%w: partition id %d: the log has offsets %d to %d (%d bytes), the manifest has %d to %d (%d bytes)", ErrRecordMismatch, e.GetPartitionId(),
				e.GetBaseOffset(), e.GetEndOffset(), e.GetSizeBytes(), w.GetBaseOffset(), w.GetEndOffset(), w.GetSizeBytes())
		}
	}
	return nil
}
