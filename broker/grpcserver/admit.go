package grpcserver

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ErrRequestLimit means that a request was rejected because other requests have used up the in-flight limit.
var ErrRequestLimit = reason.Sentinel(reason.TooManyInflightBytes,
	"requests in flight on this node have reached the --max-inflight-bytes limit; nothing was written")

// reservation is the memory that a request holds for its encoded and its decoded form.
type reservation struct{ encoded, decoded int }

// admit checks a request's size and cost, counts both as in flight, and decodes the request if the codec has not. ctx
// must be the RPC's context. Unless mayReject is set, a full limit on encoded requests does not reject the request. The
// caller must call release, even after an error.
func (g *Guard) admit(ctx context.Context, req any, mayReject bool) (held reservation, err error) {
	m, ok := req.(proto.Message)
	if !ok {
		return held, nil
	}
	r := g.codec.received(m)
	if r.size > g.cfg.MaxRequestBytes {
		return held, reason.TooLarge(reason.RequestTooLarge, "the request", r.size, g.cfg.MaxRequestBytes)
	}
	// Admit comes first even for a request that is rejected, because it ends the count of the request's transfer.
	if g.Requests.Admit(ctx, r.size) {
		held.encoded = r.size
	} else if mayReject {
		return held, ErrRequestLimit
	}
	if err := decodecost.Check("the request", r.size, r.cost.total()); err != nil {
		return held, err
	}
	if n := r.cost.total(); n >= decodecost.MinCountedBytes {
		waitCtx, cancel := BeforeDeadline(ctx)
		defer cancel()
		if g.decoded.Acquire(waitCtx, n) != nil {
			return held, ErrRequestLimit
		}
		held.decoded = n
	}
	if r.deferred {
		if err := g.codec.decodeDeferred(r, m); err != nil {
			return held, reason.Invalid("request", "%s", err)
		}
	}
	return held, nil
}

// release frees the memory of a request. Its bytes must not be used afterward.
func (g *Guard) release(req any, held reservation) {
	g.codec.release(req)
	g.Requests.Release(held.encoded)
	g.decoded.Release(held.decoded)
}

// Admit applies the limits of Unary to one message of a produce stream. The message may be served only if err is nil.
// The caller must call release after it has responded, even if err is not nil.
func (g *Guard) Admit(ctx context.Context, req proto.Message) (release func(), err error) {
	g.serving.Add(1)
	held, err := g.admit(ctx, req, true)
	return func() {
		g.serving.Add(-1)
		g.release(req, held)
	}, err
}

// admittingStream admits the requests of any stream but a produce stream. The limit on requests in flight does not
// reject them, because such a stream keeps no request, and producers that reach the limit must not end the streams of
// consumers.
type admittingStream struct {
	grpc.ServerStream

	guard *Guard
}

// RecvMsg implements grpc.ServerStream.
func (s admittingStream) RecvMsg(m any) (err error) {
	var held reservation
	if err = s.ServerStream.RecvMsg(m); err == nil {
		held, err = s.guard.admit(s.Context(), m, false)
	}
	s.guard.release(m, held)
	return err
}
