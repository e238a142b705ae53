package httpapi

import (
	"bytes"
	"fmt"
	"reflect"
	"strconv"

	"github.com/danielgtaylor/huma/v2"
)

// Offset is the position of a record in a partition. It is encoded as a JSON string, because JavaScript rounds numbers
// above 2^53. A request may also contain it as an integer. It is never negative.
type Offset int64

// MarshalJSON implements json.Marshaler.
func (o Offset) MarshalJSON() ([]byte, error) {
	return append(strconv.AppendInt(append(make([]byte, 0, 21), '"'), int64(o), 10), '"'), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *Offset) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseUint(string(bytes.Trim(text, `"`)), 10, 63)
	if err != nil {
		return fmt.Errorf("got %.40s; an offset must be an integer from 0 to 2^63-1", text)
	}
	*o = Offset(n)
	return nil
}

// Resolve implements huma.Resolver. It checks parameters, which huma parses as plain integers.
func (o *Offset) Resolve(huma.Context) []error {
	if *o < 0 {
		return []error{&huma.ErrorDetail{Location: "query.offset", Message: fmt.Sprintf("got %d; must not be negative", *o)}}
	}
	return nil
}

// Schema implements huma.SchemaProvider. The keywords are extensions, which huma publishes but does not validate, so
// that it also accepts an integer.
func (Offset) Schema(huma.Registry) *huma.Schema {
	return &huma.Schema{Extensions: map[string]any{"type": huma.TypeString, "pattern": "^[0-9]{1,19}$", "examples": []string{"42"}}}
}

// Optional is a query parameter whose absence differs from its zero value.
type Optional[T any] struct {
	Value T
	IsSet bool
}

// Schema implements huma.SchemaProvider.
func (o Optional[T]) Schema(r huma.Registry) *huma.Schema {
	return huma.SchemaFromType(r, reflect.TypeFor[T]())
}

// Receiver implements huma.ParamWrapper.
func (o *Optional[T]) Receiver() reflect.Value { return reflect.ValueOf(&o.Value).Elem() }

// OnParamSet implements huma.ParamReactor.
func (o *Optional[T]) OnParamSet(isSet bool, _ any) { o.IsSet = isSet }

// Pointer returns the value, or nil if the parameter is absent.
func (o Optional[T]) Pointer() *T {
	if !o.IsSet {
		return nil
	}
	return &o.Value
}
