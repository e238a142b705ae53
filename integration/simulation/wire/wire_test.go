package wire

import (
	"context"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	a, b = "127.0.0.1", "127.0.0.2"
	addr = b + ":1"
)

var link = Link{Latency: 10 * time.Millisecond}

// pair returns both ends of a connection from a to b.
func pair(t *testing.T, n *Network) (near, far net.Conn) {
	t.Helper()
	l, err := n.Host(b).Listen(t.Context(), addr)
	require.NoError(t, err)
	near, err = n.Host(a).Dial(t.Context(), addr)
	require.NoError(t, err)
	far, err = l.Accept()
	require.NoError(t, err)
	require.NoError(t, l.Close())
	return near, far
}

func send(t *testing.T, c net.Conn, text string) {
	t.Helper()
	n, err := c.Write([]byte(text))
	require.NoError(t, err)
	require.Len(t, text, n)
}

func receive(t *testing.T, c net.Conn, bytes int) string {
	t.Helper()
	buf := make([]byte, bytes)
	_, err := io.ReadFull(c, buf)
	require.NoError(t, err)
	return string(buf)
}

func TestConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := pair(t, New(1, link))
		begin := time.Now()
		send(t, near, "one")
		send(t, near, "two")
		require.Equal(t, "onetwo", receive(t, far, 6))
		require.Equal(t, link.Latency, time.Since(begin))
		send(t, far, "back")
		require.NoError(t, far.Close())
		require.Equal(t, "back", receive(t, near, 4))
		_, err := near.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		_, err = far.Read(make([]byte, 1))
		require.ErrorIs(t, err, net.ErrClosed)
		send(t, near, "discarded") // succeeds, like a write to a socket buffer
	})
}

func TestDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := pair(t, New(1, link))
		begin := time.Now()
		require.NoError(t, near.SetDeadline(begin.Add(time.Second)))
		_, err := near.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.Equal(t, time.Second, time.Since(begin))
		require.NoError(t, near.SetDeadline(time.Now().Add(time.Second)))
		send(t, near, string(make([]byte, windowBytes)))
		_, err = near.Write([]byte("x"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded, "a write must block while the window is full")
		require.NoError(t, near.SetReadDeadline(time.Now().Add(time.Hour)))
		time.AfterFunc(time.Second, func() { _ = near.SetReadDeadline(time.Now()) })
		_, err = near.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded, "a new deadline must wake a blocked reader")
	})
}

func TestCutDelaysBytesUntilHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, link)
		near, far := pair(t, n)
		n.Set(a, b, Link{Cut: true})
		send(t, near, "late")
		send(t, far, "through") // the other direction works
		require.Equal(t, "through", receive(t, near, 7))
		time.AfterFunc(5*time.Second, n.Heal)
		begin := time.Now()
		require.Equal(t, "late", receive(t, far, 4))
		require.Equal(t, 5*time.Second, time.Since(begin))

		n.Set(b, a, Link{Cut: true})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := n.Host(a).Dial(ctx, addr)
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	})
}

func TestPowerOffAndOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, link)
		near, far := pair(t, n)
		n.PowerOff(b)
		_, err := far.Read(make([]byte, 1))
		require.ErrorIs(t, err, syscall.ENETDOWN)
		require.NoError(t, near.SetReadDeadline(time.Now().Add(time.Minute)))
		_, err = near.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the peer must not be notified of a power cut")
		n.PowerOn(b)
		_, err = near.Read(make([]byte, 1))
		require.ErrorIs(t, err, syscall.ECONNRESET, "the connection must be reset when the host returns")
		_, err = n.Host(a).Dial(t.Context(), addr)
		require.ErrorIs(t, err, syscall.ECONNREFUSED)

		dead := n.Host(a)
		dead.Kill()
		n.PowerOn(a)
		_, err = dead.Dial(t.Context(), addr)
		require.ErrorIs(t, err, syscall.ENETDOWN, "a killed host must stay disconnected")
	})
}

func TestDatagrams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, Link{Latency: time.Millisecond, Loss: 0.5})
		from, err := n.Host(a).Gossip(a + ":2")
		require.NoError(t, err)
		to, err := n.Host(b).Gossip(b + ":2")
		require.NoError(t, err)
		count := func() int {
			for range 100 {
				_, err := from.WriteTo([]byte("x"), b+":2")
				require.NoError(t, err)
			}
			<-time.After(time.Second)
			got := len(to.PacketCh())
			for range got {
				<-to.PacketCh()
			}
			return got
		}
		require.InDelta(t, 50, count(), 25, "about half of the datagrams must be lost")
		n.Set(a, b, Link{Duplicate: 0.5})
		require.InDelta(t, 150, count(), 25, "about half of the datagrams must be duplicated")
		n.Set(a, b, Link{Cut: true})
		require.Zero(t, count())
		require.NoError(t, from.Shutdown())
		require.NoError(t, to.Shutdown())
		require.NoError(t, to.Shutdown())
	})
}

func TestLargeWriteBlocksItsConnectionUntilHealed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, link)
		near, far := pair(t, n)
		n.Set(a, b, Link{MaxBytes: 3})
		time.AfterFunc(time.Minute, n.Heal)
		begin := time.Now()
		for _, text := range []string{"one", "large", "two"} {
			send(t, near, text)
		}
		require.Equal(t, "one", receive(t, far, 3))
		require.Zero(t, time.Since(begin))
		require.Equal(t, "largetwo", receive(t, far, 8))
		require.Equal(t, time.Minute, time.Since(begin))
	})
}

func TestConnectionsShareANarrowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, Link{BytesPerSecond: packetBytes})
		near, far := pair(t, n)
		otherNear, otherFar := pair(t, n)
		begin, text := time.Now(), strings.Repeat("abcde", packetBytes)
		send(t, near, text)
		send(t, otherNear, text[:packetBytes])
		go func() { _, _ = otherFar.Read(make([]byte, packetBytes)) }()
		require.Equal(t, text, receive(t, far, len(text)))
		require.Equal(t, 6*time.Second, time.Since(begin))
	})
}

func TestResponseToAClosedConnectionDiscardsItsBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, Link{BytesPerSecond: packetBytes})
		readBacklog := func(response string) ([]byte, error) {
			near, far := pair(t, n)
			send(t, near, strings.Repeat("abcde", packetBytes))
			require.NoError(t, near.Close())
			send(t, far, response)
			return io.ReadAll(far)
		}
		got, err := readBacklog("")
		require.NoError(t, err)
		require.Len(t, got, 5*packetBytes)

		got, err = readBacklog("ok")
		require.ErrorIs(t, err, syscall.ECONNRESET)
		require.Len(t, got, packetBytes, "one packet has left before the response arrives")
	})
}

func TestSmallWritesShareAPacket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := New(1, Link{BytesPerSecond: packetBytes, Uplink: true})
		near, far := pair(t, n)
		bulkNear, bulkFar := pair(t, n)
		begin, bulk := time.Now(), make([]byte, 20*packetBytes)
		send(t, bulkNear, string(bulk))
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { _, _ = io.ReadFull(bulkFar, bulk) })
		synctest.Wait()
		for range 10 {
			send(t, near, "a")
		}
		require.Equal(t, "aaaaaaaaaa", receive(t, far, 10))
		require.Less(t, time.Since(begin), 2*time.Second, "the writes should wait for only one packet of the other connection")
	})
}

func TestLostPacketsStallAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := pair(t, New(1, Link{Retransmit: 0.1}))
		begin, text := time.Now(), strings.Repeat("abcde", 100*packetBytes)
		send(t, near, text)
		require.Equal(t, text, receive(t, far, len(text)))
		require.InDelta(t, 60, float64(time.Since(begin)/minRetransmitTimeout), 30, "about one of ten packets must wait")
	})
}
