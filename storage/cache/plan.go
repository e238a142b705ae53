package cache

import (
	"context"
	"time"
)

const (
	// maxGapBlocks is the largest gap between wanted blocks that a request spans. Downloading the gap takes far less
	// time than another request.
	maxGapBlocks = 2
	// maxRunRequests limits how far planLocked looks in each direction, as a number of requests.
	maxRunRequests = 8
)

// fetchLocked starts requests for those of some consecutive, pinned blocks that are missing. The requests include the
// claimed blocks nearby if there is room for them. fetchLocked returns false, and starts nothing, if there is no memory
// for the pinned blocks.
func (c *Cache) fetchLocked(ctx context.Context, blocks []*block) bool {
	var required int64
	for _, b := range blocks {
		if b.missing() {
			required += c.cfg.BlockBytes
		}
	}
	if required == 0 {
		return true
	}
	if !c.canReserveLocked(required) {
		return false
	}
	now := time.Now()
	for i, b := range blocks {
		if !b.missing() {
			continue
		}
		first, n := c.planLocked(b.key, now)
		if c.neededBytesLocked()+n*c.cfg.BlockBytes+required > c.urgentBytes() {
			first, n = b.key.number, 1
			for rest := blocks[i:]; n < int64(len(rest)) && rest[n].missing(); {
				n++
			}
		}
		c.startLocked(ctx, b.key.object, first, n)
	}
	return true
}

// planLocked returns the blocks of the request that should fetch a missing block.
//
// The block belongs to a run of missing blocks that some reader wants. planLocked divides the run into equal parts of
// about RequestBytes, and returns the part that contains the block. What remains on either side is again a whole number
// of parts. The requests are therefore large in whichever order the readers of an object arrive.
func (c *Cache) planLocked(key blockKey, now time.Time) (first, n int64) {
	first = c.endOfRunLocked(key, -1, now)
	length := c.endOfRunLocked(key, +1, now) - first + 1
	target := c.cfg.RequestBytes / c.cfg.BlockBytes
	parts := max((length+target/2)/target, 1)
	n = (length + parts - 1) / parts
	skipped := (key.number - first) / n * n
	return first + skipped, min(n, length-skipped)
}

// endOfRunLocked returns the number of the last wanted block in one direction from key.
func (c *Cache) endOfRunLocked(key blockKey, step int64, now time.Time) int64 {
	end := key.number
	for range maxRunRequests * c.cfg.RequestBytes / c.cfg.BlockBytes {
		key.number += step
		switch b := c.blocks[key]; {
		case b == nil && (key.number-end)*step <= maxGapBlocks:
		case b == nil, !b.missing(), b.pins == 0 && now.Before(b.retryAt):
			return end
		default:
			end = key.number
		}
	}
	return end
}
