package protobuf

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streamhouse/streamhouse/schema"
)

func (p *printer) optionStatements(d protoreflect.Descriptor) {
	for _, option := range p.options(d.Options()) {
		p.line("option ", option, ";")
	}
}

func bracketed(options []string) string {
	if len(options) == 0 {
		return ""
	}
	return " [" + strings.Join(options, ", ") + "]"
}

// options returns the assignments in an options message, sorted by name because a descriptor does not record their
// order. It leaves out the options that no visible file defines, since text cannot express them.
func (p *printer) options(options proto.Message) []string {
	if p.err != nil || options == nil || !options.ProtoReflect().IsValid() {
		return nil
	}
	data, err := proto.MarshalOptions{AllowPartial: true}.Marshal(options)
	if err != nil {
		p.err = err
		return nil
	}
	resolved := options.ProtoReflect().New()
	decoder := proto.UnmarshalOptions{AllowPartial: true, DiscardUnknown: true, RecursionLimit: schema.MaxDepth, Resolver: p.extensions}
	if err := decoder.Unmarshal(data, resolved.Interface()); err != nil {
		if strings.Contains(err.Error(), "recursion depth") {
			err = fmt.Errorf("it is nested more than %d levels deep", schema.MaxDepth)
		}
		p.err = fmt.Errorf("invalid option: %w", err)
		return nil
	}
	*uninterpreted(resolved.Interface()) = nil
	w := optionWriter{p: p}
	w.assign("", resolved)
	return w.assignments
}

// optionWriter prints the options of one declaration.
type optionWriter struct {
	p           *printer
	assignments []string
	// size is the length of assignments, and value is the assignment in progress.
	size  int
	value strings.Builder
}

// full reports whether printing must stop. A value of two bytes can print a long name, so the limit applies early.
func (w *optionWriter) full() bool {
	if w.p.err == nil && w.size+w.value.Len() > schema.MaxTextBytes {
		w.p.err = errTextTooLarge
	}
	return w.p.err != nil
}

func (w *optionWriter) assign(prefix string, m protoreflect.Message) {
	for _, f := range w.setFields(m) {
		name := prefix + f.TextName()
		if f.IsExtension() {
			name = prefix + "(" + w.p.names.relativeName(f, w.p.file.Package(), w.p.file.Package(), false) + ")"
		}
		// Features are written one by one, as in features.field_presence = IMPLICIT.
		if (name == "features" || prefix != "") && f.Message() != nil && f.Cardinality() != protoreflect.Repeated {
			w.assign(name+".", m.Get(f).Message())
			continue
		}
		for _, v := range valuesOf(m, f) {
			if w.full() {
				return
			}
			w.value.WriteString(name + " = ")
			w.write(f, v)
			w.assignments = append(w.assignments, w.value.String())
			w.size += w.value.Len()
			w.value.Reset()
		}
	}
}

func (w *optionWriter) setFields(m protoreflect.Message) []protoreflect.FieldDescriptor {
	var fields, extensions []protoreflect.FieldDescriptor
	m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if !f.IsExtension() {
			fields = append(fields, f)
		} else if !w.p.omitExtensions {
			extensions = append(extensions, f)
		}
		return true
	})
	byName := func(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.FullName(), b.FullName()) }
	slices.SortFunc(fields, byName)
	slices.SortFunc(extensions, byName)
	return append(fields, extensions...)
}

// valuesOf returns the elements of a list, the sorted keys of a map, or a single value.
func valuesOf(m protoreflect.Message, f protoreflect.FieldDescriptor) []protoreflect.Value {
	switch {
	case f.IsList():
		return elements(m.Get(f).List())
	case f.IsMap():
		var keys []protoreflect.Value
		m.Get(f).Map().Range(func(key protoreflect.MapKey, _ protoreflect.Value) bool {
			keys = append(keys, key.Value())
			return true
		})
		slices.SortFunc(keys, func(a, b protoreflect.Value) int { return cmp.Compare(a.String(), b.String()) })
		return keys
	default:
		return []protoreflect.Value{m.Get(f)}
	}
}

// write prints a value. It repeats the name of a repeated field, because protobufjs cannot parse a list of messages.
func (w *optionWriter) write(field protoreflect.FieldDescriptor, value protoreflect.Value) {
	if field.Message() == nil {
		w.value.WriteString(formatScalar(field, value))
		return
	}
	m := value.Message()
	separator, end := " ", "}"
	w.value.WriteByte('{')
	for _, f := range w.setFields(m) {
		for _, v := range valuesOf(m, f) {
			if w.full() {
				return
			}
			w.value.WriteString(separator + f.TextName() + ": ")
			separator, end = ", ", " }"
			if f.IsMap() {
				w.value.WriteString("{ key: " + formatScalar(f.MapKey(), v) + ", value: ")
				w.write(f.MapValue(), m.Get(f).Map().Get(v.MapKey()))
				w.value.WriteString(" }")
			} else {
				w.write(f, v)
			}
		}
	}
	w.value.WriteString(end)
}

func formatScalar(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch f.Kind() {
	case protoreflect.StringKind:
		return quote(v.String())
	case protoreflect.BytesKind:
		return quote(string(v.Bytes()))
	case protoreflect.FloatKind:
		return formatFloat(v.Float(), 32)
	case protoreflect.DoubleKind:
		return formatFloat(v.Float(), 64)
	case protoreflect.EnumKind:
		if named := f.Enum().Values().ByNumber(v.Enum()); named != nil {
			return string(named.Name())
		}
		return strconv.Itoa(int(v.Enum()))
	default:
		return v.String()
	}
}

func formatFloat(f float64, bits int) string {
	switch {
	case math.IsNaN(f):
		return "nan"
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	case f == 0 && math.Signbit(f):
		return "-0.0"
	default:
		// Wire does not accept a plus sign in an exponent.
		return strings.Replace(strconv.FormatFloat(f, 'g', -1, bits), "+", "", 1)
	}
}

// quote returns a string literal with only the escapes that all parsers know.
func quote(s string) string {
	var b strings.Builder
	b.WriteByte('"')
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch i := strings.IndexRune("\"\\\n\r\t", r); {
		case i >= 0:
			b.WriteByte('\\')
			b.WriteByte(`"\nrt`[i])
		// The ranges are fixed, because the result of unicode.IsPrint changes with Go's version of Unicode.
		case r < ' ', 0x7f <= r && r < 0xa0, 0x2028 <= r && r <= 0x202e, 0x2066 <= r && r <= 0x2069, r == 0xfeff, r == utf8.RuneError:
			for _, c := range []byte(s[:n]) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
		default:
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	b.WriteByte('"')
	return b.String()
}
