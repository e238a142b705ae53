package kafka

import (
	"bytes"
	"reflect"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// wireKind says how a field is encoded.
type wireKind uint8

const (
	wireFixed wireKind = iota
	wireString
	wireBytes
	wireList
	wireNullable // a byte that is -1 for null, and otherwise precedes a struct
	wireStruct   // only as the element of the two kinds above
)

// wireField describes a field of a request, or the element of a list.
type wireField struct {
	kind wireKind
	// size is the size of the Go type. For wireFixed it is also the encoded size.
	size int
	// partitions is set for a list of partitions.
	partitions bool
	element    *wireField  // of a wireList or a wireNullable
	fields     []wireField // of a wireStruct, without the tagged ones
}

type layoutKey struct{ key, version int16 }

var layouts sync.Map // layoutKey → *wireField

// layoutOf returns the layout of a request's version.
//
// Package kmsg has no descriptors, and a table would have to repeat every field of every version. The layout is
// therefore derived from kmsg's encoder: a version has a field if a change of that field changes the encoding.
// TestLayoutsMatchTheEncoder checks the result for every supported version.
func layoutOf(key, version int16) *wireField {
	if l, ok := layouts.Load(layoutKey{key, version}); ok {
		return l.(*wireField)
	}
	sample := kmsg.RequestForKey(key)
	sample.SetVersion(version)
	l := deriveStruct(sample, reflect.ValueOf(sample).Elem())
	layouts.Store(layoutKey{key, version}, l)
	return l
}

// deriveStruct returns the layout of v, which is a part of sample and has its default values.
func deriveStruct(sample kmsg.Request, v reflect.Value) *wireField {
	out := &wireField{kind: wireStruct, size: int(v.Type().Size())}
	for i := range v.NumField() {
		field, name := v.Field(i), v.Type().Field(i).Name
		if field.Kind() == reflect.Struct || name == "Version" && v.Addr().Interface() == any(sample) {
			continue // In a request, a struct that is neither an element nor nullable is always a tagged field.
		}
		before, original := sample.AppendTo(nil), reflect.ValueOf(field.Interface())
		f := change(field)
		after := sample.AppendTo(nil)
		// A tagged field is omitted while it has its default, so it adds a tag and a size to the one byte of change.
		tagged := f.kind != wireList && f.kind != wireNullable && len(after) > len(before)+1
		if !tagged && !bytes.Equal(before, after) {
			if f.kind == wireList {
				f.element, f.partitions = deriveElement(sample, field.Index(0)), name == "Partitions"
			}
			if f.kind == wireNullable {
				f.element = deriveStruct(sample, field.Elem())
			}
			out.fields = append(out.fields, f)
		}
		field.Set(original)
	}
	return out
}

func deriveElement(sample kmsg.Request, v reflect.Value) *wireField {
	if v.Kind() == reflect.Struct {
		return deriveStruct(sample, v)
	}
	return new(change(v))
}

// change gives a field with its default value another value, and describes it. A list gets one element.
func change(v reflect.Value) wireField {
	f := wireField{size: int(v.Type().Size())}
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Float64:
		v.SetFloat(1)
	case reflect.Array:
		change(v.Index(0))
	case reflect.String:
		f.kind = wireString
		v.SetString("x")
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		if f.kind = wireNullable; v.Elem().Kind() != reflect.Struct {
			f.kind = change(v.Elem()).kind
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		if f.kind = wireList; v.Type().Elem().Kind() == reflect.Uint8 {
			f.kind = wireBytes
		}
		if element, ok := reflect.TypeAssert[interface{ Default() }](v.Index(0).Addr()); ok {
			element.Default()
		}
	case reflect.Uint8, reflect.Uint16, reflect.Uint32:
		v.SetUint(v.Uint() ^ 1)
	default:
		v.SetInt(v.Int() ^ 1)
	}
	return f
}
