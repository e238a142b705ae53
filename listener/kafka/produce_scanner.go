package kafka

import "encoding/binary"

// recordBytes returns the total size of the records in a produce request, or 0 if the request is malformed. It does not
// allocate. Full decoding allocates memory for every topic and partition, so a request without records could use many
// times its own size.
func recordBytes(body []byte, version int16) int {
	d := scanner{b: body, compact: version >= 9}
	d.bytes(2) // transactional id
	d.skip(6)
	sum := 0
	for range d.count() {
		if version >= produceByIDVersion {
			d.skip(16)
		} else {
			d.bytes(2)
		}
		for range d.count() {
			d.skip(4)
			sum += d.bytes(4)
			if d.tags(); d.b == nil {
				return 0
			}
		}
		if d.tags(); d.b == nil {
			return 0
		}
	}
	return sum
}

// scanner steps through an encoded request without decoding it. It sets b to nil if the input is truncated.
type scanner struct {
	b       []byte
	compact bool // lengths are varints, and there are tagged fields
}

func (d *scanner) skip(n int) {
	if n > len(d.b) {
		d.b = nil
		return
	}
	d.b = d.b[n:]
}

// length reads a length field. In non-compact encoding, the field is size bytes wide.
func (d *scanner) length(size int) int {
	n := 0
	switch {
	case d.compact:
		v, read := binary.Uvarint(d.b)
		if read <= 0 || v > uint64(len(d.b)) {
			d.b = nil
			return 0
		}
		d.b = d.b[read:]
		n = int(v) - 1
	case size > len(d.b):
		d.b = nil
	case size == 2:
		n = int(int16(binary.BigEndian.Uint16(d.b)))
	default:
		n = int(int32(binary.BigEndian.Uint32(d.b)))
	}
	if !d.compact {
		d.skip(size)
	}
	return max(n, 0) // -1 is null
}

// bytes skips a string or a byte string and returns its length.
func (d *scanner) bytes(size int) int {
	n := d.length(size)
	d.skip(n)
	return n
}

// count reads the length of an array. Each element takes at least one byte, so a count above the remaining size is
// invalid.
func (d *scanner) count() int {
	n := d.length(4)
	if n > len(d.b) {
		d.b = nil
		return 0
	}
	return n
}

func (d *scanner) tags() {
	if d.compact {
		d.b, _ = skipTags(d.b)
	}
}
