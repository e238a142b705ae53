package fsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// Restore replaces the state with a snapshot. On failure, it leaves the state unchanged and returns an error that wraps
// ErrSnapshotCorrupt, ErrSnapshotVersion or ErrFeatureLevel. An error from r is wrapped too. Existing Views are not
// affected.
func (s *State) Restore(r io.Reader) error {
	b := newViewBuilder()
	if err := readFramed(r, snapshotMagic, func(sr *snapshotReader) error { return sr.read(b) }); err != nil {
		return err
	}
	v := b.view()
	if err := v.Check(); err != nil {
		return corrupt("%w", err)
	}
	s.view = v
	return nil
}

// readFramed verifies the prefix of a snapshot or a schema backup, and calls read with the decompressed messages.
func readFramed(r io.Reader, magic string, read func(*snapshotReader) error) error {
	prefix := make([]byte, snapshotPrefixBytes)
	if _, err := io.ReadFull(r, prefix); err != nil {
		return corrupt("prefix: %w", err)
	}
	if string(prefix[:len(magic)]) != magic {
		return corrupt("missing magic number %s", magic)
	}
	if v := prefix[len(magic)]; v != snapshotVersion {
		return fmt.Errorf("%w: got version %d; this binary reads version %d", ErrSnapshotVersion, v, snapshotVersion)
	}
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxWindow(snapshotWindowBytes))
	if err != nil {
		return corrupt("decompress: %w", err)
	}
	defer z.Close()
	return read(&snapshotReader{r: z, crc: crc32.Checksum(prefix, castagnoli)})
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrSnapshotCorrupt, fmt.Errorf(format, args...))
}

type snapshotReader struct {
	r     io.Reader
	crc   uint32
	items uint64
	buf   []byte
}

// next returns the next message's bytes, valid until the next call, or nil at the end.
func (sr *snapshotReader) next() ([]byte, error) {
	var length [4]byte
	if err := sr.readFull(length[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(length[:])
	if n > maxItemBytes {
		return nil, corrupt("item %d has %d bytes; the limit is %d", sr.items, n, maxItemBytes)
	}
	if n == 0 {
		return nil, sr.end()
	}
	if uint32(cap(sr.buf)) < n {
		sr.buf = make([]byte, n)
	}
	sr.items++
	return sr.buf[:n], sr.readFull(sr.buf[:n])
}

func (sr *snapshotReader) readFull(b []byte) error {
	if _, err := io.ReadFull(sr.r, b); err != nil {
		return corrupt("item %d: %w", sr.items, err)
	}
	sr.crc = crc32.Update(sr.crc, castagnoli, b)
	return nil
}

func (sr *snapshotReader) end() error {
	var tail [12]byte
	if err := sr.readFull(tail[:8]); err != nil {
		return err
	}
	want := sr.crc
	if err := sr.readFull(tail[8:]); err != nil {
		return err
	}
	if n := binary.BigEndian.Uint64(tail[:8]); n != sr.items {
		return corrupt("read %d items, but the trailer says %d", sr.items, n)
	}
	if got := binary.BigEndian.Uint32(tail[8:]); got != want {
		return corrupt("computed CRC32C %08x, but the trailer says %08x", want, got)
	}
	if n, err := sr.r.Read(tail[:1]); n != 0 || !errors.Is(err, io.EOF) {
		return corrupt("unexpected data after the trailer (%v)", err)
	}
	return nil
}

// skipRest verifies the remaining messages without decoding them.
func (sr *snapshotReader) skipRest() error {
	for {
		if raw, err := sr.next(); raw == nil || err != nil {
			return err
		}
	}
}

func (sr *snapshotReader) read(b *viewBuilder) error {
	raw, err := sr.next()
	if err != nil {
		return err
	}
	var h metav1.SnapshotHeader
	if err := proto.Unmarshal(raw, &h); err != nil {
		return corrupt("header: %w", err)
	}
	if err := checkFeatureLevel(h.GetFeatureLevel()); err != nil {
		return cmp.Or(sr.skipRest(), err) // The level can be trusted only if the checksum matches.
	}
	if err := b.header(&h); err != nil {
		return corrupt("header: %w", err)
	}
	for {
		raw, err := sr.next()
		if err != nil {
			return err
		}
		if raw == nil {
			return nil
		}
		var item metav1.SnapshotItem
		if err := proto.Unmarshal(raw, &item); err != nil {
			return corrupt("item %d: %w", sr.items, err)
		}
		if err := b.item(&item); err != nil {
			return corrupt("item %d: %w", sr.items, err)
		}
	}
}
