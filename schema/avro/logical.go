package avro

import (
	"fmt"
	"math"
	"time"
)

// logicalType gives a meaning to the values of a type. It affects only Decode and Encode.
type logicalType uint8

const (
	logicalNone logicalType = iota
	logicalDecimal
	logicalUUID
	logicalDuration
	logicalDate
	logicalTimeMillis
	logicalTimeMicros
	logicalTimestampMillis
	logicalTimestampMicros
	logicalTimestampNanos
	logicalLocalMillis
	logicalLocalMicros
	logicalLocalNanos
)

const (
	secondsPerDay = 24 * 60 * 60
	timeLayout    = "15:04:05.999999999"
	localLayout   = "2006-01-02T" + timeLayout
	// The seconds from the Unix epoch to the years 1 and 10000. The layouts have no room for other years.
	minSeconds, maxSeconds = -62135596800, 253402300800
)

// temporal describes a logical type that counts days or fractions of a second.
type temporal struct {
	name   string
	kind   kind
	layout string
	// perSecond is the number of units in a second, or 0 for days.
	perSecond int64
}

var temporals = [...]temporal{
	logicalDate:            {"date", kindInt, time.DateOnly, 0},
	logicalTimeMillis:      {"time-millis", kindInt, timeLayout, 1e3},
	logicalTimeMicros:      {"time-micros", kindLong, timeLayout, 1e6},
	logicalTimestampMillis: {"timestamp-millis", kindLong, time.RFC3339Nano, 1e3},
	logicalTimestampMicros: {"timestamp-micros", kindLong, time.RFC3339Nano, 1e6},
	logicalTimestampNanos:  {"timestamp-nanos", kindLong, time.RFC3339Nano, 1e9},
	logicalLocalMillis:     {"local-timestamp-millis", kindLong, localLayout, 1e3},
	logicalLocalMicros:     {"local-timestamp-micros", kindLong, localLayout, 1e6},
	logicalLocalNanos:      {"local-timestamp-nanos", kindLong, localLayout, 1e9},
}

// durationParts names the three unsigned 32-bit numbers of a duration.
var durationParts = [...]string{"months", "days", "milliseconds"}

// setLogicalType reads the logical type from the definition of n. The specification requires that an unknown or invalid
// one is ignored.
func setLogicalType(n *node, definition *value) {
	text := definition.getString("logicalType")
	switch {
	case text == nil:
	case *text == "decimal" && (n.kind == kindBytes || n.kind == kindFixed && n.size > 0 && n.size <= maxDecimalBytes):
		precision, ok := definition.get("precision").integer(32)
		var scale int64
		if member := definition.get("scale"); member != nil && ok {
			scale, ok = member.integer(32)
		}
		if ok && precision > 0 && 0 <= scale && scale <= min(precision, maxDecimalScale) {
			n.logical, n.precision, n.scale = logicalDecimal, int(precision), int(scale)
		}
	case *text == "uuid" && n.kind == kindFixed && n.size == 16:
		n.logical = logicalUUID
	case *text == "duration" && n.kind == kindFixed && n.size == 12:
		n.logical = logicalDuration
	default:
		for l := logicalDate; l <= logicalLocalNanos; l++ {
			if temporals[l].name == *text && temporals[l].kind == n.kind {
				n.logical = l
			}
		}
	}
}

// jsonKind returns the kind of JSON value that Decode normally prints for a type other than a union.
func (n *node) jsonKind() jsonKind {
	switch {
	case n.logical == logicalDecimal:
		return jsonNumber
	case n.logical == logicalDuration || n.kind == kindRecord || n.kind == kindMap:
		return jsonObject
	case n.logical != logicalNone:
		return jsonString
	case n.kind == kindNull:
		return jsonNull
	case n.kind == kindBoolean:
		return jsonBoolean
	case n.kind <= kindDouble:
		return jsonNumber
	case n.kind == kindArray:
		return jsonArray
	default:
		return jsonString
	}
}

// bits returns the width of a numeric type.
func (n *node) bits() int {
	if n.kind == kindInt || n.kind == kindFloat {
		return 32
	}
	return 64
}

// toTime converts a number of units. It reports false if the layout cannot represent the result.
func (t *temporal) toTime(units int64) (time.Time, bool) {
	seconds, nanos := units*secondsPerDay, int64(0)
	if t.perSecond > 0 {
		seconds, nanos = units/t.perSecond, units%t.perSecond*(1e9/t.perSecond)
	}
	if nanos < 0 {
		seconds, nanos = seconds-1, nanos+1e9
	}
	if seconds < minSeconds || seconds >= maxSeconds || t.layout == timeLayout && (seconds < 0 || seconds >= secondsPerDay) {
		return time.Time{}, false
	}
	return time.Unix(seconds, nanos).UTC(), true
}

// parse converts a text to a number of units.
func (t *temporal) parse(text string) (int64, error) {
	parsed, err := time.Parse(t.layout, text)
	if err != nil {
		example := time.Date(2024, time.December, 31, 23, 59, 59, 0, time.UTC).Format(t.layout)
		return 0, fmt.Errorf("the value is %s; expected a %s such as %q, or a number", quote(text), t.name, example)
	}
	if t.layout == timeLayout {
		parsed = parsed.AddDate(1970, 0, 0)
	}
	if t.perSecond == 0 {
		return parsed.Unix() / secondsPerDay, nil
	}
	nanos, nanosPerUnit := int64(parsed.Nanosecond()), 1e9/t.perSecond
	if nanos%nanosPerUnit != 0 {
		return 0, fmt.Errorf("the value %s is more precise than a %s", quote(text), t.name)
	}
	if nanosPerUnit == 1 && (parsed.Before(time.Unix(0, math.MinInt64)) || parsed.After(time.Unix(0, math.MaxInt64))) {
		return 0, fmt.Errorf("the value %s is outside the range of a %s", quote(text), t.name)
	}
	return parsed.Unix()*t.perSecond + nanos/nanosPerUnit, nil
}
