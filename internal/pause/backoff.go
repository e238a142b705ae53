package pause

import "time"

// Backoff computes the delays between the attempts of one operation. They start at Min, and double up to Max. Callers
// that retry in large numbers add their own jitter.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration
}

// Next returns the delay before the next attempt.
func (b *Backoff) Next() time.Duration {
	b.last = max(b.Min, min(2*b.last, b.Max))
	return b.last
}

// Reset makes the delays start at Min again.
func (b *Backoff) Reset() { b.last = 0 }
