package connlimit

import (
	"errors"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const (
	// reservedDescriptors is the number of file descriptors reserved for the node's own files and connections. At most
	// half of the process's limit is reserved.
	reservedDescriptors = 256
	// monitoringDescriptors is the part of the reserve that is open to monitoring, so that a node at its limit can still
	// be scraped and passes its health checks.
	monitoringDescriptors = 32
)

// descriptorLimit returns the process's limit of open files, and the lowest reserved descriptor. The kernel assigns the
// lowest free descriptor, so a new descriptor shows how many are in use.
func descriptorLimit() (limit, firstReserved uint64, ok bool) {
	var rlimit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &rlimit) != nil {
		return 0, 0, false
	}
	return rlimit.Cur, rlimit.Cur - min(reservedDescriptors, rlimit.Cur/2), true
}

// usesReserve reports whether a new connection has taken a reserved descriptor, other than the first spare ones.
func usesReserve(c net.Conn, spare uint64) (limit uint64, uses bool) {
	raw, isFile := c.(syscall.Conn)
	limit, firstReserved, ok := descriptorLimit()
	if !isFile || !ok {
		return 0, false
	}
	conn, err := raw.SyscallConn()
	if err != nil {
		return 0, false
	}
	_ = conn.Control(func(fd uintptr) { uses = uint64(fd) >= firstReserved+spare }) // It fails only for a closed connection.
	return limit, uses
}

// onlyReserveLeft reports whether the next connection would take a reserved descriptor, or find none at all.
func onlyReserveLeft() (limit uint64, reached bool) {
	limit, firstReserved, ok := descriptorLimit()
	if !ok {
		return 0, false
	}
	fd, err := unix.Open(os.DevNull, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return limit, errors.Is(err, unix.EMFILE)
	}
	_ = unix.Close(fd) // Nothing was written.
	return limit, uint64(fd) >= firstReserved
}
