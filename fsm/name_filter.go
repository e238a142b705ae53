package fsm

import (
	"regexp"
	"slices"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pattern"
)

// maxPatterns limits the patterns of one filter.
const maxPatterns = 1000

// NameFilter selects the names that one of its regular expressions matches entirely. The zero value selects nothing.
type NameFilter struct{ patterns, exclusions []*regexp.Regexp }

// NewNameFilter compiles RE2 patterns. Its error is a *Rejection that names the field.
func NewNameFilter(field string, patterns []string) (NameFilter, error) {
	f, r := newNameFilter(field, patterns)
	return f, r.orNil()
}

// CheckPatterns applies the limits on the patterns of a request without compiling them. Its error is a *Rejection that
// names the field. NewNameFilter does not limit their cost, because the metadata may hold patterns of earlier releases.
func CheckPatterns(field string, patterns []string) error {
	if r := checkPatternLengths(field, patterns); r != nil {
		return r
	}
	if err := pattern.CheckCost(patterns...); err != nil {
		return invalid(field, "%v", err)
	}
	return nil
}

func checkPatternLengths(field string, patterns []string) *Rejection {
	if len(patterns) > maxPatterns {
		return invalid(field, "got %d patterns; the limit is %d", len(patterns), maxPatterns)
	}
	for _, p := range patterns {
		if r := validateString(field, p, true); r != nil {
			return r
		}
	}
	return nil
}

func newNameFilter(field string, patterns []string) (f NameFilter, r *Rejection) {
	if r := checkPatternLengths(field, patterns); r != nil {
		return f, r
	}
	for _, p := range patterns {
		re, err := regexp.Compile(p)
		if err != nil {
			return f, invalid(field, "%s is not a regular expression such as 'orders.*' or '.*': %q", quoteShort(p), err)
		}
		re.Longest()
		f.patterns = append(f.patterns, re)
	}
	return f, nil
}

// Match reports whether the filter selects a name.
func (f NameFilter) Match(name string) bool {
	return matchesAny(f.patterns, name) && !matchesAny(f.exclusions, name)
}

// MatchTopic is like Match, but selects an automatic dead-letter topic exactly if it selects the topic of its jobs.
func (f NameFilter) MatchTopic(name string) bool { return f.Match(access.JobTopic(name)) }

// Excludes reports whether an exclusion of the filter matches a name.
func (f NameFilter) Excludes(name string) bool { return matchesAny(f.exclusions, name) }

// except returns a filter that selects none of the names that the patterns of another one match.
func (f NameFilter) except(other NameFilter) NameFilter {
	return NameFilter{f.patterns, other.patterns}
}

func matchesAny(patterns []*regexp.Regexp, name string) bool {
	return slices.ContainsFunc(patterns, func(re *regexp.Regexp) bool {
		at := re.FindStringIndex(name)
		return at != nil && at[1]-at[0] == len(name)
	})
}
