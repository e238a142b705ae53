package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// stderrCheckInterval separates two checks of stderr. A check waits equally long for stderr to accept a write.
const stderrCheckInterval = time.Second

// guardStderr lets the process die if it crashes while stderr is blocked. The runtime stops all goroutines and then writes
// its report to descriptor 2, so the process would hang instead of being restarted. Until stop is called, that descriptor
// therefore refers to the null device whenever stderr accepts no writes. The returned file always refers to stderr. It
// stays open, because a write to it may be stuck.
func guardStderr(ctx context.Context) (stderr *os.File, stop func(), err error) {
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return os.Stderr, func() {}, nil //nolint:nilerr // A chroot need not have the device.
	}
	original, err := unix.FcntlInt(uintptr(unix.Stderr), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("duplicate stderr: %w", err), null.Close())
	}
	file := os.NewFile(uintptr(original), os.Stderr.Name())
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // A shutdown can crash too.
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause.For(ctx, pause.Aligned(stderrCheckInterval)) == nil {
			target := original
			if isBlocked(original) {
				target = int(null.Fd())
			}
			_ = unix.Dup2(target, unix.Stderr) // the next check retries
		}
	})
	return file, func() {
		cancel()
		wg.Wait()
		_ = unix.Dup2(original, unix.Stderr) // there is nowhere to report a failure
		_ = null.Close()
		runtime.KeepAlive(file) // its finalizer closes original
	}, nil
}

func isBlocked(fd int) bool {
	for {
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, int(stderrCheckInterval.Milliseconds()))
		if !errors.Is(err, unix.EINTR) {
			return ready == 0
		}
	}
}
