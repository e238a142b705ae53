// Package pattern limits what the regular expressions of a request may cost, before they are compiled.
//
// A limit on the length is not enough. Compiling expands each counted repetition, so the 7 bytes of "a{1000}" become a
// thousand instructions, and parsing expands each Unicode class.
package pattern

import (
	"errors"
	"regexp"
	"regexp/syntax"
	"strings"
)

const (
	// maxExpansion limits by how much the cost of some patterns may exceed that of plain text of their length. The unit
	// is about one instruction, which takes about 150 bytes while it is compiled.
	maxExpansion = 100_000
	// costPerByte is what patterns without counted repetitions and Unicode classes cost at most.
	costPerByte = 2

	unicodeClassCost = 200
	foldedRangeCost  = 2000
	// maxInstructions keeps the estimate of nested repetitions from overflowing.
	maxInstructions = 1 << 30
)

// ErrTooComplex means that patterns would need too much memory or time.
var ErrTooComplex = errors.New("counted repetitions or Unicode classes expand too much; use * or + instead of a count such as {1000}")

var (
	caseFolding = regexp.MustCompile(`\(\?[a-zA-Z-]*i`)
	// wideRange matches the end of a range that may leave ASCII. To ignore case, the parser visits each of its characters.
	wideRange = regexp.MustCompile(`-(\\x\{|[^\x00-\x7f])`)
)

// CheckCost returns ErrTooComplex if some RE2 patterns together are too expensive to compile. The caller limits their
// length first, and reports syntax errors when it compiles them.
func CheckCost(patterns ...string) error {
	budget := maxExpansion
	for _, p := range patterns {
		budget += costPerByte*len(p) - unicodeClassCost*(strings.Count(p, `\p`)+strings.Count(p, `\P`))
		if caseFolding.MatchString(p) {
			budget -= foldedRangeCost * len(wideRange.FindAllStringIndex(p, -1))
		}
		if budget < 0 {
			return ErrTooComplex
		}
		if tree, err := syntax.Parse(p, syntax.Perl); err == nil {
			budget -= Instructions(tree)
		}
		if budget < 0 {
			return ErrTooComplex
		}
	}
	return nil
}

// Instructions estimates the size of a compiled pattern.
func Instructions(tree *syntax.Regexp) int {
	size := int64(1)
	if tree.Op == syntax.OpLiteral {
		size = int64(len(tree.Rune))
	}
	for _, sub := range tree.Sub {
		size = min(size+int64(Instructions(sub)), maxInstructions)
	}
	if tree.Op == syntax.OpRepeat {
		size *= int64(max(tree.Min, tree.Max, 1))
	}
	return int(min(size, maxInstructions))
}
