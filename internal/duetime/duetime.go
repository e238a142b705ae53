// Package duetime parses the record header that gives a job its due time.
//
// Programs write a time in whichever form their language makes easy. A number does not name its unit, but the plausible
// times span less than a factor of 1,000, so at most one unit gives a plausible time.
//
// Programs also mark a job without a delay in many ways, such as -1 or an empty value. A value is therefore unusable
// only if it may ask for a delay.
package duetime

import (
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// The plausible times are those from 1990 to 2199.
	minMs = 631_152_000_000
	endMs = 7_258_118_400_000
	// MaxMs is the end of the year 9999, which is the last time that every client can display.
	MaxMs = 253_402_300_799_999
	// maxBytes exceeds the length of every form.
	maxBytes = 80
	// latestZone is how long after UTC a time of day has passed in every zone. longestDate is the same for the end of a
	// date, counted from its start.
	latestZone  = 12 * time.Hour
	longestDate = 24*time.Hour + latestZone
)

// Forms names the accepted values, for a message to a user.
const Forms = "an RFC 3339 time with a zone, or the seconds, milliseconds, microseconds or nanoseconds since the Unix epoch of a time from 1990 to 2199"

// noDelay has the texts that languages and serializers write for an absent value, in lower case.
var noDelay = []string{"", "null", "nil", "<nil>", "none", "undefined", "false", "now"}

// Parse returns a due time in milliseconds since the Unix epoch, rounded up so that no job runs early. It returns 0 for
// a value that means no delay, or that is before nowMs although its exact time is unknown. If the value has no
// plausible reading, ok is false, and ms is what applies if the job must be delivered nevertheless: an integer counts
// as milliseconds, and anything else as 0.
func Parse(value []byte, nowMs int64) (ms int64, ok bool) {
	if len(value) > maxBytes {
		return 0, false
	}
	text := strings.TrimSpace(string(value))
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' { // A JSON serializer has written a string.
		text = text[1 : len(text)-1]
	}
	if slices.Contains(noDelay, strings.ToLower(text)) {
		return 0, true
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		if ms, ok = fromInteger(n); ok {
			return ms, true
		}
		return min(n, MaxMs), false
	}
	if f, err := strconv.ParseFloat(text, 64); err == nil {
		return fromFloat(f)
	}
	if len(value) == 8 && (value[0] == 0 || !isText(value)) { // Kafka's LongSerializer has written it.
		n := int64(binary.BigEndian.Uint64(value))
		if n < 0 && value[0] != 0xff && n != math.MinInt64 { // Half of all other encodings look like a negative number.
			return 0, false
		}
		return fromInteger(n)
	}
	return fromCalendar(text, nowMs)
}

func plausible(ms float64) bool { return ms >= minMs && ms < endMs }

func fromInteger(n int64) (ms int64, ok bool) {
	if plausible(float64(n) * 1000) {
		return n * 1000, true
	}
	for perMs := int64(1); perMs <= 1e6; perMs *= 1000 {
		if plausible(float64(n / perMs)) {
			return (n-1)/perMs + 1, true
		}
	}
	return 0, n < minMs
}

func fromFloat(f float64) (ms int64, ok bool) {
	for _, reading := range [...]float64{f * 1e3, f, f / 1e3, f / 1e6} {
		if plausible(reading) {
			return int64(math.Ceil(reading)), true
		}
	}
	return 0, f < minMs
}

func isText(value []byte) bool {
	return !strings.ContainsFunc(string(value), func(r rune) bool { return r < ' ' || r > '~' })
}

// zonedLayouts has RFC 3339, and the variants of it that Python, Java, the date command and Go print.
var zonedLayouts = []string{
	time.RFC3339, "2006-01-02T15:04:05Z0700", "2006-01-02T15:04:05Z07", "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05 -0700 MST",
}

func fromCalendar(text string, nowMs int64) (ms int64, ok bool) {
	text, _, _ = strings.Cut(text, " m=")                                         // Go prints the reading of its monotonic clock.
	if i := strings.IndexByte(text, '['); i > 0 && strings.HasSuffix(text, "]") { // The zone's name follows its offset.
		text = text[:i]
	}
	text = strings.Replace(strings.ToUpper(text), " ", "T", 1)
	for _, layout := range zonedLayouts {
		if t, err := time.Parse(layout, text); err == nil {
			return min(max(t.Add(time.Millisecond-1).UnixMilli(), 0), MaxMs), true
		}
	}
	for _, layout := range []string{"2006-01-02T15:04:05", "2006-01-02T15:04"} {
		if t, err := time.Parse(layout, text); err == nil {
			return 0, t.Add(latestZone).UnixMilli() <= nowMs
		}
	}
	date, _, _ := strings.Cut(text, "T")
	t, err := time.Parse(time.DateOnly, date)
	return 0, err == nil && t.Add(longestDate).UnixMilli() <= nowMs
}
