package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/internal/units"
)

// value is a pflag.Value that converts its text with parse.
type value[T any] struct {
	p     *T
	kind  string
	parse func(string) (T, error)
}

// String implements pflag.Value.
func (v value[T]) String() string {
	if v.p == nil {
		return ""
	}
	return fmt.Sprint(*v.p)
}

// Set implements pflag.Value.
func (v value[T]) Set(s string) error {
	x, err := v.parse(s)
	if err == nil {
		*v.p = x
	}
	return err
}

// Type implements pflag.Value.
func (v value[T]) Type() string { return v.kind }

// wordFlag registers a flag whose value is a word in any letter case. The command validates the lower-case form.
func wordFlag(f *pflag.FlagSet, p *string, name, defaultValue, help string) {
	*p = defaultValue
	f.Var(value[string]{p, "string", func(s string) (string, error) { return strings.ToLower(s), nil }}, name, help)
}

// cutScheme is like strings.CutPrefix, but ignores the letter case of the prefix.
func cutScheme(url, prefix string) (rest string, found bool) {
	if len(url) < len(prefix) || !strings.EqualFold(url[:len(prefix)], prefix) {
		return url, false
	}
	return url[len(prefix):], true
}

// durationFlag registers a flag that accepts durations such as 500ms, 10s or 7d.
func durationFlag(f *pflag.FlagSet, p *time.Duration, name string, defaultValue time.Duration, help string) {
	*p = defaultValue
	f.Var(value[time.Duration]{p, "duration", units.ParseDuration}, name, help)
	f.Lookup(name).DefValue = units.FormatDuration(defaultValue)
}

// sizeFlag registers a flag that accepts sizes such as 1000 or 64KiB.
func sizeFlag(f *pflag.FlagSet, p *int, name string, defaultValue int, help string) {
	*p = defaultValue
	f.Var(value[int]{p, "int", func(s string) (int, error) {
		n, err := units.ParseSize(s)
		if err == nil && int64(int(n)) != n {
			err = fmt.Errorf("%q is too large", s)
		}
		return int(n), err
	}}, name, help)
}

// numberFlag registers a flag that accepts a decimal integer. Leading zeros do not make it octal. short may be empty.
func numberFlag[T int | int32 | int64](f *pflag.FlagSet, p *T, name, short string, defaultValue T, help string) {
	*p = defaultValue
	f.VarP(value[T]{p, fmt.Sprintf("%T", defaultValue), func(s string) (T, error) {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil || int64(T(n)) != n {
			return 0, fmt.Errorf("%q must be an integer", s)
		}
		return T(n), nil
	}}, name, short, help)
}
