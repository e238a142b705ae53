package shard

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/group"
)

// After a recovery from the object store, the metadata contains the manifest but every shard starts with an empty log.
// The first leader of each shard restores it in these steps:
//
//  1. Commit a segment for the offset gap of each partition.
//  2. Log seed entries that set the next offset of each partition to its end in the manifest.
//  3. Log an abort marker for each transaction that the uploaded segments leave unfinished.
//  4. Log the committed offsets of consumer groups from their backups in the object store.
//  5. Back up these offsets under the new recovery id.
//  6. Log a final seed entry that marks the restore as done.
//
// The shard rejects writes until the final entry is applied, so an offset that exists in the manifest is never assigned
// again.

// maxSeedPartitions limits the number of partitions in one seed entry.
const maxSeedPartitions = 4000

func encodeSeed(timeMs int64, s *metav1.ShardSeed) ([]byte, error) {
	data, err := proto.MarshalOptions{}.MarshalAppend(appendHeader(nil, kindSeed, timeMs), s)
	if err != nil {
		return nil, fmt.Errorf("encode seed entry: %w", err)
	}
	return data, nil
}

func decodeSeed(body []byte) (*metav1.ShardSeed, error) {
	s := &metav1.ShardSeed{}
	if err := proto.Unmarshal(body, s); err != nil {
		return nil, fmt.Errorf("%w: decode seed entry: %w", errEntryCorrupt, err)
	}
	for _, p := range s.GetPartitions() {
		if p.GetNextOffset() < 0 || p.GetUploadedEndOffset() != p.GetNextOffset() {
			return nil, fmt.Errorf("%w: seed entry for partition id %d has invalid offsets: uploaded end %d, next %d", errEntryCorrupt, p.GetPartitionId(),
				p.GetUploadedEndOffset(), p.GetNextOffset())
		}
		if _, err := partitionFromProto(p); err != nil {
			return nil, fmt.Errorf("%w: seed entry: %w", errEntryCorrupt, err)
		}
	}
	return s, nil
}

// applySeed sets the next offset of the partitions that have no records in this shard, and returns their ids. After the
// final seed entry of a recovery, further seed entries for that recovery are ignored.
func (s *state) applySeed(seed *metav1.ShardSeed) (changed []uint64) {
	if s.recoveryID >= seed.GetRecoveryId() {
		return nil
	}
	for _, p := range seed.GetPartitions() {
		id := p.GetPartitionId()
		if s.isDropped(id) || s.partitions[id] != nil {
			continue
		}
		if restored, err := partitionFromProto(p); err == nil { // decodeSeed rejects invalid partitions
			s.addPartition(id, restored)
			changed = append(changed, id)
		}
	}
	if seed.GetDone() {
		s.recoveryID = seed.GetRecoveryId()
	}
	return changed
}

func (f *replicaFSM) applySeedLocked(body []byte) error {
	seed, err := decodeSeed(body)
	if err != nil {
		return err
	}
	for _, id := range f.state.applySeed(seed) {
		f.notifyLocked(id)
	}
	return nil
}

// recovered reports whether this replica has been restored since the cluster's latest recovery. It returns true if the
// cluster was never recovered.
func (s *Shard) recovered() bool {
	want := s.cfg.Metadata.View().RecoveryID()
	if want == "" {
		return true
	}
	s.fsm.mu.RLock()
	defer s.fsm.mu.RUnlock()
	return s.fsm.state.recoveryID >= want
}

// restoreAfterRecovery restores the shard if necessary, and retries until it succeeds, leadership is lost or ctx is
// done. Once the partitions and offsets are logged, retries do not log them again, so an object store outage does not
// grow the log.
func (s *Shard) restoreAfterRecovery(ctx context.Context) error {
	logged := false
	backoff := pause.Backoff{Min: minUploadBackoff, Max: maxUploadBackoff}
	for !s.recovered() {
		err := s.restoreOnce(ctx, &logged)
		if err == nil {
			continue
		}
		if ctx.Err() != nil || !s.raftLeads() {
			return err
		}
		s.log.Warn("failed to restore the shard after recovery; retrying", "error", err)
		if err := pause.For(ctx, backoff.Next()); err != nil {
			return err
		}
	}
	return nil
}

// restoreOnce makes one attempt to restore the shard. Unless *logged is set, it starts from the first step, because a
// previous leader may have stopped halfway. It sets *logged once the partitions and committed offsets are logged.
func (s *Shard) restoreOnce(ctx context.Context, logged *bool) error {
	if err := s.fillGaps(ctx, storedPartitionIDs(s.cfg.Metadata.View())); err != nil {
		return err
	}
	view := s.cfg.Metadata.View()
	if !*logged {
		if err := s.logRecoveredOffsets(ctx, view); err != nil {
			return err
		}
		*logged = true
	}
	if err := s.backUpRestoredGroups(ctx, view); err != nil {
		return err
	}
	if err := s.proposeSeed(ctx, &metav1.ShardSeed{RecoveryId: view.RecoveryID(), Done: true}); err != nil {
		return err
	}
	s.log.Info("restored the shard after recovery", "recovery", view.RecoveryID())
	return nil
}

// logRecoveredOffsets logs the next offsets of the partitions, the abort markers of their unfinished transactions, and
// the committed offsets of the consumer groups.
func (s *Shard) logRecoveredOffsets(ctx context.Context, view *fsm.View) error {
	parts, err := s.seedPartitions(ctx, view)
	if err != nil {
		return err
	}
	for _, chunk := range seedChunks(parts) {
		if err := s.proposeSeed(ctx, &metav1.ShardSeed{RecoveryId: view.RecoveryID(), Partitions: chunk}); err != nil {
			return err
		}
	}
	aborted, err := s.abortRecoveredParts(ctx)
	if err != nil {
		return err
	}
	offsets, err := s.restoreGroups(ctx, view)
	if err != nil {
		return err
	}
	s.log.Info("wrote the recovered partition and consumer group offsets to the Raft log", "recovery", view.RecoveryID(), "partitions", len(parts),
		"group_offsets", offsets, "abort_markers", aborted)
	return nil
}

func (s *Shard) proposeSeed(ctx context.Context, seed *metav1.ShardSeed) error {
	data, err := encodeSeed(s.nowMs(), seed)
	if err != nil {
		return err
	}
	_, err = s.propose(ctx, data)
	return err
}

// restoreGroups logs the committed offsets of the shard's slots from the backups in the object store, whichever shards
// wrote them. It lowers offsets that point to lost records; see clampOffsets.
func (s *Shard) restoreGroups(ctx context.Context, view *fsm.View) (offsets int, err error) {
	owned := view.SlotsOf(s.cfg.Shard)
	if s.cfg.Groups == nil || len(owned) == 0 {
		return 0, nil
	}
	saved, err := s.cfg.Groups.Load(ctx, view, owned, ParseGroupBackup)
	if err != nil {
		return 0, err
	}
	for _, slot := range saved {
		groups := group.NewRegistry()
		for _, item := range slot.Offsets {
			if _, err := groups.Restore(item); err != nil {
				return offsets, err
			}
		}
		for _, name := range groups.Names() {
			kept := clampOffsets(view, slot.EpochStarts, groups.Offsets(name, nil))
			if err := s.groups.RestoreGroup(ctx, name, kept, groups.HadMembers(name), groups.MirrorState(name)); err != nil {
				return offsets, err
			}
			offsets += len(kept)
		}
	}
	return offsets, nil
}

// backUpRestoredGroups backs up the restored offsets before the shard accepts writes. If the cluster is lost again
// soon, the next recovery must start from these offsets and not from the backup of the previous recovery epoch. Offsets
// in the older backup may be beyond the recovered end of a partition, so consumer groups would skip records that were
// written after the recovery.
//
// A shard without slots has no offsets. Skipping its backup lets a shard that is added long after the recovery start
// while the object store is unavailable.
func (s *Shard) backUpRestoredGroups(ctx context.Context, view *fsm.View) error {
	if s.cfg.Groups == nil || len(view.SlotsOf(s.cfg.Shard)) == 0 {
		return nil
	}
	_, err := s.backUpGroups(ctx, view.RecoveryID())
	return err
}

// clampOffsets drops the offsets of deleted partitions and caps the remaining ones. The cap is the lowest end offset
// that the partition had at any recovery since the commit, including the current recovery.
//
// Without an offset gap, the offsets beyond the cap are reused for new records, which the group would skip. The current
// end in the manifest is not a sufficient cap, because records may have been written since the recovery. If the
// metadata at the start of a recovery epoch is unknown, the group restarts at the log start offset.
//
// A group that has reached an offset gap continues after it, because Kafka's tools would count the gap as lag.
func clampOffsets(view *fsm.View, epochStarts []*fsm.View, offsets []group.Offset) []group.Offset {
	var kept []group.Offset
	for _, o := range offsets {
		p, ok := view.Partition(o.PartitionID)
		if !ok {
			continue
		}
		committed := o.Offset
		o.Offset = min(o.Offset, p.NextBase())
		for _, v := range epochStarts {
			if v == nil {
				o.Offset = min(o.Offset, p.LogStart)
			} else if earlier, ok := v.Partition(o.PartitionID); ok {
				o.Offset = min(o.Offset, earlier.NextBase())
			}
		}
		o.Offset = p.OffsetGaps.Skip(o.Offset)
		if o.Kafka && o.Offset != committed {
			o.LeaderEpoch = -1 // the leader epoch belongs to a lost record
		}
		kept = append(kept, o)
	}
	return kept
}
