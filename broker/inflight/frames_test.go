package inflight

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

const framePing = 0x6

func frame(kind, flags byte, stream uint32, payload string) string {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(payload))<<8|uint32(kind))
	b = binary.BigEndian.AppendUint32(append(b, flags), stream)
	return string(b) + payload
}

func windowUpdate(stream, bytes uint32) string {
	return frame(frameWindowUpdate, 0, stream, string(binary.BigEndian.AppendUint32(nil, bytes)))
}

// messageOf returns the start of a gRPC message of n bytes: its prefix, followed by the first sent bytes of its
// payload.
func messageOf(n, sent int) string {
	return "\x00" + string(binary.BigEndian.AppendUint32(nil, uint32(n))) + string(bytes.Repeat([]byte{0xff}, sent))
}

// chunked runs check with s split into pieces, once for each interesting piece size.
func chunked(t *testing.T, s string, check func(t *testing.T, pieces [][]byte)) {
	t.Helper()
	for _, size := range []int{1, 2, 3, 5, 7, 8, 9, 10, 13, 14, 20, 33, len(s)} {
		var pieces [][]byte
		for b := []byte(s); len(b) > 0; {
			n := min(size, len(b))
			pieces, b = append(pieces, b[:n]), b[n:]
		}
		t.Run(fmt.Sprintf("pieces of %d bytes", size), func(t *testing.T) { check(t, pieces) })
	}
}

// The parser reports the length of each message that extends beyond its first frame.
func TestFramesReportMultiFrameMessages(t *testing.T) {
	sent := "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" +
		frame(0x4, 0, 0, "") + frame(frameHeaders, 4, 1, "headers") + frame(frameHeaders, 4, 3, "headers") +
		frame(frameData, 0, 1, messageOf(10, 10)) + // fits into one frame
		frame(frameData, 0, 1, messageOf(0, 0)+messageOf(30, 5)) + // 30 bytes, in three frames
		frame(framePing, 0, 0, "12345678") +
		frame(frameData, 0, 3, messageOf(40, 0)[:2]) + // the frame ends inside the length
		frame(frameData, 0, 1, string(make([]byte, 20))) +
		frame(frameData, 0, 3, messageOf(40, 1)[2:]) +
		frame(frameData, 0, 1, string(make([]byte, 5))+messageOf(50, 1)) + // followed by another message
		frame(frameData, flagPadded, 3, "\x03"+string(make([]byte, 39))+"pad") +
		frame(frameRSTStream, 0, 1, "code") +
		frame(frameData, flagPadded, 3, "\x00") +
		frame(frameData, 0, 3, messageOf(60, 2)) +
		frame(frameData, flagEndStream, 3, "") +
		frame(frameHeaders, flagEndStream, 7, "headers") +
		frame(frameHeaders, 4, 9, "headers") + frame(frameData, flagEndStream, 9, messageOf(3, 3))
	chunked(t, sent, func(t *testing.T, pieces [][]byte) {
		t.Helper()
		l := NewLimiter(1000)
		var reported []string
		f := newFrameParser(func(stream uint32, bytes int64) *Transfer {
			reported = append(reported, fmt.Sprintf("%d: %d", stream, bytes))
			require.True(t, l.acquireOrCheckStalled(bytes))
			return l.register(&Transfer{bytes: bytes}).markCounted()
		})
		for _, p := range pieces {
			f.read(p)
		}
		require.Equal(t, []string{"1: 30", "3: 40", "1: 50", "3: 60"}, reported)
		require.Empty(t, f.open)
		require.EqualValues(t, 70, l.Bytes(), "two messages arrived and await admission; the other two were abandoned")
		require.True(t, l.Admit(t.Context(), 30))
		require.True(t, l.Admit(t.Context(), 40))
		require.EqualValues(t, 70, l.Bytes())
		l.Release(30)
		l.Release(40)
		require.Zero(t, l.Bytes())
	})
}

// The client keeps sending until the server's reset reaches it, so the reset can fall at any byte of a request.
func TestResetByServerLeavesNothingCounted(t *testing.T) {
	data := []byte(frame(frameData, 0, 1, messageOf(500, 5)) + frame(frameHeaders, 4, 1, "again") + frame(frameData, 0, 1, messageOf(300, 5)))
	for at := range len(data) + 1 {
		l := NewLimiter(1000)
		f := newFrameParser(func(_ uint32, bytes int64) *Transfer { return l.Begin(int(bytes), nil) })
		f.read(append(make([]byte, prefaceBytes), frame(frameHeaders, 4, 1, "headers")...))
		f.read(data[:at])
		require.Equal(t, at >= frameHeaderBytes+messagePrefixBytes, l.Bytes() == 500)
		f.forget(1)
		require.Zero(t, l.Bytes(), "reset at byte %d of a stalled client", at)
		f.read(data[at:])
		require.Zero(t, l.Bytes(), "reset at byte %d", at)
		require.Empty(t, f.open)
	}
}

// A held stream gets no window updates, all other frames pass unchanged, and a released update never splits a frame.
func TestWindowsWithholdUpdatesOfHeldStreams(t *testing.T) {
	headers, data := frame(frameHeaders, 4, 3, "h"), frame(frameData, 0, 5, "some data")
	reset := frame(frameRSTStream, 0, 7, "code")
	sent := headers + windowUpdate(1, 100) + windowUpdate(3, 7) + windowUpdate(0, 9) + data + windowUpdate(1, 23) + reset + data
	chunked(t, sent, func(t *testing.T, pieces [][]byte) {
		t.Helper()
		var got bytes.Buffer
		resets := map[uint32]bool{}
		w := newWindowUpdateFilter(&got, func(stream uint32) { resets[stream] = true })
		w.hold(1)
		w.hold(1)
		for _, p := range pieces {
			n, err := w.write(p)
			require.NoError(t, err)
			require.Len(t, p, n)
		}
		require.Equal(t, headers+windowUpdate(3, 7)+windowUpdate(0, 9)+data+reset+data, got.String())
		require.Equal(t, map[uint32]bool{7: true}, resets)
		got.Reset()
		w.release(1)
		require.Empty(t, got.String(), "the stream is held twice")
		w.release(1)
		require.Equal(t, windowUpdate(1, 123), got.String())
	})
}

func TestWindowsReleaseMidFrame(t *testing.T) {
	data := frame(frameData, 0, 5, "some data")
	for cut := 1; cut < len(data); cut++ {
		var got bytes.Buffer
		w := newWindowUpdateFilter(&got, nil)
		w.hold(1)
		_, err := w.write([]byte(windowUpdate(1, 5) + data[:cut]))
		require.NoError(t, err)
		w.release(1)
		_, err = w.write([]byte(data[cut:] + data))
		require.NoError(t, err)
		require.Contains(t, []string{data + windowUpdate(1, 5) + data, windowUpdate(1, 5) + data + data}, got.String())
	}
}
