package raftlog

import (
	"errors"
	"hash/crc32"
	"io"
	"os"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/crc32c"
	"github.com/streamhouse/streamhouse/internal/disk"
)

// segment is one file of the WAL. Its fields are guarded by wal.mu.
type segment struct {
	segmentInfo
	path string
	file File

	positions []uint32 // file position of every entry
	end       int64    // position of the next write; 0 until the header is written
	// staleEnd is the position up to which the file may hold bytes from its previous use or from a torn write. It is
	// accessed only by the goroutine that writes.
	staleEnd int64
	// zeroedEnd is the position up to which zerosAhead has filled the file. It is accessed like staleEnd.
	zeroedEnd int64

	scanned []scannedEntry // result of the scan in open; released by wal.visit
}

// last returns the index of the last entry, or 0 if there is none.
func (s *segment) last() uint64 {
	if s.sealed() {
		return s.MaxIndex
	}
	if len(s.positions) == 0 {
		return 0
	}
	return s.BaseIndex + uint64(len(s.positions)) - 1
}

// open syncs the file, scans its on-disk contents, and discards a torn last write by zeroing the start of that write.
// It returns a *CorruptError if a sealed segment lacks entries, or if a complete write follows an invalid one.
func (s *segment) open(d Disk, buf *[]byte, recordTime func(*raft.Log) (int64, bool)) error {
	if err := reread(d, s.path); err != nil {
		return err
	}
	info, err := os.Stat(s.path)
	if err != nil {
		return err
	}
	if s.file, err = d.OpenFile(s.path, os.O_RDWR, 0); err != nil {
		return err
	}
	n := int(info.Size())
	if cap(*buf) < n {
		*buf = make([]byte, n)
	}
	b := (*buf)[:n]
	if _, err = s.file.ReadAt(b, 0); errors.Is(err, syscall.EIO) && disk.ZeroUnstored(s.path) == nil {
		_, err = s.file.ReadAt(b, 0)
	}
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	sc := scanSegment(b, s.path, s.segmentInfo)
	s.scanned, s.positions, s.end = sc.entries, sc.positions, sc.end
	for i, at := range s.positions {
		if l, err := entryAt(b[at:]); err == nil {
			s.scanned[i].recordMs, s.scanned[i].hasRecords = recordTime(&l)
		}
	}
	if !isZero(b[sc.end:]) {
		s.staleEnd = int64(n)
	}
	torn := !s.sealed() && sc.torn(b)
	if s.sealed() && sc.last() < s.MaxIndex || torn && sc.hasLaterWrite(b) {
		return sc.corruptionAt(max(sc.last()+1, s.BaseIndex))
	}
	if torn {
		_, err = s.file.WriteAt(zeros[:sc.pageEnd()-sc.end], sc.end)
		err = errors.Join(err, s.file.Sync())
	}
	return err
}

// close closes the file if it was opened.
func (s *segment) close() error {
	if s.file == nil {
		return nil
	}
	return s.file.Close()
}

// span returns a range of file positions that starts at the frame of the entry at index and covers that whole frame.
func (s *segment) span(index uint64) (from, to int64) {
	i := index - s.BaseIndex
	if i+1 < uint64(len(s.positions)) {
		return int64(s.positions[i]), int64(s.positions[i+1])
	}
	return int64(s.positions[i]), s.end
}

// read decodes the entry in a range returned by span.
func (s *segment) read(from, to int64, out *raft.Log) (err error) {
	b := make([]byte, to-from)
	if _, err = s.file.ReadAt(b, from); err != nil {
		return err
	}
	*out, err = entryAt(b)
	return err
}

// readData fills dst with the data of the entry in a range returned by span, starting at position at.
func (s *segment) readData(from, to int64, at int, dst []byte) error {
	head := make([]byte, min(to-from, maxEntryHeadBytes))
	if _, err := s.file.ReadAt(head, from); err != nil {
		return err
	}
	start, length, ok := dataRange(head)
	if !ok || uint64(at+len(dst)) > length { //nolint:gosec // positions are not negative
		return io.ErrUnexpectedEOF
	}
	_, err := s.file.ReadAt(dst, from+int64(start+at))
	return err
}

// pageBytes is the size of a page in the operating system's page cache.
const pageBytes = 4096

// write appends the frames and a commit frame, syncs the file, and returns their start and end positions.
//
// It pads the write with zeros to the end of the page. This erases any old frames that a reused file has there, and it
// saves the operating system from reading the page before overwriting it.
func (s *segment) write(f *frames) (from, end int64, err error) {
	var bufs [][]byte
	crc := f.sum()
	if s.end == 0 {
		header := encodeSegmentHeader(s.segmentInfo)
		crc = crc32c.Join(crc32.Checksum(header, castagnoli), crc, f.bytes())
		bufs = append(bufs, header)
	}
	from = max(s.end, segmentHeaderBytes)
	end = from + int64(f.bytes()) + frameHeaderBytes
	bufs = append(f.appendTo(bufs), encodeCommit(crc), zeros[:pageBytes-end%pageBytes])
	bufs = s.zerosAhead(bufs, end-from, (end/pageBytes+1)*pageBytes)
	if err := writeVector(s.file, bufs, s.end); err != nil {
		return 0, 0, err
	}
	return from, end, s.file.Sync()
}

const (
	// A write of up to smallWriteBytes is followed by zeroAheadBytes of zeros, if it reaches a new part of its file.
	smallWriteBytes = 32 << 10
	zeroAheadBytes  = 256 << 10
)

// zerosAhead appends zeros to a small write of n bytes whose last page ends at pageEnd, if that page was never written.
//
// The file system has only reserved such a page. The first fsync of the page must also update the file's extents, which
// costs another wait for the disk. With the zeros, one fsync does that for many small writes. A large write already
// spreads the cost over many pages, and the zeros would only double its size.
func (s *segment) zerosAhead(bufs [][]byte, n, pageEnd int64) [][]byte {
	if n > smallWriteBytes || pageEnd <= max(s.zeroedEnd, s.staleEnd) {
		return bufs
	}
	limit := min(pageEnd+zeroAheadBytes, int64(s.SizeLimit))
	for s.zeroedEnd = pageEnd; s.zeroedEnd+pageBytes <= limit; s.zeroedEnd += pageBytes {
		bufs = append(bufs, zeros[:])
	}
	return bufs
}

// recordWrite records a completed write of f between the positions from and end.
func (s *segment) recordWrite(f *frames, from, end int64) {
	for _, p := range f.positions {
		s.positions = append(s.positions, uint32(from)+p) //nolint:gosec // a segment is far smaller than 4 GiB
	}
	s.end = end
}
