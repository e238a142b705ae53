package main

import (
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/consume"
	"github.com/streamhouse/streamhouse/internal/units"
)

// positionHelp describes the positions that --from, --until and --to accept.
const positionHelp = `beginning, end, an offset, -N (the last N records of each partition), ` +
	`a time (22:00, 'yesterday 22:00' or '2026-01-31 15:04' in local time, or 2026-01-31T12:00:00Z), or an age such as 1h`

// parsePosition parses the value of a position flag, and shows the time that it stands for.
func (a *app) parsePosition(flag, text string) (client.Position, error) {
	return a.parseEnd(flag, text, client.LogStart)
}

// parseEnd is like parsePosition for the end of a range. A time of day usually means the most recent such time. At
// noon, that would reverse the range from 09:00 to 17:00, so the end is then today.
func (a *app) parseEnd(flag, text string, start client.Position) (client.Position, error) {
	now := time.Now()
	at, err := client.ParsePosition(text, now)
	if err != nil {
		return at, usagef("%s %w", flag, err)
	}
	if consume.Reversed(start, at) {
		if today, err := client.ParsePosition("today "+text, now); err == nil {
			at = today
		}
	}
	t, isTime := at.Time()
	if _, err := time.Parse(time.RFC3339, text); isTime && err != nil { // A time with a zone leaves nothing to resolve.
		distance := units.FormatAge(now.Sub(t).Abs()) + " ago"
		if t.After(now) {
			distance = units.FormatAge(t.Sub(now)) + " in the future"
		}
		a.logf("%s is %s, %s", flag, t.Format("2006-01-02 15:04:05 MST"), distance)
	}
	return at, nil
}
