package node

import (
	"runtime"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// minHostShare is the least share of a host's busy time with which the node's own savings can relieve that host.
const minHostShare = 0.05

// cpuTimes holds CPU times in seconds. A time that cannot be read is 0, as the host's are on any system but Linux.
type cpuTimes struct {
	at                          time.Time
	process, hostBusy, hostIdle float64
}

func readCPUTimes() cpuTimes {
	t := cpuTimes{at: time.Now()}
	var own syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &own) == nil {
		t.process = time.Duration(own.Utime.Nano() + own.Stime.Nano()).Seconds()
	}
	if fs, err := procfs.NewDefaultFS(); err == nil {
		stat, _ := fs.Stat() // It is empty after an error.
		c := stat.CPUTotal
		// Processes with a lowered priority give way to the node, so their time is available.
		t.hostBusy, t.hostIdle = c.User+c.System+c.IRQ+c.SoftIRQ+c.Steal, c.Idle+c.Iowait+c.Nice
	}
	return t
}

// usageSince returns the used fraction of the host's CPUs or of the process's own cpus, whichever is higher. The second
// is the limit in a container with a CPU quota.
func (t cpuTimes) usageSince(start cpuTimes, cpus int) float64 {
	own := t.process - start.process
	usage := own / t.at.Sub(start.at).Seconds() / float64(cpus)
	if busy := t.hostBusy - start.hostBusy; busy > 0 && own >= minHostShare*busy {
		return max(usage, busy/(busy+t.hostIdle-start.hostIdle))
	}
	return usage
}

// newCPUUsage returns the default of Env.CPUUsage.
func newCPUUsage() func() float64 {
	last := readCPUTimes()
	return func() float64 {
		start := last
		last = readCPUTimes()
		return last.usageSince(start, runtime.GOMAXPROCS(0))
	}
}
