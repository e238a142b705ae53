package node

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cluster/vitals"
)

func TestCPUUsageIsThatOfTheTighterLimit(t *testing.T) {
	start := cpuTimes{time.Unix(0, 0), vitals.ProcessUsage{CPUTime: 10 * time.Second}, 100, 200}
	for name, c := range map[string]struct {
		process, hostBusy, hostIdle, want float64
	}{
		"shared host":          {10.5, 109, 201, 0.9},
		"quota on a free host": {11.9, 102, 262, 0.95},
		"busy neighbors":       {10.4, 163, 201, 0.2},
		"unknown host":         {11, 0, 0, 0.5},
		"idle":                 {10, 100, 200, 0},
	} {
		process := vitals.ProcessUsage{CPUTime: time.Duration(c.process * float64(time.Second)), CPUs: 2}
		require.InDelta(t, c.want, cpuTimes{time.Unix(1, 0), process, c.hostBusy, c.hostIdle}.usageSince(start), 1e-6, name)
	}
	small := cpuTimes{time.Unix(1, 0), vitals.ProcessUsage{CPUTime: 10450 * time.Millisecond, CPUs: 0.5}, 101, 263}
	require.InDelta(t, 0.9, small.usageSince(start), 1e-6, "a limit below one core")
	small.process.CPUTime, small.process.Throttled = 10100*time.Millisecond, time.Millisecond
	require.InDelta(t, 1, small.usageSince(start), 1e-6, "a limit that other processes share")
}

func TestCPUTimesAdvance(t *testing.T) {
	start := readCPUTimes()
	require.Eventually(t, func() bool {
		now := readCPUTimes()
		return now.process.CPUTime > start.process.CPUTime && (runtime.GOOS != "linux" || now.hostBusy > start.hostBusy)
	}, time.Minute, time.Millisecond)
}
