package auth

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/clients"
)

const (
	// rejectionInterval is the time between two lines about one client and one reason.
	rejectionInterval = 10 * time.Second
	// maxRejectedClients limits the clients whose rejections are logged at a time. Further ones are only counted.
	maxRejectedClients = 1000
	// maxRejectionReasons limits the lines about one client in an interval. Further reasons share the last line.
	maxRejectionReasons = 4
)

// rejectionLog limits the lines about rejected requests. A client's first rejection for a reason is logged immediately.
// After that, each flush logs the latest one with the number of those that it has suppressed.
//
// A client is a row of the table of clients, so random names or topics do not get it more lines. The zero value is
// ready to use.
type rejectionLog struct {
	mu      sync.Mutex
	all     map[*clients.Row][]rejectionSeries
	omitted int          // rejections that exceeded maxRejectedClients
	log     *slog.Logger // the logger of the latest omitted one
}

// rejectionSeries holds the rejections of one client for one reason since the last flush.
type rejectionSeries struct {
	reason  string
	pending int
	latest  rejectionLine
}

type rejectionLine struct {
	log   *slog.Logger
	level slog.Level
	attrs []slog.Attr
}

// write logs the line. The field suppressed also exempts it from the logger's own limit, which does not tell clients
// apart.
func (l rejectionLine) write(ctx context.Context, suppressed int) {
	l.log.LogAttrs(ctx, l.level, "request failed", append(l.attrs, slog.Int("suppressed", suppressed))...)
}

// add reports whether a line should be logged now. If not, it keeps the line for the next flush.
func (r *rejectionLog) add(client *clients.Row, reason string, l rejectionLine) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	series := r.all[client]
	i := slices.IndexFunc(series, func(s rejectionSeries) bool { return s.reason == reason })
	switch {
	case series == nil && len(r.all) >= maxRejectedClients:
		r.omitted, r.log = r.omitted+1, l.log
		return false
	case i < 0 && len(series) < maxRejectionReasons:
		if r.all == nil {
			r.all = make(map[*clients.Row][]rejectionSeries)
		}
		r.all[client] = append(series, rejectionSeries{reason: reason})
		return true
	case i < 0:
		i = len(series) - 1
	}
	series[i].pending++
	series[i].latest = l
	return false
}

// flush logs the series that have continued since the last flush, and forgets the others.
func (r *rejectionLog) flush(ctx context.Context) {
	var due []rejectionSeries
	r.mu.Lock()
	all, omitted, log := r.all, r.omitted, r.log
	r.all, r.omitted = make(map[*clients.Row][]rejectionSeries), 0
	for client, series := range all {
		for _, s := range series {
			if s.pending > 0 {
				due, r.all[client] = append(due, s), append(r.all[client], rejectionSeries{reason: s.reason})
			}
		}
	}
	r.mu.Unlock()
	for _, s := range due {
		s.latest.write(ctx, s.pending-1)
	}
	if omitted > 0 {
		log.WarnContext(ctx, "too many clients have rejected requests; omitted some from the log", "count", omitted)
	}
}
