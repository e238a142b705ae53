package main

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGCPercent(t *testing.T) {
	const mib = 1 << 20
	require.Equal(t, 100, gcPercent(0, 0))
	require.Equal(t, 100, gcPercent(20*mib, 5*mib), "a small heap keeps Go's default")
	require.Equal(t, 100, gcPercent(1000*mib, 600*mib), "so does a heap that is mostly metadata")
	require.Equal(t, 25, gcPercent(4*minHeapHeadroom, 5*mib), "records add no headroom")
	require.Equal(t, 40, gcPercent(1000*mib, 200*mib))
	require.Equal(t, 20, gcPercent(16_000*mib, 5*mib))
}

func TestAfterEachGCRepeats(t *testing.T) {
	var calls atomic.Int64
	afterEachGC(func() { calls.Add(1) })
	require.Eventually(t, func() bool {
		runtime.GC()
		return calls.Load() >= 3
	}, time.Minute, time.Millisecond)
}
