package shard

import (
	"hash/crc32"
	"slices"
	"sort"

	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/storage/record"
)

// A scan reads and verifies whole Raft entries, including the batches of other partitions and the batch that no longer
// fits into the result, and then copies what it needs. That is several times the work of reading only the requested
// bytes. A replica therefore remembers the exact position of each large batch, and reads such batches directly into the
// result.
//
// The checksum of the entry cannot verify a part of it. The batch's own CRC verifies the records instead, and a checksum
// in memory verifies the header, which contains that CRC. Together they cover every byte, and they also prove that the
// file still has this batch at this position. If they do not match, the read falls back to a scan, which can tell a
// truncated log from a corrupt one.

const (
	// minExtentBytes is the size from which every batch gets an extent. It is also the lowest average size of the batches
	// that have one, which limits the extents to 1.6% of the log's size.
	minExtentBytes = 2 << 10
	// maxSmallExtents is how many smaller batches in a row can get an extent.
	maxSmallExtents = 16
	// maxExtents limits a replica's extents to 16 MiB, because its log can grow very large while uploads fail.
	maxExtents = 1 << 19
)

// extent is the position of one batch in the local Raft log.
type extent struct {
	point            // the batch's base offset and Raft index
	at, bytes uint32 // range in the data of the entry
	records   int32
	headerCRC uint32
}

func (e extent) next() int64 { return e.base + int64(e.records) }

func headerCRC(b []byte) uint32 { return crc32.ChecksumIEEE(b[:record.HeaderBytes]) }

// extents lists the extents of each partition in offset order. Snapshots do not include them, so after a restart, the
// entries before the last snapshot are scanned.
type extents map[uint64][]extent

// addExtent records a batch that starts at the given position in the data of the Raft entry at index. At the limit, it
// drops at least a quarter of the extents, starting with the oldest.
func (l *local) addExtent(partitionID, index uint64, at int, m memBatch) {
	if !deservesExtent(l.extents[partitionID], m) {
		return
	}
	if l.extentCount >= maxExtents {
		for first := l.firstIndex; l.extentCount > maxExtents*3/4; {
			first += (index-first)/4 + 1
			l.extentCount = l.extents.trim(first)
		}
	}
	l.extentCount++
	l.extents[partitionID] = append(l.extents[partitionID], extent{
		point: point{base: m.base, index: index}, at: uint32(at), bytes: uint32(len(m.data)), //nolint:gosec // an entry is far smaller than 4 GiB
		records: m.data.NumRecords(), headerCRC: headerCRC(m.data),
	})
}

// deservesExtent reports whether a batch should be added to the extents of its partition. A small batch is added if the
// batches directly before it make up for its size, because a single gap forces a whole read to scan.
func deservesExtent(list []extent, m memBatch) bool {
	missing, base := minExtentBytes-len(m.data), m.base
	for _, e := range slices.Backward(list[max(len(list)-maxSmallExtents, 0):]) {
		if missing <= 0 || e.next() != base {
			break
		}
		missing, base = missing+minExtentBytes-int(e.bytes), e.base
	}
	return missing <= 0
}

// trim drops the extents before firstIndex, and returns the number of the remaining ones.
func (x extents) trim(firstIndex uint64) (remaining int) {
	for id, list := range x {
		if i := sort.Search(len(list), func(i int) bool { return list[i].index >= firstIndex }); i == len(list) {
			delete(x, id)
		} else if i > 0 {
			x[id] = slices.Clone(list[i:])
		}
		remaining += len(x[id])
	}
	return remaining
}

// find returns the extents of consecutive batches, starting with the one that contains offset. They total at most maxBytes,
// unless there is only one. find returns nil if a batch without an extent would leave the result less than half full,
// because the scan can fill it. The result stays valid without a lock, because extents are never modified.
func (x extents) find(partitionID uint64, offset, highWatermark int64, maxBytes int) []extent {
	list := x[partitionID]
	list = list[sort.Search(len(list), func(i int) bool { return list[i].next() > offset }):]
	if len(list) == 0 || list[0].base > offset {
		return nil
	}
	n, bytes := 1, int(list[0].bytes)
	for ; n < len(list) && list[n].base == list[n-1].next(); n++ {
		if bytes+int(list[n].bytes) > maxBytes {
			return list[:n]
		}
		bytes += int(list[n].bytes)
	}
	if list[n-1].next() < highWatermark && bytes < maxBytes/2 {
		return nil
	}
	return list[:n]
}

// readExtents is like Read, but serves only batches that have extents and are not in memory. It returns nil if it cannot
// serve offset.
func (s *Shard) readExtents(lease *buffers.Lease, partitionID uint64, offset int64, maxBytes int) []byte {
	var list []extent
	s.fsm.mu.RLock()
	if _, inMemory := s.fsm.local.tail.runs[partitionID].from(offset); !inMemory && !s.fsm.state.partitions[partitionID].in(arriving) {
		list = s.fsm.local.extents.find(partitionID, offset, s.fsm.highWatermarkLocked(partitionID), maxBytes)
	}
	s.fsm.mu.RUnlock()
	if len(list) == 0 || offset < s.compactedEnd(partitionID) {
		return nil
	}
	bytes := 0
	for _, e := range list {
		bytes += int(e.bytes)
	}
	inUse := lease.Len()
	buf := lease.Get(bytes)
	rest := buf
	for _, e := range list {
		if !s.readExtent(e, rest[:e.bytes]) {
			lease.Truncate(inUse)
			return nil
		}
		rest = rest[e.bytes:]
	}
	return buf
}

// readExtent fills dst with the batch of an extent, and reports whether the batch is intact.
func (s *Shard) readExtent(e extent, dst []byte) bool {
	if s.replica.ReadUnverified(e.index, int(e.at), dst) != nil || headerCRC(dst) != e.headerCRC {
		return false
	}
	b, _, err := record.Parse(dst)
	if err == nil {
		b.SetBaseOffset(e.base)
	}
	return err == nil
}
