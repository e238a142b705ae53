// Package cgroup reads the CPU and memory limits that Linux applies to this process, in cgroup v1 and v2. It reports no
// limit on other systems, and wherever a file is missing or malformed.
package cgroup

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"
)

// unlimitedBytes is below the value that cgroup v1 shows without a limit, which is the highest multiple of the page
// size.
const unlimitedBytes = 1 << 62

// Reader reads the limits of one process. It looks up the process's cgroup each time, because a running process can be
// moved, and its limits can change. It is safe for concurrent use.
type Reader struct {
	root   string
	proc   procfs.Proc
	mounts []*procfs.MountInfo // empty if there are no cgroups
}

// Self returns the Reader of this process.
var Self = sync.OnceValue(func() *Reader { return open("/") })

func open(root string) *Reader {
	r := &Reader{root: root}
	fs, err := procfs.NewFS(filepath.Join(root, "proc"))
	if err == nil {
		r.proc, err = fs.Self()
	}
	if err == nil {
		mounts, _ := r.proc.MountInfo() // It is empty after an error.
		r.mounts = slices.DeleteFunc(mounts, func(m *procfs.MountInfo) bool { return m.FSType != "cgroup" && m.FSType != "cgroup2" })
	}
	return r
}

// CPU is a limit on CPU time, and its effect so far.
type CPU struct {
	// Cores is the quota divided by its period. It is 0 if there is no limit.
	Cores float64
	// Throttled is the longest time for which the limits can have stopped the cgroup.
	Throttled time.Duration
}

// CPU returns the tightest CPU limit of the process's cgroup and its ancestors, and the effect of all of them.
func (r *Reader) CPU() (cpu CPU) {
	dirs, v2 := r.dirs("cpu")
	for _, dir := range dirs {
		var quota, period int64
		if v2 {
			quotaText, periodText, _ := strings.Cut(read(dir, "cpu.max"), " ")
			quota, period = parse(quotaText), parse(periodText)
		} else if quota = parse(read(dir, "cpu.cfs_quota_us")); quota > 0 {
			period = parse(read(dir, "cpu.cfs_period_us"))
		}
		if quota == 0 || period == 0 {
			continue
		}
		if cores := float64(quota) / float64(period); cpu.Cores == 0 || cores < cpu.Cores {
			cpu.Cores = cores
		}
		// A wider limit also stops the process if it is shared with other processes.
		stopped := throttled(read(dir, "cpu.stat"), time.Duration(period)*time.Microsecond)
		cpu.Throttled = max(cpu.Throttled, cpu.Throttled+stopped) // The sum must not overflow.
	}
	return cpu
}

// throttled returns the time for which a cgroup was stopped. The kernel adds up the time of all CPUs, so its figure can
// be a multiple of the periods in which the cgroup was throttled.
func throttled(stat string, period time.Duration) time.Duration {
	value := func(key string) time.Duration { return time.Duration(parse(statValue(stat, key))) }
	sum := max(value("throttled_time"), value("throttled_usec")*time.Microsecond) // v1 has the first key, and v2 the second.
	return max(min(sum, value("nr_throttled")*period), 0)
}

// statValue returns the value of a key in a file that has a key and a value on each line, or "" if the key is missing.
func statValue(stat, key string) string {
	for line := range strings.Lines(stat) {
		if k, value, _ := strings.Cut(strings.TrimSpace(line), " "); k == key {
			return value
		}
	}
	return ""
}

// MemoryLimit returns the tightest memory limit of the process's cgroup and its ancestors in bytes, or 0 if there is
// none.
func (r *Reader) MemoryLimit() (limit int64) {
	dirs, v2 := r.dirs("memory")
	for _, dir := range dirs {
		var texts []string
		if v2 {
			texts = []string{read(dir, "memory.max"), read(dir, "memory.high")} // Above the second, the kernel stalls the process.
		} else {
			// The second includes the ancestors that a container cannot see.
			texts = []string{read(dir, "memory.limit_in_bytes"), statValue(read(dir, "memory.stat"), "hierarchical_memory_limit")}
		}
		for _, text := range texts {
			if bytes := parse(text); bytes > 0 && bytes < unlimitedBytes && (limit == 0 || bytes < limit) {
				limit = bytes
			}
		}
	}
	return limit
}

// dirs returns the directories of the process's cgroup and of its visible ancestors. A system can mount both versions,
// and a controller then belongs to v2 only if no hierarchy of v1 has it.
func (r *Reader) dirs(controller string) (dirs []string, v2 bool) {
	if len(r.mounts) == 0 {
		return nil, false
	}
	groups, _ := r.proc.Cgroups() // It is empty after an error.
	i := slices.IndexFunc(groups, func(g procfs.Cgroup) bool { return slices.Contains(g.Controllers, controller) })
	if v2 = i < 0; v2 {
		i = slices.IndexFunc(groups, func(g procfs.Cgroup) bool { return g.HierarchyID == 0 })
	}
	if i < 0 {
		return nil, false
	}
	for _, m := range r.mounts {
		_, hasController := m.SuperOptions[controller]
		if v2 && m.FSType != "cgroup2" || !v2 && !hasController {
			continue
		}
		// A container without a cgroup namespace sees the host's path, but only its own subtree is mounted.
		path, err := filepath.Rel(m.Root, groups[i].Path)
		if err != nil || !filepath.IsLocal(path) {
			continue
		}
		for top := filepath.Join(r.root, m.MountPoint); ; path = filepath.Dir(path) {
			dirs = append(dirs, filepath.Join(top, path))
			if path == "." {
				return dirs, v2
			}
		}
	}
	return nil, false
}

func read(dir, name string) string {
	text, _ := os.ReadFile(filepath.Join(dir, name)) // The root cgroup has no limits, and lacks their files.
	return strings.TrimSpace(string(text))
}

// parse returns 0 for anything but a positive number, which includes the values "max" and -1 for no limit.
func parse(text string) int64 {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0
	}
	return max(n, 0)
}
