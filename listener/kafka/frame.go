package kafka

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/internal/buffers"
)

// request is a request with a parsed header and an undecoded body. Calling release returns its memory to the limiter.
type request struct {
	key           kmsg.Key
	version       int16
	correlationID int32
	clientID      string
	body          []byte
	release       func()
	// releaseDecoded returns only the memory of the decoded request and its results. It may be nil.
	releaseDecoded func()
}

// badFrameError reports that a client violated the protocol or sent an unsupported request.
type badFrameError struct{ cause string }

// Error implements error.
func (e *badFrameError) Error() string { return e.cause }

func badFrame(format string, args ...any) error { return &badFrameError{fmt.Sprintf(format, args...)} }

// The first bytes of other protocols, as they appear in the size field of a Kafka request.
const (
	httpGET  = 0x47455420 // "GET "
	httpPOST = 0x504f5354 // "POST"
	httpPRI  = 0x50524920 // "PRI ", the start of the HTTP/2 preface
	tlsHello = 0x1603     // the first two bytes only
)

// readSize reads the length of the next request.
func (c *conn) readSize() (int, error) {
	var head [4]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return 0, err
	}
	size := int32(binary.BigEndian.Uint32(head[:]))
	switch {
	case size == httpGET || size == httpPOST || size == httpPRI:
		return 0, badFrame("the client sent HTTP to a Kafka listener")
	case size>>16 == tlsHello:
		return 0, badFrame("the client sent a TLS handshake to a plaintext listener; set security.protocol=PLAINTEXT")
	case size < 8 || size > maxProduceBytes:
		return 0, badFrame("invalid request size of %d bytes; must be between 8 and %d", size, maxProduceBytes)
	}
	return int(size), nil
}

// readRequest waits for memory to become available, and then reads the rest of the request.
func (c *conn) readRequest(ctx context.Context, size int) (*request, error) {
	release, err := c.reserveMemory(ctx, size)
	if err != nil {
		return nil, err
	}
	buf := buffers.Get(size)
	frame := *buf
	r := &request{release: func() {
		release()
		if keyOf(frame) == kmsg.Produce { // other handlers may retain parts of the buffer
			buffers.Put(buf)
		}
	}}
	if err := c.readRest(frame); err != nil {
		r.release()
		return nil, err
	}
	err = r.parse(frame)
	if err == nil && size > c.server.cfg.MaxRequestBytes+frameOverhead && recordBytes(r.body, r.version) < len(r.body)/2 {
		err = badFrame("produce request of %d bytes exceeds the size limit, and records make up less than half of it", size)
	}
	if err != nil {
		r.release()
		return nil, err
	}
	return r, nil
}

const (
	// frameOverhead is the allowance for everything in a frame except its records.
	frameOverhead = 64 << 10
	// maxProduceBytes limits the size of a produce request. It is Kafka's default limit, which producers rely on: they
	// put one batch per partition into a request, and would retry a rejected request forever.
	maxProduceBytes = 100 << 20
)

// reserveMemory waits until memory is available for a request, and returns a function that releases it.
//
// Only a produce request may exceed MaxRequestBytes. Such a request bypasses the limiter and waits only for other
// oversized requests. Otherwise it could deadlock: it may need the limiter's entire capacity, and the requests that
// hold part of that capacity may be waiting for later requests to arrive.
func (c *conn) reserveMemory(ctx context.Context, size int) (release func(), err error) {
	if size <= maxUnauthenticatedBytes && c.server.auth.MustAuthenticate(c.id.caller) {
		return func() {}, nil
	}
	limit := c.server.cfg.MaxRequestBytes + frameOverhead
	if size <= limit {
		memory := buffers.Size(size)
		return func() { c.server.requests.Release(memory) }, c.server.requests.Acquire(ctx, memory)
	}
	head, err := c.in.Peek(2)
	if err != nil {
		return nil, err
	}
	if keyOf(head) != kmsg.Produce {
		return nil, badFrame("request of %d bytes exceeds the limit of %d bytes (%d for Produce)", size, limit, maxProduceBytes)
	}
	select {
	case c.server.oversized <- struct{}{}:
		return func() { <-c.server.oversized }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// errShortHeader is returned for a request with an incomplete header.
var errShortHeader = &badFrameError{"the request header is truncated"}

// keyOf returns the API key in the first two bytes of a request.
func keyOf(frame []byte) kmsg.Key { return kmsg.Key(int16(binary.BigEndian.Uint16(frame))) }

// parse reads the request header: key, version, correlation id and client id. It skips the tagged fields of flexible
// versions.
func (r *request) parse(frame []byte) error {
	r.key, r.version = keyOf(frame), int16(binary.BigEndian.Uint16(frame[2:]))
	r.correlationID = int32(binary.BigEndian.Uint32(frame[4:]))
	rest := frame[8:]
	if len(rest) < 2 {
		return errShortHeader
	}
	n := int(int16(binary.BigEndian.Uint16(rest)))
	rest = rest[2:]
	if n > len(rest) {
		return errShortHeader
	}
	if n > 0 { // -1 is null
		r.clientID, rest = strings.ToValidUTF8(string(rest[:n]), "\uFFFD"), rest[n:] // stored client ids must be valid UTF-8
	}
	if kind := r.key.Request(); kind != nil {
		kind.SetVersion(r.version)
		if kind.IsFlexible() {
			var ok bool
			if rest, ok = skipTags(rest); !ok {
				return errShortHeader
			}
		}
	}
	r.body = rest
	return nil
}

// skipTags skips a set of tagged fields and returns the remaining bytes.
func skipTags(b []byte) (rest []byte, ok bool) {
	count, n := binary.Uvarint(b)
	if n <= 0 {
		return nil, false
	}
	for b = b[n:]; count > 0; count-- {
		_, n := binary.Uvarint(b)
		if n <= 0 {
			return nil, false
		}
		size, m := binary.Uvarint(b[n:])
		if m <= 0 || size > uint64(len(b)-n-m) {
			return nil, false
		}
		b = b[n+m+int(size):]
	}
	return b, true
}

// responseFrame encodes a response. It fails if a string is longer than the protocol allows, which can happen if an
// error message quotes the request.
func responseFrame(correlationID int32, res kmsg.Response) ([]byte, error) {
	buf := binary.BigEndian.AppendUint32(make([]byte, 4, initialFrameBytes), uint32(correlationID))
	if res.IsFlexible() && kmsg.Key(res.Key()) != kmsg.ApiVersions { // the ApiVersions header never has tags, because the client does not know the server's versions yet
		buf = append(buf, 0)
	}
	if buf = res.AppendTo(buf); buf == nil {
		return nil, badFrame("failed to encode the response to %s: a string exceeds the protocol's length limit", kmsg.NameForKey(res.Key()))
	}
	binary.BigEndian.PutUint32(buf, uint32(len(buf)-4))
	return buf, nil
}
