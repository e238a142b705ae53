package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// retryDelay returns the backoff that the node requested with err, or 0 if it requested none.
func retryDelay(err error) time.Duration {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.RetryDelay
	}
	return 0
}

// retryPolicy says whether a request may be retried when its outcome is unknown.
type retryPolicy int

const (
	// nonIdempotent allows a retry only if the request certainly had no effect.
	nonIdempotent retryPolicy = iota
	// idempotent allows a retry even if the request may have taken effect.
	idempotent
	// patient is like idempotent, for a request that a healthy node may need all the remaining time for.
	patient
)

// retryable reports whether a request that failed with err may be retried, on the same node or another.
func retryable(err error, policy retryPolicy) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return false
	}
	if e.NotSent {
		return e.Code == codes.Unavailable || e.Code == codes.DeadlineExceeded
	}
	switch e.Code {
	case codes.Unavailable:
		return policy != nonIdempotent || hadNoEffect(e.Reason)
	case codes.ResourceExhausted:
		return e.Reason == ErrLogFull || e.Reason == ErrDiskFull || e.Reason == reasonInflight
	case codes.DeadlineExceeded, codes.Canceled:
		return policy != nonIdempotent // the caller checks whether its own context is done
	default:
		return false
	}
}

// hadNoEffect reports whether the reason of an UNAVAILABLE response means that the request changed nothing.
func hadNoEffect(r Reason) bool {
	return r == ErrNoLeader || r == reasonNotLeader || r == reasonShuttingDown || r == ErrTopicPromoting || r == ErrGroupMirrored
}

// isDenied reports whether err is an authentication or authorization failure.
func isDenied(err error) bool {
	return errors.Is(err, ErrUnauthenticated) || errors.Is(err, ErrPermissionDenied)
}

// notWritten reports whether a write that failed with err certainly had no effect.
func notWritten(err error) bool {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		return false
	}
	switch e.Code {
	case codes.Unavailable:
		return e.NotSent || hadNoEffect(e.Reason)
	case codes.DeadlineExceeded:
		return e.Reason != "" // a node attaches a reason only if it wrote nothing
	case codes.Internal, codes.Canceled, codes.Unknown:
		return false
	default:
		return true
	}
}

const (
	firstBackoff = 50 * time.Millisecond
	maxBackoff   = time.Second
	// The timeout of an attempt is half of the remaining time, clamped to this range. This leaves time to try another
	// node if the first is unresponsive.
	maxAttemptTimeout = 10 * time.Second
	minAttemptTimeout = 500 * time.Millisecond
)

// attemptTimeout returns the timeout for the next attempt, given the time left until the deadline. A request that is
// patient or not idempotent gets all the remaining time.
func attemptTimeout(left time.Duration, policy retryPolicy) time.Duration {
	if policy != idempotent {
		return left
	}
	return min(maxAttemptTimeout, max(left/2, minAttemptTimeout))
}

// backoffAfter returns the jittered exponential backoff for retry number n, starting at 0.
func backoffAfter(n int) time.Duration {
	d := min(firstBackoff<<min(n, 10), maxBackoff)
	return d/2 + rand.N(d/2+1)
}

// contextError is like ctx.Err, but reports a deadline as soon as it has passed. gRPC compares the deadline with the
// clock, so a request can time out before the context's timer fires.
func contextError(ctx context.Context) error {
	if deadline, ok := ctx.Deadline(); ok && ctx.Err() == nil && !time.Now().Before(deadline) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}

// moreTelling returns the error to report for two failed attempts. earlier may be nil. An attempt that reached the
// cluster takes precedence, because it may have had an effect. Otherwise the later error does if it has a Reason.
func moreTelling(earlier, later error) error {
	switch {
	case earlier == nil, notSent(earlier) && !notSent(later):
		return later
	case notSent(earlier) == notSent(later) && reasonOf(later) != "":
		return later
	default:
		return earlier
	}
}

func notSent(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.NotSent
}

// call runs fn against one node, and retries on the next node after each retryable error. If ctx is canceled, it
// returns the context's error. If the deadline expires or all nodes are unreachable, it returns the error that
// moreTelling selects.
func call[T any](ctx context.Context, c *Client, policy retryPolicy, fn func(context.Context, *conn) (T, error)) (T, error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		var cancel context.CancelFunc
		deadline = time.Now().Add(c.cfg.RequestTimeout)
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	var zero T
	var bestErr error
	for try, unreachable := 0, 0; ; try++ {
		node, err := c.anyNode()
		if err != nil {
			return zero, err
		}
		attemptCtx, cancel := context.WithTimeout(ctx, attemptTimeout(time.Until(deadline), policy))
		out, err := fn(attemptCtx, node)
		cancel()
		if err == nil {
			c.recordSuccess()
			// A node that is sick, cut off or decommissioned keeps responding, so no failure makes the client leave it.
			res, ok := any(out).(interface{ GetOutdated() bool })
			if ok {
				c.outdated.Store(res.GetOutdated())
			}
			if ok && res.GetOutdated() || node.unfit.Load() {
				c.rotateFrom(node)
			}
			return out, nil
		}
		unreachable++
		if !node.isUnreachable(err) {
			unreachable = 0
		}
		bestErr = moreTelling(bestErr, err)
		if errors.Is(ctx.Err(), context.Canceled) {
			return zero, ctx.Err()
		}
		expired := contextError(ctx) != nil
		if !retryable(err, policy) && !expired {
			return zero, err
		}
		c.recordFailure(node, err) // even after the deadline, so that the next call starts with another node
		nodes := c.nodeCount()
		if expired || unreachable >= nodes {
			return zero, bestErr
		}
		delay := time.Duration(0)
		if (try+1)%nodes == 0 {
			delay = backoffAfter((try + 1) / nodes)
		}
		if pause.For(ctx, max(delay, retryDelay(err))) != nil {
			return zero, bestErr
		}
	}
}

// request sends one unary RPC, and retries it as described for call.
func request[Req, Res any](
	ctx context.Context, c *Client, policy retryPolicy, method func(api, context.Context, *Req, ...grpc.CallOption) (*Res, error), req *Req,
) (*Res, error) {
	return call(ctx, c, policy, func(ctx context.Context, n *conn) (*Res, error) { return method(n.api(), ctx, req) })
}
