package httpapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strconv"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// maxSmallBodyBytes limits the body of a route that takes none or needs no credentials. Such a body does not count
	// toward the in-flight limit, so that unauthenticated clients cannot use that limit up.
	maxSmallBodyBytes = 16 << 10
	// maxJSONBodyBytes limits a body that huma decodes.
	maxJSONBodyBytes = 1 << 20
	// jsonBodyWeight is how many times such a body counts toward the in-flight limit. Validation first decodes it into
	// maps and interfaces, which are much larger than the text.
	jsonBodyWeight = 32
	// firstChunkedBytes is the initial buffer size for a body of unknown length.
	firstChunkedBytes = 4 << 10
)

// byteOrderMark starts the UTF-8 files that some Windows tools write.
var byteOrderMark = []byte("\uFEFF")

// rawBody returns the body of a route with RawBody, without a byte order mark, and its Content-Type header.
func rawBody(ctx context.Context) (body []byte, contentType string) {
	x := exchangeOf(ctx)
	return x.body, x.r.Header.Get("Content-Type")
}

// bodyLimit returns the largest body that the route accepts, and how many times it counts toward the in-flight limit.
func (x *exchange) bodyLimit() (limit, weight int) {
	switch {
	case x.route.registry && x.route.hasBody:
		return maxRegistryBodyBytes, registryBodyWeight
	case x.route.RawBody != nil:
		return x.s.cfg.MaxRequestBytes, 1
	case x.route.hasBody && !auth.Methods[x.route.method()].AllowAnonymous:
		return maxJSONBodyBytes, jsonBodyWeight
	default:
		return maxSmallBodyBytes, 0
	}
}

// readBody reads the whole body. If the request declares a length that is too large, or for which there is no capacity,
// readBody fails without reading. A client that sent "Expect: 100-continue" then never sends the body. The caller must
// call releaseBody, even after an error.
func (x *exchange) readBody() error {
	if x.r.ContentLength == 0 {
		return nil
	}
	limit, weight := x.bodyLimit()
	if x.r.ContentLength > int64(limit) {
		return reason.TooLarge(reason.RequestTooLarge, "the request body", int(x.r.ContentLength), limit)
	}
	if encoding := x.r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		return withStatus(http.StatusUnsupportedMediaType, reason.Invalid("Content-Encoding", "got %.40q; send the body uncompressed", encoding))
	}
	// The weight applies only once the body has arrived. Otherwise, a few idle uploads could use up the limit.
	body, err := x.receive(limit, min(weight, 1))
	if err == nil && weight > 1 {
		err = x.countBody(len(body) * weight)
	}
	if err != nil {
		return err
	}
	x.body, x.bodyRead = bytes.TrimPrefix(body, byteOrderMark), true
	if rest := bytes.TrimSpace(x.body); !x.route.hasBody && !x.route.registry && len(rest) > 0 && string(rest) != "{}" {
		return reason.Invalid("body", "this route does not accept a body")
	}
	return nil
}

// receive reads the body into one buffer, and counts the buffer before it allocates it. The buffer has one spare byte,
// which reveals a chunked body that exceeds the limit.
func (x *exchange) receive(limit, weight int) ([]byte, error) {
	defer x.readDeadline.detach()
	size := int(x.r.ContentLength)
	if size < 0 {
		size = min(firstChunkedBytes, limit)
	}
	var body []byte
	for {
		if len(body) == cap(body) {
			if err := x.countBody(size * weight); err != nil {
				return nil, err
			}
			body = append(make([]byte, 0, size+1), body...)
			size = min(2*size, limit)
		}
		x.readDeadline.extend() // net/http clears the deadline at the end of the body
		n, err := x.r.Body.Read(body[len(body):cap(body)])
		switch body = body[:len(body)+n]; {
		case len(body) > limit:
			return nil, reason.New(reason.RequestTooLarge, "the request body exceeds the limit of %d bytes", limit).With("limit", strconv.Itoa(limit))
		case errors.Is(err, io.EOF):
			return body, nil
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil, withStatus(http.StatusRequestTimeout, reason.New(reason.DeadlineExceeded, "the request body arrived too slowly; nothing was written"))
		case err != nil:
			return nil, reason.Invalid("body", "%s", err)
		}
	}
}

// countBody counts n bytes toward the in-flight limit, in place of the bytes that it counted before.
func (x *exchange) countBody(n int) error {
	if n == 0 {
		return nil
	}
	x.releaseBody()
	if x.request = x.s.backend.Requests.Begin(n, func() { x.readDeadline.cutOff(0) }); x.request == nil {
		return grpcserver.ErrRequestLimit
	}
	return nil
}

func (x *exchange) releaseBody() {
	x.body = nil
	if x.request != nil {
		x.request.End()
	}
}
