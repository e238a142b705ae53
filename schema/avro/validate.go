package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"
)

// Limits on the work that one payload can cause.
const (
	// maxValueDepth limits the nesting of records, arrays and maps.
	maxValueDepth = 1000
	// maxEmptyItems limits the array items that take no bytes, because a few bytes can announce any number of them.
	maxEmptyItems = 1 << 20
	// maxRecordsPerByte limits the records, which take no bytes of their own.
	maxRecordsPerByte = 32
)

var errValueTooDeep = fmt.Errorf("the value is nested more than %d levels deep", maxValueDepth)

func (s *parsed) Validate(payload []byte) error {
	if s.isRaw() {
		return nil
	}
	v := validator{data: payload, records: maxValueDepth + maxRecordsPerByte*len(payload), emptyItems: maxEmptyItems}
	pos := v.skip(s.root, 0, 0)
	if pos < 0 {
		return v.err
	}
	if pos < len(payload) {
		return fmt.Errorf("the value ends after %d bytes, but the payload has %d", pos, len(payload))
	}
	return nil
}

// validator walks over a payload without allocating. Its methods take a position and return the next one. After an
// error, they set err and return a negative position.
type validator struct {
	data []byte
	// records and emptyItems are what remains of the limits.
	records, emptyItems int
	err                 error
}

func (v *validator) fail(err error) int {
	v.err = err
	return -1
}

func (v *validator) truncated(what string) int {
	return v.fail(fmt.Errorf("the payload ends after %d bytes; expected %s", len(v.data), what))
}

func (v *validator) skip(n *node, pos, depth int) int {
	switch n.kind {
	case kindString:
		return v.skipBytes(pos, true)
	case kindBytes:
		return v.skipBytes(pos, false)
	case kindLong:
		_, pos = v.long(pos)
		return pos
	case kindInt:
		i, next := v.long(pos)
		if next >= 0 && (next-pos > binary.MaxVarintLen32 || i < math.MinInt32 || i > math.MaxInt32) {
			return v.fail(fmt.Errorf("the number %d at byte %d does not fit in an int", i, pos))
		}
		return next
	case kindBoolean:
		if pos < len(v.data) && v.data[pos] > 1 {
			return v.fail(fmt.Errorf("the boolean at byte %d is %d; expected 0 or 1", pos, v.data[pos]))
		}
		return v.skipFixed(n, pos, 1)
	case kindFloat:
		return v.skipFixed(n, pos, 4)
	case kindDouble:
		return v.skipFixed(n, pos, 8)
	case kindFixed:
		return v.skipFixed(n, pos, n.size)
	case kindEnum:
		_, pos = v.index(pos, len(n.symbols), "enum symbol")
		return pos
	case kindUnion:
		i, next := v.index(pos, len(n.branches), "union branch")
		if next < 0 {
			return next
		}
		return v.skip(n.branches[i], next, depth)
	case kindRecord:
		return v.skipRecord(n, pos, depth+1)
	case kindArray, kindMap:
		return v.skipBlocks(n, pos, depth+1)
	default:
		return pos
	}
}

func (v *validator) long(pos int) (int64, int) {
	if pos < len(v.data) && v.data[pos] < 0x80 {
		b := int64(v.data[pos])
		return b>>1 ^ -(b & 1), pos + 1
	}
	i, size := binary.Varint(v.data[pos:])
	if size == 0 {
		return 0, v.truncated("a number")
	}
	if size < 0 {
		return 0, v.fail(fmt.Errorf("the number at byte %d does not fit in a long", pos))
	}
	return i, pos + size
}

// index reads the position of one of count symbols or branches.
func (v *validator) index(pos, count int, what string) (int, int) {
	i, next := v.long(pos)
	if next >= 0 && (i < 0 || i >= int64(count)) {
		return 0, v.fail(fmt.Errorf("the %s at byte %d has the index %d, but the schema has %d", what, pos, i, count))
	}
	return int(i), next
}

func (v *validator) skipFixed(n *node, pos, size int) int {
	if size > len(v.data)-pos {
		return v.truncated("a value of the type " + n.String())
	}
	return pos + size
}

func (v *validator) skipBytes(pos int, text bool) int {
	length, start := v.long(pos)
	if start < 0 {
		return start
	}
	if length < 0 || length > int64(len(v.data)-start) {
		return v.fail(fmt.Errorf("the length at byte %d is %d, but %d bytes remain", pos, length, len(v.data)-start))
	}
	end := start + int(length)
	if text && !utf8.Valid(v.data[start:end]) {
		return v.fail(fmt.Errorf("the string at byte %d is not valid UTF-8", pos))
	}
	return end
}

func (v *validator) skipRecord(n *node, pos, depth int) int {
	if depth > maxValueDepth {
		return v.fail(errValueTooDeep)
	}
	if v.records--; v.records < 0 {
		return v.fail(fmt.Errorf("the value has more than %d nested records for each byte", maxRecordsPerByte))
	}
	for _, f := range n.stored {
		if pos = v.skip(f.typ, pos, depth); pos < 0 {
			return v.fail(inField(v.err, f.name))
		}
	}
	return pos
}

// skipBlocks skips an array or a map.
func (v *validator) skipBlocks(n *node, pos, depth int) int {
	if depth > maxValueDepth {
		return v.fail(errValueTooDeep)
	}
	for first := 0; ; {
		var count, size int64
		if count, pos = v.long(pos); count == 0 {
			return pos
		}
		sized := count < 0
		if sized {
			if count = -count; count < 0 {
				return v.fail(errors.New("a block has an invalid number of items"))
			}
			if size, pos = v.long(pos); pos < 0 {
				return pos
			}
		}
		start := pos
		if pos = v.skipItems(n, pos, depth, first, count); pos < 0 {
			return pos
		}
		if sized && size != int64(pos-start) {
			return v.fail(fmt.Errorf("the block at byte %d has %d bytes, but announces %d", start, pos-start, size))
		}
		first += int(count)
	}
}

func (v *validator) skipItems(n *node, pos, depth, first int, count int64) int {
	if n.kind == kindArray && n.element.empty {
		if count > int64(v.emptyItems) {
			return v.fail(fmt.Errorf("the value has more than %d array items that take no bytes", maxEmptyItems))
		}
		v.emptyItems -= int(count)
		return pos
	}
	if count > int64(len(v.data)-pos) {
		return v.fail(fmt.Errorf("the block at byte %d announces %d items, but %d bytes remain", pos, count, len(v.data)-pos))
	}
	for i := range int(count) {
		if n.kind == kindMap {
			pos = v.skipBytes(pos, true)
		}
		if pos >= 0 {
			pos = v.skip(n.element, pos, depth)
		}
		if pos < 0 {
			return v.fail(inItem(v.err, first+i))
		}
	}
	return pos
}
