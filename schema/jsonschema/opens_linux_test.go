package jsonschema

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// watchOpens returns a function that counts how often the file was opened. The kernel merges adjacent opens.
func watchOpens(t *testing.T, file string) func() int {
	t.Helper()
	fd, err := syscall.InotifyInit1(syscall.IN_NONBLOCK | syscall.IN_CLOEXEC)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, syscall.Close(fd)) })
	_, err = syscall.InotifyAddWatch(fd, file, syscall.IN_OPEN)
	require.NoError(t, err)
	return func() int {
		n, err := syscall.Read(fd, make([]byte, 4096))
		if err != nil {
			require.ErrorIs(t, err, syscall.EAGAIN)
			return 0
		}
		return n / syscall.SizeofInotifyEvent
	}
}
