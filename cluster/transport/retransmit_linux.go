package transport

import (
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// minRetransmitTimeout replaces the kernel's 200 ms. It exceeds the 40 ms by which a peer may delay an acknowledgment.
const minRetransmitTimeout = 50 * time.Millisecond

// retransmitSooner makes a connection for small requests repeat a lost packet early, and without exponential backoff. A
// link that consumers have filled drops packets, and with the defaults, losing one heartbeat twice outlasts the
// leader's lease. Bulk connections keep the defaults, because a needless retransmission would shrink their congestion
// window.
func retransmitSooner(c net.Conn) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) { // The connection works without these options. The second one needs Linux 6.15.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_RTO_MIN_US, int(minRetransmitTimeout.Microseconds()))
	})
}
