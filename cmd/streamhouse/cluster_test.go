package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWaitingDrainNoticesAnUndrain(t *testing.T) {
	s := newParallelShell(t)
	done := make(chan result, 1)
	go func() { done <- s.run("", "cluster", "drain", "n1", "--wait", "--timeout", "1m") }()
	require.Eventually(t, func() bool {
		return s.run("", "cluster", "undrain", "n1").stderr == "n1 is active again\n" || len(done) > 0
	},
		time.Minute, 10*time.Millisecond)
	r := <-done
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "the drain of n1 was canceled by another request")
}
