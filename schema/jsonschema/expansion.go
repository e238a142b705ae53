package jsonschema

import (
	"errors"
	"fmt"
)

// maxExpansion limits the subschemas that apply to one value, with each reference replaced by its target.
const maxExpansion = 10_000

var (
	errExpansion = fmt.Errorf("it applies more than %d subschemas to one value", maxExpansion)
	errCycle     = errors.New("a $ref leads back to itself without descending into a property or an item")
)

// validationProblem returns the reason why root cannot validate payloads, or nil. Unused definitions do not count.
func (c *compiler) validationProblem(root *node) error {
	sizes := map[*node]int{}
	reached := map[*node]bool{root: true}
	for queue := []*node{root}; len(queue) > 0; queue = queue[1:] {
		n := queue[0]
		if err := c.problems[n]; err != nil {
			return err
		}
		if _, err := expansion(n, sizes, 0); err != nil {
			return err
		}
		for _, child := range n.children {
			if !reached[child] {
				reached[child] = true
				queue = append(queue, child)
			}
		}
	}
	return nil
}

// expansion counts the subschemas that n applies to one value. In sizes, zero marks a node that is being counted.
func expansion(n *node, sizes map[*node]int, depth int) (int, error) {
	if size, ok := sizes[n]; ok && size == 0 {
		return 0, errCycle
	} else if ok {
		return size, nil
	}
	parts := n.inPlace()
	if len(parts) == 0 {
		return 1, nil
	}
	if depth > maxExpansion {
		return 0, errExpansion
	}
	sizes[n] = 0
	total := 1
	for _, part := range parts {
		size, err := expansion(part, sizes, depth+1)
		if err != nil {
			return 0, err
		}
		if total += size; total > maxExpansion {
			return 0, errExpansion
		}
	}
	sizes[n] = total
	return total, nil
}
