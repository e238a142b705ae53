package browse

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// cursor is the position of a reader between two requests. It grants nothing, so it is not signed.
//
// Its text is base64 of a sequence of varints, followed by a checksum that detects a cursor that was cut off. The
// varints are the format, the direction, the incarnation and the partition, and then the difference of each offset
// from the one before it. Partitions of a topic tend to be equally long, so the differences are short.
type cursor struct {
	backward    bool
	incarnation int64
	partition   int32 // or AllPartitions
	offsets     []int64
}

const (
	cursorFormat = 1
	cursorFields = 4 // before the offsets
)

// incarnationOf distinguishes a topic from other topics, including earlier ones of the same name.
func incarnationOf(t *fsm.Topic) int64 {
	return int64(binary.LittleEndian.Uint64(t.UUID[:]) ^ t.PartitionIDs[0])
}

func (s *scope) cursorAt(offsets []int64, backward bool) string {
	return cursor{backward, incarnationOf(s.reader.Topic()), s.Partition, offsets}.String()
}

// String returns the text of the cursor.
func (c cursor) String() string {
	direction := int64(0)
	if c.backward {
		direction = 1
	}
	var data []byte
	for _, v := range [cursorFields]int64{cursorFormat, direction, c.incarnation, int64(c.partition)} {
		data = binary.AppendVarint(data, v)
	}
	previous := int64(0)
	for _, offset := range c.offsets {
		data, previous = binary.AppendVarint(data, offset-previous), offset
	}
	return base64.RawURLEncoding.EncodeToString(binary.BigEndian.AppendUint32(data, crc32.ChecksumIEEE(data)))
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
		if n <= 0 || len(values) == cursorFields+MaxMergedPartitions {
			return c, false
		}
		values, data = append(values, v), data[n:]
	}
	if len(values) <= cursorFields || values[0] != cursorFormat || values[3] < AllPartitions || values[3] > math.MaxInt32 {
		return c, false
	}
	c = cursor{backward: values[1] != 0, incarnation: values[2], partition: int32(values[3]), offsets: values[cursorFields:]}
	previous := int64(0)
	for i, delta := range c.offsets {
		if previous += delta; previous < 0 {
			return c, false
		}
		c.offsets[i] = previous
	}
	return c, c.partition == AllPartitions || len(c.offsets) == 1
}

// resume moves the scope to the partitions of a cursor, and returns the cursor and the bounds of those partitions.
func (s *scope) resume(ctx context.Context, text string) (cursor, []fetch.Bounds, error) {
	c, ok := parseCursor(text)
	switch {
	case !ok:
		return c, nil, reason.Invalid("cursor", "is not a cursor from an earlier response")
	case c.incarnation != incarnationOf(s.reader.Topic()):
		return c, nil, reason.Invalid("cursor", "belongs to another topic, or topic %q was recreated; start again without a cursor", s.Topic)
	case s.Partition != AllPartitions && s.Partition != c.partition:
		return c, nil, reason.Invalid("cursor", "does not belong to a read of partition %d", s.Partition)
	}
	s.Partition = c.partition
	if err := s.reader.Require(ctx, max(c.partition, int32(len(c.offsets)-1))); err != nil {
		return c, nil, err
	}
	var bounds []fetch.Bounds
	var err error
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
