package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strconv"
)

// repeatCount matches a count such as {1,2000}, and the escapes and classes in which braces mean something else.
var repeatCount = regexp.MustCompile(`\\[pPx]\{[^}]*\}|\\.|\[(?:\\.|[^\]\\])*\]|\{(0|[1-9]\d{0,8})(,(0|[1-9]\d{0,8})?)?\}\??`)

type repeatRange struct{ min, max int }

// parsePattern parses a pattern in Go's syntax. Go's parser rejects counts above 1,000, also as the product of nested
// counts. In that case, each count is replaced with {0,1} and an empty named group, and then restored in the tree.
func parsePattern(source string) (*syntax.Regexp, error) {
	tree, err := syntax.Parse(source, syntax.Perl)
	if e, ok := errors.AsType[*syntax.Error](err); !ok || e.Code != syntax.ErrInvalidRepeatSize {
		return tree, err
	}
	counts := map[string]repeatRange{}
	source = repeatCount.ReplaceAllStringFunc(source, func(token string) string {
		if token[0] != '{' {
			return token
		}
		parts := repeatCount.FindStringSubmatch(token)
		var r repeatRange
		r.min, _ = strconv.Atoi(parts[1]) // The expression admits only valid numbers.
		switch parts[2] {
		case "":
			r.max = r.min
		case ",":
			r.max = -1
		default:
			if r.max, _ = strconv.Atoi(parts[3]); r.max < r.min {
				return token
			}
		}
		name := fmt.Sprint("repeat_count_", len(counts))
		counts[name] = r
		return "{0,1}(?P<" + name + ">)"
	})
	tree, otherErr := syntax.Parse(source, syntax.Perl)
	if otherErr != nil {
		return nil, otherErr
	}
	if restoreCounts(tree, counts); len(counts) > 0 {
		return nil, err
	}
	return tree, nil
}

// restoreCounts removes the counts that it restores from counts.
func restoreCounts(tree *syntax.Regexp, counts map[string]repeatRange) {
	for i, sub := range tree.Sub {
		if r, ok := counts[sub.Name]; ok && tree.Op == syntax.OpConcat && i > 0 && tree.Sub[i-1].Op == syntax.OpRepeat {
			tree.Sub[i-1].Min, tree.Sub[i-1].Max = r.min, r.max
			delete(counts, sub.Name)
		}
		restoreCounts(sub, counts)
	}
}
