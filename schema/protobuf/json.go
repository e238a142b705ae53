package protobuf

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/streamhouse/streamhouse/schema"
)

// Decode returns a payload in Protobuf's JSON mapping, with the field names of the schema. An Any of a type that the
// schema does not know becomes {"@type":URL,"value":BASE64}.
func (p *parsed) Decode(payload []byte, maxBytes int) (_ []byte, err error) {
	defer recoverAsError(&err)
	desc, body, err := p.split(payload)
	if err != nil {
		return nil, err
	}
	w := walker{measure: true, remaining: maxBytes, oneofSteps: oneofStepsLimit(len(body))}
	c := &converter{typeSet: p.types(), walker: w, anyBytes: anyBytesLimit(len(body))}
	if c.cannotConvert != nil {
		return nil, c.cannotConvert
	}
	m := dynamicpb.NewMessage(desc)
	var text []byte
	if err = c.unmarshal(c.typeSet, body, m); err == nil {
		if text, err = (protojson.MarshalOptions{UseProtoNames: true, AllowPartial: true, Resolver: c}).Marshal(m); err != nil {
			err = printableError(fmt.Errorf("cannot convert %s to JSON: %w", desc.FullName(), err))
		}
	}
	var compact bytes.Buffer
	if err == nil {
		// protojson varies its white space on purpose.
		err = json.Compact(&compact, text)
	}
	if c.walker.remaining < 0 || compact.Len() > maxBytes {
		return nil, fmt.Errorf("%w: its JSON has more than %d bytes", schema.ErrOutputTooLarge, maxBytes)
	}
	if err != nil {
		return nil, err
	}
	return compact.Bytes(), nil
}

// leastJSONSize returns the least number of bytes that one occurrence of a field adds to the JSON, not counting the
// fields of a nested message. It lets Decode stop before it builds a message that is far larger than its payload.
func leastJSONSize(f *fieldLayout, value []byte) int {
	d := f.desc
	repeated := d.Cardinality() == protoreflect.Repeated
	if !repeated && !d.HasPresence() && !slices.ContainsFunc(value, func(c byte) bool { return c != 0 }) {
		return 0
	}
	if d.IsMap() && d.MapValue().Enum() != nil {
		return enumJSONSize(d.MapValue().Enum(), mapEnumValue(d, value))
	}
	if f.nameless {
		if repeated {
			return 1
		}
		return 0
	}
	size := 1
	switch {
	case d.Enum() != nil:
		number, _ := protowire.ConsumeVarint(value)
		size = enumJSONSize(d.Enum(), protoreflect.EnumNumber(number))
	case f.wireType == protowire.BytesType && f.message == nil:
		size = len(value) + 2
	}
	if repeated {
		return size + 1
	}
	return size + len(d.Name()) + 3
}

func enumJSONSize(enum protoreflect.EnumDescriptor, number protoreflect.EnumNumber) int {
	if v := enum.Values().ByNumber(number); v != nil && enum.FullName() != "google.protobuf.NullValue" {
		return len(v.Name()) + 2
	}
	return 1
}

// mapEnumValue returns the value in an entry of a map of enums. The JSON has it even if the entry leaves it out.
func mapEnumValue(field protoreflect.FieldDescriptor, entry []byte) protoreflect.EnumNumber {
	value := field.MapValue().Default().Enum()
	for {
		number, wireType, n := protowire.ConsumeField(entry)
		if n < 0 {
			return value
		}
		if number == field.MapValue().Number() && wireType == protowire.VarintType {
			_, _, tag := protowire.ConsumeTag(entry)
			v, _ := protowire.ConsumeVarint(entry[tag:])
			value = protoreflect.EnumNumber(v)
		}
		entry = entry[n:]
	}
}

// Encode converts JSON to a payload with message indexes. Fields may have their own names or their JSON names.
func (p *parsed) Encode(value []byte, message string) (_ []byte, err error) {
	defer recoverAsError(&err)
	desc, err := p.findMessage(message)
	if err != nil {
		return nil, err
	}
	c := &converter{typeSet: p.types()}
	if c.cannotConvert != nil {
		return nil, c.cannotConvert
	}
	m := dynamicpb.NewMessage(desc)
	if err := (protojson.UnmarshalOptions{AllowPartial: true, RecursionLimit: maxPayloadDepth, Resolver: c}).Unmarshal(value, m); err != nil {
		return nil, printableError(fmt.Errorf("invalid %s: %s%w", desc.FullName(), locateJSONError(value, err), err))
	}
	indexes := encodeIndexes(desc)
	payload, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.MarshalAppend(indexes, m)
	if err != nil {
		return nil, printableError(err)
	}
	// This finds missing required fields, and names them by their path.
	if err := c.validate(desc, payload[len(indexes):]); err != nil {
		return nil, err
	}
	return payload, nil
}

// findMessage returns the schema's message with a name, which may lack the package.
func (p *parsed) findMessage(name string) (protoreflect.MessageDescriptor, error) {
	if p.file.Messages().Len() == 0 {
		return nil, errNoMessage
	}
	first := p.file.Messages().Get(0)
	if name == "" {
		return first, nil
	}
	for _, full := range []string{strings.TrimPrefix(name, "."), string(p.file.Package()) + "." + name} {
		t, err := p.types().FindMessageByName(protoreflect.FullName(full))
		if err == nil && t.Descriptor().ParentFile() == p.file && !t.Descriptor().IsMapEntry() {
			return t.Descriptor(), nil
		}
	}
	return nil, printableError(fmt.Errorf("the schema declares no message %q; its first message is %s", name, first.FullName()))
}

var jsonErrorPosition = regexp.MustCompile(`\(line (\d+):(\d+)\)`)

// locateJSONError returns a prefix that names the field to which an error of protojson refers. Many of these errors
// have only a position.
func locateJSONError(value []byte, err error) string {
	match := jsonErrorPosition.FindStringSubmatch(err.Error())
	if match == nil {
		return ""
	}
	line, lineErr := strconv.Atoi(match[1])
	column, columnErr := strconv.Atoi(match[2])
	if errors.Join(lineErr, columnErr) != nil {
		return ""
	}
	offset := 0
	for range line - 1 {
		offset += bytes.IndexByte(value[offset:], '\n') + 1
	}
	for range column - 1 {
		_, n := utf8.DecodeRune(value[offset:])
		offset += n
	}
	if path := jsonPath(value, offset); path != "" {
		return "field " + path + ": "
	}
	return ""
}

// jsonPath returns the keys that lead to the token at an offset.
func jsonPath(value []byte, offset int) string {
	type level struct {
		object, inValue bool
		key             string
	}
	levels := []level{{}}
	decoder := json.NewDecoder(bytes.NewReader(value))
	decoder.UseNumber()
	for {
		token, err := decoder.Token()
		if err != nil {
			break
		}
		top := &levels[len(levels)-1]
		key, isKey := token.(string)
		if isKey = isKey && top.object && !top.inValue; isKey {
			top.key = key
		}
		top.inValue = isKey
		if decoder.InputOffset() > int64(offset) {
			break
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			levels = append(levels, level{object: token == json.Delim('{')})
		case json.Delim('}'), json.Delim(']'):
			levels = levels[:len(levels)-1]
		}
	}
	var keys []string
	for _, l := range levels {
		if l.key != "" {
			keys = append(keys, l.key)
		}
	}
	path := strings.Join(keys, ".")
	// The cause follows the path, and must survive the truncation of the error.
	const maxBytes = 200
	if len(path) > maxBytes {
		path = strings.ToValidUTF8(path[:maxBytes], "") + "..."
	}
	return path
}
