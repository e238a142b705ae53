package browse

import (
	"bytes"
	"encoding/hex"
	"regexp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

const (
	// maxEscapeDepth is how often escapes are resolved. JSON that is embedded in a JSON string is escaped twice.
	maxEscapeDepth = 2

	jsonPunctuation = "{}[]:,"
	jsonSpace       = " \t\r\n"
)

var hexBytes = regexp.MustCompile(`^[[:xdigit:]]{2}( [[:xdigit:]]{2})+$`)

// textMatcher finds a text both as it is stored and as the console shows it: with JSON escapes resolved, with other
// whitespace between JSON tokens, or in hexadecimal. It is not safe for concurrent use.
type textMatcher struct {
	needles []needle
	binary  []byte // the bytes that the text spells in hexadecimal, or nil
	// lower is appendLower, which is faster, unless the text needs appendFolded.
	lower func(dst, src []byte) []byte
	// hasASCII means that a needle can occur in data that is all ASCII.
	hasASCII bool
	// isLiteral means that there is one needle, and that only its ASCII case can differ from the data.
	isLiteral bool

	lowered, unescaped, squeezed []byte // reused for the field that is being searched
}

// needle is one spelling of the text, in lower case.
type needle struct {
	text []byte
	// squeezed is nil unless the text looks like a fragment of JSON. words are the parts between its punctuation, whose
	// absence rules out most records without squeezing them.
	squeezed []byte
	words    [][]byte
}

func (m *textMatcher) addNeedle(text []byte) {
	n := needle{text: m.lower(nil, text)}
	if bytes.ContainsAny(text, `"[`) && bytes.ContainsAny(text, jsonPunctuation) {
		n.squeezed = appendSqueezed(nil, n.text)
		n.words = bytes.FieldsFunc(n.squeezed, func(c rune) bool { return strings.ContainsRune(jsonPunctuation, c) })
	}
	m.needles, m.hasASCII = append(m.needles, n), m.hasASCII || asciiPrefix(n.text) == len(n.text)
}

func newTextMatcher(text string) textMatcher {
	m, plain := textMatcher{lower: appendLower}, appendUnescaped(nil, []byte(text))
	folds := needsFolding(plain)
	if folds {
		m.lower = appendFolded
	}
	m.addNeedle([]byte(text))
	if string(plain) != text { // the console shows control characters as escapes
		m.addNeedle(plain)
	}
	m.isLiteral = !folds && len(m.needles) == 1 && m.needles[0].squeezed == nil
	if hexBytes.MatchString(text) {
		m.binary, _ = hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	}
	return m
}

// hasText searches a lowercase copy of b. The copy and the vectorized search together are several times faster than a
// comparison that ignores case at every position.
func (m *textMatcher) hasText(b []byte) bool {
	if m.binary != nil && bytes.Contains(b, m.binary) && (!utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0) {
		return true
	}
	for depth := 0; len(b) > 0; depth++ {
		if (m.hasASCII || asciiPrefix(b) < len(b)) && m.hasNeedle(b) {
			return true
		}
		if depth == maxEscapeDepth || bytes.IndexByte(b, '\\') < 0 {
			break
		}
		if m.unescaped = appendUnescaped(m.unescaped[:0], b); len(m.unescaped) == len(b) {
			break
		}
		b = m.unescaped
	}
	return false
}

func (m *textMatcher) hasNeedle(b []byte) bool {
	if m.isLiteral && !mayContain(b, m.needles[0].text) {
		return false
	}
	m.lowered = m.lower(m.lowered[:0], b)
	for i := range m.needles {
		if n := &m.needles[i]; bytes.Contains(m.lowered, n.text) || n.squeezed != nil && m.hasSqueezed(n) {
			return true
		}
	}
	return false
}

func (m *textMatcher) hasSqueezed(n *needle) bool {
	for _, word := range n.words {
		if !bytes.Contains(m.lowered, word) {
			return false
		}
	}
	m.squeezed = appendSqueezed(m.squeezed[:0], m.lowered)
	return bytes.Contains(m.squeezed, n.squeezed)
}

// appendSqueezed appends src to dst without the whitespace around JSON punctuation.
func appendSqueezed(dst, src []byte) []byte {
	for {
		i := bytes.IndexAny(src, jsonPunctuation)
		if i < 0 {
			return append(dst, src...)
		}
		dst = append(append(dst, bytes.TrimRight(src[:i], jsonSpace)...), src[i])
		src = bytes.TrimLeft(src[i+1:], jsonSpace)
	}
}

// appendUnescaped appends src to dst with its JSON escapes resolved. src need not be JSON, because a log line often
// contains some, and other backslashes are kept. An escape is longer than its character, so dst may be src[:0].
func appendUnescaped(dst, src []byte) []byte {
	for {
		i := bytes.IndexByte(src, '\\')
		if i < 0 || i == len(src)-1 {
			return append(dst, src...)
		}
		dst, src = append(dst, src[:i]...), src[i:]
		c, size := '\\', 1
		if k := strings.IndexByte(`"\/bfnrt`, src[1]); k >= 0 {
			c, size = rune("\"\\/\b\f\n\r\t"[k]), 2
		} else if unit, ok := parseCodeUnit(src); ok {
			c, size = unit, codeUnitBytes
			if low, ok := parseCodeUnit(src[size:]); ok && utf16.DecodeRune(unit, low) != utf8.RuneError {
				c, size = utf16.DecodeRune(unit, low), 2*codeUnitBytes
			}
		}
		dst, src = utf8.AppendRune(dst, c), src[size:]
	}
}

const codeUnitBytes = len(`\u0000`)

// parseCodeUnit parses an escaped UTF-16 code unit at the start of b.
func parseCodeUnit(b []byte) (rune, bool) {
	if len(b) < codeUnitBytes || b[0] != '\\' || b[1] != 'u' {
		return 0, false
	}
	var unit [2]byte
	_, err := hex.Decode(unit[:], b[2:codeUnitBytes])
	return rune(unit[0])<<8 | rune(unit[1]), err == nil
}
