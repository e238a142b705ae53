package observability

import (
	"encoding"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"reflect"
)

// formatField limits the values in a JSON line to scalars and lists of scalars, and turns all others into strings. A log
// store derives a field's type from the first line that has it, and the members of an object would be fields that nobody
// checks. TestLogFieldsHaveOneType in internal/archtest checks the remaining types.
func formatField(_ []string, a slog.Attr) slog.Attr {
	switch a.Value.Kind() {
	case slog.KindDuration: // The JSON handler would omit the unit.
		return slog.String(a.Key, a.Value.String())
	case slog.KindFloat64:
		if f := a.Value.Float64(); math.IsNaN(f) || math.IsInf(f, 0) { // The JSON handler would write an error as a string.
			return slog.Any(a.Key, nil)
		}
	case slog.KindAny:
		return slog.Any(a.Key, flatten(a.Value.Any()))
	default:
	}
	return a
}

func flatten(v any) any {
	switch v.(type) {
	case error:
		return fmt.Sprint(v)
	case nil, encoding.TextMarshaler:
		return v
	}
	if t := reflect.TypeOf(v); isScalar(t) || t.Kind() == reflect.Slice && isScalar(t.Elem()) {
		return v
	}
	if _, ok := v.(fmt.Stringer); !ok {
		if text, err := json.Marshal(v); err == nil {
			return string(text)
		}
	}
	return fmt.Sprint(v)
}

func isScalar(t reflect.Type) bool {
	return t.Kind() == reflect.String || t.Kind() >= reflect.Bool && t.Kind() <= reflect.Float64
}
