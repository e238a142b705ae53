package recovery

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/object"
)

// downloadBufferBytes is the most that one read of a download requests.
const downloadBufferBytes = 256 << 10

var errStalled = fmt.Errorf("no data arrived for %s: %w", transferTimeout, context.DeadlineExceeded)

// readView streams and verifies a metadata backup of any size. If it is corrupt, the error is that of State.Restore.
// A failed download never looks like a corrupt backup, because a recovery would then fall back to an older one.
func readView(ctx context.Context, b object.Bucket, name string) (*fsm.View, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(transferTimeout, func() { cancel(errStalled) })
	defer stall.Stop()
	failed := func(err error) error {
		if errors.Is(context.Cause(ctx), errStalled) {
			err = errStalled
		}
		return fmt.Errorf("read %s: %w", name, err)
	}
	rc, err := b.Get(ctx, name, 0, -1)
	if err != nil {
		return nil, failed(err)
	}
	body, st := &download{body: rc, stall: stall}, fsm.New()
	restoreErr := st.Restore(bufio.NewReaderSize(body, downloadBufferBytes))
	// Only a complete download proves that the object itself is at fault.
	_, err = io.Copy(io.Discard, body)
	if err = errors.Join(err, rc.Close()); err != nil {
		return nil, failed(err)
	}
	if restoreErr != nil {
		return nil, fmt.Errorf("%s: %w", name, restoreErr)
	}
	return st.View(), nil
}

// download reads the body of an object, and repeats its first error, which Restore reports as corruption.
type download struct {
	body  io.Reader
	stall *time.Timer // runs only during a read, so that the time for decoding does not count
	err   error
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (n int, err error) {
	if d.err == nil {
		d.stall.Reset(transferTimeout)
		n, d.err = d.body.Read(p)
		d.stall.Stop()
	}
	return n, d.err
}
