package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/streamhouse/streamhouse/schema"
)

// BytesEncoding is the encoding of a payload whose whole schema has the type bytes, which includes a decimal. Writers
// disagree about it, and a record does not name its encoding. Its methods pass any other schema through.
type BytesEncoding string

// The encodings.
const (
	// Unselected reads whichever encoding is valid, and writes Bare.
	Unselected BytesEncoding = ""
	// Bare is the value itself, as Confluent's serializers write it.
	Bare BytesEncoding = "bare"
	// Prefixed starts with the length of the value, as the Avro specification requires.
	Prefixed BytesEncoding = "prefixed"
)

// maxReadingBytes limits each reading in the description of an ambiguity.
const maxReadingBytes = 80

// Decode is like s.Decode. If e is Unselected and the payload is valid in both encodings, ambiguity gives both readings,
// and the caller must show it to the user.
//
// An ambiguous decimal is read as Prefixed, because every prefixed decimal is also a bare number, but few bare numbers
// start with their length. Other bytes are read as Bare, which drops nothing and agrees with Confluent's deserializers.
func (e BytesEncoding) Decode(s schema.Schema, payload []byte, maxBytes int) (json []byte, ambiguity string, err error) {
	if n := topLevelBytes(s); n != nil {
		if payload, ambiguity, err = e.choose(n, payload); err != nil {
			return nil, "", err
		}
	}
	if json, err = s.Decode(payload, maxBytes); err != nil {
		return nil, "", err
	}
	return json, ambiguity, nil
}

// OtherEncoding returns the encoding in which Unselected does not read an ambiguous payload of s.
func OtherEncoding(s schema.Schema) BytesEncoding {
	if n := topLevelBytes(s); n != nil && n.logical == logicalDecimal {
		return Bare
	}
	return Prefixed
}

// choose returns the value that a payload of the type n stands for. The precision of a decimal rules out neither reading,
// because writers do not always respect it.
func (e BytesEncoding) choose(n *node, payload []byte) (value []byte, ambiguity string, err error) {
	inner, err := cutLength(n, payload)
	switch {
	case err != nil && e == Prefixed:
		return nil, "", fmt.Errorf("the payload is not in the encoding %s: %w", e, err)
	case err != nil || e == Bare:
		return payload, "", nil //nolint:nilerr // A payload without a valid length is bare.
	case e == Prefixed:
		return inner, "", nil
	}
	const format = "read as %s in the encoding %s, but it is %s in the encoding %s"
	if n.logical == logicalDecimal {
		return inner, fmt.Sprintf(format, quoteBytes(n, inner), Prefixed, quoteBytes(n, payload), Bare), nil
	}
	return payload, fmt.Sprintf(format, quoteBytes(n, payload), Bare, quoteBytes(n, inner), Prefixed), nil
}

// Encode is like s.Encode. If e is Unselected, a decimal that would also be valid as Prefixed is extended by a sign byte.
// Every reader of Bare gets the same number, and the byte stands for a length that is zero or negative.
func (e BytesEncoding) Encode(s schema.Schema, json []byte, message string) ([]byte, error) {
	payload, err := s.Encode(json, message)
	n := topLevelBytes(s)
	switch {
	case err != nil || n == nil || e == Bare:
		return payload, err
	case e == Prefixed:
		return append(binary.AppendVarint(nil, int64(len(payload))), payload...), nil
	}
	if _, notPrefixed := cutLength(n, payload); notPrefixed == nil && n.logical == logicalDecimal {
		payload = append([]byte{byte(int8(payload[0]) >> 7)}, payload...)
	}
	return payload, nil
}

// WritesVerbatim reports whether Encode accepts plain bytes for s, and writes nothing but those bytes.
func (e BytesEncoding) WritesVerbatim(s schema.Schema) bool {
	n := topLevelBytes(s)
	return n != nil && n.logical != logicalDecimal && e != Prefixed
}

// ForKeys returns the encoding with which keys are written. Partitioning and compaction compare the bytes of keys, so a
// key must not get a sign byte that other writers omit.
func (e BytesEncoding) ForKeys() BytesEncoding {
	if e == Unselected {
		return Bare
	}
	return e
}

// topLevelBytes returns the root of an Avro schema if it has the type bytes, and otherwise nil.
func topLevelBytes(s schema.Schema) *node {
	if p, ok := s.(*parsed); ok && p.isRaw() {
		return p.root
	}
	return nil
}

// cutLength returns the value of a payload in the encoding Prefixed.
func cutLength(n *node, payload []byte) ([]byte, error) {
	length, size := binary.Varint(payload)
	switch {
	case size <= 0:
		return nil, errors.New("it does not start with a length")
	case length != int64(len(payload)-size):
		return nil, fmt.Errorf("it starts with the length %d, but %d bytes follow", length, len(payload)-size)
	case length == 0 && n.logical == logicalDecimal:
		return nil, errors.New("it starts with the length 0, but a decimal has at least one byte")
	default:
		return payload[size:], nil
	}
}

// quoteBytes returns the start of a value's JSON for a message.
func quoteBytes(n *node, value []byte) string {
	d := decoder{limit: math.MaxInt}
	d.bytes(n, value[:min(len(value), maxDecimalBytes+1)])
	if len(d.out) > maxReadingBytes {
		return string(d.out[:maxReadingBytes]) + "..."
	}
	return string(d.out)
}
