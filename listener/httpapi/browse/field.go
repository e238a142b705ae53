package browse

import (
	"bytes"
	"encoding/json/jsontext"
	"math/big"
	"regexp"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Field is a condition on a field of a JSON value, such as customer.city=Berlin.
//
// The path consists of names and array indexes, separated by periods. A name may itself contain periods. Without an
// index, an array meets the condition if any of its elements does.
type Field struct {
	path     string // each name and index has a period before it
	operator string // empty if the field only has to exist
	operand  string
	quoted   bool       // the operand matches only strings
	number   *big.Float // nil unless the operand is a number
}

var (
	fieldSyntax  = regexp.MustCompile(`(?s)^\s*(?:\$?\.)?([^=!<>]*[^=!<>\s])\s*(?:(==|!=|<=|>=|=|<|>)\s*(.*?)\s*)?$`)
	indexSyntax  = regexp.MustCompile(`\.?\[(\d+)\]`)
	numberSyntax = regexp.MustCompile(`^-?\d{1,40}(\.\d{1,40})?([eE][-+]?\d{1,3})?$`)
)

// ParseField parses PATH, or PATH followed by one of = != < <= > >= and a value.
func ParseField(text string) (*Field, error) {
	parts := fieldSyntax.FindStringSubmatch(text)
	if parts == nil {
		return nil, reason.Invalid("field", "got %.64q; expected a path, optionally followed by =, !=, <, <=, > or >= and a value", text)
	}
	f := &Field{path: indexSyntax.ReplaceAllString("."+parts[1], ".$1"), operator: parts[2], operand: parts[3], number: parseNumber(parts[3])}
	if f.quoted = strings.HasPrefix(f.operand, `"`); f.quoted {
		content, err := jsontext.AppendUnquote(nil, f.operand)
		if err != nil {
			return nil, reason.Invalid("field", "got the value %.64s; a value that starts with a quote must be a JSON string", f.operand)
		}
		f.operand = string(content)
	}
	return f, nil
}

// parseNumber returns nil unless text is a number. A float64 would confuse neighboring 64-bit ids.
func parseNumber(text string) *big.Float {
	const precision = 320 // enough for the digits of numberSyntax
	if !numberSyntax.MatchString(text) {
		return nil
	}
	n, _ := new(big.Float).SetPrec(precision).SetString(text)
	return n
}

// matches reports whether data is JSON that meets the condition. It stops at the first match, and uses d as its parser.
func (f *Field) matches(d *jsontext.Decoder, data []byte) bool {
	d.Reset(bytes.NewBuffer(bytes.TrimPrefix(data, []byte("\ufeff"))), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	found, _ := f.find(d, f.path)
	return found
}

// find reads the next value, and reports whether the rest of the path leads from there to a match.
func (f *Field) find(d *jsontext.Decoder, path string) (found bool, err error) {
	token, err := d.ReadToken()
	if err != nil {
		return false, err
	}
	kind := token.Kind()
	switch {
	case path == "" && f.operator == "":
		return true, nil
	case kind != '{' && kind != '[':
		return path == "" && f.accepts(token), nil
	case path == "" && kind == '{' && f.operator == "!=":
		return true, nil
	}
	for i := 0; d.PeekKind() != '}' && d.PeekKind() != ']'; i++ {
		name := strconv.Itoa(i)
		if kind == '{' {
			if token, err = d.ReadToken(); err != nil {
				return false, err
			}
			name = token.String()
		}
		switch rest, ok := strings.CutPrefix(path, "."+name); {
		case ok && (rest == "" || rest[0] == '.'):
			found, err = f.find(d, rest)
		case kind == '[' && (d.PeekKind() != '[' || !startsWithIndex(path)):
			found, err = f.find(d, path)
		default:
			err = d.SkipValue()
		}
		if found || err != nil {
			return found, err
		}
	}
	_, err = d.ReadToken()
	return false, err
}

func startsWithIndex(path string) bool { return len(path) > 1 && '0' <= path[1] && path[1] <= '9' }

// accepts compares a string, a number or a literal with the operand. A string of digits is ordered as a number, because
// Protobuf's JSON has 64-bit integers in that form.
func (f *Field) accepts(token jsontext.Token) bool {
	text, isString, ordering := token.String(), token.Kind() == '"', strings.ContainsAny(f.operator, "<>")
	order, sameType := strings.Compare(text, f.operand), isString || !f.quoted && !ordering
	if f.number != nil && (ordering || !isString) {
		n := parseNumber(text)
		if sameType = n != nil; sameType {
			order = n.Cmp(f.number)
		}
	}
	if f.operator == "!=" {
		return !sameType || order != 0
	}
	return sameType && strings.IndexByte(f.operator, "<=>"[order+1]) >= 0
}
