package main

import (
	"bytes"
	"io"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/dev"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// Scripts read the table of nodes from stdout, so all hints go to stderr.
func TestDevPrintsOnlyTheNodesToStdout(t *testing.T) {
	var stdout, stderr bytes.Buffer
	a := &app{stdout: output.Pipe{W: &stdout}, stderr: &stderr}
	require.NoError(t, a.showCluster(dev.Config{}, new(dev.Cluster), []*dev.Node{{ID: "n1", PID: 7, HTTPAddr: "127.0.0.1:8080"}}, false))
	require.Regexp(t, `^ID .*\nn1 +7 .*\ncluster ready\n$`, stdout.String())
	require.Regexp(t, `Open the console at \S*127.0.0.1:8080/ui/`, stderr.String())
}

// backgroundTerminal fails some reads, as a terminal does until the command returns to the foreground.
type backgroundTerminal struct {
	io.Reader
	failures int
}

func (b *backgroundTerminal) Read(p []byte) (int, error) {
	if b.failures--; b.failures >= 0 {
		return 0, &os.PathError{Op: "read", Path: "/dev/stdin", Err: syscall.EIO}
	}
	return b.Reader.Read(p)
}

func TestEnterWorksAfterRunningInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 2)
		signalOnEnter(t.Context(), &backgroundTerminal{Reader: strings.NewReader("\n"), failures: 3}, signals)
		require.Len(t, signals, 1)
	})
}
