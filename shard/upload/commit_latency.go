package upload

import "time"

const (
	// latencyPeriod is the time over which commits are judged together.
	latencyPeriod = time.Second
	// A commit is slow if it takes more than twice the usual time plus latencyMargin.
	latencyMargin = 10 * time.Millisecond
	// The usual time follows the mean of about the last usualPeriods periods. While uploads may be what raises it, it
	// takes usualPeriodsWithUploads to rise.
	usualPeriods, usualPeriodsWithUploads = 10, 600
)

// commitLatency finds the periods in which a node's commits are slower than usual.
//
// Each commit stands for the time since the previous one. A stall thus weighs as much as it lasts, although few commits
// complete in it, and a single slow commit among many decides nothing.
type commitLatency struct {
	usual      time.Duration // 0 until the first period has ended
	lastCommit time.Time
	// elapsed and slow are the length of the current period, and the part of it with slow commits. mean is its mean
	// latency.
	elapsed, slow time.Duration
	mean          float64
}

// add adds a commit, and reports whether it completes a period.
func (c *commitLatency) add(now time.Time, took time.Duration) bool {
	weight := min(now.Sub(c.lastCommit), latencyPeriod)
	c.lastCommit = now
	if weight <= 0 {
		return false
	}
	if threshold := 2*c.usual + latencyMargin; c.usual > 0 && took > threshold {
		c.slow += weight
		took = threshold // One failover must not make seconds usual.
	}
	c.elapsed += weight
	c.mean += (float64(took) - c.mean) * float64(weight) / float64(c.elapsed)
	return c.elapsed >= latencyPeriod
}

// endPeriod reports whether commits were slow for most of the period. risePeriods is the number of periods that the
// usual time takes to rise, or 0 if it must not.
func (c *commitLatency) endPeriod(risePeriods int) (slow bool) {
	switch change := time.Duration(c.mean) - c.usual; {
	case c.usual == 0:
		c.usual = max(change, 1)
	case change < 0:
		c.usual += change / usualPeriods
	case risePeriods > 0:
		c.usual += change / time.Duration(risePeriods)
	}
	slow = c.slow > c.elapsed/2
	c.elapsed, c.slow, c.mean = 0, 0, 0
	return slow
}
