//go:build !cgo

package main

import (
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestTimerSlackIsWidenedUnlessItWasChosen(t *testing.T) {
	setAll := func(d time.Duration) {
		_, _, errno := syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(d), 0)
		require.Zero(t, errno)
	}
	runtime.LockOSThread() // The slack is read on another thread than the one that has set it.
	defer runtime.UnlockOSThread()
	defer setAll(kernelTimerSlack)
	widened := timerSlack(runtime.GOMAXPROCS(0))
	for before, want := range map[time.Duration]time.Duration{kernelTimerSlack: widened, time.Microsecond: time.Microsecond} {
		setAll(before)
		widenTimerSlack()
		got := make(chan int)
		go func() {
			slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
			got <- slack
		}()
		require.Equal(t, want, time.Duration(<-got))
	}
}

func TestTimerSlackShrinksOnLargeNodes(t *testing.T) {
	for processors, microseconds := range map[int]int64{1: 1000, 2: 1000, 8: 250, 96: 50} {
		require.Equal(t, microseconds, timerSlack(processors).Microseconds(), "%d processors", processors)
	}
}
