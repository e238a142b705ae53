package main

import (
	"errors"
	"maps"
	"regexp"
	"regexp/syntax"
	"strings"

	"github.com/spf13/pflag"
)

// patternsFlag registers a flag that collects regular expressions.
func patternsFlag(f *pflag.FlagSet, p *[]string, name, help string) {
	f.Var(value[[]string]{p, "patterns", func(s string) ([]string, error) {
		patterns, err := parsePatterns(s)
		return append(*p, patterns...), err
	}}, name, help)
	f.Lookup(name).DefValue = ""
}

// principalsFlag registers a flag that collects mappings. A principal can contain commas and equals signs, but a user cannot.
func principalsFlag(f *pflag.FlagSet, p *map[string]string, name, help string) {
	f.Var(value[map[string]string]{p, "principal=user", func(s string) (map[string]string, error) {
		i := strings.LastIndex(s, "=")
		if i <= 0 || i == len(s)-1 || subjectWithoutUser.MatchString(s[:i]) {
			return nil, errors.New("must have the form PRINCIPAL=USER, such as 'User:CN=shop,O=Example=shop'")
		}
		if _, repeated := (*p)[s[:i]]; repeated {
			return nil, errors.New("the principal is mapped already")
		}
		mapped := map[string]string{s[:i]: s[i+1:]}
		maps.Copy(mapped, *p)
		return mapped, nil
	}}, name, help)
	f.Lookup(name).DefValue = ""
}

var (
	// plainPattern matches a pattern that has only the characters of topic names, and asterisks.
	plainPattern = regexp.MustCompile(`^[\w.*-]+$`)
	lookaround   = regexp.MustCompile(`\(\?<?[!=]`)
	// subjectWithoutUser matches what precedes the last equals sign of a certificate's subject.
	subjectWithoutUser = regexp.MustCompile(`^(User:)?CN$|=.*[^\\],\s*[A-Za-z]+$`)
	wildcard           = regexp.MustCompile(`\.?\*+`)
)

// parsePatterns parses regular expressions that are separated by commas. It reads "orders*" as "orders.*", because the
// former would silently select nothing but "order", "orders", "orderss" and so on.
func parsePatterns(list string) ([]string, error) {
	var patterns []string
	for more := true; more; {
		var pattern string
		pattern, list, more = cutPattern(list)
		if pattern == "" { // An unset shell variable must not select all topics.
			return nil, errors.New("a pattern must not be empty; '.*' selects everything")
		}
		if _, err := syntax.Parse(pattern, syntax.Perl); err != nil {
			if lookaround.MatchString(pattern) {
				return nil, errors.New("lookaheads and lookbehinds are not supported; a mirror leaves names out with --exclude-topics and --exclude-groups")
			}
			return nil, err
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

// openRepetition matches the text before the comma of a repetition such as {1,3}.
var openRepetition = regexp.MustCompile(`\{\d+$`)

// cutPattern cuts a list at the first comma that follows a complete pattern. Any other comma is escaped, or is inside
// brackets, parentheses or a repetition.
func cutPattern(list string) (pattern, rest string, found bool) {
	for i, r := range list {
		if r != ',' || openRepetition.MatchString(list[:i]) {
			continue
		}
		pattern = expandWildcards(list[:i])
		if _, err := syntax.Parse(pattern, syntax.Perl); err == nil {
			return pattern, list[i+1:], true
		}
	}
	return expandWildcards(list), "", false
}

func expandWildcards(pattern string) string {
	if pattern = strings.TrimSpace(pattern); plainPattern.MatchString(pattern) {
		return wildcard.ReplaceAllString(pattern, ".*")
	}
	return pattern
}
