package node

import (
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCPUUsageIsThatOfTheTighterLimit(t *testing.T) {
	start := cpuTimes{time.Unix(0, 0), 10, 100, 200}
	for name, c := range map[string]struct {
		process, hostBusy, hostIdle, want float64
	}{
		"shared host":          {10.5, 109, 201, 0.9},
		"quota on a free host": {11.9, 102, 262, 0.95},
		"busy neighbors":       {10.4, 163, 201, 0.2},
		"unknown host":         {11, 0, 0, 0.5},
		"idle":                 {10, 100, 200, 0},
	} {
		require.InDelta(t, c.want, cpuTimes{time.Unix(1, 0), c.process, c.hostBusy, c.hostIdle}.usageSince(start, 2), 1e-9, name)
	}
}

func TestCPUTimesAdvance(t *testing.T) {
	start := readCPUTimes()
	require.Eventually(t, func() bool {
		now := readCPUTimes()
		return now.process > start.process && (runtime.GOOS != "linux" || now.hostBusy > start.hostBusy)
	}, time.Minute, time.Millisecond)
}
