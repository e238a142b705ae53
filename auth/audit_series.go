package auth

import (
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
)

const (
	// summaryInterval is the time between two summaries of a series. Kafka Streams trims every 30 seconds.
	summaryInterval = 5 * time.Minute
	// seriesBurst is how many changes at the start of a series have their own line, so that those of a person do.
	seriesBurst = 3
	// maxSeries limits the series that are tracked. The changes of further ones have their own lines.
	maxSeries = 10_000
	// maxSummaryBytes limits the name of the resource, the change and the previous value of a summary.
	maxSummaryBytes = 512
)

// changeSeries summarizes the changes that a caller repeats. The zero value is ready to use.
type changeSeries struct {
	mu  sync.Mutex
	all map[seriesKey]*series
}

type seriesKey struct {
	actor

	resource access.Resource
	name     string
	unknown  bool
}

type series struct {
	written int       // changes that had their own line
	due     time.Time // end of the current interval
	// summary has the latest change, and the value before the earliest one that is not logged yet. Its count is 0 if
	// there is none.
	summary changeLine
}

// absorb reports whether it has added a line to a summary. If not, the caller must write the line.
func (c *changeSeries) absorb(l changeLine, d Destructive) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := seriesKey{l.actor, d.Resource, d.Series, l.unknown}
	s := c.all[key]
	switch {
	case s == nil && len(c.all) < maxSeries && len(d.Resource.Name) <= maxSummaryBytes:
		if c.all == nil {
			c.all = make(map[seriesKey]*series)
		}
		c.all[key] = &series{written: 1, due: time.Now().Add(summaryInterval)}
		return false
	case s == nil:
		return false
	case s.written < seriesBurst:
		s.written++
		return false
	}
	l.change, l.previous, l.count = clip(l.change, maxSummaryBytes), clip(l.previous, maxSummaryBytes), s.summary.count+1
	if s.summary.count > 0 {
		l.previous = s.summary.previous
	}
	s.summary = l
	return true
}

// take returns the summaries that are due at now, and forgets the series that have none.
func (c *changeSeries) take(now time.Time) (summaries []changeLine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, s := range c.all {
		switch {
		case now.Before(s.due):
		case s.summary.count == 0:
			delete(c.all, key)
		default:
			summaries = append(summaries, s.summary)
			s.summary, s.due = changeLine{}, now.Add(summaryInterval)
		}
	}
	return summaries
}
