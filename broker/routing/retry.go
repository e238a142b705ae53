package routing

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// DefaultDeadline applies to RPCs that have no deadline, and to each request of a stream.
	DefaultDeadline = 30 * time.Second
	// StallTime is how long a request must have waited for a log or the object store before its cancellation is blamed on
	// them.
	StallTime = 2 * time.Second

	minRetryDelay = 10 * time.Millisecond
	maxRetryDelay = 100 * time.Millisecond
	// leaderPollInterval is how often a waiting request checks whether the local replica knows a new leader.
	leaderPollInterval = 5 * time.Millisecond
)

// Decision says what to do after a failed attempt.
type Decision int

const (
	// Fail means that nothing was written, and that a retry would fail in the same way.
	Fail Decision = iota
	// Retry means that nothing was written, or that the request is idempotent.
	Retry
	// Unknown means that the write may have happened, and that a retry could duplicate it.
	Unknown
)

// Decide determines whether a failed attempt may be retried. No other code makes this decision. idempotent is true for
// reads and for writes that carry a producer id.
func Decide(why reason.Reason, idempotent bool) Decision {
	switch why {
	case reason.NoLeader, reason.NotLeader, reason.ReplicaNotReady, reason.ShuttingDown, reason.ShardNotFound:
		return Retry
	case reason.DeadlineExceeded, reason.Canceled:
		// The attempt timed out before anything was submitted. If the caller's own deadline has passed, its context
		// stops the retries.
		return Retry
	default:
	}
	if IsDefiniteFailure(why) {
		return Fail
	}
	if idempotent {
		return Retry
	}
	return Unknown
}

// IsDefiniteFailure reports whether a reason proves that nothing was written.
func IsDefiniteFailure(why reason.Reason) bool {
	switch why {
	case reason.OutcomeUnknown, reason.Internal, reason.None:
		return false
	default:
		return true
	}
}

// OutcomeUnknown returns the error of a write that may or may not have happened.
func OutcomeUnknown(cause error) *reason.Error {
	e := reason.New(reason.OutcomeUnknown, "the write may or may not have happened")
	if cause != nil {
		e.Message += ": " + cause.Error()
	}
	e.Cause = cause
	return e
}

// NoLeader returns the error for a shard whose leader this node cannot reach.
func NoLeader(shard uint32, cause error) *reason.Error {
	e := reason.New(reason.NoLeader, "shard %d has no leader that this node can reach", shard).
		With("shard", strconv.FormatUint(uint64(shard), 10))
	e.Cause = cause
	return e
}

// Call describes a request to OnLeader.
type Call struct {
	Shard uint32
	// Locate makes the request follow a partition or a slot that moves to another shard. If it is nil, a MOVED error ends
	// the call.
	Locate Locator
	// Idempotent means that the request is safe to retry.
	Idempotent bool
	// Read means that the request writes nothing, so its outcome is never unknown.
	Read bool
	// MaybeWritten means that an earlier attempt by the caller may have been applied.
	MaybeWritten bool
	// AttemptTimeout limits each attempt. If it is 0, only the caller's deadline applies.
	AttemptTimeout time.Duration
}

// OnLeader calls attempt with the shard's leader, and retries until attempt succeeds or fails permanently, or until ctx
// is done. The error is a *reason.Error. Its reason is OUTCOME_UNKNOWN if a write may have happened and cannot be
// retried, and NO_LEADER if a read reached no leader.
func (r *Router) OnLeader(ctx context.Context, call Call, attempt func(context.Context, Target) error) error {
	err := r.onLeader(ctx, call, attempt)
	if err != nil && call.Read && (err.Reason == reason.OutcomeUnknown || err.Reason == reason.DeadlineExceeded) {
		e := NoLeader(call.Shard, err)
		e.Outage = err.Outage
		return e
	}
	if err != nil {
		return err
	}
	return nil
}

// TryLeader calls attempt with the shard's presumed leader, and once more if that replica names another. It is for callers
// that have other shards to turn to, and returns the error of the attempt as it is. timeout includes the search for the leader.
func (r *Router) TryLeader(ctx context.Context, shard uint32, timeout time.Duration, attempt func(context.Context, Target) error) error {
	attemptCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for hint, retried := "", false; ; retried = true {
		err := r.attempt(attemptCtx, Call{Shard: shard}, hint, false, attempt)
		if err == nil || ctx.Err() != nil { // A canceled request says nothing about the leader.
			return err
		}
		if hint = r.leaders.recordFailure(shard, reason.Of(err)); hint == "" || retried {
			return err
		}
	}
}

func (r *Router) onLeader(ctx context.Context, call Call, attempt func(context.Context, Target) error) *reason.Error {
	maybeWritten := call.MaybeWritten // an earlier attempt may have been applied
	hint, outage := "", false
	backoff := pause.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for {
		if number := r.locate(call); number != call.Shard {
			call.Shard, hint = number, ""
			backoff.Reset()
		}
		known := r.knownLeader(call.Shard)
		err := r.attempt(ctx, call, hint, maybeWritten, attempt)
		if err == nil {
			return nil
		}
		lastErr := reason.Of(err)
		// An attempt that the caller interrupted may have been a long poll at a healthy leader, unless it reached none.
		outage = !hasEnded(ctx) || outage && lastErr.Reason == reason.NoLeader
		hint = r.leaders.recordFailure(call.Shard, lastErr)
		decision := Decide(lastErr.Reason, call.Idempotent)
		if lastErr.Reason == reason.Moved && call.Locate != nil {
			decision = Retry
		}
		switch decision {
		case Unknown:
			return OutcomeUnknown(lastErr)
		case Fail:
			if maybeWritten {
				return OutcomeUnknown(lastErr)
			}
			return lastErr
		case Retry:
			maybeWritten = maybeWritten || !call.Read && !IsDefiniteFailure(lastErr.Reason)
		}
		if r.locate(call) != call.Shard {
			continue
		}
		delay := backoff.Next()
		if hint != "" && delay == minRetryDelay {
			continue // follow the first hint without a delay
		}
		if r.awaitLeader(ctx, call, known, delay/2+rand.N(delay)) != nil {
			if outage {
				return reason.Outage(finalError(call.Shard, false, maybeWritten, lastErr))
			}
			return finalError(call.Shard, errors.Is(ctx.Err(), context.Canceled), maybeWritten, lastErr)
		}
	}
}

func (r *Router) attempt(ctx context.Context, call Call, hint string, maybeWritten bool, attempt func(context.Context, Target) error) error {
	t, err := r.findLeader(ctx, call.Shard, hint)
	if err != nil {
		return err
	}
	t.MaybeWritten = maybeWritten
	if call.AttemptTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, call.AttemptTimeout)
		defer cancel()
	}
	if t.local != nil { // A deposed replica fails its own requests.
		return attempt(ctx, t)
	}
	ctx, stop := r.untilReplaced(ctx, call, t.NodeID)
	defer stop()
	return attempt(ctx, t)
}

// knownLeader returns the replica id of a shard's leader according to the local replica, or "".
func (r *Router) knownLeader(shard uint32) string {
	local, ok := r.cfg.Replicas.Local(shard)
	if !ok {
		return ""
	}
	id, _ := local.Leader()
	return id
}

// awaitLeader waits for d, or until the local replica learns of a leader other than known, or the call belongs to another
// shard, so that a request resumes as soon as possible. It returns ctx's error if ctx is done first.
func (r *Router) awaitLeader(ctx context.Context, call Call, known string, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	tick := time.NewTicker(leaderPollInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if id := r.knownLeader(call.Shard); id != "" && id != known || r.locate(call) != call.Shard {
				return nil
			}
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// hasEnded reports whether ctx is done, or is about to be because its deadline has passed.
func hasEnded(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}

// finalError returns the error for a request whose context ended between attempts. canceled means that the caller's
// cancellation is the only cause of the failure.
func finalError(shard uint32, canceled, maybeWritten bool, lastErr *reason.Error) *reason.Error {
	if maybeWritten {
		return OutcomeUnknown(lastErr)
	}
	if canceled {
		return &reason.Error{Reason: reason.Canceled, Message: "the caller canceled the request", Cause: lastErr}
	}
	switch lastErr.Reason {
	case reason.NotLeader, reason.ReplicaNotReady, reason.DeadlineExceeded, reason.Canceled, reason.ShardNotFound, reason.Moved:
		return NoLeader(shard, lastErr)
	default:
		return lastErr
	}
}
