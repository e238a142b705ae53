package harness

import (
	"encoding/binary"
	"strconv"
	"sync"
	"time"
)

// Shaper decides when an IPv4 packet arrives, and whether it does. It may change the packet in place, but must not keep
// it. Packets never overtake each other. A Shaper that serves several links is called concurrently.
type Shaper func(packet []byte) (delay time.Duration, deliver bool)

// Shape passes the packets from one node to another through s until Heal is called. The packets wait in a netfilter
// queue, because the kernels of many virtual machines lack netem.
func (h *Hosts) Shape(from, to *Node, s Shaper) error {
	h.queues++
	stop, err := servePacketQueue(h.namespaces[to.ID], h.queues, s)
	if err != nil {
		return err
	}
	h.tb.Cleanup(func() {
		if err := stop(); err != nil {
			h.tb.Errorf("shape the packets from %s to %s: %v", from.ID, to.ID, err)
		}
	})
	return h.addRule(to, "-s", from.host(), "-j", "NFQUEUE", "--queue-num", strconv.Itoa(int(h.queues)))
}

// Delay returns a Shaper that delays every packet.
func Delay(d time.Duration) Shaper {
	return func([]byte) (time.Duration, bool) { return d, true }
}

// Narrow returns a Shaper that limits the bandwidth. Like a router, it drops a packet that would wait longer than maxWait.
func Narrow(bitsPerSecond int, maxWait time.Duration) Shaper {
	var mu sync.Mutex
	var busyUntil time.Time
	return func(packet []byte) (time.Duration, bool) {
		mu.Lock()
		defer mu.Unlock()
		wait := max(0, time.Until(busyUntil))
		if wait > maxWait {
			return 0, false
		}
		wait += time.Duration(8*len(packet)) * time.Second / time.Duration(bitsPerSecond)
		busyUntil = time.Now().Add(wait)
		return wait, true
	}
}

// EditTCP returns a Shaper that lets edit change the payload of each TCP segment. It then corrects the checksum, as a
// faulty middlebox does, so that the receiver's kernel accepts the segment.
func EditTCP(edit func(payload []byte)) Shaper {
	const protocolTCP, checksumOffset = 6, 16
	return func(packet []byte) (time.Duration, bool) {
		if packet[9] != protocolTCP {
			return 0, true
		}
		addresses, segment := packet[12:20], packet[4*(packet[0]&0xf):]
		edit(segment[4*(segment[12]>>4):])
		binary.BigEndian.PutUint16(segment[checksumOffset:], 0)
		sum := sumWords(addresses) + protocolTCP + len(segment) + sumWords(segment)
		for sum > 0xffff {
			sum = sum>>16 + sum&0xffff
		}
		binary.BigEndian.PutUint16(segment[checksumOffset:], ^uint16(sum))
		return 0, true
	}
}

// sumWords adds big-endian 16-bit words. An odd last byte is the upper half of a word.
func sumWords(data []byte) (sum int) {
	for i, b := range data {
		sum += int(b) << (8 * (1 - i%2))
	}
	return sum
}
