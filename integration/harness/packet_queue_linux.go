package harness

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The messages, attributes and values of linux/netfilter/nfnetlink_queue.h.
const (
	queueMsgPacket  = unix.NFNL_SUBSYS_QUEUE << 8
	queueMsgVerdict = queueMsgPacket + 1
	queueMsgConfig  = queueMsgPacket + 2

	queueAttrPacketHeader, queueAttrVerdict, queueAttrPayload = 1, 2, 10
	queueAttrCommand, queueAttrParams, queueAttrMaxLength     = 1, 2, 3

	queueBind, queueCopyPacket = 1, 2
	verdictDrop, verdictAccept = 0, 1
)

// maxQueuedPackets is the length beyond which the kernel drops the packets of a queue.
const maxQueuedPackets = 1 << 14

// packetQueue is a netfilter queue. The kernel holds each packet until this process sends a verdict.
type packetQueue struct {
	socket   *os.File
	number   uint16
	verdicts chan delayedChunk
}

// servePacketQueue applies s to the packets of a queue in a network namespace until stop is called.
func servePacketQueue(namespace string, number uint16, s Shaper) (stop func() error, err error) {
	socket, err := netfilterSocket(namespace)
	if err != nil {
		return nil, fmt.Errorf("open a netfilter socket in %s: %w", namespace, err)
	}
	q := &packetQueue{socket: socket, number: number, verdicts: make(chan delayedChunk, maxQueuedPackets)}
	if _, err := socket.Write(q.message(queueMsgConfig,
		netlinkAttribute(queueAttrCommand, []byte{queueBind, 0, 0, unix.AF_INET}),
		netlinkAttribute(queueAttrParams, []byte{0, 0, 0xff, 0xff, queueCopyPacket}),
		netlinkAttribute(queueAttrMaxLength, binary.BigEndian.AppendUint32(nil, maxQueuedPackets)),
	)); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	var wg sync.WaitGroup
	var receiveErr error
	wg.Go(func() { receiveErr = q.receive(s) })
	wg.Go(func() {
		for v := range q.verdicts {
			<-time.After(time.Until(v.due))
			_, _ = socket.Write(v.data) // The kernel sends its errors to receive.
		}
	})
	return func() error {
		err := socket.Close()
		wg.Wait()
		return errors.Join(err, receiveErr)
	}, nil
}

// receive schedules a verdict for each packet until the socket is closed.
func (q *packetQueue) receive(s Shaper) error {
	defer close(q.verdicts)
	buf := make([]byte, 128<<10)
	for {
		n, err := q.socket.Read(buf)
		switch {
		case errors.Is(err, os.ErrClosed):
			return nil
		case errors.Is(err, unix.ENOBUFS):
			continue // The kernel has dropped packets, as a congested link does.
		case err != nil:
			return err
		}
		body := buf[headerBytes:n]
		if binary.NativeEndian.Uint16(buf[4:]) != queueMsgPacket {
			// A packet is unknown if the kernel has flushed the queue.
			if errno := syscall.Errno(-int32(binary.NativeEndian.Uint32(body))); errno != unix.ENOENT {
				return errno
			}
			continue
		}
		id, packet := findAttribute(body[4:], queueAttrPacketHeader)[:4], findAttribute(body[4:], queueAttrPayload)
		verdict := slices.Concat([]byte{0, 0, 0, verdictDrop}, id)
		delay, deliver := s(packet)
		if deliver {
			verdict[3] = verdictAccept
		}
		message := q.message(queueMsgVerdict, netlinkAttribute(queueAttrVerdict, verdict), netlinkAttribute(queueAttrPayload, packet))
		q.verdicts <- delayedChunk{message, time.Now().Add(delay)}
	}
}

func (q *packetQueue) message(kind uint16, attributes ...[]byte) []byte {
	b := slices.Concat(make([]byte, headerBytes+4), slices.Concat(attributes...))
	binary.NativeEndian.PutUint32(b, uint32(len(b)))
	binary.NativeEndian.PutUint16(b[4:], kind)
	binary.NativeEndian.PutUint16(b[6:], unix.NLM_F_REQUEST)
	binary.BigEndian.PutUint16(b[headerBytes+2:], q.number)
	return b
}

func netlinkAttribute(kind uint16, value []byte) []byte {
	b := make([]byte, 4+(len(value)+3)&^3)
	binary.NativeEndian.PutUint16(b, uint16(4+len(value)))
	binary.NativeEndian.PutUint16(b[2:], kind)
	copy(b[4:], value)
	return b
}

// findAttribute returns the value of an attribute that the kernel always sends.
func findAttribute(attributes []byte, kind uint16) []byte {
	for {
		size := int(binary.NativeEndian.Uint16(attributes))
		if binary.NativeEndian.Uint16(attributes[2:]) == kind {
			return attributes[4:size]
		}
		attributes = attributes[(size+3)&^3:]
	}
}

// netfilterSocket opens a socket in a network namespace. The thread returns to its own namespace instead of exiting,
// because its exit would kill the child processes that it has started.
func netfilterSocket(namespace string) (*os.File, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	home, homeErr := os.Open("/proc/thread-self/ns/net")
	target, targetErr := os.Open("/run/netns/" + namespace)
	defer func() { _, _ = home.Close(), target.Close() }()
	if err := errors.Join(homeErr, targetErr); err != nil {
		return nil, err
	}
	if err := unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); err != nil {
		return nil, err
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_NETFILTER)
	if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
		panic(err) // Other goroutines would run in the node's namespace.
	}
	if err != nil {
		return nil, err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 16<<20); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "netfilter"), nil
}
