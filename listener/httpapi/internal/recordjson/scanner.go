package recordjson

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/listener/httpapi/internal/jsonhint"
)

// scanner reads JSON (RFC 8259) of a known shape. It never skips a value, so the input cannot make it recurse.
type scanner struct {
	data []byte
	pos  int
}

var errEndsEarly = errors.New("the JSON ends early")

// pathError is an error in the value at a path, such as records[3].value.
type pathError struct {
	path string
	err  error
}

// Error implements error.
func (e *pathError) Error() string { return e.path + ": " + e.err.Error() }

// Unwrap returns the error without its path.
func (e *pathError) Unwrap() error { return e.err }

// in adds a field name or an index to the front of an error's path.
func in(element string, err error) error {
	e, ok := errors.AsType[*pathError](err)
	if !ok {
		return &pathError{element, err}
	}
	if !strings.HasPrefix(e.path, "[") {
		element += "."
	}
	return &pathError{element + e.path, e.err}
}

// peek skips white space and returns the next byte, or 0 at the end.
func (s *scanner) peek() byte {
	for ; s.pos < len(s.data); s.pos++ {
		if c := s.data[s.pos]; c != ' ' && c != '\n' && c != '\r' && c != '\t' {
			return c
		}
	}
	return 0
}

func (s *scanner) atEnd() bool { return s.peek() == 0 && s.pos == len(s.data) }

// end returns an error unless only white space remains.
func (s *scanner) end() error {
	if s.atEnd() {
		return nil
	}
	return s.unexpected("nothing after the object")
}

// accept consumes c if it is next.
func (s *scanner) accept(c byte) bool {
	if s.peek() != c {
		return false
	}
	s.pos++
	return true
}

func (s *scanner) unexpected(want string) error {
	if s.atEnd() {
		return fmt.Errorf("%w; expected %s", errEndsEarly, want)
	}
	return jsonhint.Explain(fmt.Errorf("got %.16q at byte %d; expected %s", s.data[s.pos:], s.pos+1, want), s.data, s.pos)
}

func kindOf(c byte) string {
	if c == '{' {
		return "an object"
	}
	return "an array"
}

// object reads an object that may have each of the given fields once. It calls value to read each value that is not
// null.
func (s *scanner) object(fields []string, value func(field string) error) error {
	if !s.accept('{') {
		return s.unexpected("an object")
	}
	for seen := 0; !s.accept('}'); {
		if seen != 0 && !s.accept(',') {
			return s.unexpected("a comma or a closing brace")
		}
		name, err := s.text()
		if err != nil {
			return err
		}
		i := 0
		for i < len(fields) && fields[i] != string(name) {
			i++
		}
		switch {
		case i == len(fields):
			return fmt.Errorf("unknown field %.64q (the fields are %s)", name, strings.Join(fields, ", "))
		case seen&(1<<i) != 0:
			return fmt.Errorf("duplicate field %q", name)
		case !s.accept(':'):
			return s.unexpected("a colon")
		}
		seen |= 1 << i
		if s.peek() == 'n' && bytes.HasPrefix(s.data[s.pos:], []byte("null")) {
			s.pos += len("null")
		} else if err := value(fields[i]); err != nil {
			return in(fields[i], err)
		}
	}
	return nil
}

// array reads an array, and calls element to read each of its elements.
func (s *scanner) array(element func() error) error {
	if !s.accept('[') {
		return s.unexpected("an array")
	}
	for i := 0; !s.accept(']'); i++ {
		if i > 0 && !s.accept(',') {
			return s.unexpected("a comma or a closing bracket")
		}
		if err := element(); err != nil {
			return in("["+strconv.Itoa(i)+"]", err)
		}
	}
	return nil
}

// integer reads an integer from 0 to limit.
func (s *scanner) integer(limit int64) (int64, error) {
	s.peek()
	end := s.pos
	for end < len(s.data) && strings.IndexByte("0123456789.eE", s.data[end]) >= 0 {
		end++
	}
	digits := s.data[s.pos:end]
	n, err := strconv.ParseInt(string(digits), 10, 64)
	if err != nil || n > limit || len(digits) > 1 && digits[0] == '0' {
		return 0, s.unexpected("an integer from 0 to " + strconv.FormatInt(limit, 10))
	}
	s.pos = end
	return n, nil
}

// text reads a string. It decodes escapes in place, which is possible because an escape is longer than its character.
// The result is never nil.
func (s *scanner) text() ([]byte, error) {
	if !s.accept('"') {
		return nil, s.unexpected("a string")
	}
	start, end := s.pos, s.pos // of the decoded text
	for {
		n := plainPrefix(s.data[s.pos:])
		if end != s.pos {
			copy(s.data[end:], s.data[s.pos:s.pos+n])
		}
		s.pos, end = s.pos+n, end+n
		if s.pos == len(s.data) {
			return nil, errors.New("the JSON ends within a string")
		}
		var r rune
		var size int
		switch c := s.data[s.pos]; {
		case c == '"':
			s.pos++
			return s.data[start:end:end], nil
		case c == '\\':
			var err error
			if r, size, err = unescape(s.data[s.pos:]); err != nil {
				return nil, fmt.Errorf("byte %d: %w", s.pos+1, err)
			}
		case c < ' ':
			return nil, fmt.Errorf("byte %d is the control character %U, which must be escaped in a string", s.pos+1, c)
		default:
			if r, size = utf8.DecodeRune(s.data[s.pos:]); size == 1 {
				return nil, fmt.Errorf("byte %d (0x%02X) is not valid UTF-8; convert the input with iconv, or use base64", s.pos+1, c)
			}
		}
		s.pos, end = s.pos+size, end+utf8.EncodeRune(s.data[end:], r)
	}
}

// plainPrefix returns the number of bytes at the start of b that are ASCII and stand for themselves in a string.
//
// It tests eight bytes at a time. Subtracting c from every byte sets the high bit of the first byte that is below c,
// and an XOR first turns a quote or a backslash into a zero. The borrow may also mark later bytes, which is harmless.
func plainPrefix(b []byte) int {
	const ones, highBits = 0x0101010101010101, 0x8080808080808080
	n := 0
	for ; n+8 <= len(b); n += 8 {
		w := binary.LittleEndian.Uint64(b[n:])
		if special := (w | (w - ' '*ones) | ((w ^ '"'*ones) - ones) | ((w ^ '\\'*ones) - ones)) & highBits; special != 0 {
			return n + bits.TrailingZeros64(special)/8
		}
	}
	for n < len(b) && b[n] >= ' ' && b[n] < utf8.RuneSelf && b[n] != '"' && b[n] != '\\' {
		n++
	}
	return n
}

const unicodeEscapeBytes = len(`\u0000`)

// unescape returns the character and the length of the escape at the start of b.
func unescape(b []byte) (r rune, size int, err error) {
	const escapes, characters = `"\nt/rbf`, "\"\\\n\t/\r\b\f"
	if len(b) > 1 {
		if i := strings.IndexByte(escapes, b[1]); i >= 0 {
			return rune(characters[i]), 2, nil
		}
	}
	r, ok := codeUnit(b)
	if !ok {
		return 0, 0, fmt.Errorf("invalid escape %.6q", b)
	}
	if !utf16.IsSurrogate(r) {
		return r, unicodeEscapeBytes, nil
	}
	second, _ := codeUnit(b[unicodeEscapeBytes:])
	if r = utf16.DecodeRune(r, second); r == unicode.ReplacementChar {
		return 0, 0, fmt.Errorf("UTF-8 cannot encode the unpaired surrogate %s", b[:unicodeEscapeBytes])
	}
	return r, 2 * unicodeEscapeBytes, nil
}

// codeUnit returns the value of the \u escape at the start of b.
func codeUnit(b []byte) (r rune, ok bool) {
	if len(b) < unicodeEscapeBytes || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	n, err := strconv.ParseUint(string(b[2:unicodeEscapeBytes]), 16, 16)
	return rune(n), err == nil
}
