package benchmarks

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// describeMachine returns a sentence with the date and the hardware of this run.
func describeMachine(b *testing.B) string {
	b.Helper()
	var name unix.Utsname
	require.NoError(b, unix.Uname(&name))
	dir := b.TempDir()
	return fmt.Sprintf("%s: %d cores of %s, Linux %s, %s; an fsync of 4 KiB takes %s ms.",
		time.Now().UTC().Format(time.DateOnly), runtime.NumCPU(), cpuModel(b), kernelVersion(unix.ByteSliceToString(name.Release[:])),
		commandOutput(b, "findmnt", "--noheadings", "--output", "FSTYPE", "--target", dir), formatValue(fsyncMs(b, dir)))
}

// kernelVersion returns a kernel's release without the suffix that identifies its build.
func kernelVersion(release string) string {
	return release[:len(release)-len(strings.TrimLeft(release, "0123456789."))]
}

func TestKernelVersionHasNoBuildSuffix(t *testing.T) {
	for _, release := range []string{"6.8.0", "6.8.0-45-generic", "6.8.0+", "6.8.0_custom.1"} {
		require.Equal(t, "6.8.0", kernelVersion(release))
	}
}

// commandOutput runs a command and returns its output as a single line.
func commandOutput(tb testing.TB, name string, args ...string) string {
	tb.Helper()
	out, err := exec.CommandContext(tb.Context(), name, args...).Output()
	require.NoError(tb, err, name)
	return strings.Join(strings.Fields(string(out)), " ")
}

func cpuModel(b *testing.B) string {
	b.Helper()
	info, err := os.ReadFile("/proc/cpuinfo")
	require.NoError(b, err)
	_, rest, _ := strings.Cut(string(info), "model name\t: ")
	model, _, _ := strings.Cut(rest, "\n")
	return model
}

// fsyncMs returns the median time in milliseconds to append and fsync 4 KiB. Every acknowledgement waits for such an
// fsync.
func fsyncMs(b *testing.B, dir string) float64 {
	b.Helper()
	f, err := os.Create(filepath.Join(dir, "synced"))
	require.NoError(b, err)
	defer func() { _ = f.Close() }()
	block := make([]byte, 4<<10)
	return median(latencies(b, 200, func() error {
		if _, err := f.Write(block); err != nil {
			return err
		}
		return f.Sync()
	}))
}

// formatValue formats v with three significant digits and no exponent.
func formatValue(v float64) string {
	rounded, err := strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64)
	if err != nil {
		return fmt.Sprint(v)
	}
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}
