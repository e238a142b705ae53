// Package disk provides durable file operations and reports free disk space.
package disk

import "golang.org/x/sys/unix"

// Space describes the capacity of a file system, in bytes.
type Space struct {
	// Free is the space available to this process. It excludes the blocks reserved for root.
	Free int64
	Size int64
}

// StatSpace returns the capacity of the file system that contains dir. It blocks while the disk is stalled.
// It is a variable only for the simulation, whose runs must not depend on the free space of the machine.
var StatSpace = func(dir string) (Space, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return Space{}, err //nolint:wrapcheck // callers name the directory
	}
	block := int64(st.Bsize)                                                          //nolint:unconvert // it is a uint32 on macOS
	return Space{Free: int64(st.Bavail) * block, Size: int64(st.Blocks) * block}, nil //nolint:gosec // no disk has 2^63 bytes
}
