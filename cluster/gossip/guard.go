package gossip

import (
	"context"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/connlimit"
)

// This package depends on the following internals of memberlist v0.6.0. Check each of them when you upgrade the
// library. The test in parentheses should fail if the assumption no longer holds.
//
//   - Message types. The constants in message.go copy messageType in memberlist's net.go. The guard drops every other
//     type, including user messages and memberlist's own encryption (TestJoinAndLeave).
//   - Packet nesting. A packet nests label, checksum, compression and compound message in that order, each at most
//     once, and compression is LZW (TestJoinAndLeave).
//   - Streams. Each direction of a stream carries one message (TestJoinAndLeave).
//   - Stream fields. The guard reencodes stream messages from the structs in message.go, so it silently drops any field
//     that a new version adds. No test detects this; compare the structs with those in net.go.
//   - Panics. Memberlist panics on a stream whose compressed message is empty (readStream), and on a member with fewer
//     than six version bytes (verifyProtocol). A new version may add other panics (TestMalformedMessagesAreDropped
//     covers the known ones).
//   - Memory. Memberlist decompresses without a limit (decompressBuffer), and allocates for the counts in a push/pull
//     header before it reads the data (TestValidMessagesPass checks the guard's limit).
//   - Ping addresses. Memberlist resolves the address fields of a ping on the goroutine that reads all packets, so an
//     invalid address would block it in a DNS lookup. No test covers this.
//   - Moved nodes. Memberlist keeps the old address of a live node and reports the new one only through NotifyConflict
//     (TestMovedNodeIsDetected).
//   - Log lines. Lines have the form "[LEVEL] memberlist: text from=address" (TestLogMessageOmitsPeerInput, which
//     checks only the address suffix against the library).

// maxStreams limits the concurrent inbound connections. Each uses at most a few times maxStreamBytes of memory. A
// single host may open up to maxStreams/2 connections.
const maxStreams = 128

// guard is a memberlist.Transport that passes on only well-formed messages, because memberlist panics on some malformed
// ones and allocates unbounded memory for others. The guard has to read the messages to check them, so it also handles
// encryption in place of memberlist.
type guard struct {
	memberlist.Transport

	tls           *certs.Port
	log           *slog.Logger
	onPacket      func(from net.Addr, accepted bool) // called after each attempt to decrypt a packet
	packets       chan *memberlist.Packet
	streams       chan net.Conn
	streamLimiter connlimit.Limiter // limits inbound streams

	closing  chan struct{} // closed when the guard stops passing on messages
	closed   chan struct{} // closed when the inner transport has stopped
	shutdown func() error
	wg       sync.WaitGroup
}

var _ memberlist.Transport = (*guard)(nil)

// newGuard wraps a transport. Shutdown stops both the guard and the transport.
func newGuard(t memberlist.Transport, tls *certs.Port, log *slog.Logger, onPacket func(from net.Addr, accepted bool)) *guard {
	g := &guard{
		Transport: t, tls: tls, log: log, onPacket: onPacket, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		streamLimiter: connlimit.Limiter{Total: maxStreams, PerHost: maxStreams / 2}, closing: make(chan struct{}), closed: make(chan struct{}),
	}
	g.shutdown = sync.OnceValue(func() error {
		close(g.closing)
		err := t.Shutdown() // This may block until the transport's last message has been received.
		close(g.closed)
		g.wg.Wait()
		return err
	})
	g.wg.Go(g.receivePackets)
	g.wg.Go(g.acceptStreams)
	return g
}

// PacketCh implements memberlist.Transport.
func (g *guard) PacketCh() <-chan *memberlist.Packet { return g.packets }

// StreamCh implements memberlist.Transport.
func (g *guard) StreamCh() <-chan net.Conn { return g.streams }

// Shutdown implements memberlist.Transport. It is idempotent.
func (g *guard) Shutdown() error { return g.shutdown() }

func (g *guard) receivePackets() {
	for {
		select {
		case p := <-g.Transport.PacketCh():
			var ok bool
			p.Buf, ok = g.tls.Unseal(p.Buf, p.From)
			if g.onPacket(p.From, ok); !ok {
				continue
			}
			if err := checkPacket(p.Buf); err != nil {
				g.log.Debug("dropped malformed gossip packet", "from", p.From, "error", err)
				continue
			}
			select {
			case g.packets <- p:
			case <-g.closing:
			}
		case <-g.closed:
			return
		}
	}
}

func (g *guard) acceptStreams() {
	for {
		select {
		case c := <-g.Transport.StreamCh():
			g.admitStream(c)
		case <-g.closed:
			return
		}
	}
}

func (g *guard) admitStream(c net.Conn) {
	release, err := g.streamLimiter.Admit(c.RemoteAddr())
	if err != nil {
		g.log.Warn("too many concurrent gossip connections; closing the new one", "from", c.RemoteAddr(), "error", err)
		_ = c.Close() // Nothing was read from it.
		return
	}
	s := &stream{Conn: g.tls.Accept(c), onClose: release}
	select {
	case g.streams <- s:
	case <-g.closing:
		_ = s.Close() // Nothing was read from it.
	}
}

// WriteTo implements memberlist.Transport.
func (g *guard) WriteTo(packet []byte, addr string) (time.Time, error) {
	return g.Transport.WriteTo(g.tls.Seal(packet), addr)
}

// DialTimeout implements memberlist.Transport. The guard also checks responses on outbound connections, because any
// service may be listening at a seed's address.
func (g *guard) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	c, err := g.Transport.DialTimeout(addr, timeout)
	if err == nil {
		c, err = g.tls.Connect(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	return &stream{Conn: c, onClose: func() {}}, nil
}

// stream is a connection that carries one inbound message, which is checked before memberlist reads it.
type stream struct {
	net.Conn

	onClose     func()
	messageRead bool // whether the message was read; only Read uses this field and those below
	unread      []byte
	err         error
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	if !s.messageRead {
		s.messageRead = true
		s.unread, s.err = readMessage(s.Conn)
	}
	if s.err != nil {
		return 0, s.err
	}
	if len(s.unread) == 0 {
		return 0, io.EOF
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// Close implements net.Conn.
func (s *stream) Close() error {
	s.onClose()
	return s.Conn.Close()
}

// listen binds the configured address for TCP and UDP. If the configured port is 0, it stores the chosen port in mc.
func listen(mc *memberlist.Config) (memberlist.Transport, error) {
	tries := 1
	if mc.BindPort == 0 {
		tries = 10 // A port that is free for TCP may be in use for UDP.
	}
	var t *memberlist.NetTransport
	var err error
	for range tries {
		t, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
			BindAddrs: []string{mc.BindAddr}, BindPort: mc.BindPort, Logger: mc.Logger,
		})
		if err == nil {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	if mc.BindPort == 0 {
		mc.BindPort = t.GetAutoBindPort()
		mc.AdvertisePort = mc.BindPort
	}
	return t, nil
}
