package jsonschema

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/schema"
)

const (
	// maxPayloadDepth limits the nesting of a payload. Jackson, which Java consumers use, has the same limit.
	maxPayloadDepth = 1000
	// maxValues limits the values in one JSON text, and with that the memory of its tree.
	maxValues = 1 << 20
)

// kinds is a set of JSON types. Numbers are divided into two kinds, so that "integer" is a subset of "number".
type kinds uint8

const (
	kindNull kinds = 1 << iota
	kindBoolean
	kindInteger
	kindFraction
	kindString
	kindArray
	kindObject

	kindNumber = kindInteger | kindFraction
	kindAny    = kindNull | kindBoolean | kindNumber | kindString | kindArray | kindObject
)

type typeName struct {
	name  string
	kinds kinds
}

var typeNames = []typeName{
	{"object", kindObject},
	{"array", kindArray},
	{"string", kindString},
	{"number", kindNumber},
	{"integer", kindInteger},
	{"boolean", kindBoolean},
	{"null", kindNull},
}

func (k kinds) String() string {
	if k == 0 {
		return "nothing"
	}
	if k&kindFraction != 0 {
		k |= kindInteger
	}
	var names []string
	for _, t := range typeNames {
		if k&t.kinds == t.kinds {
			names = append(names, t.name)
			k &^= t.kinds
		}
	}
	return strings.Join(names, " or ")
}

// value is a parsed JSON value.
type value struct {
	kind     kinds
	position int32   // The position of a member in the text of its object.
	name     string  // The name of a member.
	text     string  // The content of a string, or the literal of another scalar.
	items    []value // The items of an array, or the members of an object, sorted by name.
}

// member returns the named member, or nil if v is not an object with that member.
func (v *value) member(name string) *value {
	if v.kind != kindObject {
		return nil
	}
	low, high := 0, len(v.items)
	for low < high {
		middle := (low + high) / 2
		switch order := strings.Compare(v.items[middle].name, name); {
		case order == 0:
			return &v.items[middle]
		case order < 0:
			low = middle + 1
		default:
			high = middle
		}
	}
	return nil
}

func (v *value) isTrue() bool { return v != nil && v.kind == kindBoolean && v.text == "true" }

// outline describes the size of a JSON text.
type outline struct {
	// values is an upper limit of the number of values.
	values int
	// sizes holds the number of items of each array and object, in the order of their opening brackets.
	sizes []int32
}

// checkSyntax checks that data is one JSON value. It counts the nesting before any parser sees the text.
func checkSyntax(data []byte, maxDepth int) (outline, error) {
	o := outline{values: 1}
	open := make([]int, 0, 16)
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			for i++; i < len(data) && data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			if len(open) == maxDepth {
				return o, fmt.Errorf("the JSON is nested deeper than %d levels at %s", maxDepth, schema.Position(string(data[:i]), i))
			}
			open = append(open, len(o.sizes))
			o.sizes = append(o.sizes, 1)
			o.values++
		case '}', ']':
			open = open[:max(0, len(open)-1)]
		case ',':
			if len(open) > 0 {
				o.sizes[open[len(open)-1]]++
				o.values++
			}
		}
	}
	if !json.Valid(data) {
		err := json.Unmarshal(data, new(json.RawMessage))
		offset := len(data)
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			offset = min(offset, int(syntax.Offset))
			_, size := utf8.DecodeLastRune(data[:offset]) // The offset follows the unexpected character.
			offset -= size
		}
		return o, fmt.Errorf("invalid JSON at %s: %w", schema.Position(string(data[:offset]), offset), err)
	}
	if !utf8.Valid(data) {
		return o, errors.New("invalid JSON: the text is not UTF-8")
	}
	return o, nil
}

// parseJSON returns the tree of a JSON text and the number of values in it.
func parseJSON(data []byte, maxDepth int) (*value, int, error) {
	o, err := checkSyntax(data, maxDepth)
	if err != nil {
		return nil, 0, err
	}
	if o.values > maxValues {
		return nil, 0, fmt.Errorf("the JSON has more than %d values", maxValues)
	}
	all := make([]value, o.values)
	b := treeBuilder{text: string(data), sizes: o.sizes, free: all[1:]}
	if err := b.read(&all[0]); err != nil {
		return nil, 0, fmt.Errorf("%w at %s", err, schema.Position(string(data[:b.offset]), b.offset))
	}
	return &all[0], o.values, nil
}

// treeBuilder reads a text that checkSyntax has accepted.
type treeBuilder struct {
	text   string
	offset int
	sizes  []int32
	free   []value
}

// peek skips white space and separators, and returns the first byte of the next token.
func (b *treeBuilder) peek() byte {
	for {
		if c := b.text[b.offset]; c > ' ' && c != ',' && c != ':' {
			return c
		}
		b.offset++
	}
}

func (b *treeBuilder) read(v *value) (err error) {
	switch b.peek() {
	case '{':
		v.kind = kindObject
		return b.readItems(v, '}')
	case '[':
		v.kind = kindArray
		return b.readItems(v, ']')
	case '"':
		v.kind = kindString
		v.text, err = b.readString()
		return err
	case 't':
		v.kind, v.text = kindBoolean, "true"
	case 'f':
		v.kind, v.text = kindBoolean, "false"
	case 'n':
		v.kind, v.text = kindNull, "null"
	default:
		v.text = b.text[b.offset:]
		if end := strings.IndexAny(v.text, ",]} \t\r\n"); end >= 0 {
			v.text = v.text[:end]
		}
		if v.kind, err = numberKind(v.text); err != nil {
			return err
		}
	}
	b.offset += len(v.text)
	return nil
}

func (b *treeBuilder) readItems(v *value, closing byte) (err error) {
	size := b.sizes[0]
	v.items, b.free, b.sizes = b.free[:0:size], b.free[size:], b.sizes[1:]
	b.offset++
	for i := int32(0); b.peek() != closing; i++ {
		v.items = v.items[:i+1]
		item := &v.items[i]
		item.position = i
		if v.kind == kindObject {
			if item.name, err = b.readString(); err != nil {
				return err
			}
		}
		if err := b.read(item); err != nil {
			return err
		}
	}
	b.offset++
	if v.kind == kindObject {
		// Of the members with one name, the last one sorts first and is kept.
		slices.SortFunc(v.items, func(x, y value) int {
			if order := strings.Compare(x.name, y.name); order != 0 {
				return order
			}
			return int(y.position - x.position)
		})
		v.items = slices.CompactFunc(v.items, func(x, y value) bool { return x.name == y.name })
	}
	return nil
}

func (b *treeBuilder) readString() (string, error) {
	start, escaped := b.offset, false
	for b.offset++; b.text[b.offset] != '"'; b.offset++ {
		if b.text[b.offset] == '\\' {
			escaped = true
			b.offset++
		}
	}
	b.offset++
	if !escaped {
		return b.text[start+1 : b.offset-1], nil
	}
	var s string
	err := json.Unmarshal([]byte(b.text[start:b.offset]), &s)
	return s, err
}
