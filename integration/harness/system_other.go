//go:build !linux

package harness

import (
	"syscall"
)

// ownerOf always fails, because it is implemented only on Linux.
func ownerOf(string, string, map[int]string) (string, error) { return "", errNoOwner }

func childAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// hasRunningThreads is implemented only on Linux. Elsewhere, Pause does not wait.
func hasRunningThreads(int) bool { return false }

func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
