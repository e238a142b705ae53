package node

import (
	"runtime"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/streamhouse/streamhouse/cluster/vitals"
	"github.com/streamhouse/streamhouse/internal/cgroup"
)

const (
	// minHostShare is the least share of a host's busy time with which the node's own savings can relieve that host.
	minHostShare = 0.05
	// rusageBlockBytes is the unit in which Linux counts a process's reads from a disk.
	rusageBlockBytes = 512
)

// readProcessUsage is the default of Env.ProcessUsage. GOMAXPROCS alone would overstate a container's CPUs, because the
// runtime rounds the limit up, and to at least 2.
func readProcessUsage() vitals.ProcessUsage {
	limit := cgroup.Self().CPU()
	u := vitals.ProcessUsage{Throttled: limit.Throttled, CPUs: float64(runtime.GOMAXPROCS(0)), CPULimit: limit.Cores}
	if limit.Cores > 0 {
		u.CPUs = min(u.CPUs, limit.Cores)
	}
	var own syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &own) == nil {
		u.CPUTime, u.DiskReadBytes = time.Duration(own.Utime.Nano()+own.Stime.Nano()), own.Inblock*rusageBlockBytes
	}
	return u
}

// cpuTimes holds the CPU times of the process, and those of the host in seconds. The host's are 0 on any system but
// Linux.
type cpuTimes struct {
	at                 time.Time
	process            vitals.ProcessUsage
	hostBusy, hostIdle float64
}

func readCPUTimes() cpuTimes {
	t := cpuTimes{at: time.Now(), process: readProcessUsage()}
	if fs, err := procfs.NewDefaultFS(); err == nil {
		stat, _ := fs.Stat() // It is empty after an error.
		c := stat.CPUTotal
		// Processes with a lowered priority give way to the node, so their time is available.
		t.hostBusy, t.hostIdle = c.User+c.System+c.IRQ+c.SoftIRQ+c.Steal, c.Idle+c.Iowait+c.Nice
	}
	return t
}

// usageSince returns the used fraction of the host's CPUs or of those that the process may use, whichever is higher. A
// container that was throttled has used all of its CPU time, even if other processes in it have taken a part.
func (t cpuTimes) usageSince(start cpuTimes) float64 {
	if t.process.Throttled > start.process.Throttled {
		return 1
	}
	own := (t.process.CPUTime - start.process.CPUTime).Seconds()
	usage := own / t.at.Sub(start.at).Seconds() / t.process.CPUs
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
		return last.usageSince(start)
	}
}
