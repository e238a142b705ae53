package harness

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

// cpuPeriodMicros is the kernel's default period of a CPU limit.
const cpuPeriodMicros = 100_000

// LimitCPU moves a process into a new cgroup with a CPU limit, as a container runtime would set it. It needs root. The
// returned function lifts the limit.
func LimitCPU(tb testing.TB, p *Process, cores float64) (lift func()) {
	tb.Helper()
	parent, file, limited, unlimited := "/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", strconv.Itoa(int(cores*cpuPeriodMicros)), "-1"
	if _, err := os.Stat(filepath.Join(parent, file)); err != nil { // The machine has cgroup v2.
		parent, file, limited, unlimited = "/sys/fs/cgroup", "cpu.max", fmt.Sprint(limited, " ", cpuPeriodMicros), "max"
	}
	dir := filepath.Join(parent, "streamhouse-test-"+strings.ToLower(rand.Text()))
	write := func(dir, name, value string) error {
		return os.WriteFile(filepath.Join(dir, name), []byte(value), 0o600)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if p.Running() { // Only an empty cgroup can be removed.
			_ = write(parent, "cgroup.procs", strconv.Itoa(p.PID())) // The process may be exiting.
		}
		if err := os.Remove(dir); err != nil {
			tb.Error(err)
		}
	})
	if err := errors.Join(write(dir, file, limited), write(dir, "cgroup.procs", strconv.Itoa(p.PID()))); err != nil {
		tb.Fatal(err)
	}
	return func() {
		if err := write(dir, file, unlimited); err != nil {
			tb.Error(err)
		}
	}
}
