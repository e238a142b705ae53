package main

import (
	"context"
	"io"
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestCrashEndsTheProcessWhileStderrIsBlocked(t *testing.T) {
	t.Parallel()
	if os.Getenv(envCrash) != "" {
		abortOnCrash()
		stderr, _, err := guardStderr(t.Context())
		require.NoError(t, err)
		go func() { _, _ = stderr.Write(make([]byte, 4<<20)) }() // fills the pipe, and ends with the process
		require.Eventually(t, func() bool {
			info, err := os.Stderr.Stat()
			return err == nil && info.Mode()&os.ModeNamedPipe == 0
		}, time.Minute, 10*time.Millisecond)
		panic("planted")
	}
	unread, stderr, err := os.Pipe()
	require.NoError(t, err)
	defer func() { _, _ = unread.Close(), stderr.Close() }()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.Stderr = append(os.Environ(), envCrash+"=panic", "GOTRACEBACK="), stderr
	require.ErrorContains(t, cmd.Run(), "signal: abort")
}

func TestFailedServerExitsWhileStderrIsBlocked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unread, stderr := io.Pipe()
		require.Equal(t, exitUsage, run(t.Context(), []string{"server", "--shards", "many"}, nil, io.Discard, stderr))
		require.NoError(t, unread.Close())
	})
}
