package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// terminal returns a pseudo-terminal. Bytes written to tty can be read from screen.
func terminal(t *testing.T) (tty *os.File, screen *bufio.Reader) {
	t.Helper()
	tty, ptmx := openTerminal(t)
	return tty, bufio.NewReader(ptmx)
}

// openTerminal returns both ends of a pseudo-terminal.
func openTerminal(t *testing.T) (tty, ptmx *os.File) {
	t.Helper()
	ptmx, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, ptmx.Close()) })
	fd := int(ptmx.Fd())
	require.NoError(t, unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	require.NoError(t, err)
	tty, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, tty.Close()) })
	return tty, ptmx
}

func TestColors(t *testing.T) {
	newShell(t)
	for name, tc := range map[string]struct{ term, noColor, want string }{
		"terminal": {"xterm", "", "\x1b[1mALIVE\x1b[0m"},
		"NO_COLOR": {"xterm", "1", "ALIVE"},
		"dumb":     {"dumb", "", "ALIVE"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TERM", tc.term)
			t.Setenv("NO_COLOR", tc.noColor)
			tty, screen := terminal(t)
			require.Equal(t, exitOK, run(t.Context(), []string{"cluster", "status"}, strings.NewReader(""), tty, tty))
			var lines []string
			for len(lines) < 13 {
				line, err := screen.ReadString('\n')
				require.NoError(t, err)
				lines = append(lines, strings.TrimSuffix(line, "\r\n"))
			}
			require.Contains(t, lines[8], tc.want+"  ")
			colored := tc.want != "ALIVE"
			require.Equal(t, colored, strings.Contains(lines[10], "\x1b[31mno\x1b[0m"))
			require.Equal(t, colored, strings.Contains(strings.Join(lines, ""), "\x1b["))
		})
	}
}

// The progress bar is redrawn in place and erased at the end.
func TestTerminalProgress(t *testing.T) {
	s := newShell(t, "t")
	file := t.TempDir() + "/lines"
	require.NoError(t, os.WriteFile(file, []byte(strings.Repeat("a line\n", 1000)), 0o600))
	tty, screen := terminal(t)
	require.Equal(t, exitOK, run(t.Context(), []string{"produce", "t", "--file", file, "--addr", s.node.Addr()}, strings.NewReader(""), tty, tty))
	line, err := screen.ReadString('\n')
	require.NoError(t, err)
	require.Contains(t, line, "\r\x1b[K[")
	require.Contains(t, line, "\r\x1b[Kproduced 1000 records")
}

func TestTerminalEscapesRecords(t *testing.T) {
	newShell(t, "t")
	const lines = "\x1b[31m\u009b\x7f\rä\tb\n\xff\n"
	require.Equal(t, exitOK, run(t.Context(), []string{"produce", "t", "--partition", "0"}, strings.NewReader(lines), io.Discard, io.Discard))
	for format, wants := range map[string][]string{
		"value": {`\u001b[31m\u009b\u007f\u000dä` + "\tb\r\n", `\xff`},
		"json":  {`"\u001b[31m\u009b\u007f\rä\tb"`, `"/w=="`},
	} {
		tty, screen := terminal(t)
		require.Equal(t, exitOK, run(t.Context(), []string{"consume", "t", "-o", format}, nil, tty, io.Discard))
		for _, want := range wants {
			line, err := screen.ReadString('\n')
			require.NoError(t, err)
			require.Contains(t, line, want)
		}
	}
	var piped strings.Builder
	require.Equal(t, exitOK, run(t.Context(), []string{"consume", "t"}, nil, &piped, io.Discard))
	require.Equal(t, lines, piped.String())
}
