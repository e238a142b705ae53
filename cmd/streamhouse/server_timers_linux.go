package main

import (
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// kernelTimerSlack is the timer slack of a process for which nobody has chosen one.
	kernelTimerSlack = 50 * time.Microsecond
	// maxTimerSlack is small against Raft's timeouts, and equals the rounding of Go's timers in an idle process.
	maxTimerSlack = time.Millisecond
)

// widenTimerSlack lets the kernel end this process's timed sleeps late, unless the operator has chosen another slack,
// for example with systemd's TimerSlackNSec.
//
// Whenever an idle process makes a system call, the runtime's monitor thread wakes up, and then polls every 20 µs for
// as long as any goroutine runs or waits for the disk. On a node with spare CPU time, that is a third of all context
// switches. The runtime has no setting for it, but the slack stretches its sleeps.
//
// Only a thread itself may change its slack, and new threads inherit it. The runtime cannot reach all threads in a
// build with cgo, which then keeps the default.
func widenTimerSlack() {
	current, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err == nil && time.Duration(current) == kernelTimerSlack {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(timerSlack(runtime.GOMAXPROCS(0))), 0)
	}
}

// timerSlack returns the slack for a number of processors. The scheduler also sleeps briefly before it steals a
// goroutine that has just been woken, and starts no idle processor meanwhile. A stretched sleep leaves more processors
// unused on a large node, where the monitor thread matters less, so the slack shrinks as their number grows.
func timerSlack(processors int) time.Duration {
	return min(max(2*maxTimerSlack/time.Duration(processors), kernelTimerSlack), maxTimerSlack)
}
