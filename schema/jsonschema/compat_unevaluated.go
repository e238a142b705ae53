package jsonschema

import (
	"maps"
	"slices"
)

type closureKey struct {
	node   *node
	kind   kinds
	writer bool
}

// closure translates unevaluatedProperties or unevaluatedItems to a node with additionalProperties or items. It returns
// nil if n lacks the keyword or nothing is left for it.
//
// What is evaluated can depend on the value. For a writer, the result assumes that all subschemas apply, so it allows
// at least what n allows. For a reader, it counts only the subschemas that always apply.
func (c *checker) closure(n *node, kind kinds, writer bool) *node {
	rest, _ := n.unevaluated(kind)
	if rest == nil {
		return nil
	}
	key := closureKey{n, kind, writer}
	result, ok := c.closures[key]
	if !ok {
		if parts := c.evaluators(n, writer); kind == kindObject {
			result = c.objectClosure(parts, rest)
		} else {
			result = c.arrayClosure(parts, rest, writer)
		}
		if result != nil {
			// The signature is that of no other node, so the node is equivalent only to itself.
			result.types, result.signature = kindAny, uint64(3+len(c.closures))
		}
		c.closures[key] = result
	}
	return result
}

// evaluators returns n, followed by the subschemas that apply to the same value.
func (c *checker) evaluators(n *node, conditional bool) []*node {
	all, seen := []*node{n}, map[*node]bool{n: true}
	for i := 0; i < len(all) && c.steps >= 0; i++ {
		parts := all[i].unconditional()
		if conditional {
			parts = all[i].inPlace()
		}
		c.spend(1 + len(parts))
		for _, part := range parts {
			if !seen[part] {
				seen[part] = true
				all = append(all, part)
			}
		}
	}
	return all
}

func (c *checker) objectClosure(parts []*node, rest *node) *node {
	rules := &objectRules{size: anySize, properties: map[string]*node{}, additional: rest}
	for i, part := range parts {
		o := part.object
		if o == nil {
			continue
		}
		if o.additional != nil || i > 0 && o.unevaluated != nil || !c.spend(len(o.names)+len(o.patterns)) {
			return nil
		}
		for _, name := range o.names {
			rules.properties[name] = anything
		}
		for _, p := range o.patterns {
			rules.patterns = append(rules.patterns, patternProperty{p.pattern, anything})
		}
	}
	rules.names = slices.Sorted(maps.Keys(rules.properties))
	return &node{object: rules}
}

func (c *checker) arrayClosure(parts []*node, rest *node, writer bool) *node {
	length := 0
	for i, part := range parts {
		if a := part.array; a != nil {
			if a.rest != nil || i > 0 && a.unevaluated != nil || writer && a.containsEvaluates {
				return nil
			}
			length = max(length, len(a.prefix))
		}
	}
	c.spend(length / 4)
	return &node{array: &arrayRules{
		size: anySize, prefix: slices.Repeat([]*node{anything}, length), rest: rest,
		prefixKeyword: "prefixItems", restKeyword: "unevaluatedItems",
	}}
}
