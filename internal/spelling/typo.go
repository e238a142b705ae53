package spelling

import (
	"slices"
	"strings"
	"unicode"
)

// Misspelled returns the known names of which typed is probably a misspelling. It is stricter than Closest, because its
// result rejects a name instead of adding a hint to an error. Names that people derive from each other on purpose do
// not count, such as billing-v2 from billing, worker2 from worker1, or orders-eu from orders-us.
func Misspelled(typed string, known []string) (meant []string) {
	typedWords := words(typed)
	for _, name := range known {
		if name != typed && max(len(name)-len(typed), len(typed)-len(name)) <= 2 && isTypo(typedWords, words(name)) {
			meant = append(meant, name)
		}
	}
	return meant
}

// words splits a name at its punctuation, in lower case.
func words(name string) []string {
	return strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
}

// isTypo compares only the words in which two names differ, because a long common prefix does not make them more alike.
func isTypo(x, y []string) bool {
	for len(x) > 0 && len(y) > 0 && x[0] == y[0] {
		x, y = x[1:], y[1:]
	}
	for len(x) > 0 && len(y) > 0 && x[len(x)-1] == y[len(y)-1] {
		x, y = x[:len(x)-1], y[:len(y)-1]
	}
	a, b := strings.Join(x, ""), strings.Join(y, "")
	switch length := max(len(a), len(b)); {
	case a == b: // Only the letter case or the punctuation differs.
		return true
	case length <= 2 || a == "" || b == "" || digits(a) != digits(b):
		return false
	case length-min(len(a), len(b)) == 2 && (strings.HasSuffix(a, b) || strings.HasSuffix(b, a)): // as in unpaid and paid
		return false
	case len(a) == 3 && len(b) == 3: // Many such words are one letter apart, like bar and baz.
		return isTransposition(a, b)
	case length < 6:
		return limitedDistance(a, b, 1) <= 1 || isTransposition(a, b)
	default:
		return limitedDistance(a, b, 2) <= 2
	}
}

func digits(s string) string {
	return string(slices.DeleteFunc([]rune(s), func(r rune) bool { return !unicode.IsDigit(r) }))
}

// isTransposition reports whether swapping two adjacent bytes turns a into b.
func isTransposition(a, b string) bool {
	for i := range min(len(a), len(b)) - 1 {
		if a[i] != b[i] {
			return a[i] == b[i+1] && a[i+1] == b[i] && a[i+2:] == b[i+2:]
		}
	}
	return false
}
