package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParsePosition(t *testing.T) {
	berlin := time.FixedZone("CET", 3600)
	now := time.Date(2026, 12, 18, 15, 26, 7, 0, berlin)
	local := func(year int, month time.Month, day, hour, minute, second int) Position {
		return AtTime(time.Date(year, month, day, hour, minute, second, 0, berlin))
	}
	for s, want := range map[string]Position{
		"beginning": LogStart, "Beginning": LogStart, "earliest": LogStart, "start": LogStart, "oldest": LogStart,
		"end": LogEnd, " END ": LogEnd, "latest": LogEnd, "newest": LogEnd, "now": LogEnd,
		"0": AtOffset(0), "1200": AtOffset(1200), "010": AtOffset(10), "9223372036854775807": AtOffset(1<<63 - 1),
		"-10": Last(10), "-1": Last(1), "-0": Last(0),

		"2026-01-31T12:00:00Z":          AtTime(time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)),
		"2026-01-31t12:00:00z":          AtTime(time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)),
		"2026-01-31T12:00:00.250+02:00": AtTime(time.Date(2026, 1, 31, 10, 0, 0, 25e7, time.UTC)),
		"2026-01-31 12:00:00 +0200":     AtTime(time.Date(2026, 1, 31, 10, 0, 0, 0, time.UTC)),
		"2026-01-31 12:00 UTC":          AtTime(time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)),
		"2026-01-31 12:00:00 -05":       AtTime(time.Date(2026, 1, 31, 17, 0, 0, 0, time.UTC)),
		"2026-12-01":                    local(2026, 12, 1, 0, 0, 0),
		"2026-1-5":                      local(2026, 1, 5, 0, 0, 0),
		"2026/12/01":                    local(2026, 12, 1, 0, 0, 0),
		"2026-12-18 15:26":              local(2026, 12, 18, 15, 26, 0),
		"2026-12-18T15:26":              local(2026, 12, 18, 15, 26, 0),
		"2026-12-18 9:05:30":            local(2026, 12, 18, 9, 5, 30),
		"2026-12-18 15:26:01,500":       AtTime(time.Date(2026, 12, 18, 15, 26, 1, 5e8, berlin)),
		"2026/12/18 15:26:01":           local(2026, 12, 18, 15, 26, 1),
		"09:30":                         local(2026, 12, 18, 9, 30, 0),
		"09:30:15":                      local(2026, 12, 18, 9, 30, 15),
		"15:26:07":                      local(2026, 12, 18, 15, 26, 7),
		"22:00":                         local(2026, 12, 17, 22, 0, 0),
		"15:00 UTC":                     AtTime(time.Date(2026, 12, 17, 15, 0, 0, 0, time.UTC)),
		"01:00 +14":                     AtTime(time.Date(2026, 12, 18, 11, 0, 0, 0, time.UTC)),
		"yesterday 09:30":               local(2026, 12, 17, 9, 30, 0),
		"Yesterday at 22:00":            local(2026, 12, 17, 22, 0, 0),
		"today 22:00":                   local(2026, 12, 18, 22, 0, 0),
		"today":                         local(2026, 12, 18, 0, 0, 0),
		"Yesterday":                     local(2026, 12, 17, 0, 0, 0),

		"1h": AtTime(now.Add(-time.Hour)), "1h ago": AtTime(now.Add(-time.Hour)), "-1h": AtTime(now.Add(-time.Hour)), "1 hour ago": AtTime(now.Add(-time.Hour)),
		"90 minutes ago": AtTime(now.Add(-90 * time.Minute)), "7d": AtTime(now.Add(-7 * 24 * time.Hour)), "1d12h": AtTime(now.Add(-36 * time.Hour)),
	} {
		p, err := ParsePosition(s, now)
		require.NoError(t, err, s)
		require.Equal(t, want, p, s)
		reparsed, err := ParsePosition(p.String(), now)
		require.NoError(t, err, s)
		require.Equal(t, want, reparsed, s)
	}
	for _, s := range []string{"", " ", "then", "1y", "6M", "1 month ago", "+1h", "ago", "31.12.2026", "12/31/2026", "2026-12", "1e6", "1_000", "99999999999999999999", "2026-12-18 15", "last 10"} {
		_, err := ParsePosition(s, now)
		require.EqualError(t, err, `"`+s+`" must be beginning, end, an offset, -10 for the last ten records, `+
			`a time such as 2026-01-31 or 2026-01-31T12:00:00Z, or a duration such as 1h for an hour ago`)
	}
	for _, s := range []string{"2026-13-01", "2026-02-30", "2026-12-18 25:00", "12:61"} {
		_, err := ParsePosition(s, now)
		require.EqualError(t, err, `"`+s+`" is not a valid date or time`)
	}
}
