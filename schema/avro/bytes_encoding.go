package avro

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/schema"
)

// BytesEncoding is the encoding of a payload whose whole schema has the type bytes, which includes a decimal. Writers
// disagree about it, and a record does not name its encoding. Its methods pass any other schema through.
type BytesEncoding string

// The encodings.
const (
	// Unselected reads and writes Bare.
	Unselected BytesEncoding = ""
	// Bare is the value itself, as Confluent's serializers write it.
	Bare BytesEncoding = "bare"
	// Prefixed starts with the length of the value, as the Avro specification requires.
	Prefixed BytesEncoding = "prefixed"
)

// Decode is like s.Decode.
func (e BytesEncoding) Decode(s schema.Schema, payload []byte, maxBytes int) (json []byte, err error) {
	if n := topLevelBytes(s); n != nil && e == Prefixed {
		if payload, err = cutLength(n, payload); err != nil {
			return nil, fmt.Errorf("the payload is not in the encoding %s: %w", e, err)
		}
	}
	return s.Decode(payload, maxBytes)
}

// Encode is like s.Encode. If e is Unselected, a decimal that would also be valid as Prefixed is extended by a sign byte.
// Every reader of Bare gets the same number, and a reader that expects a length cannot take it for another.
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
