package record

import (
	"encoding/binary"
	"math/bits"
)

// cursor reads the fields of a record. It stores the reason for the first failed read in failure, and all later reads
// return zero values.
type cursor struct {
	buf     []byte
	pos     int
	failure string
}

func (c *cursor) fail(reason string) {
	if c.failure == "" {
		c.failure = reason
		c.buf = c.buf[:c.pos]
	}
}

func (c *cursor) left() int { return len(c.buf) - c.pos }

// varlong reads a zigzag varint of 64 bits.
func (c *cursor) varlong() int64 {
	if c.pos < len(c.buf) && c.buf[c.pos] < 0x80 {
		v := c.buf[c.pos]
		c.pos++
		return int64(v>>1) ^ -int64(v&1)
	}
	if c.pos+1 < len(c.buf) && c.buf[c.pos+1] < 0x80 { // Most lengths and offset deltas have two bytes.
		v := int64(c.buf[c.pos]&0x7f) | int64(c.buf[c.pos+1])<<7
		c.pos += 2
		return v>>1 ^ -(v & 1)
	}
	v, n := binary.Varint(c.buf[c.pos:])
	if n <= 0 {
		c.fail("varint is truncated or too long")
		return 0
	}
	c.pos += n
	return v
}

// varint reads a zigzag varint of 32 bits.
func (c *cursor) varint() int32 {
	v := c.varlong()
	if int64(int32(v)) != v {
		c.fail("varint overflows 32 bits")
		return 0
	}
	return int32(v)
}

// bytes reads a length-prefixed byte string. If nullable is set, length -1 yields nil.
func (c *cursor) bytes(nullable bool) []byte {
	n := int(c.varint())
	if n == -1 && nullable {
		return nil
	}
	if n < 0 || n > c.left() {
		c.fail("field length is out of range")
		return nil
	}
	v := c.buf[c.pos : c.pos+n : c.pos+n]
	c.pos += n
	return v
}

// varlongBytes returns the size of v as a zigzag varint.
func varlongBytes(v int64) int {
	u := uint64(v)<<1 ^ uint64(v>>63)
	return (bits.Len64(u|1) + 6) / 7
}

func appendBytes(dst, v []byte) []byte {
	if v == nil {
		return append(dst, 1) // length -1 as a zigzag varint
	}
	dst = binary.AppendVarint(dst, int64(len(v)))
	return append(dst, v...)
}

// nullableBytes returns the encoded size of v, including its length prefix.
func nullableBytes(v []byte) int {
	if v == nil {
		return 1
	}
	return varlongBytes(int64(len(v))) + len(v)
}
