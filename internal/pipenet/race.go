//go:build race

package pipenet

import "runtime"

// In Go 1.26, the timers of a synctest bubble share one context of the race detector, which can crash if two threads
// fire timers concurrently. A goroutine fires an expired timer itself when it receives from it, as Raft's goroutines
// often do. Tests that use this package therefore run on one thread, where the detector still finds races.
func init() { runtime.GOMAXPROCS(1) }
