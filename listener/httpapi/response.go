package httpapi

import (
	"bytes"
	"compress/gzip"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"io"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// A client must read each writeChunkBytes of a response within progressTimeout.
	writeChunkBytes = 64 << 10
	// minCountedBytes is the size from which a response counts toward the in-flight limit until it is written.
	minCountedBytes = 32 << 10
	// Only responses within this range of sizes are compressed. Smaller ones gain little, and larger ones are bulk reads,
	// which compression would slow down. For the same reason, the response to a write is never compressed.
	minGzipBytes, maxGzipBytes = 4 << 10, 1 << 20
)

// jsonAppender is implemented by a response that encodes itself, because reflection would be too slow for it.
type jsonAppender interface {
	// appendJSON appends the value's JSON form, without a newline.
	appendJSON(b []byte) []byte
}

// encodeOptions replace invalid UTF-8, which can occur in the names that Kafka clients choose.
var encodeOptions = json.JoinOptions(json.Deterministic(true), jsontext.AllowInvalidUTF8(true))

// encodeJSON returns the JSON form of v on one line.
func encodeJSON(v any) ([]byte, error) {
	if a, ok := v.(jsonAppender); ok {
		return a.appendJSON(nil), nil
	}
	text, err := json.Marshal(v, encodeOptions)
	if err != nil {
		return nil, fmt.Errorf("encode the response: %w", err)
	}
	return text, nil
}

// writeResult writes the response of a successful request.
func (x *exchange) writeResult(v any) error {
	if x.route.Status == http.StatusNoContent {
		x.writeHeader(http.StatusNoContent)
		return nil
	}
	text, err := encodeJSON(v)
	if err != nil {
		return err
	}
	release, err := x.countResponse(len(text))
	if err != nil {
		return err
	}
	defer release()
	x.writeJSON(x.route.Status, append(text, '\n'))
	return nil
}

// countResponse replaces the handler's reservation with the actual size of a response, until release is called. If the
// client does not read while other requests wait for memory, the write fails.
//
// The response to a request that changes something is never rejected, because an error would wrongly tell the client
// that nothing has changed. It takes the place of the request in the limit for requests.
func (x *exchange) countResponse(size int) (release func(), err error) {
	if x.response == nil {
		return func() {}, nil
	}
	x.releaseBody()
	if size < minCountedBytes {
		x.response.End()
		return func() {}, nil
	}
	onStall := func() { x.writeDeadline.cutOff(0) }
	if x.r.Method != http.MethodGet {
		return x.s.backend.Requests.Track(size, onStall).End, nil
	}
	x.response.OnStall = onStall
	t, err := x.response.Send(size)
	if err != nil {
		return nil, err
	}
	return t.End, nil
}

// writeError writes the response of a failed request. If a stream has started, it writes an error event instead.
func (x *exchange) writeError(err error) {
	text, _ := encodeJSON(errorBody(err)) // strings can always be encoded
	if x.status != 0 {
		if x.events != nil {
			_ = x.events.write("error", text) // the stream ends either way
		}
		return
	}
	status, h := statusOf(err), x.w.Header()
	if x.route.registry {
		status, text = encodeRegistryError(err)
	}
	if delay, ok := grpcserver.RetryDelay(reason.Of(err).Reason); ok {
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(delay.Seconds()))))
	}
	if status == http.StatusUnauthorized {
		h.Set("WWW-Authenticate", "Bearer")
	}
	x.writeJSON(status, append(text, '\n'))
}

func (x *exchange) writeHeader(status int) {
	x.status = status
	if x.r.ContentLength != 0 && !x.bodyRead { // net/http would otherwise wait for the body before it responds
		x.w.Header().Set("Connection", "close")
	}
	x.writeDeadline.extend()
	x.w.WriteHeader(status)
}

var gzipWriters = sync.Pool{New: func() any {
	w, _ := gzip.NewWriterLevel(io.Discard, gzip.BestSpeed) // the level is valid
	return w
}}

// writeJSON writes a complete response. It ignores write errors, which mean that the client is gone.
func (x *exchange) writeJSON(status int, text []byte) {
	h := x.w.Header()
	h.Set("Content-Type", x.mediaType())
	if len(text) >= minGzipBytes && len(text) <= maxGzipBytes && x.r.Method == http.MethodGet && acceptsGzip(x.r) {
		h.Set("Content-Encoding", "gzip")
		text = compress(text)
	}
	h.Set("Content-Length", strconv.Itoa(len(text)))
	x.writeHeader(status)
	_ = x.write(text)
}

// compress returns text in the gzip format. It does not write to the client, because a slow client would then hold the
// compressor's megabyte of state.
func compress(text []byte) []byte {
	var out bytes.Buffer
	w := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(w)
	w.Reset(&out)
	_, _ = w.Write(text) // a bytes.Buffer does not fail
	_ = w.Close()
	return out.Bytes()
}

// acceptsGzip reports whether a request lists gzip without a weight, as browsers and HTTP libraries do.
func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(coding) == "gzip" {
			return true
		}
	}
	return false
}

// write writes to the client, and fails if the client stops reading.
func (x *exchange) write(b []byte) error {
	for chunk := range slices.Chunk(b, writeChunkBytes) {
		x.writeDeadline.extend()
		if _, err := x.w.Write(chunk); err != nil {
			return err
		}
	}
	return nil
}
