package avro

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/schema"
)

// Decode prints the payload for people to read. The output differs from Avro's JSON encoding in these ways:
//
//   - The value of a union is wrapped in an object that names its branch only if it could belong to another branch.
//   - A decimal is an exact number, a duration is an object, and a UUID, a date, a time or a timestamp is a string.
//     A value that has no such form, such as a date after the year 9999, is printed as its underlying type.
//   - NaN and the infinities are strings.
func (s *parsed) Decode(payload []byte, maxBytes int) ([]byte, error) {
	if err := s.Validate(payload); err != nil {
		return nil, err
	}
	d := decoder{data: payload, limit: maxBytes, out: make([]byte, 0, max(0, min(maxBytes, 2*len(payload)+64)))}
	if s.isRaw() {
		d.bytes(s.root, payload)
	} else {
		d.value(s.root, 0)
	}
	if !d.fits(0) {
		return nil, d.err
	}
	return d.out, nil
}

// decoder prints a payload that is known to be valid. Every value adds output, so the limit also restricts the time.
type decoder struct {
	data, out []byte
	limit     int
	err       error
}

// fits reports whether there was no error and the output has room for more bytes.
func (d *decoder) fits(more int) bool {
	if d.err == nil && len(d.out)+more > d.limit {
		d.err = fmt.Errorf("%w: its JSON has more than %d bytes", schema.ErrOutputTooLarge, d.limit)
	}
	return d.err == nil
}

func (d *decoder) long() int64 {
	i, size := binary.Varint(d.data)
	d.data = d.data[size:]
	return i
}

func (d *decoder) take(size int) []byte {
	b := d.data[:size]
	d.data = d.data[size:]
	return b
}

// blockCount reads the header of a block of an array or a map.
func (d *decoder) blockCount() int64 {
	count := d.long()
	if count < 0 {
		d.long()
		return -count
	}
	return count
}

func (d *decoder) value(n *node, depth int) {
	if !d.fits(0) {
		return
	}
	switch n.kind {
	case kindBoolean:
		d.out = strconv.AppendBool(d.out, d.take(1)[0] == 1)
	case kindInt, kindLong:
		d.integer(n, d.long())
	case kindFloat:
		d.float(float64(math.Float32frombits(binary.LittleEndian.Uint32(d.take(4)))), 32)
	case kindDouble:
		d.float(math.Float64frombits(binary.LittleEndian.Uint64(d.take(8))), 64)
	case kindString:
		d.text(d.take(int(d.long())))
	case kindBytes:
		d.bytes(n, d.take(int(d.long())))
	case kindFixed:
		d.bytes(n, d.take(n.size))
	case kindEnum:
		d.text([]byte(n.symbols[d.long()]))
	case kindUnion:
		d.union(n, depth)
	case kindRecord:
		d.record(n, depth+1)
	case kindArray, kindMap:
		d.blocks(n, depth+1)
	default:
		d.out = append(d.out, "null"...)
	}
}

func (d *decoder) key(name []byte) {
	d.text(name)
	d.out = append(d.out, ':')
}

func (d *decoder) record(n *node, depth int) {
	// Validate does not enter records that take no bytes, so it has not seen their depth.
	if depth > maxValueDepth {
		d.err = errValueTooDeep
		return
	}
	d.out = append(d.out, '{')
	for i, f := range n.fields {
		d.out = appendComma(d.out, i)
		d.key([]byte(f.name))
		if d.value(f.typ, depth); d.err != nil {
			return
		}
	}
	d.out = append(d.out, '}')
}

func (d *decoder) blocks(n *node, depth int) {
	brackets := "[]"
	if n.kind == kindMap {
		brackets = "{}"
	}
	d.out = append(d.out, brackets[0])
	items := 0
	for count := d.blockCount(); count > 0; count = d.blockCount() {
		for range count {
			d.out = appendComma(d.out, items)
			items++
			if n.kind == kindMap {
				d.key(d.take(int(d.long())))
			}
			if d.value(n.element, depth); d.err != nil {
				return
			}
		}
	}
	d.out = append(d.out, brackets[1])
}

func (d *decoder) union(n *node, depth int) {
	i := d.long()
	branch := n.branches[i]
	if !n.ambiguous[i] && (branch.kind != kindMap || !d.startsWithLabel(n)) {
		data, start := d.data, len(d.out)
		d.value(branch, depth)
		// A value such as NaN is not the usual kind of JSON for its type, so another branch could claim it.
		_, nullable := n.index["null"]
		if d.err != nil || len(n.branches) == 1 || len(n.branches) == 2 && nullable || !isUnusual(branch, d.out[start]) {
			return
		}
		d.data, d.out = data, d.out[:start]
	}
	d.out = append(d.out, '{')
	d.key([]byte(branch.label()))
	d.value(branch, depth)
	d.out = append(d.out, '}')
}

// isUnusual reports whether the JSON that starts with first is a string for a numeric type, or the reverse.
func isUnusual(n *node, first byte) bool {
	return (first == '"') != (n.jsonKind() == jsonString)
}

// startsWithLabel reports whether the first key of the next map is also the label of one of the union's branches.
func (d *decoder) startsWithLabel(union *node) bool {
	ahead := decoder{data: d.data}
	if ahead.blockCount() == 0 {
		return false
	}
	_, ok := union.index[string(ahead.take(int(ahead.long())))]
	return ok
}

func (d *decoder) integer(n *node, i int64) {
	if n.logical != logicalNone {
		if t, ok := temporals[n.logical].toTime(i); ok {
			d.out = append(t.AppendFormat(append(d.out, '"'), temporals[n.logical].layout), '"')
			return
		}
	}
	d.out = strconv.AppendInt(d.out, i, 10)
}

func (d *decoder) float(f float64, bits int) {
	if text, ok := nonFinite(f); ok {
		d.out = append(d.out, text...)
		return
	}
	format := byte('f')
	if abs := math.Abs(f); abs != 0 && (abs < 1e-6 || abs >= 1e21) {
		format = 'e'
	}
	d.out = strconv.AppendFloat(d.out, f, format, -1, bits)
}

func isPlainASCII(c byte) bool { return ' ' <= c && c <= '~' && c != '"' && c != '\\' }

// text prints valid UTF-8. It also escapes the characters that JSON allows but that control a terminal or end a line.
func (d *decoder) text(b []byte) {
	d.out = append(d.out, '"')
	for len(b) > 0 && d.fits(len(b)) {
		plain := 0
		for plain < len(b) && isPlainASCII(b[plain]) {
			plain++
		}
		if d.out, b = append(d.out, b[:plain]...), b[plain:]; len(b) == 0 {
			break
		}
		c, size := utf8.DecodeRune(b)
		if c < 0xa0 || c == '\u2028' || c == '\u2029' {
			d.out = appendEscape(d.out, c)
		} else {
			d.out = append(d.out, b[:size]...)
		}
		b = b[size:]
	}
	d.out = append(d.out, '"')
}

func (d *decoder) bytes(n *node, b []byte) {
	switch {
	case n.logical == logicalDecimal && len(b) > 0 && len(b) <= maxDecimalBytes:
		d.out = appendDecimal(d.out, b, n.scale)
	case n.logical == logicalUUID:
		d.out = append(d.out, '"')
		for _, group := range [...][]byte{b[:4], b[4:6], b[6:8], b[8:10]} {
			d.out = append(hex.AppendEncode(d.out, group), '-')
		}
		d.out = append(hex.AppendEncode(d.out, b[10:]), '"')
	case n.logical == logicalDuration:
		d.out = append(d.out, '{')
		for i, part := range durationParts {
			d.out = append(appendString(appendComma(d.out, i), part), ':')
			d.out = strconv.AppendUint(d.out, uint64(binary.LittleEndian.Uint32(b[4*i:])), 10)
		}
		d.out = append(d.out, '}')
	default:
		// As in Avro's JSON encoding, each byte is the character with the same number.
		d.out = append(d.out, '"')
		for i := 0; i < len(b) && d.fits(len(b)-i); i++ {
			if isPlainASCII(b[i]) {
				d.out = append(d.out, b[i])
			} else {
				d.out = appendEscape(d.out, rune(b[i]))
			}
		}
		d.out = append(d.out, '"')
	}
}
