package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// A serializer names a record's schema with a prefix of the key or the value. Newer serializers can put the same prefix
// into a header instead, so that the key or the value is a plain payload.
const (
	// KeyHeader and ValueHeader are the names of those headers.
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"

	magicID   = 0 // followed by a big-endian ID of four bytes
	magicGUID = 1 // followed by a GUID of 16 bytes

	idPrefixBytes   = 1 + 4
	guidPrefixBytes = 1 + 16
)

// ErrNotFramed is wrapped by the error for data that does not name a schema.
var ErrNotFramed = errors.New("the data does not start with a schema ID")

// Identifier names a schema by its ID, or by its GUID if HasGUID is set.
type Identifier struct {
	ID      int32
	HasGUID bool
	GUID    [16]byte
}

func (i Identifier) String() string {
	if g := i.GUID; i.HasGUID {
		return fmt.Sprintf("%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])
	}
	return fmt.Sprint(i.ID)
}

// Split returns the schema that a key or a value names, and its payload. header is the value of the record's last
// KeyHeader or ValueHeader, or nil if the record has none.
//
// For Protobuf, the message indexes follow the identifier, even in a header. Split moves them to the payload, and
// allocates only in that case.
func Split(data, header []byte) (Identifier, []byte, error) {
	if header == nil {
		return cutPrefix(data)
	}
	id, indexes, err := cutPrefix(header)
	if err != nil {
		return id, nil, fmt.Errorf("schema ID header: %w", err)
	}
	if len(indexes) == 0 {
		return id, data, nil
	}
	return id, append(slices.Clip(indexes), data...), nil
}

func cutPrefix(data []byte) (id Identifier, rest []byte, err error) {
	switch {
	case len(data) >= idPrefixBytes && data[0] == magicID:
		return Identifier{ID: int32(binary.BigEndian.Uint32(data[1:]))}, data[idPrefixBytes:], nil
	case len(data) >= guidPrefixBytes && data[0] == magicGUID:
		return Identifier{HasGUID: true, GUID: [16]byte(data[1:guidPrefixBytes])}, data[guidPrefixBytes:], nil
	case len(data) > 0 && data[0] > magicGUID:
		return id, nil, fmt.Errorf("%w: the first byte is 0x%02x; expected 0x00", ErrNotFramed, data[0])
	default:
		return id, nil, fmt.Errorf("%w: it has only %d bytes", ErrNotFramed, len(data))
	}
}

// Frame returns a payload with the prefix that names its schema.
func Frame(id int32, payload []byte) []byte {
	framed := make([]byte, idPrefixBytes, idPrefixBytes+len(payload))
	binary.BigEndian.PutUint32(framed[1:], uint32(id))
	return append(framed, payload...)
}
