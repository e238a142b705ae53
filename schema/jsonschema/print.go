package jsonschema

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// style selects how a value is printed. No style prints white space.
type style int

const (
	// styleCanonical keeps the order of keys and the notation of numbers.
	styleCanonical style = iota
	// styleNormalized sorts the keys.
	styleNormalized
	// styleIdentity also unifies numbers, so that two values have the same text exactly if JSON Schema calls them equal.
	styleIdentity
)

func appendValue(out []byte, v *value, s style) []byte {
	switch {
	case v.kind == kindString:
		return appendString(out, v.text)
	case v.kind == kindArray:
		out = append(out, '[')
		for i := range v.items {
			if i > 0 {
				out = append(out, ',')
			}
			out = appendValue(out, &v.items[i], s)
		}
		return append(out, ']')
	case v.kind == kindObject:
		members := v.items
		if s == styleCanonical {
			members = slices.Clone(members)
			slices.SortFunc(members, func(x, y value) int { return int(x.position - y.position) })
		}
		out = append(out, '{')
		for i := range members {
			if i > 0 {
				out = append(out, ',')
			}
			out = append(appendString(out, members[i].name), ':')
			out = appendValue(out, &members[i], s)
		}
		return append(out, '}')
	case v.kind&kindNumber != 0 && s == styleIdentity:
		d := parseDecimal(v.text)
		if d.sign < 0 {
			out = append(out, '-')
		}
		return strconv.AppendInt(append(append(out, d.digits...), 'e'), d.exponent, 10)
	default:
		return append(out, v.text...)
	}
}

// appendString escapes only what JSON requires, so that a canonical text is never longer than its source.
func appendString(out []byte, s string) []byte {
	const special, letters, hex = "\"\\\b\f\n\r\t", `"\bfnrt`, "0123456789abcdef"
	out = append(out, '"')
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			out = append(out, c)
		} else if j := strings.IndexByte(special, c); j >= 0 {
			out = append(out, '\\', letters[j])
		} else {
			out = append(out, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	return append(out, '"')
}

// shorten truncates a user's text for a message.
func shorten(s string) string {
	end := 120
	if len(s) <= end {
		return s
	}
	for end > 0 && !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end] + "..."
}

// quote prepares a user's text for a message. It escapes control characters.
func quote(s string) string { return strconv.Quote(shorten(s)) }

// printable is like quote for a text that needs no quotation marks.
func printable(s string) string {
	var out strings.Builder
	for _, r := range shorten(s) {
		if strconv.IsPrint(r) {
			out.WriteRune(r)
		} else {
			fmt.Fprintf(&out, `\u%04x`, r)
		}
	}
	return out.String()
}

var (
	pointerEscaper   = strings.NewReplacer("~", "~0", "/", "~1")
	pointerUnescaper = strings.NewReplacer("~1", "/", "~0", "~")
)

// pointer prints a JSON pointer for a message. It takes the tokens from the innermost to the outermost, and omits the
// middle of a long pointer.
func pointer(tokens []string) string {
	const kept = 16
	var out strings.Builder
	out.WriteByte('#')
	for i, token := range slices.Backward(tokens) {
		if i < kept || i >= len(tokens)-kept {
			out.WriteString("/" + printable(pointerEscaper.Replace(shorten(token))))
		} else if i == kept {
			out.WriteString("/...")
		}
	}
	return out.String()
}

// place is a location in a schema. The nil place is the root. It links to its parent, because a string for each
// subschema would take memory that is quadratic in the size of the schema.
type place struct {
	parent *place
	token  string
	// isProperty is set if token is the name of a property.
	isProperty bool
	// owner is set if the place is a keyword that describes the value at another place.
	owner **place
}

func (p *place) child(token string) *place { return &place{parent: p, token: token} }

func (p *place) property(name string) *place {
	return &place{parent: p.child("properties"), token: name, isProperty: true}
}

func (p *place) String() string {
	var tokens []string
	for ; p != nil; p = p.parent {
		tokens = append(tokens, p.token)
	}
	return pointer(tokens)
}

// about marks p as a keyword of the schema at owner, so that messages name the value at owner.
func (p *place) about(owner *place) *place {
	p.owner = &owner
	return p
}

// subject names the value at p in a sentence.
func (p *place) subject() string {
	if p != nil && p.owner != nil {
		return (*p.owner).subject()
	}
	for q := p; q != nil; q = q.parent {
		if q.isProperty && q == p {
			return "property " + quote(q.token)
		} else if q.isProperty {
			return "a value in property " + quote(q.token)
		}
	}
	return "the value"
}
