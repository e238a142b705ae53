package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// controls contains a window title sequence, a color sequence that output.Style also uses, CSI and DEL. escapedControls
// is its escaped form.
const controls, escapedControls = "\x1b]0;x\a\x1b[31m!\u009b\x7f", `\u001b]0;x\u0007\u001b[31m!\u009b\u007f`

// onTerminal returns everything that show writes to a color terminal.
func onTerminal(t *testing.T, show func(*app)) string {
	t.Helper()
	t.Setenv("TERM", "xterm")
	t.Setenv("NO_COLOR", "")
	tty, screen := terminal(t)
	shown := make(chan string, 1)
	go func() {
		text, _ := screen.ReadString(0) // the caller checks the text
		shown <- text
	}()
	show(&app{stdout: output.Pipe{W: tty}, stderr: tty, style: output.StyleFor(tty)})
	_, err := tty.Write([]byte{0})
	require.NoError(t, err)
	return <-shown
}

func TestTerminalEscapesClusterData(t *testing.T) {
	c := client.Cluster{Name: controls, ObjectStore: controls, Nodes: []client.Node{{ID: controls, Zone: controls, GRPCAddr: controls}}}
	r := health.Report{State: health.Degraded, Problems: []string{controls}}
	for format, times := range map[output.Format]int{output.Table: 6, output.JSON: 6, output.Value: 1} {
		text := onTerminal(t, func(a *app) { require.NoError(t, a.showStatus(format, c, r, statusDetails{}, nil)) })
		require.Equal(t, times, strings.Count(text, escapedControls), text)
		require.False(t, strings.ContainsAny(text, "\a\u009b\x7f"), text)
		require.Equal(t, format == output.Table, strings.Contains(text, "\x1b[33m"+escapedControls+"\x1b[0m"), text)
	}
	var piped strings.Builder
	require.NoError(t, (&app{stdout: output.Pipe{W: &piped}}).showStatus(output.Value, c, r, statusDetails{}, nil))
	require.Equal(t, controls+"\n", piped.String())
}

func TestTerminalEscapesErrors(t *testing.T) {
	require.Contains(t, onTerminal(t, func(a *app) { a.logf("streamhouse: %s", controls) }), escapedControls)
}
