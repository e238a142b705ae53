package disk

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	minOpenBackoff = 10 * time.Millisecond
	maxOpenBackoff = time.Second
)

// OutOfDescriptors reports whether err means that this process (EMFILE) or the machine (ENFILE) has too many open
// files. An open that fails this way has not changed anything on disk.
func OutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// RetryOpen calls open, and retries with backoff while it fails for lack of file descriptors. The shortage is
// transient, because connections close and the node accepts no new ones meanwhile. A call of open that runs out of
// descriptors must not have changed anything on disk. RetryOpen can block indefinitely, like an operation on a stalled
// disk.
func RetryOpen(open func() error) error {
	backoff := pause.Backoff{Min: minOpenBackoff, Max: maxOpenBackoff}
	for {
		err := open()
		if !OutOfDescriptors(err) {
			return err
		}
		<-time.After(backoff.Next())
	}
}

// OpenFile is like os.OpenFile, but waits while no file descriptor is available.
func OpenFile(path string, flag int, perm fs.FileMode) (f *os.File, err error) {
	err = RetryOpen(func() error {
		f, err = os.OpenFile(path, flag, perm)
		return err
	})
	return f, err
}
