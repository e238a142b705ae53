package events

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The functions in this file describe a change for an event or the audit log. Each returns "" if it has nothing to say,
// so that a description names only what the change contains.

var plainWord = regexp.MustCompile(`^[\w.:/=+-]+$`)

// Word returns text as it is, or in quotes if a reader could not tell where it ends.
func Word(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return strconv.Quote(text)
}

// List returns text such as "topics orders refunds".
func List[T any](label string, items []T) string {
	if len(items) == 0 {
		return ""
	}
	words := []string{label}
	for _, item := range items {
		words = append(words, Word(fmt.Sprint(item)))
	}
	return strings.Join(words, " ")
}

// Configs returns text such as "set cleanup.policy=compact retention.ms=1000".
func Configs(label string, config map[string]string) string {
	if len(config) == 0 {
		return ""
	}
	words := []string{label}
	for _, key := range slices.Sorted(maps.Keys(config)) {
		words = append(words, Word(key)+"="+Word(config[key]))
	}
	return strings.Join(words, " ")
}

// If returns text if the condition holds.
func If(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

// Join separates the parts that are not empty with commas.
func Join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(parts), func(part string) bool { return part == "" }), ", ")
}

// Prefixed is like [Join], and puts prefix before a result that is not empty.
func Prefixed(prefix string, parts ...string) string {
	text := Join(parts...)
	return If(text != "", prefix+text)
}
