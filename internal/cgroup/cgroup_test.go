package cgroup

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type files map[string]string

func (f files) write(tb testing.TB, root string) {
	tb.Helper()
	for name, text := range f {
		path := filepath.Join(root, name)
		require.NoError(tb, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(tb, os.WriteFile(path, []byte(text+"\n"), 0o600))
	}
}

func (f files) open(tb testing.TB) *Reader {
	tb.Helper()
	root := tb.TempDir()
	f.write(tb, root)
	require.NoError(tb, os.Symlink("7", filepath.Join(root, "proc/self")))
	return open(root)
}

const unified = "30 23 0:26 / /cg rw - cgroup2 cgroup2 rw"

func TestLimits(t *testing.T) {
	for name, c := range map[string]struct {
		files  files
		cpu    CPU
		memory int64
	}{
		"v2 with a namespace": {files{
			"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/",
			"cg/cpu.max": "50000 100000", "cg/cpu.stat": "nr_periods 90\nnr_throttled 40\nthrottled_usec 2500000",
			"cg/memory.max": "1073741824", "cg/memory.high": "max",
		}, CPU{0.5, 2500 * time.Millisecond}, 1 << 30},
		"v2 without limits": {files{
			"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/a", "cg/a/cpu.max": "max 100000", "cg/a/memory.max": "max",
		}, CPU{}, 0},
		"v2 with a tighter parent, throttled on many CPUs": {files{
			"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/pod/app",
			"cg/pod/app/cpu.max": "400000 100000", "cg/pod/app/cpu.stat": "nr_throttled 0\nthrottled_usec 0",
			"cg/pod/cpu.max": "75000 50000", "cg/pod/cpu.stat": "nr_throttled 10\nthrottled_usec 9000000",
			"cg/pod/app/memory.max": "4096", "cg/pod/memory.high": "2048",
		}, CPU{1.5, 500 * time.Millisecond}, 2048},
		"v2 with a wider parent that other processes exhaust": {files{
			"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/slice/app",
			"cg/slice/app/cpu.max": "100000 100000", "cg/slice/app/cpu.stat": "nr_throttled 1\nthrottled_usec 20000",
			"cg/slice/cpu.max": "150000 100000", "cg/slice/cpu.stat": "nr_throttled 10\nthrottled_usec 700000",
		}, CPU{1, 720 * time.Millisecond}, 0},
		"v1 in a container without a namespace": {files{
			"proc/7/mountinfo": "31 23 0:27 /docker/1f /cg/cpuset rw - cgroup cgroup rw,cpuset\n" +
				"32 23 0:28 /docker/1f /cg/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n" +
				"33 23 0:29 /docker/1f /cg/memory rw - cgroup cgroup rw,memory",
			"proc/7/cgroup":                   "4:memory:/docker/1f\n3:cpuset:/docker/1f\n2:cpu,cpuacct:/docker/1f",
			"cg/cpu,cpuacct/cpu.cfs_quota_us": "10000", "cg/cpu,cpuacct/cpu.cfs_period_us": "100000",
			"cg/cpu,cpuacct/cpu.stat": "nr_throttled 3\nthrottled_time 250000000", "cg/memory/memory.limit_in_bytes": "268435456",
		}, CPU{0.1, 250 * time.Millisecond}, 256 << 20},
		"v1 with a limit on a parent that is not mounted": {files{
			"proc/7/mountinfo": "33 23 0:29 /pod/app /cg rw - cgroup cgroup rw,memory", "proc/7/cgroup": "4:memory:/pod/app",
			"cg/memory.limit_in_bytes": "9223372036854771712",
			"cg/memory.stat":           "cache 4096\nhierarchical_memory_limit 536870912\nhierarchical_memsw_limit 1073741824",
		}, CPU{}, 512 << 20},
		"v1 without limits, beside an empty v2": {files{
			"proc/7/mountinfo": unified + "\n32 23 0:28 / /cpu rw - cgroup cgroup rw,cpu\n33 23 0:29 / /memory rw - cgroup cgroup rw,memory",
			"proc/7/cgroup":    "2:memory:/a\n1:cpu:/a\n0::/", "cg/cpu.max": "1000 100000",
			"cpu/a/cpu.cfs_quota_us": "-1", "memory/a/memory.limit_in_bytes": "9223372036854771712",
		}, CPU{}, 0},
		"a cgroup outside the mount": {files{
			"proc/7/mountinfo": "30 23 0:26 /mine /cg rw - cgroup2 cgroup2 rw", "proc/7/cgroup": "0::/other", "cg/memory.max": "4096",
		}, CPU{}, 0},
		"no cgroups": {files{"proc/7/stat": ""}, CPU{}, 0},
	} {
		r := c.files.open(t)
		require.Equal(t, c.cpu, r.CPU(), name)
		require.Equal(t, c.memory, r.MemoryLimit(), name)
	}
}

func TestMoveToAnotherCgroupIsNoticed(t *testing.T) {
	r := files{"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/", "cg/small/cpu.max": "25000 100000"}.open(t)
	require.Zero(t, r.CPU())
	files{"proc/7/cgroup": "0::/small"}.write(t, r.root)
	require.Equal(t, CPU{Cores: 0.25}, r.CPU())
}

func checkAnyText(tb testing.TB, r *Reader, limit, stat string) {
	tb.Helper()
	files{"cg/cpu.max": limit, "cg/memory.max": limit, "cg/cpu.stat": stat}.write(tb, r.root)
	cpu := r.CPU()
	require.True(tb, cpu.Cores >= 0 && cpu.Cores < 1e19 && cpu.Throttled >= 0 && r.MemoryLimit() >= 0, "%q, %q: %+v", limit, stat, cpu)
}

func TestMalformedFilesGiveUsableValues(t *testing.T) {
	r, random := files{"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/"}.open(t), rand.New(rand.NewPCG(1, 2))
	words := []string{"max", "-1", "0", "100000", "9223372036854775807", "1e9", " ", " ", "\n", "nr_throttled ", "throttled_usec "}
	text := func() string {
		var b strings.Builder
		for range random.IntN(7) {
			b.WriteString(words[random.IntN(len(words))])
		}
		return b.String()
	}
	for range 300 {
		checkAnyText(t, r, text(), text())
	}
}

func FuzzLimits(f *testing.F) {
	f.Add("50000 100000", "nr_throttled 40\nthrottled_usec 2500000")
	r := files{"proc/7/mountinfo": unified, "proc/7/cgroup": "0::/"}.open(f)
	f.Fuzz(func(t *testing.T, limit, stat string) { checkAnyText(t, r, limit, stat) })
}
