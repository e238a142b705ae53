package lines

// The functions in this file reject JSON whose content would be lost silently, and explain the mistake. Except for
// checkSyntax, they require valid JSON without surrounding white space.

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"
	"unicode/utf8"
)

// syntaxOnly leaves duplicate names to parseObject, which ignores their case, and unpaired surrogates to unquote, whose
// callers name the field.
var syntaxOnly = []jsontext.Options{jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)}

// checkSyntax returns an error unless line is exactly one JSON value in UTF-8. The error explains common mistakes.
func checkSyntax(line []byte) error {
	if utf8.Valid(line) && jsontext.Value(line).IsValid(syntaxOnly...) {
		return nil
	}
	if isUTF16(line) {
		return errors.New("the input is UTF-16: convert it with iconv -f UTF-16 -t UTF-8")
	}
	for i := 0; i < len(line); {
		r, size := utf8.DecodeRune(line[i:])
		if r == utf8.RuneError && size == 1 {
			return fmt.Errorf("byte %d (0x%02X) is not valid UTF-8: convert the input with iconv, or use value_base64", i+1, line[i])
		}
		i += size
	}
	dec := json.NewDecoder(bytes.NewReader(line))
	err := dec.Decode(new(json.RawMessage))
	syntaxErr, isSyntax := errors.AsType[*json.SyntaxError](err)
	switch trimmed := bytes.TrimSpace(line); {
	case bytes.HasPrefix(trimmed, []byte("```")):
		return errors.New("the line is a Markdown code fence: remove it")
	case bytes.HasPrefix(trimmed, []byte("[")):
		return errArray
	case err == nil:
		return fmt.Errorf("unexpected %.20q after the JSON value: expected one object per line", bytes.TrimLeft(line[dec.InputOffset():], " "))
	case isSyntax:
		at := max(syntaxErr.Offset, 1)
		for !utf8.RuneStart(line[at-1]) { // The offset may count all bytes of the character.
			at--
		}
		if r, _ := utf8.DecodeRune(line[at-1:]); r > unicode.MaxASCII { // It may be invisible, or look like another one.
			return fmt.Errorf("invalid JSON at byte %d: unexpected character %#U", at, r)
		}
		return fmt.Errorf("invalid JSON at byte %d: %w", at, err)
	default:
		return errors.New("the JSON value does not end on this line: put each object on one line, as jq -c does")
	}
}

var errArray = errors.New("the line is a JSON array, expected one object per line: convert it with jq -c '.[]'")

// isUTF16 reports whether line starts with a UTF-16 byte order mark, or with "{" encoded as UTF-16.
func isUTF16(line []byte) bool {
	return hasUTF16Mark(line) || bytes.HasPrefix(line, []byte("{\x00")) || bytes.HasPrefix(line, []byte("\x00{"))
}

func hasUTF16Mark(line []byte) bool {
	return bytes.HasPrefix(line, []byte{0xff, 0xfe}) || bytes.HasPrefix(line, []byte{0xfe, 0xff})
}

// typicalFields is the number of fields in a line of an export with headers.
const typicalFields = 10

// object maps the lowercase field names of a JSON object to their values.
type object map[string]json.RawMessage

type unknownFieldError struct {
	name  []byte
	known []string
}

// Error lists the known fields.
func (e *unknownFieldError) Error() string {
	return fmt.Sprintf("unknown field %.64q (the fields are %s)", e.name, strings.Join(e.known, ", "))
}

// parseObject parses a JSON object and rejects unknown and duplicate fields. Names are case-insensitive, as in
// encoding/json.
func parseObject(value json.RawMessage, known []string) (object, error) {
	switch value[0] {
	case '{':
	case '[':
		return nil, errArray
	default:
		return nil, fmt.Errorf("it is %s, expected an object", kindOf(value))
	}
	o := make(object, min(len(known), typicalFields))
	var quotedName json.RawMessage
	for part := range split(value) {
		if quotedName == nil {
			quotedName = part
			continue
		}
		name, err := unquote(quotedName)
		if err != nil {
			return nil, fmt.Errorf("the name of a field %w", err)
		}
		i := slices.IndexFunc(known, func(k string) bool { return strings.EqualFold(k, string(name)) })
		if i < 0 {
			return nil, &unknownFieldError{name, known}
		}
		if o.hasAny(known[i]) {
			return nil, fmt.Errorf("duplicate field %q", known[i])
		}
		o[known[i]], quotedName = part, nil
	}
	return o, nil
}

var decoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// split returns the elements of an array, or the alternating names and values of an object. It does not collect them,
// because a line can have a hundred million, and the caller stops at the first invalid one.
func split(value json.RawMessage) iter.Seq[json.RawMessage] {
	return func(yield func(json.RawMessage) bool) {
		dec := decoders.Get().(*jsontext.Decoder) //nolint:forcetypeassert // the pool holds only this type
		defer decoders.Put(dec)
		dec.Reset(bytes.NewBuffer(value), syntaxOnly...)
		for _, err := dec.ReadToken(); err == nil && dec.PeekKind() != '}' && dec.PeekKind() != ']'; {
			var part jsontext.Value
			part, err = dec.ReadValue()
			end := int(dec.InputOffset())
			if !yield(value[end-len(part) : end]) { // part itself is valid only until the next read
				return
			}
		}
	}
}

func (o object) hasAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return o[name] != nil })
}

// allNull reports whether each of the fields is absent or null.
func (o object) allNull(names ...string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !isNull(o[name]) })
}

// text returns a string field, or nil if it is absent or null. The result may share the memory of the line.
func (o object) text(name string) ([]byte, error) {
	value := o[name]
	if isNull(value) {
		return nil, nil
	}
	if value[0] != '"' {
		return nil, fmt.Errorf("field %q is %s, expected a string or null", name, kindOf(value))
	}
	text, err := unquote(value)
	if err != nil {
		return nil, fmt.Errorf("field %q %w", name, err)
	}
	return text, nil
}

func (o object) integer(name string) (n int64, present bool, err error) {
	value := o[name]
	if isNull(value) {
		return 0, false, nil
	}
	if n, err = strconv.ParseInt(string(value), 10, 64); err != nil {
		return 0, false, fmt.Errorf("field %q is %.32q, expected a 64-bit integer", name, []byte(value))
	}
	return n, true, nil
}

func (o object) boolean(name string) (b, present bool, err error) {
	value := o[name]
	if isNull(value) {
		return false, false, nil
	}
	if value[0] != 't' && value[0] != 'f' {
		return false, false, fmt.Errorf("field %q is %s, expected true or false", name, kindOf(value))
	}
	return value[0] == 't', true, nil
}

func isNull(value json.RawMessage) bool { return value == nil || value[0] == 'n' }

func kindOf(value json.RawMessage) string {
	switch value[0] {
	case '{':
		return "an object"
	case '[':
		return "an array"
	case '"':
		return "a string"
	case 't', 'f':
		return "a boolean"
	case 'n':
		return "null"
	default:
		return "a number"
	}
}

// unquote decodes a JSON string. On success the result is non-nil, even for an empty string.
func unquote(quoted []byte) ([]byte, error) {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1 : len(quoted)-1], nil
	}
	text, err := jsontext.AppendUnquote(nil, quoted)
	if err != nil {
		_, err = jsontext.NewDecoder(bytes.NewBuffer(quoted)).ReadValue() // only a decoder reports the position
	}
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return nil, fmt.Errorf("has the unpaired surrogate %.6s, which UTF-8 cannot encode", quoted[e.ByteOffset:])
	}
	return text, err
}
