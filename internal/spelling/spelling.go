// Package spelling finds the names that a user may have meant.
package spelling

import (
	"slices"
	"strings"
)

// Closest returns the known names that are most similar to typed, or nil if none is close. It ignores the letter case.
// A name that starts with typed, or with which typed starts, counts as two edits away.
func Closest(typed string, known []string) []string {
	typed = strings.ToLower(typed)
	var closest []string
	limit := min(len(typed)/2, 2)
	for _, name := range known {
		lower := strings.ToLower(name)
		d := limitedDistance(typed, lower, limit)
		if len(typed) >= 3 && (strings.HasPrefix(lower, typed) || strings.HasPrefix(typed, lower)) {
			d = min(d, len(typed)/2, 2)
		}
		if d < limit {
			closest, limit = nil, d
		}
		if d == limit {
			closest = append(closest, name)
		}
	}
	return closest
}

// Hint returns a suffix for an error that suggests the names, or "" if there are none.
func Hint(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return " (did you mean " + strings.Join(names, " or ") + "?)"
}

// Distance returns how many bytes must be inserted, deleted or replaced to turn a into b.
func Distance(a, b string) int { return limitedDistance(a, b, len(a)+len(b)) }

// limitedDistance is like Distance, but may return any value above limit if the distance exceeds it. It gives up early,
// so that comparing 100,000 long names stays fast.
func limitedDistance(a, b string, limit int) int {
	if max(len(a)-len(b), len(b)-len(a)) > limit {
		return limit + 1
	}
	for a != "" && b != "" && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			above := row[j+1]
			cost := diagonal
			if a[i] != b[j] {
				cost++
			}
			row[j+1] = min(above+1, row[j]+1, cost)
			diagonal = above
		}
		if slices.Min(row) > limit {
			return limit + 1
		}
	}
	return row[len(b)]
}
