package shard

import (
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// maxExpiryStep limits the time between two stages of an expirySchedule.
const maxExpiryStep = 20 * time.Minute

// expirySchedule holds the ages at which a replica acts on a record, so that the record has left the node when it
// reaches LogRetainAge. The stages are one step apart, and the last one is one step before that age.
type expirySchedule struct {
	// snapshotAt is the age at which a snapshot must cover the record. That snapshot covers all newer records too, so
	// a shard takes only about one checkpoint per LogRetainAge for this reason.
	snapshotAt time.Duration
	// pinAt is the age at which the checkpoint stops waiting for uploads.
	pinAt time.Duration
	// eraseAt is the age at which the record is truncated and erased, together with all records that have reached
	// snapshotAt. A shard therefore erases at most once in two steps.
	eraseAt time.Duration
	// catchUp is how long the followers get between a snapshot and the truncation that it allows.
	catchUp time.Duration
	// step is the time between two stages.
	step time.Duration
}

func newExpirySchedule(retainAge time.Duration) expirySchedule {
	step := min(retainAge/8, maxExpiryStep)
	return expirySchedule{
		snapshotAt: retainAge - 3*step, pinAt: retainAge - 2*step, eraseAt: retainAge - step, catchUp: min(step/2, replica.MaxLag),
		step: step,
	}
}

// expiryPacer limits how often a replica repeats a stage of its expirySchedule. Ages alone do not, because every record
// arrives expired if the replica's clock is far ahead of the leader's.
//
// The interval starts at one tick and doubles up to one step. A fixed interval of one step would delay a replica that
// catches up, for example after a start, because it may need a few rounds to apply and remove its old records. With
// correct clocks, the stages otherwise recur less often than once per step, so the pacer does not delay them.
type expiryPacer struct {
	step     time.Duration
	interval time.Duration
	next     time.Time // has a monotonic clock reading
	covered  uint64    // TruncatableIndex of the last round that counted
}

func (p *expiryPacer) allows(now time.Time) bool { return !now.Before(p.next) }

// record counts a round that began at start. A round without a new snapshot, as on a replica without a leader, does not
// count.
func (p *expiryPacer) record(start time.Time, covered uint64) {
	if covered == p.covered {
		return
	}
	if start.Sub(p.next) >= p.step {
		p.interval = 0
	}
	p.interval = min(max(2*p.interval, checkpointTick), p.step)
	p.next, p.covered = start.Add(p.interval), covered
}

// snapshotBatches says which of a replica's snapshots on disk may include batches.
type snapshotBatches int

const (
	inNoSnapshot snapshotBatches = iota
	inOldSnapshots
	inNewestSnapshot
)

// after returns the value that follows a checkpoint. isNewest is false if the checkpoint failed or the leader sent a
// newer snapshot. The checkpoint's snapshot may be on disk even then.
func (b snapshotBatches) after(includesBatches, isNewest bool) snapshotBatches {
	switch {
	case includesBatches && isNewest:
		return inNewestSnapshot
	case includesBatches:
		return max(b, inOldSnapshots)
	case isNewest:
		return min(b, inOldSnapshots)
	default:
		return b
	}
}

// recordTime returns the timestamp of an entry that holds records. It implements raftlog.Config.RecordTime.
func recordTime(data []byte) (unixMs int64, ok bool) {
	kind, timeMs, _, err := entryHeader(data)
	return timeMs, err == nil && kind.hasBatches()
}

// OldestRecordAge returns the age of the oldest record in this replica's log or among its pinned batches, or 0 if there
// is none.
func (s *Shard) OldestRecordAge() time.Duration {
	age := s.replica.OldestRecordAge()
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	if len(s.fsm.local.pinned) == 0 {
		return age
	}
	if sinceMs, ok := s.fsm.state.pendingSinceMs(); ok {
		age = max(age, clustertime.Since(time.UnixMilli(sinceMs)))
	}
	return age
}

// lacksSnapshotAt reports whether the log has records of the given age that no snapshot covers. It returns false if
// records do not expire.
func (s *Shard) lacksSnapshotAt(age time.Duration) bool {
	return s.cfg.LogRetainAge > 0 && s.replica.IndexOlderThan(age) > s.replica.TruncatableIndex()
}

// expiryNeedsCheckpoint reports whether records cannot expire without a new snapshot. Either the current snapshot does
// not cover them, or it includes them although they have been uploaded since.
func (s *Shard) expiryNeedsCheckpoint() bool {
	s.fsm.mu.RLock()
	includesUploaded := s.fsm.snapshotBatches == inNewestSnapshot && len(s.fsm.local.pinned) == 0
	s.fsm.mu.RUnlock()
	return s.cfg.LogRetainAge > 0 && includesUploaded || s.lacksSnapshotAt(s.expiry.snapshotAt)
}

// runExpiry removes records from this replica's disk and memory before they reach LogRetainAge. It runs on every
// replica. It is separate from runCheckpoints, which takes the snapshots that it needs, because a checkpoint may wait
// for uploads indefinitely.
func (s *Shard) runExpiry(ctx context.Context) {
	// The files may hold entries of any age that were deleted before the replica was opened.
	erased := false
	pace := expiryPacer{step: s.expiry.step}
	for pause.For(ctx, pause.Aligned(checkpointTick)) == nil {
		err := s.removeOldSnapshots()
		if start := time.Now(); !erased || pace.allows(start) && s.replica.OldestRecordAge() >= s.expiry.eraseAt {
			covered := s.replica.TruncatableIndex()
			expireErr := s.expire(ctx)
			erased = expireErr == nil
			pace.record(start, covered)
			err = errors.Join(err, expireErr)
		}
		if err != nil && ctx.Err() == nil {
			s.log.Warn("failed to remove expired records from the disk; retrying", "error", err)
			_ = pause.For(ctx, min(s.cfg.LogRetainAge, time.Minute)) // the loop condition handles cancellation
		}
	}
}

// removeOldSnapshots deletes the old snapshots if they may include batches.
func (s *Shard) removeOldSnapshots() error {
	s.fsm.mu.Lock()
	needed := s.fsm.snapshotBatches == inOldSnapshots
	if needed {
		s.fsm.snapshotBatches = inNoSnapshot
	}
	s.fsm.mu.Unlock()
	if !needed {
		return nil
	}
	err := s.replica.RemoveOldSnapshots()
	if err != nil {
		s.fsm.mu.Lock()
		defer s.fsm.mu.Unlock()
		s.fsm.snapshotBatches = max(s.fsm.snapshotBatches, inOldSnapshots)
	}
	return err
}

// expire truncates the log up to the last expired record that a snapshot covers. It then removes all records that are
// no longer in the log from the files and from the tail.
//
// The log keeps the entries that follow that record, of which the first is normally the Uploaded entry. This matters in
// a quiet shard. The leader can send new entries to a follower only while it has the follower's last entry, however old
// that entry is. Otherwise it must send a snapshot.
func (s *Shard) expire(ctx context.Context) error {
	covered := s.replica.TruncatableIndex()
	if err := pause.For(ctx, s.expiry.catchUp); err != nil {
		return err
	}
	s.fsm.mu.RLock()
	l := s.fsm.local
	s.fsm.mu.RUnlock()
	through := min(s.replica.IndexOlderThan(s.expiry.snapshotAt), covered)
	if first := s.replica.FirstIndex(); first > 0 && first <= through {
		if err := s.replica.Truncate(through); err != nil {
			return err
		}
		s.fsm.mu.Lock()
		l.trim(through + 1)
		s.fsm.mu.Unlock()
		s.log.Info("truncated the log by age", "last_truncated_index", through, "log_bytes", s.replica.LogBytes())
	}
	err := s.cfg.Budget.eraseInTurn(ctx, s.replica.EraseDeletedEntries)
	s.fsm.mu.Lock()
	defer s.fsm.mu.Unlock()
	s.fsm.local.evictTruncated(s.replica.FirstIndex())
	return err
}
