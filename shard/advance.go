package shard

import (
	"encoding/binary"
	"fmt"
)

const (
	// advanceItemBytes is the size of one partition in an advance entry.
	advanceItemBytes = 25
	// maxAdvancedPartitions keeps an advance entry below MaxEntryBytes.
	maxAdvancedPartitions = 10_000
)

// advance raises the ends of a partition to those of the segments that a mirror has committed to the manifest.
type advance struct {
	partitionID  uint64
	end, dataEnd int64
	// transactional is set if the segments may contain markers.
	transactional bool
}

func encodeAdvance(timeMs int64, items []advance) []byte {
	dst := appendHeader(make([]byte, 0, entryHeaderBytes+advanceItemBytes*len(items)), kindAdvance, timeMs)
	for _, a := range items {
		dst = binary.BigEndian.AppendUint64(dst, a.partitionID)
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.end))
		dst = binary.BigEndian.AppendUint64(dst, uint64(a.dataEnd))
		if dst = append(dst, 0); a.transactional {
			dst[len(dst)-1] = 1
		}
	}
	return dst
}

func decodeAdvance(body []byte) ([]advance, error) {
	if len(body)%advanceItemBytes != 0 {
		return nil, fmt.Errorf("%w: body of advance entry has %d bytes, expected a multiple of %d", errEntryCorrupt, len(body), advanceItemBytes)
	}
	items := make([]advance, 0, len(body)/advanceItemBytes)
	for ; len(body) > 0; body = body[advanceItemBytes:] {
		a := advance{
			partitionID: binary.BigEndian.Uint64(body), end: int64(binary.BigEndian.Uint64(body[8:])),
			dataEnd: int64(binary.BigEndian.Uint64(body[16:])), transactional: body[24] == 1,
		}
		if a.dataEnd < 0 || a.dataEnd > a.end || body[24] > 1 {
			return nil, fmt.Errorf("%w: advance entry for partition id %d has end %d, data end %d and flags %#x",
				errEntryCorrupt, a.partitionID, a.end, a.dataEnd, body[24])
		}
		items = append(items, a)
	}
	return items, nil
}

func (f *replicaFSM) applyAdvanceLocked(body []byte) error {
	items, err := decodeAdvance(body)
	for _, a := range items {
		if f.state.advance(a) {
			f.notifyLocked(a.partitionID)
		}
	}
	return err
}

// advance applies one item, and reports whether it raised the high watermark. A partition accepts no batch before its last
// advance, so an item that is late or repeated changes nothing.
func (s *state) advance(a advance) bool {
	p := s.partitions[a.partitionID]
	before := p.bounds()
	if s.isDropped(a.partitionID) || !p.in(held) || a.end <= before.HighWatermark {
		return false
	}
	if p == nil {
		p = &partition{}
		s.partitions[a.partitionID] = p
	}
	p.next = a.end
	s.forgetPending(p)
	if a.transactional && p.txns == nil {
		p.txns = &partitionTransactions{} // a mirror copies neither open nor aborted transactions
	}
	if p.txns != nil {
		p.txns.dataEnd = max(before.DataEnd, a.dataEnd)
	}
	return true
}
