package avro

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// appendValue appends v as Java's JSON library prints it. If sorted is set, it sorts the members of objects in place.
func appendValue(out []byte, v *value, sorted bool) []byte {
	switch v.kind {
	case jsonString:
		return appendString(out, v.text)
	case jsonNumber:
		if strings.ContainsAny(v.text, ".eE") {
			f, _ := strconv.ParseFloat(v.text, 64) // A number that is out of range becomes infinite, as in Java.
			return appendJavaDouble(out, f)
		}
		if v.text == "-0" {
			return append(out, '0')
		}
	case jsonArray:
		out = append(out, '[')
		for i := range v.items {
			out = appendValue(appendComma(out, i), &v.items[i], sorted)
		}
		return append(out, ']')
	case jsonObject:
		if sorted {
			slices.SortFunc(v.items, func(a, b value) int { return strings.Compare(a.key, b.key) })
		}
		out = append(out, '{')
		for i := range v.items {
			out = append(appendString(appendComma(out, i), v.items[i].key), ':')
			out = appendValue(out, &v.items[i], sorted)
		}
		return append(out, '}')
	case jsonNull, jsonBoolean:
	}
	return append(out, v.text...)
}

// appendComma appends the separator that precedes item i of a list.
func appendComma(out []byte, i int) []byte {
	if i > 0 {
		return append(out, ',')
	}
	return out
}

// appendString appends a JSON string, and escapes only what JSON requires.
func appendString(out []byte, text string) []byte {
	out = append(out, '"')
	for i := range len(text) {
		if c := text[i]; c < ' ' || c == '"' || c == '\\' {
			out = appendEscape(out, rune(c))
		} else {
			out = append(out, c)
		}
	}
	return append(out, '"')
}

// appendEscape appends the escape sequence of a character below U+10000.
func appendEscape(out []byte, c rune) []byte {
	if i := strings.IndexRune("\"\\\b\f\n\r\t", c); i >= 0 {
		return append(out, '\\', `"\bfnrt`[i])
	}
	const hex = "0123456789ABCDEF"
	return append(out, '\\', 'u', hex[c>>12&15], hex[c>>8&15], hex[c>>4&15], hex[c&15])
}

// nonFinite returns the JSON string that stands for f if JSON has no number for it.
func nonFinite(f float64) (string, bool) {
	switch {
	case math.IsNaN(f):
		return `"NaN"`, true
	case math.IsInf(f, 1):
		return `"Infinity"`, true
	case math.IsInf(f, -1):
		return `"-Infinity"`, true
	}
	return "", false
}

// appendJavaDouble appends f as Double.toString prints it since Java 19. Older versions print more digits than
// necessary for a few numbers, such as 2e23.
func appendJavaDouble(out []byte, f float64) []byte {
	if text, ok := nonFinite(f); ok {
		return append(out, text...)
	}
	if abs := math.Abs(f); abs == 0 || 1e-3 <= abs && abs < 1e7 {
		out = strconv.AppendFloat(out, f, 'f', -1, 64)
		if f == math.Trunc(f) {
			out = append(out, ".0"...)
		}
		return out
	}
	text := strconv.FormatFloat(f, 'e', -1, 64)
	if !strings.Contains(text, ".") {
		text = strconv.FormatFloat(f, 'e', 1, 64)
	}
	mantissa, exponent, _ := strings.Cut(text, "e")
	out = append(append(out, mantissa...), 'E')
	if exponent[0] == '-' {
		out = append(out, '-')
	}
	return append(out, strings.TrimLeft(exponent[1:], "0")...)
}
