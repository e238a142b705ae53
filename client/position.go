package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/units"
)

// Position is a location in a partition that is resolved to an offset when it is used. Use [LogStart], [LogEnd],
// [AtOffset], [AtTime], [Last] or [ParsePosition] to get one.
type Position struct {
	kind      positionKind
	value     int64 // an offset, a number of records, or a time in milliseconds
	isolation Isolation
}

type positionKind int

const (
	positionUnset positionKind = iota // treated as positionStart where a position is required
	positionStart
	positionEnd
	positionTime
	positionOffset
	positionLast
)

var (
	// LogStart is the position of the first retained record.
	LogStart = Position{kind: positionStart}
	// LogEnd is the position after the last record, at the high watermark.
	LogEnd = Position{kind: positionEnd}
)

// AtTime returns the position of the first record whose timestamp is t or later, with millisecond precision. If there
// is no such record, the position is the end of the log.
func AtTime(t time.Time) Position { return Position{kind: positionTime, value: t.UnixMilli()} }

// AtOffset returns the position of the given offset.
func AtOffset(offset int64) Position { return Position{kind: positionOffset, value: offset} }

// Last returns the position n records before the end of each partition. It counts offsets, so fewer records follow it
// if compaction or transactions have left gaps.
func Last(n int64) Position { return Position{kind: positionLast, value: n} }

// With returns the position as a reader with the given isolation sees it, for [Admin.ListOffsets]. The default is
// [ReadCommitted], for which a log ends before its oldest open transaction. A [Consumer] uses its own isolation.
func (p Position) With(isolation Isolation) Position {
	p.isolation = isolation
	return p
}

// Offset returns the offset of a position created by [AtOffset]. For any other position it returns false.
func (p Position) Offset() (int64, bool) {
	if p.kind != positionOffset {
		return 0, false
	}
	return p.value, true
}

// Time returns the time of a position created by [AtTime]. For any other position it returns false.
func (p Position) Time() (time.Time, bool) {
	if p.kind != positionTime {
		return time.Time{}, false
	}
	return time.UnixMilli(p.value), true
}

// String returns the position in a form that [ParsePosition] accepts.
func (p Position) String() string {
	switch p.kind {
	case positionUnset, positionStart:
		return "beginning"
	case positionEnd:
		return "end"
	case positionOffset:
		return strconv.FormatInt(p.value, 10)
	case positionLast:
		return "-" + strconv.FormatInt(p.value, 10)
	default:
		return time.UnixMilli(p.value).UTC().Format(time.RFC3339Nano)
	}
}

// findOffsets resolves a position to an offset in the given partitions. The offsets are clamped to the range of each
// log.
func (c *Client) findOffsets(ctx context.Context, topic string, at Position, partitions ...int32) ([]*streamhousev1.ListedOffset, error) {
	req := &streamhousev1.ListOffsetsRequest{Topic: topic, Partitions: partitions, Isolation: at.isolation.proto()}
	switch at.kind {
	case positionUnset, positionStart:
		req.Position = &streamhousev1.ListOffsetsRequest_Earliest{Earliest: true}
	case positionTime:
		req.Position = &streamhousev1.ListOffsetsRequest_TimestampMs{TimestampMs: at.value}
	default:
		req.Position = &streamhousev1.ListOffsetsRequest_Latest{Latest: true}
	}
	res, err := request(ctx, c, idempotent, api.ListOffsets, req)
	if err != nil || at.kind != positionOffset && at.kind != positionLast {
		return res.GetOffsets(), err
	}
	return c.resolveRelative(ctx, topic, at, res.GetOffsets())
}

// resolveRelative resolves an AtOffset or Last position, given the end offset of each partition. It clamps the results
// to the range of each log.
func (c *Client) resolveRelative(ctx context.Context, topic string, at Position, ends []*streamhousev1.ListedOffset) ([]*streamhousev1.ListedOffset, error) {
	partitions := make([]int32, len(ends))
	for i, end := range ends {
		partitions[i] = end.GetPartition()
	}
	listed, err := c.findOffsets(ctx, topic, LogStart, partitions...)
	if err != nil {
		return nil, err
	}
	starts := make(map[int32]int64, len(listed))
	for _, start := range listed {
		starts[start.GetPartition()] = start.GetOffset()
	}
	for _, end := range ends {
		offset := at.value
		if at.kind == positionLast {
			offset = countBack(end, at.value)
		}
		end.Offset = min(max(offset, starts[end.GetPartition()]), end.GetOffset())
	}
	return ends, nil
}

// countBack returns the offset that is n offsets before end, not counting those in offset gaps.
func countBack(end *streamhousev1.ListedOffset, n int64) int64 {
	offset := end.GetOffset() - n
	for _, g := range slices.Backward(end.GetGaps()) {
		if to := min(g.GetEndOffset(), end.GetOffset()); offset < to && g.GetStartOffset() < to {
			offset = max(offset, -1) - (to - g.GetStartOffset())
		}
	}
	return offset
}

var positionWords = map[string]Position{
	"beginning": LogStart, "earliest": LogStart, "start": LogStart, "oldest": LogStart,
	"end": LogEnd, "latest": LogEnd, "newest": LogEnd, "now": LogEnd,
}

// ParsePosition parses a position from user input. It accepts:
//
//   - "beginning" or "earliest", and "end" or "latest"
//   - an offset such as 1200, or a negative count such as -10 for the last ten records of each partition
//   - a time such as 2026-01-31, "2026-01-31 12:00", 2026-01-31T12:00:00Z, "today" or "yesterday 22:00" (the default
//     time zone is now.Location())
//   - a time of day such as 22:00, which means the most recent such time
//   - a duration before now, such as 90m, 7d or "1 hour ago"
func ParsePosition(s string, now time.Time) (Position, error) {
	text := strings.Join(strings.Fields(s), " ")
	if p, ok := positionWords[strings.ToLower(text)]; ok {
		return p, nil
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n != math.MinInt64 {
		if strings.HasPrefix(text, "-") {
			return Last(-n), nil
		}
		return AtOffset(n), nil
	}
	t, err := parseTime(text, now)
	if err == nil {
		return AtTime(t), nil
	}
	if errors.Is(err, errTimeOutOfRange) {
		return Position{}, fmt.Errorf("%q is not a valid date or time", s)
	}
	d, err := units.ParseDuration(strings.TrimSuffix(text, " ago"))
	if err == nil && !strings.HasPrefix(text, "+") {
		return AtTime(now.Add(-d.Abs())), nil
	}
	return Position{}, fmt.Errorf("%q must be beginning, end, an offset, -10 for the last ten records, "+
		"a time such as 2026-01-31 or 2026-01-31T12:00:00Z, or a duration such as 1h for an hour ago", s)
}

var (
	errTimeFormat     = errors.New("unrecognized time format")
	errTimeOutOfRange = errors.New("date or time out of range")
)

// parseTime parses a date, a time of day, or both. It returns errTimeOutOfRange for a value such as February 30.
func parseTime(text string, now time.Time) (time.Time, error) {
	date := func(days int) string {
		return time.Date(now.Year(), now.Month(), now.Day()+days, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
	}
	text = strings.NewReplacer("TODAY", date(0), "YESTERDAY", date(-1), " AT ", " ", "UTC", "Z", "GMT", "Z").Replace(strings.ToUpper(text))
	text = strings.NewReplacer("/", "-", "T", " ", " Z", "Z", " +", "+", " -", "-").Replace(text)
	if !strings.Contains(text, ":") || strings.Contains(text, " ") {
		return parseDateTime(text, now.Location())
	}
	for days := 2; ; days-- { // The text may name a time zone whose date is ahead.
		if t, err := parseDateTime(date(days)+" "+text, now.Location()); err != nil || !t.After(now) {
			return t, err
		}
	}
}

func parseDateTime(text string, location *time.Location) (time.Time, error) {
	resultErr := errTimeFormat
	for _, layout := range []string{"2006-1-2", "2006-1-2 15:04", "2006-1-2 15:04:05"} {
		for _, zone := range []string{"", "Z07:00", "Z0700", "Z07"} {
			t, err := time.ParseInLocation(layout+zone, text, location)
			if err == nil {
				return t, nil
			}
			var parseErr *time.ParseError
			if errors.As(err, &parseErr) && strings.HasSuffix(parseErr.Message, "out of range") {
				resultErr = errTimeOutOfRange
			}
		}
	}
	return time.Time{}, resultErr
}
