package object

import (
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// chunksPerSecond divides a rate into small chunks. Uploads take turns with them, so no connection is idle for long.
	chunksPerSecond = 50
	// rateCredit is the time whose bytes a RateLimit saves up. It makes up for timers that fire late.
	rateCredit = 100 * time.Millisecond
)

// RateLimit limits the total rate at which uploads send their bodies, including retries. It applies where the bytes
// leave the process, because the clients also read a body for its checksums. It is safe for concurrent use.
type RateLimit struct {
	bytesPerSecond int64

	mu     sync.Mutex
	paidAt time.Time // when the bytes so far are paid for
}

// NewRateLimit returns a limit of bytesPerSecond, which must be positive.
func NewRateLimit(bytesPerSecond int64) *RateLimit { return &RateLimit{bytesPerSecond: bytesPerSecond} }

// Apply returns a context whose uploads are subject to the limit, and a function that returns how long they have
// waited.
func (l *RateLimit) Apply(ctx context.Context) (limited context.Context, waited func() time.Duration) {
	u := &limitedUpload{limit: l}
	limited = context.WithValue(ctx, limitedUploadKey{}, u)
	return limited, func() time.Duration { return rateLimitWait(limited) }
}

// charge returns how long to wait before n more bytes may be sent.
func (l *RateLimit) charge(n int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if oldest := time.Now().Add(-rateCredit); l.paidAt.Before(oldest) {
		l.paidAt = oldest
	}
	l.paidAt = l.paidAt.Add(time.Duration(float64(n) / float64(l.bytesPerSecond) * float64(time.Second)))
	return time.Until(l.paidAt)
}

type limitedUploadKey struct{}

type limitedUpload struct {
	limit  *RateLimit
	waited atomic.Int64 // a time.Duration
}

// rateLimitWait returns how long the uploads of ctx have waited for their RateLimit.
func rateLimitWait(ctx context.Context) time.Duration {
	if u, ok := ctx.Value(limitedUploadKey{}).(*limitedUpload); ok {
		return time.Duration(u.waited.Load())
	}
	return 0
}

// limitBody subjects a body to the RateLimit of ctx, if there is one.
func limitBody(ctx context.Context, body io.Reader) io.Reader {
	if u, ok := ctx.Value(limitedUploadKey{}).(*limitedUpload); ok {
		return &limitedBody{ctx, body, u}
	}
	return body
}

// limitRequest is like limitBody for the body of a request.
func limitRequest(req *http.Request) *http.Request {
	ctx := req.Context()
	if req.Body == nil || req.Body == http.NoBody || ctx.Value(limitedUploadKey{}) == nil {
		return req
	}
	limited := req.WithContext(ctx) // A transport must not modify the request.
	limited.GetBody = nil           // A second body would bypass the limit.
	limited.Body = struct {
		io.Reader
		io.Closer
	}{limitBody(ctx, req.Body), req.Body}
	return limited
}

type limitedBody struct {
	ctx    context.Context //nolint:containedctx // used until the request ends
	body   io.Reader
	upload *limitedUpload
}

// Read implements io.Reader.
func (b *limitedBody) Read(p []byte) (int, error) {
	limit := b.upload.limit
	n, err := b.body.Read(p[:min(int64(len(p)), max(limit.bytesPerSecond/chunksPerSecond, 1))])
	if wait := limit.charge(n); n > 0 && wait > 0 {
		b.upload.waited.Add(int64(wait))
		if err := pause.For(b.ctx, wait); err != nil {
			return 0, err
		}
	}
	return n, err
}
