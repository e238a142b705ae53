package main

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// kernelTimerSlack is the timer slack of a process for which nobody has chosen one.
	kernelTimerSlack = 50 * time.Microsecond
	// timerSlack is the resolution that Go's timers have anyway while the process waits for the network.
	timerSlack = time.Millisecond
)

// widenTimerSlack lets the kernel end this process's timed sleeps up to timerSlack late, unless the operator has chosen
// another slack, for example with systemd's TimerSlackNSec.
//
// Whenever an idle process makes a system call, the runtime's monitor thread wakes up, and then polls every 20 µs for
// as long as any goroutine runs or waits for the disk. On a node with spare CPU time, that is a third of all context
// switches. The runtime has no setting for it, but the slack stretches its sleeps. Messages and completed writes still
// wake a thread immediately.
//
// Only a thread itself may change its slack, and new threads inherit it. The runtime cannot reach all threads in a
// build with cgo, which then keeps the default.
func widenTimerSlack() {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && time.Duration(current) == kernelTimerSlack {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	}
}
