package main

import (
	"errors"

	"github.com/spf13/pflag"
)

// selectorFlags name what a command acts on. A plain flag would keep only the last of several values, and would treat
// the empty value of an unset variable like no flag, which usually selects everything.
var selectorFlags = []string{"topic", "partition", "group", "from-group", "user", "host", "from", "until", "to", "before", "file", "from-file"}

// guardSelectors makes the selector flags that take one value reject an empty value, and a second one.
func guardSelectors(flags *pflag.FlagSet) {
	for _, name := range selectorFlags {
		if f := flags.Lookup(name); f != nil {
			if _, repeatable := f.Value.(pflag.SliceValue); !repeatable {
				f.Value = &selector{Value: f.Value}
			}
		}
	}
}

type selector struct {
	pflag.Value

	given string
}

// Set implements pflag.Value.
func (s *selector) Set(text string) error {
	switch {
	case text == "":
		return errors.New("must not be empty")
	case s.given != "" && s.given != text:
		return errors.New("the flag cannot be repeated; run the command once for each value")
	}
	s.given = text
	return s.Value.Set(text)
}
