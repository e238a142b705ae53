package harness

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownerOf returns the id of the node whose process owns the TCP connection from local to remote. All nodes dial from
// 127.0.0.1, so only the kernel's tables can tell them apart.
func ownerOf(local, remote string, pids map[int]string) (string, error) {
	inode, err := inodeOf(local, remote)
	if err != nil {
		return "", err
	}
	want := "socket:[" + strconv.FormatUint(uint64(inode), 10) + "]"
	for pid, id := range pids {
		dir := fmt.Sprintf("/proc/%d/fd", pid)
		files, err := os.ReadDir(dir)
		if err != nil {
			continue // The process has exited.
		}
		for _, f := range files {
			if to, err := os.Readlink(filepath.Join(dir, f.Name())); err == nil && to == want {
				return id, nil
			}
		}
	}
	return "", errNoOwner
}

// Layout of sock_diag(7) requests and responses, which follow a 16-byte netlink header.
const (
	headerBytes   = 16
	requestBytes  = headerBytes + 56
	idOffset      = 8  // struct inet_diag_req_v2: id
	inodeOffset   = 68 // struct inet_diag_msg: idiag_inode
	responseBytes = headerBytes + inodeOffset + 4
	sockDiag      = 20 // SOCK_DIAG_BY_FAMILY
)

// inodeOf looks up the socket inode of one connection. It avoids /proc/net/tcp, which must be read in full and lists
// thousands of connections on a busy machine.
func inodeOf(local, remote string) (uint32, error) {
	l, err := netip.ParseAddrPort(local)
	if err != nil {
		return 0, err
	}
	r, err := netip.ParseAddrPort(remote)
	if err != nil {
		return 0, err
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Sendto(fd, diagRequest(l, r), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}
	resp := make([]byte, 4096)
	n, _, err := unix.Recvfrom(fd, resp, 0)
	if err != nil {
		return 0, fmt.Errorf("sock_diag: %w", err)
	}
	if n < responseBytes || binary.NativeEndian.Uint16(resp[4:]) != sockDiag {
		return 0, errors.Join(errNoOwner, fmt.Errorf("sock_diag found no connection from %s to %s", local, remote))
	}
	return binary.NativeEndian.Uint32(resp[headerBytes+inodeOffset:]), nil
}

// diagRequest encodes a sock_diag request for one IPv4 connection.
func diagRequest(local, remote netip.AddrPort) []byte {
	b := make([]byte, requestBytes)
	binary.NativeEndian.PutUint32(b, requestBytes)
	binary.NativeEndian.PutUint16(b[4:], sockDiag)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST)
	req := b[headerBytes:]
	req[0], req[1] = unix.AF_INET, unix.IPPROTO_TCP
	binary.NativeEndian.PutUint32(req[4:], ^uint32(0)) // match all TCP states
	id := req[idOffset:]
	binary.BigEndian.PutUint16(id, local.Port())
	binary.BigEndian.PutUint16(id[2:], remote.Port())
	from, to := local.Addr().Unmap().As4(), remote.Addr().Unmap().As4()
	copy(id[4:], from[:])
	copy(id[20:], to[:])
	binary.NativeEndian.PutUint64(id[40:], ^uint64(0)) // INET_DIAG_NOCOOKIE
	return b
}

// childAttributes returns attributes that make a child die with this process, so that a killed test run leaves no
// processes behind.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}

// hasRunningThreads reports whether a child process has yet to stop. The kernel reports a stop to the parent only
// after the last thread has stopped.
func hasRunningThreads(pid int) bool {
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PID, pid, &info, unix.WSTOPPED|unix.WNOHANG|unix.WNOWAIT, nil)
	return err == nil && info.Signo == 0 // An error means that the child has exited.
}

// ownGroup returns attributes that put a child in its own process group, so that signals to the test's group do not
// reach the child.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
