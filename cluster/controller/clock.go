package controller

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxClockDrift is how far the wall clock may deviate from the monotonic clock, or from another node's clock,
	// before retention stops trusting it.
	maxClockDrift = time.Minute
	// clockJumpPause is how long retention pauses after the wall clock jumps. A clock that runs ahead makes all records
	// look expired, and correcting it does not bring deleted records back.
	clockJumpPause = time.Hour
)

// clockWatch detects jumps of the wall clock. It is not safe for concurrent use.
type clockWatch struct {
	offset   time.Duration // wall clock minus monotonic clock
	lastJump time.Duration // monotonic time of the last jump, or 0
}

// trusted records any jump of the wall clock, and reports whether the clock has been free of jumps for clockJumpPause.
// The arguments are the time since startup according to the wall clock and the monotonic clock.
func (w *clockWatch) trusted(wall, monotonic time.Duration) bool {
	if offset := wall - monotonic; (offset - w.offset).Abs() > maxClockDrift {
		w.offset, w.lastJump = offset, monotonic
	}
	return w.lastJump == 0 || monotonic-w.lastJump > clockJumpPause
}

// clockJumped reports whether the wall clock has jumped within clockJumpPause, and how far it has moved since startup.
func (c *Controller) clockJumped(now time.Time) (offset time.Duration, jumped bool) {
	c.clockMu.Lock()
	defer c.clockMu.Unlock()
	jumped = !c.clock.trusted(now.Round(0).Sub(c.startedAt.Round(0)), now.Sub(c.startedAt))
	return c.clock.offset, jumped
}

// CheckClock returns an error if this node's clock must not decide about the deletion of records. It works on every node,
// and sends a request to each of the others.
func (c *Controller) CheckClock(ctx context.Context) error {
	if offset, jumped := c.clockJumped(time.Now()); jumped {
		return fmt.Errorf("this node's clock jumped within the last hour, and has moved by %s", offset)
	}
	if c.clockDiffersFromMajority(ctx) {
		return errors.New("this node's clock differs from the clocks of most other nodes")
	}
	return nil
}

// clockDiffersFromMajority reports whether most of the responding nodes disagree with this node's clock. Unlike
// clockWatch, it detects a clock that has been wrong since startup.
func (c *Controller) clockDiffersFromMajority(ctx context.Context) bool {
	var agreeing, disagreeing atomic.Int32
	var wg sync.WaitGroup
	for _, n := range c.cfg.Metadata.View().Nodes() {
		if n.ID == c.cfg.NodeID {
			continue
		}
		wg.Go(func() {
			r := c.observer.status(ctx, Metadata, n.ID)
			switch {
			case r == nil || r.TimeMs == 0: // The node did not respond, or runs an older version.
			case time.Since(time.UnixMilli(r.TimeMs)).Abs() > maxClockDrift:
				disagreeing.Add(1)
			default:
				agreeing.Add(1)
			}
		})
	}
	wg.Wait()
	return disagreeing.Load() > agreeing.Load()
}
