package avro

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/schema"
)

// maxNumberBytes limits the text of a number, as Java's JSON parser does.
const maxNumberBytes = 1000

type jsonKind uint8

const (
	jsonNull jsonKind = iota
	jsonBoolean
	jsonNumber
	jsonString
	jsonArray
	jsonObject
)

// value is a JSON value. Unlike encoding/json, it keeps the order of members and the text of numbers.
type value struct {
	kind jsonKind
	// key is the name of the value in the enclosing object.
	key string
	// text is the content of a string, or the literal of another scalar.
	text string
	// items holds the items of an array or the members of an object.
	items []value
}

// get returns an object's member, or nil.
func (v *value) get(key string) *value {
	if v.kind == jsonObject {
		for i := range v.items {
			if v.items[i].key == key {
				return &v.items[i]
			}
		}
	}
	return nil
}

// getString returns an object's member, or nil if it is missing or not a string.
func (v *value) getString(key string) *string {
	if member := v.get(key); member != nil && member.kind == jsonString {
		return new(member.text)
	}
	return nil
}

// integer returns the value if it is a number without a fraction or an exponent that fits in bits.
func (v *value) integer(bits int) (int64, bool) {
	if v == nil || v.kind != jsonNumber {
		return 0, false
	}
	i, err := strconv.ParseInt(v.text, 10, bits)
	return i, err == nil
}

// slowNumbers counts the numbers in v that can take a thousand times longer than others to convert to a double, because
// they have very many digits or an extreme exponent.
func (v *value) slowNumbers() int {
	count := 0
	for i := range v.items {
		count += v.items[i].slowNumbers()
	}
	if v.kind == jsonNumber {
		e := strings.IndexAny(v.text, "eE")
		if len(v.text) > 26 || e >= 0 && len(strings.TrimLeft(v.text[e+1:], "+-")) > 2 {
			count++
		}
	}
	return count
}

// String describes the value for a message.
func (v *value) String() string {
	switch {
	case v.kind == jsonObject:
		return "an object"
	case v.kind == jsonArray:
		return "an array"
	case v.kind == jsonString || len(v.text) > maxQuotedBytes:
		return quote(v.text)
	default:
		return v.text
	}
}

// jsonReader reads JSON as Avro's Java library does: it skips comments, and the last of several members with the same
// key replaces the value of the first.
type jsonReader struct {
	text string
	pos  int
	// maxDepth limits objects and arrays, which count the open brackets of each kind.
	maxDepth, objects, arrays int
}

func readJSON(text string, maxDepth int) (*value, error) {
	r := jsonReader{text: text, maxDepth: maxDepth}
	v, err := r.value()
	if err != nil {
		return nil, err
	}
	for ; r.pos < len(text); r.pos++ {
		if text[r.pos] > ' ' {
			return nil, r.unexpected("the end of the text")
		}
	}
	return &v, nil
}

func (r *jsonReader) errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %s", schema.Position(r.text, r.pos), fmt.Sprintf(format, args...))
}

func (r *jsonReader) unexpected(want string) error {
	if r.pos == len(r.text) {
		return r.errorf("invalid JSON: the text ends; expected %s", want)
	}
	c, _ := utf8.DecodeRuneInString(r.text[r.pos:])
	return r.errorf("invalid JSON: found %q; expected %s", c, want)
}

// peek skips white space and comments, and returns the next byte, or 0 at the end.
func (r *jsonReader) peek() byte {
	for r.pos < len(r.text) {
		rest := r.text[r.pos:]
		switch c := rest[0]; {
		case c == ' ' || c == '\n' || c == '\t' || c == '\r':
			r.pos++
		case strings.HasPrefix(rest, "//"):
			end := strings.IndexAny(rest, "\r\n")
			if end < 0 {
				end = len(rest)
			}
			r.pos += end
		case strings.HasPrefix(rest, "/*"):
			end := strings.Index(rest[2:], "*/")
			if end < 0 {
				return c
			}
			r.pos += end + 4
		default:
			return c
		}
	}
	return 0
}

// accept skips the next byte if it is one of chars.
func (r *jsonReader) accept(chars string) bool {
	if r.pos < len(r.text) && strings.IndexByte(chars, r.text[r.pos]) >= 0 {
		r.pos++
		return true
	}
	return false
}

func (r *jsonReader) value() (value, error) {
	switch c := r.peek(); {
	case c == '{':
		return r.container(jsonObject, &r.objects, '}')
	case c == '[':
		return r.container(jsonArray, &r.arrays, ']')
	case c == '"':
		text, err := r.quoted()
		return value{kind: jsonString, text: text}, err
	case c == '-' || '0' <= c && c <= '9':
		return r.number()
	}
	for _, literal := range [...]value{{text: "null"}, {kind: jsonBoolean, text: "true"}, {kind: jsonBoolean, text: "false"}} {
		if strings.HasPrefix(r.text[r.pos:], literal.text) {
			r.pos += len(literal.text)
			return literal, nil
		}
	}
	return value{}, r.unexpected("a value")
}

func (r *jsonReader) container(kind jsonKind, depth *int, closing byte) (value, error) {
	v := value{kind: kind}
	if *depth++; *depth > r.maxDepth {
		return v, r.errorf("the JSON is nested more than %d levels deep", r.maxDepth)
	}
	r.pos++
	for r.peek() != closing {
		if len(v.items) > 0 && !r.accept(",") {
			return v, r.unexpected(fmt.Sprintf("',' or %q", closing))
		}
		var key string
		if kind == jsonObject {
			var err error
			if key, err = r.key(); err != nil {
				return v, err
			}
		}
		item, err := r.value()
		if err != nil {
			return v, err
		}
		item.key = key
		if len(v.items) == cap(v.items) {
			// Doubling copies a long array much less often than append does.
			v.items = slices.Grow(v.items, len(v.items))
		}
		v.items = append(v.items, item)
	}
	r.pos++
	*depth--
	if kind == jsonObject && len(v.items) > 1 {
		v.items = mergeMembers(v.items)
	}
	return v, nil
}

func mergeMembers(members []value) []value {
	positions := make(map[string]int, len(members))
	merged := members[:0]
	for _, member := range members {
		if i, ok := positions[member.key]; ok {
			merged[i] = member
			continue
		}
		positions[member.key] = len(merged)
		merged = append(merged, member)
	}
	return merged
}

func (r *jsonReader) key() (string, error) {
	if r.peek() != '"' {
		return "", r.unexpected("a key in double quotes")
	}
	key, err := r.quoted()
	if err != nil {
		return "", err
	}
	if r.peek() != ':' {
		return "", r.unexpected("':'")
	}
	r.pos++
	return key, nil
}

func (r *jsonReader) number() (value, error) {
	digits := func() bool {
		start := r.pos
		for r.pos < len(r.text) && '0' <= r.text[r.pos] && r.text[r.pos] <= '9' {
			r.pos++
		}
		return r.pos > start
	}
	start := r.pos
	r.accept("-")
	ok := r.accept("0") || digits()
	if ok && r.accept(".") {
		ok = digits()
	}
	if ok && r.accept("eE") {
		r.accept("+-")
		ok = digits()
	}
	if !ok {
		return value{}, r.unexpected("a digit")
	}
	if r.pos-start > maxNumberBytes {
		return value{}, r.errorf("a number has %d characters; the limit is %d", r.pos-start, maxNumberBytes)
	}
	return value{kind: jsonNumber, text: r.text[start:r.pos]}, nil
}

func (r *jsonReader) quoted() (string, error) {
	r.pos++
	start := r.pos
	var unescaped []byte
	for r.pos < len(r.text) && r.text[r.pos] >= ' ' {
		switch r.text[r.pos] {
		case '"':
			rest := r.text[start:r.pos]
			if !utf8.ValidString(rest) || !utf8.Valid(unescaped) {
				return "", r.errorf("a string is not valid UTF-8")
			}
			r.pos++
			if unescaped == nil {
				return rest, nil
			}
			return string(append(unescaped, rest...)), nil
		case '\\':
			unescaped = append(unescaped, r.text[start:r.pos]...)
			c, ok := r.escape()
			if !ok {
				return "", r.errorf("invalid JSON: a string has an invalid escape sequence")
			}
			unescaped = utf8.AppendRune(unescaped, c)
			start = r.pos
		default:
			r.pos++
		}
	}
	return "", r.unexpected("the closing quote of a string")
}

// escape reads an escape sequence. Half of a surrogate pair becomes U+FFFD, because UTF-8 cannot represent it.
func (r *jsonReader) escape() (rune, bool) {
	rest := r.text[r.pos:]
	if len(rest) > 1 {
		if i := strings.IndexByte(`"\/bfnrt`, rest[1]); i >= 0 {
			r.pos += 2
			return rune("\"\\/\b\f\n\r\t"[i]), true
		}
	}
	first, ok := unicodeEscape(rest)
	if !ok {
		return 0, false
	}
	r.pos += 6
	if second, ok := unicodeEscape(rest[6:]); ok {
		if c := utf16.DecodeRune(first, second); c != utf8.RuneError {
			r.pos += 6
			return c, true
		}
	}
	return first, true
}

func unicodeEscape(text string) (rune, bool) {
	if len(text) < 6 || !strings.HasPrefix(text, `\u`) {
		return 0, false
	}
	c, err := strconv.ParseUint(text[2:6], 16, 16)
	return rune(c), err == nil
}
