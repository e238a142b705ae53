package avro

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/schema"
)

// Defaults can expand exponentially, and so can the search for the branches of nested unions. The work of Encode is
// therefore limited to a base and an amount for each byte of input.
const (
	encodeBaseSteps    = 2_000_000
	encodeStepsPerByte = 16
	// A step is one value or this many bytes of text. A failed attempt costs more, because it formats an error.
	bytesPerStep       = 8
	stepsPerFailure    = 16
	stepsPerSlowNumber = 200
)

var errTooComplexToEncode = errors.New("the value is too complex to encode; spell out its defaults and name the branches of its unions")

// Encode accepts the output of Decode, Avro's JSON encoding, and plain JSON. A missing field gets its default. The value
// of a union that does not name a branch gets the first branch that accepts it.
func (s *parsed) Encode(json []byte, _ string) ([]byte, error) {
	// An object that names the branch of a union adds a level.
	v, err := readJSON(string(json), 2*maxValueDepth+2)
	if err != nil {
		return nil, err
	}
	e := encoder{out: []byte{}, steps: encodeBaseSteps + encodeStepsPerByte*len(json), defaults: map[*field]*value{}}
	if err := e.value(s.root, v, 0); err != nil {
		return nil, err
	}
	if s.isRaw() {
		_, lengthBytes := binary.Varint(e.out)
		return e.out[lengthBytes:], nil
	}
	// A payload that exceeds the limits of Validate could not be read back.
	if err := s.Validate(e.out); err != nil {
		return nil, err
	}
	return e.out, nil
}

type encoder struct {
	out []byte
	// steps is what remains of the limit.
	steps    int
	defaults map[*field]*value
	// inDefault is set within a default, which neither names branches nor has special forms for logical types.
	inDefault bool
}

func mismatch(n *node, v *value) error {
	return fmt.Errorf("the value is %s; expected the type %s", v, n)
}

func (e *encoder) long(i int64) { e.out = binary.AppendVarint(e.out, i) }

func (e *encoder) text(text string) {
	e.long(int64(len(text)))
	e.out = append(e.out, text...)
}

func (e *encoder) value(n *node, v *value, depth int) error {
	if e.steps -= 1 + (len(v.key)+len(v.text))/bytesPerStep; e.steps < 0 {
		return errTooComplexToEncode
	}
	switch {
	case n.kind == kindUnion:
		return e.union(n, v, depth)
	case n.kind == kindInt || n.kind == kindLong:
		return e.integer(n, v)
	case n.kind == kindFloat || n.kind == kindDouble:
		return e.float(n, v)
	case n.kind == kindBytes || n.kind == kindFixed:
		return e.bytes(n, v)
	case v.kind != n.jsonKind():
		return mismatch(n, v)
	case v.kind >= jsonArray && depth == maxValueDepth:
		return errValueTooDeep
	}
	switch n.kind {
	case kindBoolean:
		if v.text == "true" {
			e.out = append(e.out, 1)
		} else {
			e.out = append(e.out, 0)
		}
	case kindString:
		e.text(v.text)
	case kindEnum:
		i, ok := n.index[v.text]
		if !ok {
			return fmt.Errorf("the value is %s; expected one of %s", v, quoteList(len(n.symbols), func(i int) string { return n.symbols[i] }))
		}
		e.long(int64(i))
	case kindRecord:
		return e.record(n, v, depth+1)
	case kindArray, kindMap:
		return e.block(n, v, depth+1)
	default:
	}
	return nil
}

func (e *encoder) record(n *node, v *value, depth int) error {
	e.steps -= len(n.fields) + len(v.items)
	members := make([]*value, len(n.fields))
	for i := range v.items {
		member := &v.items[i]
		e.steps -= nameSteps(member.key)
		if position, ok := n.index[member.key]; ok {
			members[position] = member
		} else if !e.inDefault {
			return inField(fmt.Errorf("%s has no such field", n), member.key)
		}
	}
	for i, f := range n.fields {
		var err error
		if members[i] != nil {
			err = e.value(f.typ, members[i], depth)
		} else {
			err = e.defaultValue(f, depth)
		}
		if err != nil {
			return inField(err, f.name)
		}
	}
	return nil
}

func (e *encoder) defaultValue(f *field, depth int) error {
	if f.defaultJSON == "" {
		return errors.New("the field is missing and has no default")
	}
	v := e.defaults[f]
	if v == nil {
		var err error
		if v, err = readJSON(f.defaultJSON, schema.MaxDepth); err != nil {
			return err
		}
		e.defaults[f] = v
	}
	outer := e.inDefault
	e.inDefault = true
	err := e.value(f.typ, v, depth)
	e.inDefault = outer
	if err != nil && !outer {
		return fmt.Errorf("the field is missing, and its default cannot be used: %w", err)
	}
	return err
}

func (e *encoder) block(n *node, v *value, depth int) error {
	if len(v.items) > 0 {
		e.long(int64(len(v.items)))
	}
	for i := range v.items {
		item := &v.items[i]
		if n.kind == kindMap {
			e.text(item.key)
		}
		if err := e.value(n.element, item, depth); err != nil {
			if n.kind == kindMap {
				return inField(err, item.key)
			}
			return inItem(err, i)
		}
	}
	e.long(0)
	return nil
}

func (e *encoder) union(n *node, v *value, depth int) error {
	start := len(e.out)
	// likely is the error of the first branch that the user can have meant.
	var likely error
	try := func(i int, v *value, meant bool) bool {
		e.out = e.out[:start]
		e.long(int64(i))
		err := e.value(n.branches[i], v, depth)
		if err != nil {
			e.steps -= stepsPerFailure
			if likely == nil && meant {
				likely = err
			}
		}
		return err == nil
	}
	if v.kind == jsonObject && len(v.items) == 1 && !e.inDefault {
		if i, ok := n.index[v.items[0].key]; ok && try(i, &v.items[0], true) {
			return nil
		}
	}
	// The branches for which Decode prints this kind of JSON come first, except that a default prefers earlier branches.
	for _, usual := range [...]bool{true, false} {
		for i, branch := range n.branches {
			if e.steps--; e.steps < 0 {
				return errTooComplexToEncode
			}
			matches := branch.jsonKind() == v.kind
			// A number such as 1.0 becomes an integer only if no other branch accepts it.
			converted := matches && (branch.kind == kindInt || branch.kind == kindLong) && v.kind == jsonNumber && strings.ContainsAny(v.text, ".eE")
			if !matches && !hasSecondForm(branch, v) || usual != (matches && !converted || e.inDefault) {
				continue
			}
			if try(i, v, matches || branch.logical != logicalNone) {
				return nil
			}
		}
	}
	switch {
	case e.steps < 0:
		return errTooComplexToEncode
	case likely != nil:
		return likely
	}
	return mismatch(n, v)
}

// hasSecondForm reports whether n may accept v although Decode normally prints another kind of JSON.
func hasSecondForm(n *node, v *value) bool {
	return (v.kind == jsonString || v.kind == jsonNumber) && (n.logical != logicalNone || n.kind == kindFloat || n.kind == kindDouble)
}

func (e *encoder) integer(n *node, v *value) error {
	i, ok := v.integer(n.bits())
	if !ok && !e.inDefault {
		i, ok = v.wholeNumber(n.bits())
	}
	if !ok {
		if v.kind != jsonString || n.logical == logicalNone || e.inDefault {
			return mismatch(n, v)
		}
		var err error
		if i, err = temporals[n.logical].parse(v.text); err != nil {
			return err
		}
	}
	e.long(i)
	return nil
}

func (e *encoder) float(n *node, v *value) error {
	if v.kind != jsonNumber && v.text != "NaN" && v.text != "Infinity" && v.text != "-Infinity" {
		return mismatch(n, v)
	}
	e.steps -= stepsPerSlowNumber * v.slowNumbers()
	f, err := strconv.ParseFloat(v.text, n.bits())
	if err != nil {
		return fmt.Errorf("the value %s is outside the range of a %s", v, n)
	}
	if math.IsNaN(f) {
		f = math.Float64frombits(0x7ff8 << 48) // The specification requires Java's bits for NaN, and Go has others.
	}
	if n.kind == kindFloat {
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
	} else {
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
	}
	return nil
}

func (e *encoder) bytes(n *node, v *value) error {
	logical := n.logical
	if e.inDefault {
		logical = logicalNone
	}
	var b []byte
	var err error
	switch {
	case logical == logicalDecimal && (v.kind == jsonNumber || v.kind == jsonString && isDecimal(v.text)):
		b, err = decimalBytes(n, v)
	case logical == logicalDuration && v.kind == jsonObject:
		b, err = durationBytes(v)
	case v.kind != jsonString:
		err = mismatch(n, v)
	case logical == logicalUUID && len(v.text) == 36:
		if b, err = hex.DecodeString(strings.ReplaceAll(v.text, "-", "")); err != nil {
			err = fmt.Errorf("the value is %s; expected a UUID", v)
		}
	default:
		b, err = latin1Bytes(v.text)
	}
	if err != nil {
		return err
	}
	if n.kind == kindBytes {
		e.long(int64(len(b)))
	} else if len(b) != n.size {
		return fmt.Errorf("the value has %d bytes; expected %d for the type %s", len(b), n.size, n)
	}
	e.out = append(e.out, b...)
	return nil
}

func latin1Bytes(text string) ([]byte, error) {
	b := make([]byte, 0, len(text))
	for _, c := range text {
		if c > math.MaxUint8 {
			return nil, fmt.Errorf("the value has the character %q; expected one character from U+0000 to U+00FF for each byte", c)
		}
		b = append(b, byte(c))
	}
	return b, nil
}

func durationBytes(v *value) ([]byte, error) {
	var b []byte
	for _, part := range durationParts {
		i, ok := v.get(part).wholeNumber(64)
		if !ok || i < 0 || i > math.MaxUint32 || len(v.items) != len(durationParts) {
			return nil, fmt.Errorf("a duration must have exactly the members %q, each from 0 to %d", durationParts, uint32(math.MaxUint32))
		}
		b = binary.LittleEndian.AppendUint32(b, uint32(i))
	}
	return b, nil
}
