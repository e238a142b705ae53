package harness

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPauseWaitsUntilTheProcessHasStopped(t *testing.T) {
	t.Parallel()
	p := Start(t, Command{Name: "sleeper", Path: "sleep", Args: []string{"600"}, LogPath: filepath.Join(t.TempDir(), "log")})
	for range 200 {
		require.NoError(t, p.Pause())
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.PID()))
		require.NoError(t, err)
		require.Contains(t, string(status), "T (stopped)")
		require.NoError(t, p.Resume())
	}
	require.NoError(t, p.Pause())
	require.NoError(t, p.Pause(), "the process has already stopped")
	p.Kill()
	require.NoError(t, p.Pause(), "the process has exited")
}

// ownerOf attributes a connection to the process that dialed it.
func TestOwnerOfConnection(t *testing.T) {
	t.Parallel()
	var lc net.ListenConfig
	l, err := lc.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c, err := new(net.Dialer).DialContext(t.Context(), "tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	local, remote := c.LocalAddr().String(), c.RemoteAddr().String()
	if owner, err := ownerOf(local, remote, map[int]string{os.Getpid(): "this", 1: "init"}); err != nil || owner != "this" {
		t.Fatalf("got owner %q and error %v, want this process", owner, err)
	}
	if owner, err := ownerOf(local, remote, map[int]string{1: "init"}); err == nil {
		t.Fatalf("got owner %q, want an error because the owning process is not listed", owner)
	}
	if owner, err := ownerOf(local, "127.0.0.1:1", map[int]string{os.Getpid(): "this"}); err == nil {
		t.Fatalf("got owner %q, want an error because the connection does not exist", owner)
	}
}
