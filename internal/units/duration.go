package units

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// durationUnits maps the lower-case units that ParseDuration accepts to their values.
var durationUnits = map[string]time.Duration{
	"ns": time.Nanosecond,
	"us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, // the micro sign and the Greek letter
	"ms": time.Millisecond,
	"s":  time.Second, "sec": time.Second, "secs": time.Second, "second": time.Second, "seconds": time.Second,
	"m": time.Minute, "min": time.Minute, "mins": time.Minute, "minute": time.Minute, "minutes": time.Minute,
	"h": time.Hour, "hour": time.Hour, "hours": time.Hour,
	"d": day, "day": day, "days": day,
	"w": week, "week": week, "weeks": week,
}

var (
	wholeNumber  = regexp.MustCompile(`^[+-]?[0-9]+$`)
	durationPart = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?)\s*(\pL+)\s*`)
)

// ParseDuration accepts everything that time.ParseDuration does, such as 500ms or 1h30m. It also accepts days, weeks,
// spaces and spelled-out units, as in 7d, 1d 12h or 2 weeks. A day is 24 hours. Any number other than 0 needs a unit.
func ParseDuration(s string) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	if wholeNumber.MatchString(text) {
		return 0, fmt.Errorf("%q needs a unit (ms, s, m, h, d or w), such as %ss", s, text)
	}
	rest, negative := strings.CutPrefix(text, "-")
	sum := new(big.Rat)
	for first := true; first || rest != ""; first = false {
		part := durationPart.FindStringSubmatch(rest)
		if part == nil {
			return 0, badDuration(s)
		}
		unit, ok := durationUnit(part[2])
		if !ok {
			return 0, badDuration(s)
		}
		number, _ := new(big.Rat).SetString(part[1]) // the pattern guarantees a valid number
		sum.Add(sum, number.Mul(number, unit))
		rest = rest[len(part[0]):]
	}
	if negative {
		sum.Neg(sum)
	}
	return wholeDuration(s, sum)
}

// ParseDurationIn is like ParseDuration, but interprets a plain integer as a multiple of unit. It is for settings that
// originally accepted only a number.
func ParseDurationIn(s string, unit time.Duration) (time.Duration, error) {
	text := strings.TrimSpace(s)
	if !wholeNumber.MatchString(text) {
		return ParseDuration(s)
	}
	number, _ := new(big.Rat).SetString(text) // the pattern guarantees a valid number
	return wholeDuration(s, number.Mul(number, new(big.Rat).SetInt64(int64(unit))))
}

func durationUnit(name string) (*big.Rat, bool) {
	if name == "M" {
		return nil, false // likely meant as months, so do not read it as minutes
	}
	unit, ok := durationUnits[strings.ToLower(name)]
	return new(big.Rat).SetInt64(int64(unit)), ok
}

func wholeDuration(s string, nanoseconds *big.Rat) (time.Duration, error) {
	n := new(big.Int).Quo(nanoseconds.Num(), nanoseconds.Denom())
	if !n.IsInt64() {
		return 0, fmt.Errorf("%q is too long; the maximum duration is 106751d", s)
	}
	return time.Duration(n.Int64()), nil
}

func badDuration(s string) error {
	return fmt.Errorf("%q must be a duration such as 500ms, 10s, 1h30m or 7d", s)
}

// FormatDuration formats d in its largest whole unit, such as 1m, 24h or 7d. It uses days only for more than one day.
// ParseDuration accepts the result.
func FormatDuration(d time.Duration) string {
	switch {
	case d > day && d%day == 0:
		return fmt.Sprintf("%dd", d/day)
	case d > 0 && d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d > 0 && d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	default:
		return d.String()
	}
}

// FormatAge formats d approximately, such as 45s, 12m, 3h20m or 2d5h. It formats a negative duration as 0s.
func FormatAge(d time.Duration) string {
	twoUnits := func(large time.Duration, largeName string, small time.Duration, smallName string) string {
		if rest := d % large / small; rest > 0 {
			return fmt.Sprintf("%d%s%d%s", d/large, largeName, rest, smallName)
		}
		return fmt.Sprintf("%d%s", d/large, largeName)
	}
	switch {
	case d >= 2*day:
		return twoUnits(day, "d", time.Hour, "h")
	case d >= time.Hour:
		return twoUnits(time.Hour, "h", time.Minute, "m")
	case d >= time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	default:
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	}
}
