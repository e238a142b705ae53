package shard

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// maxIndexItemEntries limits the index points or rejected batches in one snapshot item.
const maxIndexItemEntries = 1 << 16

// savedIndex is the local log index of the replica that took a snapshot. It is stored in the snapshot so that this
// replica can still read its older log entries after a restart. The index cannot be rebuilt, because entries up to the
// snapshot are not applied again and do not contain the offsets of their batches.
type savedIndex struct {
	replicaID string
	first     uint64             // first Raft index covered
	last      uint64             // Raft index of the snapshot
	points    map[uint64][]point // by partition
	rejected  []batchPosition    // see local.rejected
}

// save returns the log index to store in a snapshot. The slices are append-only, so it shares them instead of copying.
func (l *local) save(replicaID string, last uint64) *savedIndex {
	saved := &savedIndex{
		replicaID: replicaID, first: l.firstIndex, last: last, points: make(map[uint64][]point, len(l.index)), rejected: slices.Clip(l.rejected),
	}
	for id, x := range l.index {
		saved.points[id] = slices.Clip(x.points)
	}
	return saved
}

// resume loads the log index from a snapshot that this replica took.
func (l *local) resume(saved *savedIndex) {
	l.firstIndex, l.rejected = saved.first, saved.rejected
	for id, points := range saved.points {
		// Force the next batch to be a point, because the log entry of the last saved point may be truncated.
		l.index[id] = &pointIndex{points: points, bytes: pointBytes}
	}
}

func (s *savedIndex) write(fw *frameWriter) {
	fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_Log{Log: &metav1.ShardLog{
		ReplicaId: s.replicaID, FirstIndex: s.first, LastIndex: s.last,
	}}})
	for _, id := range slices.Sorted(maps.Keys(s.points)) {
		for points := range slices.Chunk(s.points[id], maxIndexItemEntries) {
			item := &metav1.ShardLogPoints{PartitionId: id}
			for _, p := range points {
				item.BaseOffsets, item.Indexes = append(item.BaseOffsets, p.base), append(item.Indexes, p.index)
			}
			fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_LogPoints{LogPoints: item}})
		}
	}
	for rejected := range slices.Chunk(s.rejected, maxIndexItemEntries) {
		item := &metav1.ShardLogRefusals{}
		for _, r := range rejected {
			item.Indexes, item.Places = append(item.Indexes, r.index), append(item.Places, uint32(r.position))
		}
		fw.put(&metav1.ShardSnapshotItem{Item: &metav1.ShardSnapshotItem_LogRefusals{LogRefusals: item}})
	}
	fw.end()
}

// addLog adds an item of the log index, which follows the first end item of the snapshot.
func (rs *restorer) addLog(item *metav1.ShardSnapshotItem) error {
	if log := item.GetLog(); log != nil {
		if rs.log != nil {
			return errors.New("log index appears twice")
		}
		if log.GetReplicaId() == "" {
			return errors.New("log index has no replica id")
		}
		rs.log = &savedIndex{
			replicaID: log.GetReplicaId(), first: log.GetFirstIndex(), last: log.GetLastIndex(),
			points: make(map[uint64][]point),
		}
		return nil
	}
	if rs.log == nil {
		return errors.New("unknown item after the end item")
	}
	switch it := item.GetItem().(type) {
	case *metav1.ShardSnapshotItem_LogPoints:
		return rs.addPoints(it.LogPoints)
	case *metav1.ShardSnapshotItem_LogRefusals:
		return rs.addRejections(it.LogRefusals)
	case *metav1.ShardSnapshotItem_End:
		return rs.end(it.End)
	default:
		return errors.New("unknown item after the end item")
	}
}

func (rs *restorer) addPoints(item *metav1.ShardLogPoints) error {
	id := item.GetPartitionId()
	p := rs.state.partitions[id]
	if p == nil {
		return fmt.Errorf("log index refers to unknown partition id %d", id)
	}
	if offsets, indexes := len(item.GetBaseOffsets()), len(item.GetIndexes()); offsets != indexes {
		return fmt.Errorf("log index of partition id %d has %d offsets but %d Raft indexes", id, offsets, indexes)
	}
	last := point{base: -1}
	if k := len(rs.log.points[id]); k > 0 {
		last = rs.log.points[id][k-1]
	}
	for i, base := range item.GetBaseOffsets() {
		at := point{base: base, index: item.GetIndexes()[i]}
		if at.base <= last.base || at.index <= last.index {
			return fmt.Errorf("log index entry %d of partition id %d (offset %d, Raft index %d) is out of order", i, id, at.base, at.index)
		}
		if at.index < rs.log.first || at.index > rs.log.last || at.base >= p.next {
			return fmt.Errorf("log index entry %d of partition id %d (offset %d, Raft index %d) is out of range", i, id, at.base, at.index)
		}
		rs.log.points[id] = append(rs.log.points[id], at)
		last = at
	}
	return nil
}

func (rs *restorer) addRejections(item *metav1.ShardLogRefusals) error {
	if len(item.GetIndexes()) != len(item.GetPlaces()) {
		return fmt.Errorf("list of rejected batches has %d Raft indexes but %d positions", len(item.GetIndexes()), len(item.GetPlaces()))
	}
	for i, index := range item.GetIndexes() {
		at := batchPosition{index, int(item.GetPlaces()[i])}
		if k := len(rs.log.rejected); k > 0 && compareBatchPositions(rs.log.rejected[k-1], at) >= 0 {
			return fmt.Errorf("rejected batch %d of entry %d is out of order", at.position, at.index)
		}
		rs.log.rejected = append(rs.log.rejected, at)
	}
	return nil
}

func compareBatchPositions(a, b batchPosition) int {
	return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.position, b.position))
}
