package matrix_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// droppedWrite selects the produce response to drop: the second successful one for each topic. Drivers wait for the
// result of their first record, so there is always a second write, and new records are queued while it is in flight.
const droppedWrite = 2

// lossyProxy forwards Kafka connections. Once for each topic, it closes a connection instead of forwarding a successful
// produce response, so the records are stored without the client knowing.
type lossyProxy struct {
	mu sync.Mutex
	// writes counts successful produce responses by topic.
	writes map[string]int
}

func newLossyProxy() *lossyProxy { return &lossyProxy{writes: make(map[string]int)} }

// listen returns an address whose connections are forwarded to target by the forward function until the test ends.
func listen(t *testing.T, target string, forward func(ctx context.Context, client net.Conn, target string)) string {
	t.Helper()
	listener, err := net.Listen("tcp", harness.FreeAddr(t))
	require.NoError(t, err)
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { forward(t.Context(), client, target) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		wg.Wait()
	})
	return listener.Addr().String()
}

func (p *lossyProxy) forward(ctx context.Context, client net.Conn, target string) {
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		_ = client.Close()
		return
	}
	closeBoth := func() { _, _ = client.Close(), server.Close() }
	defer context.AfterFunc(ctx, closeBoth)()
	var produceVersions sync.Map // the version of each pending Produce request, by correlation id
	var wg sync.WaitGroup
	wg.Go(func() {
		defer closeBoth()
		copyFrames(server, client, func(request []byte) bool {
			if key := kmsg.Key(binary.BigEndian.Uint16(request)); key == kmsg.Produce {
				produceVersions.Store(binary.BigEndian.Uint32(request[4:]), int16(binary.BigEndian.Uint16(request[2:])))
			}
			return true
		})
	})
	copyFrames(client, server, func(response []byte) bool {
		version, isProduce := produceVersions.LoadAndDelete(binary.BigEndian.Uint32(response))
		return !isProduce || !p.shouldDrop(version.(int16), response[4:])
	})
	closeBoth()
	wg.Wait()
}

// copyFrames copies size-prefixed frames until a connection fails or allow returns false for a frame's content.
func copyFrames(dst io.Writer, src io.Reader, allow func(content []byte) bool) {
	for {
		frame := make([]byte, 4)
		if _, err := io.ReadFull(src, frame); err != nil {
			return
		}
		frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame))...)
		if _, err := io.ReadFull(src, frame[4:]); err != nil || !allow(frame[4:]) {
			return
		}
		if _, err := dst.Write(frame); err != nil {
			return
		}
	}
}

// shouldDrop counts a produce response and reports whether the proxy should drop it. body is the response without its
// correlation id.
func (p *lossyProxy) shouldDrop(version int16, body []byte) bool {
	response := kmsg.ProduceResponse{Version: version}
	if response.IsFlexible() {
		body = body[1:] // skip the header's empty list of tagged fields
	}
	if response.ReadFrom(body) != nil || len(response.Topics) != 1 {
		return false
	}
	topic := response.Topics[0]
	if len(topic.Partitions) != 1 || topic.Partitions[0].ErrorCode != 0 {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writes[topic.Topic]++
	return p.writes[topic.Topic] == droppedWrite
}

// dropped reports whether a response for the topic was dropped.
func (p *lossyProxy) dropped(topic string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.writes[topic] >= droppedWrite
}
