package harness

import (
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// preciseTimer waits with a precision of microseconds. Go's own timers fire up to a millisecond late in an idle process,
// which would double the delay of a link, and nanosleep(2) would block a thread for each connection. A timerfd wakes the
// runtime's poller like a socket.
type preciseTimer struct {
	fd   int
	file *os.File // owns fd
}

func newPreciseTimer() (*preciseTimer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a timerfd: %w", err)
	}
	return &preciseTimer{fd, os.NewFile(uintptr(fd), "timerfd")}, nil
}

func (t *preciseTimer) waitUntil(due time.Time) error {
	left := time.Until(due)
	if left <= 0 {
		return nil
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}, nil); err != nil {
		return fmt.Errorf("set a timerfd: %w", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

func (t *preciseTimer) close() { _ = t.file.Close() }
