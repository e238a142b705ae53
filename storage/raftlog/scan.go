package raftlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
)

// segmentScan describes the valid prefix of a WAL segment, which ends at the last commit frame before any corruption.
type segmentScan struct {
	info    segmentInfo
	file    string
	entries []scannedEntry
	// positions holds the file position of each entry's frame.
	positions []uint32
	// end is the position after the last valid commit frame. If there is none, end is 0 rather than the header size,
	// because the header is written with the first commit.
	end int64
	// reason describes the corruption that stopped the scan. It is empty if the scan reached zeros or the end of the
	// file.
	reason string
}

type scannedEntry struct {
	term  uint64
	bytes int // size of the data and extensions
	// recordMs is the timestamp of the entry's records, if it has any. segment.open sets both fields.
	recordMs   int64
	hasRecords bool
}

// last returns the index of the last entry, or 0 if there are no entries.
func (s *segmentScan) last() uint64 {
	if len(s.entries) == 0 {
		return 0
	}
	return s.info.BaseIndex + uint64(len(s.entries)) - 1
}

// corruptionAt returns the error for an entry that the scan did not reach.
func (s *segmentScan) corruptionAt(index uint64) error {
	reason := s.reason
	if reason == "" {
		reason = "segment ends before this entry"
	}
	return &CorruptError{File: s.file, Index: index, Reason: reason}
}

// scanSegment scans the contents of a WAL segment. It never fails; corruption only stops the scan.
func scanSegment(b []byte, file string, info segmentInfo) *segmentScan {
	s := &segmentScan{info: info, file: file}
	if s.reason = checkSegmentHeader(b, info); s.reason == "" {
		s.scanFrames(b)
	}
	return s
}

// torn reports whether the valid prefix is followed by an incomplete write. A complete write is followed by zeros up to
// the end of the page.
func (s *segmentScan) torn(b []byte) bool { return !isZero(b[s.end:min(s.pageEnd(), int64(len(b)))]) }

// pageEnd returns the end of the page in which the next write starts.
func (s *segmentScan) pageEnd() int64 { return s.end + pageBytes - s.end%pageBytes }

// hasLaterWrite reports whether a complete write follows the apparently torn one. Every write is synced before the next
// one starts, so a later write proves that the invalid data is corruption and not the result of a power failure.
func (s *segmentScan) hasLaterWrite(b []byte) bool {
	next := max(s.last()+1, s.info.BaseIndex)
	for at := int(s.end); at+frameHeaderBytes <= len(b); at += frameAlign {
		if binary.LittleEndian.Uint32(b[at:]) == frameCommit && isCompleteWrite(b, at+frameHeaderBytes, next) {
			return true
		}
	}
	return false
}

// isCompleteWrite reports whether a complete write starts at position from in b. A complete write consists of
// consecutive entries with indexes above index, followed by a valid commit frame. The indexes are checked because other
// valid frames may be present, either from the file's previous use or inside a record.
func isCompleteWrite(b []byte, from int, index uint64) bool {
	highest := index + uint64(len(b)/frameAlign)
	entries := 0
	for at := from; at+frameHeaderBytes <= len(b); {
		typ, n := b[at], binary.LittleEndian.Uint32(b[at+4:])
		body := at + frameHeaderBytes
		if typ == frameCommit {
			return entries > 0 && crc32.Checksum(b[from:at], castagnoli) == n
		}
		next := int64(body) + (int64(n)+frameAlign-1)&^(frameAlign-1)
		if next > int64(len(b)) {
			return false
		}
		switch {
		case typ == frameEntry:
			found, _ := binary.Uvarint(b[body:])
			if found <= index || found > highest || entries > 0 && found != index+1 {
				return false
			}
			if _, reason := scanEntry(b[body:body+int(n)], found); reason != "" {
				return false
			}
			index = found
			entries++
		case typ != frameIndex || entries == 0:
			return false
		}
		at = int(next)
	}
	return false
}

func (s *segmentScan) scanFrames(b []byte) {
	var (
		at, crcFrom = segmentHeaderBytes, 0
		entries     []scannedEntry // includes entries whose commit frame has not been read yet
		positions   []uint32
	)
	for at+frameHeaderBytes <= len(b) {
		typ, n := b[at], binary.LittleEndian.Uint32(b[at+4:])
		body := at + frameHeaderBytes
		if typ == frameCommit {
			if crc := crc32.Checksum(b[crcFrom:at], castagnoli); crc != n {
				s.reason = fmt.Sprintf("CRC mismatch in the write that ends at position %d: stored %08x, computed %08x", at, n, crc)
				return
			}
			s.entries, s.positions, s.end = entries, positions, int64(body)
			at, crcFrom = body, body
			continue
		}
		if binary.LittleEndian.Uint64(b[at:]) == 0 {
			return
		}
		next := int64(body) + (int64(n)+frameAlign-1)&^(frameAlign-1)
		if next > int64(len(b)) {
			s.reason = fmt.Sprintf("frame at position %d extends beyond the end of the file", at)
			return
		}
		switch typ {
		case frameEntry:
			index := s.info.BaseIndex + uint64(len(entries))
			e, reason := scanEntry(b[body:body+int(n)], index)
			if reason != "" {
				s.reason = fmt.Sprintf("entry %d at position %d: %s", index, at, reason)
				return
			}
			entries, positions = append(entries, e), append(positions, uint32(at))
		case frameIndex:
		default:
			s.reason = fmt.Sprintf("frame at position %d has unknown type %d", at, typ)
			return
		}
		at = int(next)
	}
}

var zeros [pageBytes]byte

func isZero(b []byte) bool {
	for len(b) > 0 {
		n := min(len(b), len(zeros))
		if !bytes.Equal(b[:n], zeros[:n]) {
			return false
		}
		b = b[n:]
	}
	return true
}

func checkSegmentHeader(b []byte, info segmentInfo) string {
	switch {
	case len(b) < segmentHeaderBytes:
		return "file is shorter than the segment header"
	case binary.LittleEndian.Uint64(b) != segmentMagic:
		return "file does not start with the segment magic number"
	case binary.LittleEndian.Uint64(b[8:]) != info.BaseIndex,
		binary.LittleEndian.Uint64(b[16:]) != info.ID,
		binary.LittleEndian.Uint64(b[24:]) != info.Codec:
		return "header belongs to a different segment"
	}
	return ""
}

// scanEntry checks the payload of an entry's frame.
func scanEntry(p []byte, index uint64) (scannedEntry, string) {
	l, ok := decodeEntry(p)
	if !ok {
		return scannedEntry{}, "entry cannot be decoded"
	}
	if reason := checkCRC(index, l.Index, l.Term, l.Type, l.Extensions, l.Data); reason != "" {
		return scannedEntry{}, reason
	}
	return scannedEntry{term: l.Term, bytes: logBytes(&l) - crcBytes}, ""
}
