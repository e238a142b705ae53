package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
)

// bbolt (https://github.com/etcd-io/bbolt) memory-maps its file and follows the counts and offsets in it without bounds
// checks. One flipped bit can make it read, or even modify, memory outside the file, and recover cannot catch that.
// checkBolt therefore validates the structure of a file before bbolt opens it.
//
// # Checklist for upgrading bbolt or raft-boltdb
//
// This package relies on the following internals. They were verified against bbolt v1.5.1 and raft-boltdb v2.3.1. Each
// item names the upstream source to compare, and the tests that fail if the assumption no longer holds. A mismatch in
// items 1 to 7 is serious, because a node would report healthy files as corrupt.
//
// The file format, in bbolt's internal/common:
//
//  1. Integers are in the machine's byte order, which this file assumes to be little endian. On a big-endian machine,
//     every test that reopens a store fails.
//  2. A page starts with a 16-byte header: id uint64, flags uint16, count uint16, overflow uint32. The id is the page's
//     own number, and overflow pages follow it directly. A branch, leaf or freelist page has exactly the flags 0x01,
//     0x02 or 0x10 (page.go: Page). Test: TestCheckBoltDetectsCorruption.
//  3. Pages 0 and 1 are meta pages. After the header, they hold magic, version 2, page size and flags (uint32 each),
//     and then root page, sequence, freelist page, page count, transaction id and checksum (uint64 each). The checksum
//     is the FNV-1a hash of the preceding 56 bytes (meta.go: Meta, Sum64). Test: TestCheckBoltDetectsCorruption.
//  4. An element header has 16 bytes: pos, key size and child page in a branch, and flags, pos, key size and value size
//     in a leaf. pos is relative to the element header, and all data follows the last header. The only element flag is
//     0x01, for a bucket. A branch page is never empty (page.go: branchPageElement, leafPageElement). Tests:
//     TestCheckBoltDetectsCorruption, FuzzCheckBolt.
//  5. The value of a bucket starts with its root page and sequence (uint64 each). Root page 0 means that an inline leaf
//     page follows, which contains no buckets (bucket.go: InBucket; Bucket.inlineable in the main package). Test:
//     TestCheckBoltDetectsCorruption.
//  6. A freelist page holds uint64 page ids. A count of 0xFFFF means that the first uint64 is the real count. A
//     freelist page id with all bits set means that no freelist is stored (page.go: FreelistPageCount; types.go:
//     PgidNoFreelist). Test: TestBoltFreelistEncodings.
//  7. Every page is referenced at most once, by the tree or by the freelist. Test: TestCheckBoltDetectsCorruption.
//
// The behavior of bbolt, in db.go:
//
//  8. bbolt uses the valid meta page with the higher transaction id (DB.meta). If it chose differently, checkBolt would
//     validate the wrong tree. Test: TestBoltMetaPageChoice.
//  9. A new file gets the page size of the operating system (DefaultPageSize). If meta page 0 is invalid, checkBolt
//     looks for page 1 only at that offset, whereas bbolt tries several sizes. Test: TestBoltMetaPageChoice.
//  10. Open silently initializes a missing or empty file. newStore and Verify detect that loss through the durable
//     index. Tests: TestCorruptionIsDetectedOnOpen, TestBoltCorruptionDoesNotPanic.
//  11. Corruption that checkBolt does not detect causes an error, a panic or a memory fault in the calling goroutine,
//     where guard can recover it. Tests: TestBoltCorruptionDoesNotPanic, TestBitFlip, FuzzCheckBolt.
//  12. With the default options, a commit returns only after an fsync. No test detects a change, because bbolt does not
//     write through Disk. Check DefaultOptions, and Tx.write and Tx.writeMeta in tx.go.
//  13. Files written by older releases remain readable. Test: TestGoldenLog, which covers wal-meta.db only.
//
// The behavior of raft-boltdb, in bolt_store.go:
//
//  14. New opens Options.Path as a plain bbolt file, with fsync enabled unless Options.NoSync is set. Tests:
//     TestCorruptionIsDetectedOnOpen for the file, none for the fsync.
//  15. StoreLogs and GetLog preserve Log.Extensions, which holds the CRC. Test: TestStoreKeepsEntries.
//  16. GetLog does not verify the entry, and does not reset fields that are missing from it, so callers pass a zero
//     raft.Log and check the CRC. Test: TestBitFlip.
//  17. Get returns ErrKeyNotFound for a missing key, and FirstIndex and LastIndex return 0 for an empty log. Tests:
//     TestStableStore, TestStoreKeepsEntries.
//  18. The keys and the msgpack encoding of entries stay compatible with existing raft.db files. No test in this
//     package detects a change.

// Constants of bbolt's file format.
const (
	boltMagic         = 0xED0CDAED
	boltVersion       = 2
	boltNoFreelist    = ^uint64(0)
	boltHeaderBytes   = 16 // page header: id, flags, count, overflow
	boltElementBytes  = 16
	boltBucketBytes   = 16 // root, sequence
	boltMetaBytes     = 64 // the last 8 bytes are an FNV-1a hash of the rest
	boltExtendedCount = 0xFFFF

	boltBranch   = 0x01
	boltLeaf     = 0x02
	boltFreelist = 0x10

	boltElementIsBucket = 0x01
)

// checkBolt walks the pages of a bbolt file and returns an error if bbolt would access memory outside a page. It does
// not check keys and values, which have their own CRCs. A missing or empty file passes, because bbolt will initialize
// it.
func checkBolt(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err == nil && info.Size() > 0 {
		err = walkBolt(f, info.Size())
	}
	return errors.Join(err, f.Close())
}

type boltMeta struct {
	pageBytes                       int64
	root, freelist, highWater, txid uint64
}

// boltWalk holds the state of a walk over the pages of one file.
type boltWalk struct {
	file io.ReaderAt
	size int64 // file size in bytes
	meta boltMeta
	used map[uint64]bool // referenced pages, including overflow pages
}

func walkBolt(file io.ReaderAt, size int64) error {
	meta, err := readBoltMeta(file)
	if err != nil {
		return err
	}
	w := &boltWalk{file: file, size: size, meta: meta, used: map[uint64]bool{}}
	if err := w.tree(meta.root); err != nil {
		return err
	}
	return w.freelist()
}

// readBoltMeta returns the meta page that bbolt will use, which is the newest valid one.
func readBoltMeta(file io.ReaderAt) (boltMeta, error) {
	pageBytes := int64(os.Getpagesize())
	first, firstErr := decodeBoltMeta(file, 0)
	if firstErr == nil {
		pageBytes = first.pageBytes
	}
	second, secondErr := decodeBoltMeta(file, pageBytes)
	switch {
	case firstErr != nil && secondErr != nil:
		return boltMeta{}, fmt.Errorf("no valid meta page: %w", firstErr)
	case firstErr != nil || secondErr == nil && second.txid > first.txid:
		first = second
	}
	if first.pageBytes != pageBytes || pageBytes < 1024 || pageBytes&(pageBytes-1) != 0 {
		return boltMeta{}, fmt.Errorf("invalid page size %d", first.pageBytes)
	}
	return first, nil
}

func decodeBoltMeta(file io.ReaderAt, at int64) (boltMeta, error) {
	b := make([]byte, boltHeaderBytes+boltMetaBytes)
	if _, err := file.ReadAt(b, at); err != nil {
		return boltMeta{}, fmt.Errorf("read the meta page at byte %d: %w", at, err)
	}
	b = b[boltHeaderBytes:]
	le := binary.LittleEndian
	if le.Uint32(b) != boltMagic || le.Uint32(b[4:]) != boltVersion {
		return boltMeta{}, fmt.Errorf("no version %d meta page at byte %d", boltVersion, at)
	}
	h := fnv.New64a()
	h.Write(b[:boltMetaBytes-8])
	if le.Uint64(b[boltMetaBytes-8:]) != h.Sum64() {
		return boltMeta{}, fmt.Errorf("checksum mismatch in the meta page at byte %d", at)
	}
	return boltMeta{
		pageBytes: int64(le.Uint32(b[8:])), root: le.Uint64(b[16:]), // b[24:] is the sequence
		freelist: le.Uint64(b[32:]), highWater: le.Uint64(b[40:]), txid: le.Uint64(b[48:]),
	}, nil
}

// boltPage is a page together with its overflow pages. Positions are relative to its start.
type boltPage struct {
	id           uint64
	flags, count int
	b            []byte
}

// page reads a page and marks it as used. It fails if the page is already in use.
func (w *boltWalk) page(id uint64) (boltPage, error) {
	const firstID = 2 // after the two meta pages
	pages := uint64(w.size / w.meta.pageBytes)
	if id < firstID || id >= w.meta.highWater || id >= pages {
		return boltPage{}, fmt.Errorf("page %d is out of range", id)
	}
	head := make([]byte, boltHeaderBytes)
	if _, err := w.file.ReadAt(head, int64(id)*w.meta.pageBytes); err != nil {
		return boltPage{}, fmt.Errorf("read page %d: %w", id, err)
	}
	le := binary.LittleEndian
	if self := le.Uint64(head); self != id {
		return boltPage{}, fmt.Errorf("page %d has id %d in its header", id, self)
	}
	overflow := uint64(le.Uint32(head[12:]))
	if end := id + overflow; end >= w.meta.highWater || end >= pages {
		return boltPage{}, fmt.Errorf("page %d has %d overflow pages, which extend beyond the end of the file", id, overflow)
	}
	for n := id; n <= id+overflow; n++ {
		if w.used[n] {
			return boltPage{}, fmt.Errorf("page %d is referenced twice", n)
		}
		w.used[n] = true
	}
	p := boltPage{
		id: id, flags: int(le.Uint16(head[8:])), count: int(le.Uint16(head[10:])),
		b: make([]byte, int64(1+overflow)*w.meta.pageBytes),
	}
	if _, err := w.file.ReadAt(p.b, int64(id)*w.meta.pageBytes); err != nil {
		return boltPage{}, fmt.Errorf("read page %d: %w", id, err)
	}
	return p, nil
}

// tree walks a bucket's pages from its root.
func (w *boltWalk) tree(root uint64) error {
	p, err := w.page(root)
	if err != nil {
		return err
	}
	switch p.flags {
	case boltLeaf:
		return w.leaf(p, false)
	case boltBranch:
		return w.branch(p)
	default:
		return fmt.Errorf("page %d has flags %#x, expected a branch or leaf page", p.id, p.flags)
	}
}

func (w *boltWalk) branch(p boltPage) error {
	if p.count == 0 {
		return fmt.Errorf("branch page %d is empty", p.id)
	}
	for i := range p.count {
		e, err := p.element(i)
		if err != nil {
			return err
		}
		le := binary.LittleEndian
		if _, err := p.data(i, int64(le.Uint32(e)), int64(le.Uint32(e[4:]))); err != nil {
			return err
		}
		if err := w.tree(le.Uint64(e[8:])); err != nil {
			return err
		}
	}
	return nil
}

// leaf checks the elements of a leaf page. An inline page is stored in the value of an element and must not contain
// buckets.
func (w *boltWalk) leaf(p boltPage, inline bool) error {
	for i := range p.count {
		e, err := p.element(i)
		if err != nil {
			return err
		}
		le := binary.LittleEndian
		flags, at, keyBytes, valueBytes := le.Uint32(e), int64(le.Uint32(e[4:])), int64(le.Uint32(e[8:])), int64(le.Uint32(e[12:]))
		data, err := p.data(i, at, keyBytes+valueBytes)
		if err != nil {
			return err
		}
		switch {
		case flags == 0:
		case flags == boltElementIsBucket && !inline:
			err = w.bucket(p.id, data[keyBytes:])
		default:
			err = fmt.Errorf("element %d of page %d has invalid flags %#x", i, p.id, flags)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// bucket checks the value of a bucket element, which either points to a root page or contains an inline page.
func (w *boltWalk) bucket(page uint64, value []byte) error {
	if len(value) < boltBucketBytes {
		return fmt.Errorf("bucket in page %d is too short: %d bytes", page, len(value))
	}
	le := binary.LittleEndian
	if root := le.Uint64(value); root != 0 {
		return w.tree(root)
	}
	value = value[boltBucketBytes:]
	if len(value) < boltHeaderBytes {
		return fmt.Errorf("inline bucket in page %d is too short: %d bytes", page, len(value))
	}
	if flags := le.Uint16(value[8:]); flags != boltLeaf {
		return fmt.Errorf("inline bucket in page %d has flags %#x, expected a leaf page", page, flags)
	}
	return w.leaf(boltPage{id: page, count: int(le.Uint16(value[10:])), b: value}, true)
}

// element returns the header of element i.
func (p boltPage) element(i int) ([]byte, error) {
	at := boltHeaderBytes + i*boltElementBytes
	if at+boltElementBytes > len(p.b) {
		return nil, fmt.Errorf("page %d is too small for its %d elements", p.id, p.count)
	}
	return p.b[at : at+boltElementBytes], nil
}

// data returns the n bytes of element i's data, which start at position at relative to the element's header.
func (p boltPage) data(i int, at, n int64) ([]byte, error) {
	start := int64(boltHeaderBytes+i*boltElementBytes) + at
	if start < int64(boltHeaderBytes+p.count*boltElementBytes) || start+n > int64(len(p.b)) {
		return nil, fmt.Errorf("element %d of page %d has invalid byte range %d to %d in a page of %d bytes", i, p.id, start, start+n, len(p.b))
	}
	return p.b[start : start+n], nil
}

// freelist checks that the freelist contains only unused pages, because bbolt will overwrite them.
func (w *boltWalk) freelist() error {
	if w.meta.freelist == boltNoFreelist {
		return nil
	}
	p, err := w.page(w.meta.freelist)
	if err != nil {
		return err
	}
	if p.flags != boltFreelist {
		return fmt.Errorf("page %d has flags %#x, expected a freelist page", p.id, p.flags)
	}
	le := binary.LittleEndian
	ids, count := p.b[boltHeaderBytes:], uint64(p.count)
	if count == boltExtendedCount {
		count, ids = le.Uint64(ids), ids[8:]
	}
	if count > uint64(len(ids)/8) {
		return fmt.Errorf("freelist page %d is too small for %d page ids", p.id, count)
	}
	for i := range count {
		id := le.Uint64(ids[8*i:])
		if id < 2 || id >= w.meta.highWater {
			return fmt.Errorf("freelist contains page %d, which is out of range", id)
		}
		if w.used[id] {
			return fmt.Errorf("freelist contains page %d, which is in use", id)
		}
		w.used[id] = true
	}
	return nil
}
