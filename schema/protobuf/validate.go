package protobuf

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streamhouse/streamhouse/schema"
)

// maxPayloadDepth limits the nesting of a payload. The parsers for Java and C++ have the same limit.
const maxPayloadDepth = 100

var (
	errTruncated = errors.New("the value is truncated or corrupt")
	errTooDeep   = fmt.Errorf("the message is nested more than %d levels deep", maxPayloadDepth)
)

// Validate checks the wire format of a payload, and allocates nothing for a valid one. It accepts unknown fields and
// enum values, as every reader does. It rejects a known field with another wire type, which a reader would ignore.
func (p *parsed) Validate(payload []byte) error {
	m, body, err := p.split(payload)
	if errors.Is(err, errNoMessage) {
		return fmt.Errorf("%w: %w", schema.ErrCannotValidate, err)
	}
	if err != nil {
		return err
	}
	return p.types().validate(m, body)
}

func (t *typeSet) validate(m protoreflect.MessageDescriptor, body []byte) error {
	var w walker
	return w.walk(t, m, body)
}

// walker walks through an encoded message.
type walker struct {
	// If measure is set, the walk subtracts the least size of the JSON from remaining, and fails when that is used up.
	measure   bool
	remaining int
	// oneofSteps is the work that is left for oneofs, if measure is set. Setting a field of a dynamic message clears
	// each other field of its oneof.
	oneofSteps int
	// path holds the fields that lead to an error, innermost first.
	path []string
}

func oneofStepsLimit(payloadBytes int) int { return 128*payloadBytes + 64<<10 }

func (w *walker) walk(t *typeSet, m protoreflect.MessageDescriptor, body []byte) error {
	_, err := w.message(t.layouts[m.FullName()], body, 0, 1)
	if err == nil || errors.Is(err, schema.ErrOutputTooLarge) {
		return err
	}
	if len(w.path) == 0 {
		return fmt.Errorf("invalid %s: %w", m.FullName(), err)
	}
	slices.Reverse(w.path)
	const maxParts = 12
	if len(w.path) > maxParts {
		w.path = slices.Replace(w.path, maxParts/2, len(w.path)-maxParts/2, "(...)")
	}
	return fmt.Errorf("invalid %s: field %s: %w", m.FullName(), strings.Join(w.path, "."), err)
}

// unknownGroup is the layout of a group that the schema does not have.
var unknownGroup messageLayout

// message checks the fields in b, up to the end tag of group if that is not 0. It returns the bytes that follow.
func (w *walker) message(m *messageLayout, b []byte, group protowire.Number, depth int) ([]byte, error) {
	if depth > maxPayloadDepth {
		return nil, errTooDeep
	}
	var buffer [4]uint64
	seen, missing := buffer[:], len(m.required)
	if missing > 64*len(buffer) {
		seen = make([]uint64, missing/64+1)
	}
	for len(b) > 0 {
		number, wireType, n := protowire.ConsumeTag(b)
		if n < 0 || number > protowire.MaxValidNumber {
			return nil, errors.New("a field's tag is truncated or corrupt")
		}
		b = b[n:]
		if wireType == protowire.EndGroupType && number == group {
			group = 0
			break
		}
		var err error
		f := m.field(number)
		if f == nil {
			if b, err = w.unknown(number, wireType, b, depth); err != nil {
				w.path = append(w.path, fmt.Sprint(number))
				return nil, err
			}
			continue
		}
		if b, err = w.value(f, wireType, b, depth); err != nil {
			w.path = append(w.path, f.desc.TextName())
			return nil, err
		}
		if i := f.requiredIndex; i >= 0 && seen[i/64]&(1<<(i%64)) == 0 {
			seen[i/64] |= 1 << (i % 64)
			missing--
		}
	}
	if group != 0 {
		return nil, errTruncated
	}
	for i := 0; missing > 0; i++ {
		if seen[i/64]&(1<<(i%64)) == 0 {
			w.path = append(w.path, m.required[i].desc.TextName())
			return nil, errors.New("the required field is missing")
		}
	}
	return b, nil
}

func (w *walker) unknown(number protowire.Number, wireType protowire.Type, b []byte, depth int) ([]byte, error) {
	if wireType == protowire.StartGroupType {
		return w.message(&unknownGroup, b, number, depth+1)
	}
	n := protowire.ConsumeFieldValue(number, wireType, b)
	if n < 0 {
		return nil, errTruncated
	}
	return b[n:], nil
}

// value checks one occurrence of a field, and returns the bytes that follow.
func (w *walker) value(f *fieldLayout, wireType protowire.Type, b []byte, depth int) ([]byte, error) {
	if wireType != f.wireType && (wireType != protowire.BytesType || !f.packable) {
		return nil, fmt.Errorf("the wire type is %d, but the type %s has the wire type %d", wireType, describeType(f.desc), f.wireType)
	}
	switch wireType {
	case protowire.StartGroupType:
		if err := w.charge(f, nil); err != nil {
			return nil, err
		}
		return w.message(f.message, b, f.desc.Number(), depth+1)
	case protowire.BytesType:
		content, n := protowire.ConsumeBytes(b)
		if n < 0 {
			return nil, errTruncated
		}
		return b[n:], w.content(f, content, depth)
	default:
		return w.number(f, b)
	}
}

// content checks a length-delimited value.
func (w *walker) content(f *fieldLayout, b []byte, depth int) (err error) {
	if f.packable {
		for len(b) > 0 && err == nil {
			b, err = w.number(f, b)
		}
		return err
	}
	// JSON cannot hold other bytes, even where Protobuf can.
	if f.isString && (f.needsUTF8 || w.measure) && !utf8.Valid(b) {
		return errors.New("the string is not valid UTF-8")
	}
	if err = w.charge(f, b); err == nil && f.message != nil {
		_, err = w.message(f.message, b, 0, depth+1)
	}
	return err
}

func (w *walker) number(f *fieldLayout, b []byte) ([]byte, error) {
	var n int
	switch f.wireType {
	case protowire.Fixed32Type:
		n = 4
	case protowire.Fixed64Type:
		n = 8
	default:
		_, n = protowire.ConsumeVarint(b)
	}
	if n < 0 || n > len(b) {
		return nil, errTruncated
	}
	return b[n:], w.charge(f, b[:n])
}

func (w *walker) charge(f *fieldLayout, value []byte) error {
	if !w.measure {
		return nil
	}
	if w.oneofSteps -= f.oneofWidth; w.oneofSteps < 0 {
		return fmt.Errorf("the payload sets a oneof of %d fields too often to be converted to JSON", f.oneofWidth)
	}
	if w.remaining -= leastJSONSize(f, value); w.remaining < 0 {
		return schema.ErrOutputTooLarge
	}
	return nil
}
