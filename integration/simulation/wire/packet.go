package wire

import (
	"slices"
	"time"
)

const (
	// packetBytes is the payload of a full TCP packet on Ethernet.
	packetBytes = 1448
	// These limit the time after which a lost packet is sent again. It doubles with each loss of that packet.
	minRetransmitTimeout, maxRetransmitTimeout = 200 * time.Millisecond, 6400 * time.Millisecond
)

// drops reports whether the link drops a write or a datagram of the given size every time.
func (l Link) drops(bytes int) bool { return l.Cut || l.MaxBytes > 0 && bytes > l.MaxBytes }

// delaysPackets reports whether the bytes of a connection cross the link one packet at a time.
func (l Link) delaysPackets() bool { return l.BytesPerSecond > 0 || l.Retransmit > 0 }

// transmitLocked schedules the arrival of the first packet in the queue. A connection has one such packet at a time, so
// the connections share a narrow link fairly, and a backlog arrives as soon as the link is healed.
func (p *pipe) transmitLocked(l Link) {
	// As in TCP, writes that have waited share a packet. On an uplink, a connection would otherwise send one small write
	// for each full packet of its many neighbors, and fall behind forever.
	for l.Uplink && len(p.queue) > 1 && len(p.queue[0].data) < packetBytes && !p.queue[1].at.After(time.Now()) {
		p.queue[1].data = slices.Concat(p.queue[0].data, p.queue[1].data)
		p.queue = p.queue[1:]
	}
	if first := p.queue[0]; len(first.data) > packetBytes {
		p.queue[0].data = first.data[packetBytes:]
		p.queue = slices.Insert(p.queue, 0, segment{data: first.data[:packetBytes]})
	}
	packet := &p.queue[0]
	packet.at, packet.transmitted = p.n.transmit([2]string{p.from, p.to}, l, len(packet.data)), true
}

// transmit occupies a link with a packet, and returns when the packet arrives.
func (n *Network) transmit(ends [2]string, l Link, bytes int) time.Time {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := time.Now()
	if l.Uplink {
		ends[1] = ""
	}
	if l.BytesPerSecond > 0 {
		if n.busyUntil[ends].After(at) {
			at = n.busyUntil[ends]
		}
		at = at.Add(time.Duration(bytes) * time.Second / time.Duration(l.BytesPerSecond))
		n.busyUntil[ends] = at
	}
	for timeout := minRetransmitTimeout; timeout <= maxRetransmitTimeout && n.rand.Float64() < l.Retransmit; timeout *= 2 {
		at = at.Add(timeout)
	}
	return at
}
