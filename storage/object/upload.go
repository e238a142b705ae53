package object

import (
	"fmt"
	"hash"
	"io"
	"io/fs"
	"sync"
)

// upload is the body of one Put request. net/http can still be reading a request body after the request has failed, so
// Put closes the upload before it returns. From then on, a retry can rewind the source and the caller can reuse it.
type upload struct {
	*io.SectionReader
	source *uploadSource
}

// newUpload returns the first sizeBytes bytes of body as an upload, after writing them to checksum. The services expect
// the checksum before the data, so the body is read twice instead of being copied.
func newUpload(body io.ReadSeeker, sizeBytes int64, checksum hash.Hash) (upload, error) {
	if _, err := body.Seek(0, io.SeekStart); err != nil {
		return upload{}, err
	}
	if n, err := io.CopyN(checksum, body, sizeBytes); err != nil {
		return upload{}, fmt.Errorf("read body: got %d of %d bytes: %w", n, sizeBytes, err)
	}
	source := &uploadSource{body: body}
	return upload{io.NewSectionReader(source, 0, sizeBytes), source}, nil
}

// Close waits for a read in progress, and makes all later reads fail. It is idempotent.
func (u upload) Close() error {
	u.source.mu.Lock()
	defer u.source.mu.Unlock()
	u.source.body = nil
	return nil
}

type uploadSource struct {
	mu   sync.Mutex
	body io.ReadSeeker // nil once the upload is closed
}

// ReadAt implements io.ReaderAt.
func (s *uploadSource) ReadAt(p []byte, offset int64) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.body == nil {
		return 0, fs.ErrClosed
	}
	if _, err := s.body.Seek(offset, io.SeekStart); err != nil {
		return 0, err
	}
	return io.ReadFull(s.body, p)
}
