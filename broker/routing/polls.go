package routing

import (
	"context"
	"errors"
	"time"

	"github.com/streamhouse/streamhouse/shard"
)

// A long poll ends early by a fifth of the time until its deadline, and by at most maxPollMargin. The margin exceeds
// the one that the leader takes from a forwarded request, and leaves time to confirm that there are no records.
const (
	maxPollMargin     = 500 * time.Millisecond
	pollMarginDivisor = 5
)

// FitWait shortens the wait of a long poll so that it ends before ctx's deadline. A poll that ran into its deadline
// could not be told from one whose leader is unresponsive.
func FitWait(ctx context.Context, wait time.Duration) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return wait
	}
	left := max(time.Until(deadline), 0)
	return min(wait, left-min(maxPollMargin, left/pollMarginDivisor))
}

// Polls lets a server end all of its long polls before it shuts down. It is safe for concurrent use.
type Polls struct {
	ended context.Context //nolint:containedctx // the lifetime of all polls
	end   context.CancelFunc
}

// NewPolls returns a Polls on which End has not been called.
func NewPolls() *Polls {
	p := &Polls{}
	p.ended, p.end = context.WithCancel(context.Background())
	return p
}

// End ends all current and future polls.
func (p *Polls) End() { p.end() }

// Ended reports whether End was called.
func (p *Polls) Ended() bool { return p.ended.Err() != nil }

// WithTimeout is like context.WithTimeout, but End also cancels the context.
func (p *Polls) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, d)
	stop := context.AfterFunc(p.ended, cancel)
	return ctx, func() { stop(); cancel() }
}

// WithCancel is like context.WithCancel, but End also cancels the context.
func (p *Polls) WithCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(p.ended, cancel)
	return ctx, func() { stop(); cancel() }
}

// Await waits until a partition's end for the given isolation is after offset. It returns false and no error if d
// elapses or the polls end first.
func (p *Polls) Await(ctx context.Context, r Replica, partitionID uint64, isolation Isolation, offset int64, d time.Duration) (reached bool, err error) {
	waitCtx, cancel := p.WithTimeout(ctx, d)
	defer cancel()
	err = r.WaitBounds(waitCtx, partitionID, func(b shard.Bounds) bool { return isolation.End(b) > offset })
	if err != nil && waitCtx.Err() != nil && ctx.Err() == nil && !errors.Is(err, shard.ErrClosed) {
		return false, nil
	}
	return err == nil, err
}
