package browse

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/timerange"
)

// cursor is the position of a reader between two requests. It grants nothing, so it is not signed.
//
// Its text is base64 of a sequence of varints, followed by a checksum that detects a cursor that was cut off. The
// varints start with the format, the direction, the incarnation and the partition. In the plain format, the offsets
// follow. The extended format has the scalars and then the lists that String names, each list after its length. A list
// holds the difference of each value from the one before it. Partitions of a topic tend to be alike, so it is short.
type cursor struct {
	backward    bool
	incarnation int64
	partition   int32 // or AllPartitions
	offsets     []int64

	// The remaining fields need the extended format, which a search or a time range selects.
	times timerange.Range
	// ends holds the far end of each lane. A forward page uses only those of the partitions in early.
	ends               []int64
	early, unconfirmed []int32
	// fingerprint is 0 unless the cursor belongs to a search.
	fingerprint int64
	// first is the partition of the first offset, and startMs the Position.TimestampMs for the later groups, or -1.
	first     int32
	startMs   int64
	laneTimes []int64
	// exhaustive is the Position.Exhaustive for the later groups.
	exhaustive bool
}

const (
	plainFormat    = 1
	extendedFormat = 2
	cursorFields   = 4 // of both formats
	extendedFields = 6 // that follow in the extended format
)

// incarnationOf distinguishes a topic from other topics, including earlier ones of the same name.
func incarnationOf(t *fsm.Topic) int64 {
	return int64(binary.LittleEndian.Uint64(t.UUID[:]) ^ t.PartitionIDs[0])
}

// newCursor returns a cursor without offsets.
func (s *scope) newCursor(at Position) cursor {
	return cursor{backward: at.Backward, incarnation: incarnationOf(s.reader.Topic()), partition: s.Partition, times: s.times, startMs: -1}
}

// String returns the text of the cursor.
func (c cursor) String() string {
	values := []int64{plainFormat, flagValue(c.backward), c.incarnation, int64(c.partition)}
	if c.fingerprint == 0 && c.times == timerange.All() {
		values = appendDeltas(values, c.offsets)
	} else {
		values[0] = extendedFormat
		values = append(values, c.times.FromMs, c.times.UntilMs, c.fingerprint, int64(c.first), c.startMs, flagValue(c.exhaustive))
		values = appendList(appendList(appendList(values, c.offsets), c.ends), c.laneTimes)
		values = appendList(appendList(values, c.early), c.unconfirmed)
	}
	var data []byte
	for _, v := range values {
		data = binary.AppendVarint(data, v)
	}
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
}

func flagValue(set bool) int64 {
	if set {
		return 1
	}
	return 0
}

func appendList[T int32 | int64](values []int64, list []T) []int64 {
	return appendDeltas(append(values, int64(len(list))), list)
}

func appendDeltas[T int32 | int64](values []int64, list []T) []int64 {
	var previous T
	for _, v := range list {
		values, previous = append(values, int64(v-previous)), v
	}
	return values
}

func sumDeltas[T int32 | int64](deltas []int64) (list []T) {
	var sum T
	for _, delta := range deltas {
		sum += T(delta)
		list = append(list, sum)
	}
	return list
}

// cutList moves the first list of values into list, and reports whether there is one.
func cutList[T int32 | int64](values *[]int64, list *[]T) bool {
	v := *values
	if len(v) == 0 || v[0] < 0 || v[0] >= int64(len(v)) {
		return false
	}
	*list, *values = sumDeltas[T](v[1:1+v[0]]), v[1+v[0]:]
	return true
}

func parseCursor(text string) (c cursor, ok bool) {
	data, err := base64.RawURLEncoding.DecodeString(text)
	end := len(data) - crc32.Size
	if err != nil || end < 0 || binary.BigEndian.Uint32(data[end:]) != crc32.ChecksumIEEE(data[:end]) {
		return c, false
	}
	var values []int64
	for data = data[:end]; len(data) > 0; {
		v, n := binary.Varint(data)
		if n <= 0 {
			return c, false
		}
		values, data = append(values, v), data[n:]
	}
	if len(values) <= cursorFields || values[3] < AllPartitions || values[3] > math.MaxInt32 {
		return c, false
	}
	c = cursor{backward: values[1] != 0, incarnation: values[2], partition: int32(values[3]), times: timerange.All(), startMs: -1}
	switch rest := values[cursorFields:]; values[0] {
	case plainFormat:
		c.offsets, ok = sumDeltas[int64](rest), true
	case extendedFormat:
		ok = c.parseExtended(rest)
	}
	return c, ok && len(c.offsets) > 0 && len(c.offsets) <= MaxMergedPartitions && slices.Min(slices.Concat(c.offsets, c.ends)) >= 0 &&
		(c.partition == AllPartitions || len(c.offsets) == 1 && c.first == 0)
}

func (c *cursor) parseExtended(v []int64) bool {
	if len(v) < extendedFields || v[3] < 0 || v[3] > math.MaxInt32-MaxMergedPartitions {
		return false
	}
	c.times, c.fingerprint, c.first, c.startMs = timerange.Range{FromMs: v[0], UntilMs: v[1]}, v[2], int32(v[3]), v[4]
	c.exhaustive, v = v[5] != 0, v[extendedFields:]
	if !cutList(&v, &c.offsets) || !cutList(&v, &c.ends) || !cutList(&v, &c.laneTimes) || !cutList(&v, &c.early) ||
		!cutList(&v, &c.unconfirmed) || len(v) > 0 {
		return false
	}
	if c.fingerprint == 0 {
		return c.first == 0 && c.times != timerange.All() && len(c.ends) <= len(c.offsets)
	}
	return len(c.ends) == len(c.offsets) && len(c.laneTimes) == len(c.offsets)
}

// shorten applies the ends of a page's cursor to its lanes.
func (c cursor) shorten(lanes []*lane) {
	for i, end := range c.ends {
		if l := lanes[i]; l.backward {
			l.from = max(l.from, end)
		} else if slices.Contains(c.early, l.partition) {
			l.to, l.endsEarly = min(l.to, end), true
		}
	}
}

// adopt parses a cursor, and moves the scope to its partitions and its time range.
func (s *scope) adopt(ctx context.Context, text string, at Position) (cursor, error) {
	c, ok := parseCursor(text)
	switch {
	case !ok:
		return c, reason.Invalid("cursor", "is not a cursor from an earlier response")
	case c.incarnation != incarnationOf(s.reader.Topic()):
		return c, reason.Invalid("cursor", "belongs to another topic, or topic %q was recreated; start again without a cursor", s.Topic)
	case s.Partition != AllPartitions && s.Partition != c.partition:
		return c, reason.Invalid("cursor", "does not belong to a read of partition %d", s.Partition)
	case at.SinceMs != nil && *at.SinceMs != c.times.FromMs || at.UntilMs != nil && *at.UntilMs != c.times.UntilMs:
		return c, reason.Invalid("cursor", "belongs to another time range; start again without a cursor")
	}
	s.Partition, s.times = c.partition, c.times
	return c, s.reader.Require(ctx, max(c.partition, c.first+int32(len(c.offsets)-1)))
}

// resume adopts the cursor of a page or a tail, and returns it with the bounds of its partitions.
func (s *scope) resume(ctx context.Context, text string, at Position) (c cursor, bounds []fetch.Bounds, err error) {
	if c, err = s.adopt(ctx, text, at); err != nil {
		return c, nil, err
	}
	if c.fingerprint != 0 {
		return c, nil, reason.Invalid("cursor", "belongs to a search; expected the cursor of a page or a tail")
	}
	c.offsets, bounds, err = s.refresh(ctx, c.offsets, true)
	return c, bounds, err
}

// refresh returns the current bounds of the partitions. It extends offsets with the partitions that the topic has
// gained. These start at offset 0, so a forward read returns all of their records, and a backward read none.
func (s *scope) refresh(ctx context.Context, offsets []int64, confirm bool) ([]int64, []fetch.Bounds, error) {
	if err := s.reader.Refresh(ctx); err != nil {
		return nil, nil, err
	}
	if err := s.checkMergeable(); err != nil {
		return nil, nil, err
	}
	bounds, err := s.reader.Bounds(ctx, s.partitions(), confirm)
	if err != nil {
		return nil, nil, err
	}
	offsets = append(offsets, make([]int64, len(bounds)-len(offsets))...)
	for i, b := range bounds {
		// An offset beyond the end means that the cluster was recovered and has lost the newest records.
		if err := b.Check(max(offsets[i], b.Start)); err != nil {
			return nil, nil, err
		}
	}
	return offsets, bounds, nil
}
