package disk

import (
	"io"
	"os"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

const (
	// copyBufferBytes is large enough to amortize a system call, and small enough to stay in the processor's cache.
	copyBufferBytes = 256 << 10
	// copyChunkBytes is the amount of data that CopyUncached hands to the disk at a time.
	copyChunkBytes = 2 << 20
)

// CopyUncached is like io.Copy, for a large file that is not read again soon. The caller must sync the file afterwards.
//
// It syncs the file in chunks, because a single fsync at the end would fill the disk's queue, and the fsyncs of the logs
// would wait behind it. It evicts each synced chunk from the page cache, so that the kernel reuses the same memory for
// the next one instead of taking it from the logs.
func CopyUncached(f *os.File, r io.Reader) (written int64, err error) {
	buf := buffers.Get(copyBufferBytes)
	defer buffers.Put(buf)
	for {
		// The wrapper hides the file's ReadFrom method, which would use a small buffer of its own.
		n, err := io.CopyBuffer(struct{ io.Writer }{f}, io.LimitReader(r, copyChunkBytes), *buf)
		if written += n; err != nil || n < copyChunkBytes {
			return written, err
		}
		if err := SyncData(f); err != nil {
			return written, err
		}
		_ = dropPages(f) // only an optimization
	}
}
