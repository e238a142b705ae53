package units

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestParseDuration(t *testing.T) {
	const day = 24 * time.Hour
	for s, want := range map[string]time.Duration{
		"0": 0, "0s": 0, "500ms": 500 * time.Millisecond, "10s": 10 * time.Second, "010s": 10 * time.Second, "1h30m": 90 * time.Minute,
		"1.5h": 90 * time.Minute, ".5s": 500 * time.Millisecond, "+5s": 5 * time.Second, "-1m30s": -90 * time.Second, "100µs": 100 * time.Microsecond,
		"7d": 7 * day, "7D": 7 * day, "2w": 14 * day, "1d12h": 36 * time.Hour, "1d 12h": 36 * time.Hour, " 1 d 12 h ": 36 * time.Hour, "0.5d": 12 * time.Hour,
		"-1d": -day, "5min": 5 * time.Minute, "90 minutes": 90 * time.Minute, "1 hour": time.Hour, "2 days": 2 * day, "30 sec": 30 * time.Second, "10 S": 10 * time.Second,
		"1w2d3h4m5s6ms": 9*day + 3*time.Hour + 4*time.Minute + 5*time.Second + 6*time.Millisecond, "106751d": 106751 * day,
	} {
		d, err := ParseDuration(s)
		require.NoError(t, err, s)
		require.Equal(t, want, d, s)
	}
	for s, want := range map[string]string{
		"5":       `"5" needs a unit (ms, s, m, h, d or w), such as 5s`,
		"-1":      `"-1" needs a unit (ms, s, m, h, d or w), such as -1s`,
		"106752d": `"106752d" is too long; the maximum duration is 106751d`,
	} {
		_, err := ParseDuration(s)
		require.EqualError(t, err, want)
	}
	for _, s := range []string{"", " ", "-", "d", "soon", "1y", "6M", "1 month", "1,5h", "1h30", "5 s ago", "10 parrots", "1:30", "PT5M", "--1d", "1d-2h", "１d"} {
		_, err := ParseDuration(s)
		require.EqualError(t, err, `"`+s+`" must be a duration such as 500ms, 10s, 1h30m or 7d`)
	}
}

func TestParseDurationIn(t *testing.T) {
	for s, want := range map[string]time.Duration{
		"604800000": 7 * 24 * time.Hour, "-1": -time.Millisecond, "010": 10 * time.Millisecond, "7d": 7 * 24 * time.Hour, "0": 0, "10s": 10 * time.Second,
	} {
		d, err := ParseDurationIn(s, time.Millisecond)
		require.NoError(t, err, s)
		require.Equal(t, want, d, s)
	}
	_, err := ParseDurationIn("9223372036855", time.Millisecond)
	require.EqualError(t, err, `"9223372036855" is too long; the maximum duration is 106751d`)
	_, err = ParseDurationIn("soon", time.Millisecond)
	require.EqualError(t, err, `"soon" must be a duration such as 500ms, 10s, 1h30m or 7d`)
	d, err := ParseDurationIn("9223372036854775807", time.Nanosecond)
	require.NoError(t, err)
	require.Equal(t, time.Duration(math.MaxInt64), d)
}

func TestFormatDuration(t *testing.T) {
	for _, text := range []string{"0s", "500ms", "1m30s", "1m", "90m", "24h", "36h", "7d", "3650d"} {
		d, err := ParseDuration(text)
		require.NoError(t, err)
		require.Equal(t, text, FormatDuration(d))
	}
}

func TestFormatAge(t *testing.T) {
	for d, want := range map[time.Duration]string{
		-time.Hour: "0s", 59900 * time.Millisecond: "59s", 150 * time.Second: "2m", time.Hour: "1h", 200 * time.Minute: "3h20m",
		47 * time.Hour: "47h", 48 * time.Hour: "2d", 53*time.Hour + time.Minute: "2d5h",
	} {
		require.Equal(t, want, FormatAge(d))
	}
}
