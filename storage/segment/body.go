package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sort"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

const (
	// patchedBytes is the size of the base offset at the start of a batch.
	patchedBytes = 8
	// unpatched is the value of piece.base for a piece that is not a batch.
	unpatched = -1
)

// piece is a contiguous part of an object. If the piece is a batch, reads return base in place of the base offset in
// data.
type piece struct {
	at   int64 // position in the object
	base int64
	data []byte
}

// copyAt copies the piece from position off to dst, and returns the number of bytes copied.
func (p *piece) copyAt(dst []byte, off int64) int {
	n := 0
	if p.base != unpatched && off < patchedBytes {
		var head [patchedBytes]byte
		binary.BigEndian.PutUint64(head[:], uint64(p.base))
		n = copy(dst, head[off:])
		off += int64(n)
		if off < patchedBytes {
			return n
		}
	}
	return n + copy(dst[n:], p.data[off:])
}

// Object is a finished object that is ready for upload. It is immutable and safe for concurrent use.
type Object struct {
	// SizeBytes is the size of the body.
	SizeBytes int64
	// Segments holds the entries for the manifest, in the order of the calls to Begin and BeginRange.
	Segments []*metav1.SegmentEntry

	pieces []piece
}

// Body returns a new reader for the contents of the object.
func (o *Object) Body() io.ReadSeeker { return &body{object: o} }

// body reads the pieces of an object in sequence.
type body struct {
	object *Object
	pos    int64
	piece  int // index of the piece that contains pos
}

// Read implements io.Reader.
func (r *body) Read(dst []byte) (int, error) {
	n := 0
	for n < len(dst) && r.piece < len(r.object.pieces) {
		p := &r.object.pieces[r.piece]
		copied := p.copyAt(dst[n:], r.pos-p.at)
		n += copied
		r.pos += int64(copied)
		if r.pos == p.at+int64(len(p.data)) {
			r.piece++
		}
	}
	if n == 0 && len(dst) > 0 {
		return 0, io.EOF
	}
	return n, nil
}

var errSeek = errors.New("seek before the start of the object")

// Seek implements io.Seeker.
func (r *body) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekStart:
	case io.SeekCurrent:
		offset += r.pos
	case io.SeekEnd:
		offset += r.object.SizeBytes
	default:
		return 0, fmt.Errorf("seek: invalid whence %d", whence)
	}
	if offset < 0 {
		return 0, errSeek
	}
	pieces := r.object.pieces
	r.pos = offset
	r.piece = sort.Search(len(pieces), func(i int) bool { return pieces[i].at+int64(len(pieces[i].data)) > offset })
	return offset, nil
}
