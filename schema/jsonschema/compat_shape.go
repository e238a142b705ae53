package jsonschema

import (
	"encoding/binary"
	"slices"

	"github.com/streamhouse/streamhouse/schema"
)

// shape describes what a writer may write: the values that have one of the types, satisfy all nodes, and satisfy one
// alternative of each choice. Leaving out a constraint only makes a check stricter, so that is always sound.
type shape struct {
	types kinds
	// nodes includes the targets of their references and their allOf.
	nodes   []*node
	choices [][]*node
	// hint is the index of the alternative that was last chosen. The reader's counterpart is likely to have it too.
	hint int
}

func (c *checker) shapeOf(nodes ...*node) shape { return c.narrow(shape{types: kindAny}, nodes...) }

// narrow returns s with further nodes, which may be nil.
func (c *checker) narrow(s shape, nodes ...*node) shape {
	c.spend(1 + (len(s.nodes)+len(s.choices))/4)
	s.nodes, s.choices = slices.Clip(s.nodes), slices.Clip(s.choices)
	for queue := slices.Clip(nodes); len(queue) > 0; queue = queue[1:] {
		n := queue[0]
		if !c.spend(1 + len(s.nodes)/256) {
			break
		}
		if n == nil || n.signature == 0 || slices.Contains(s.nodes, n) {
			continue
		}
		s.nodes = append(s.nodes, n)
		s.types &= n.types
		if n.number != nil && n.number.multipleOf != nil && n.number.multipleOf.number.exponent >= 0 {
			s.types &^= kindFraction
		}
		queue = append(append(queue, n.unconditional()...), c.closure(n, kindObject, true), c.closure(n, kindArray, true))
		if n.logic == nil {
			continue
		}
		if n.logic.not != nil && n.logic.not.signature == 0 {
			s.types = 0
		}
		for _, alternatives := range [][]*node{n.logic.anyOf, n.logic.oneOf} {
			if len(alternatives) > 0 {
				s.choices = append(s.choices, alternatives)
			}
		}
	}
	return s
}

// only returns the part of s that has one of the types.
func (s shape) only(types kinds) shape {
	s.types &= types
	return s
}

func (c *checker) keyOf(s shape) string {
	key := []byte{byte(s.types)}
	add := func(n *node) {
		if c.ids[n] == 0 {
			c.ids[n] = len(c.ids) + 1
		}
		key = binary.AppendVarint(key, int64(c.ids[n]))
	}
	for _, n := range s.nodes {
		add(n)
	}
	for _, alternatives := range s.choices {
		// A list belongs to one node, so the address of its first element identifies it.
		if c.lists[&alternatives[0]] == 0 {
			c.lists[&alternatives[0]] = len(c.lists) + 1
		}
		key = binary.AppendVarint(key, -int64(c.lists[&alternatives[0]]))
	}
	return string(key)
}

// values returns a list that contains all values of s, if s has such a list.
func (s shape) values() ([]*value, bool) {
	for _, n := range s.nodes {
		if n.enum != nil {
			return n.enum.values, true
		}
	}
	if s.types&^(kindNull|kindBoolean) == 0 {
		return []*value{{kind: kindNull, text: "null"}, {kind: kindBoolean, text: "true"}, {kind: kindBoolean, text: "false"}}, true
	}
	return nil, false
}

// run calls the validator with the checker's remaining steps. It reports false if the validator could not decide.
func (c *checker) run(call func(*validator) bool) (result, decided bool) {
	const ratio = 8 // A step of the validator is much cheaper than a step of the checker.
	if !c.spend(1) {
		return false, false
	}
	r := &c.validator
	// A single value gets only a part of the steps, so that the check can go on without the validator.
	granted := min(c.steps*ratio, schema.MaxCheckSteps)
	r.steps, r.err, r.quiet, r.partial = granted, nil, 1, true
	result = call(r)
	c.spend((granted - r.steps) / ratio)
	return result, r.aborted() == nil
}

func (c *checker) validates(n *node, v *value) (valid, decided bool) {
	return c.run(func(r *validator) bool { return r.validate(n, v, nil) })
}

// mayWrite reports false only if it is certain that v is not a value of s.
func (c *checker) mayWrite(s shape, v *value) bool {
	return s.types&v.kind != 0 && !slices.ContainsFunc(s.nodes, func(n *node) bool {
		valid, decided := c.validates(n, v)
		return decided && !valid
	})
}

// disjoint reports whether it is certain that n accepts no value of s.
func (c *checker) disjoint(n *node, s shape) bool {
	both := c.narrow(s, n)
	if c.empty(both) {
		return true
	}
	if both.types != kindObject {
		return false
	}
	// The alternatives of a union of objects usually differ in the constant of a required property.
	for _, rules := range both.objects() {
		for _, name := range rules.required {
			if c.steps < 0 {
				return false
			}
			if c.empty(c.propertyShape(both, name)) {
				return true
			}
		}
	}
	return false
}

// empty reports whether it is certain that s has no value.
func (c *checker) empty(s shape) bool {
	values, finite := s.values()
	return finite && c.spend(len(values)/8) && !slices.ContainsFunc(values, func(v *value) bool { return c.mayWrite(s, v) })
}

// rulesOf collects one group of rules from the nodes of s.
func rulesOf[T any](s shape, group func(*node) *T) []*T {
	var all []*T
	for _, n := range s.nodes {
		if rules := group(n); rules != nil {
			all = append(all, rules)
		}
	}
	return all
}

func (s shape) objects() []*objectRules {
	return rulesOf(s, func(n *node) *objectRules { return n.object })
}

func (s shape) arrays() []*arrayRules {
	return rulesOf(s, func(n *node) *arrayRules { return n.array })
}

func (s shape) logic() []*logicRules {
	return rulesOf(s, func(n *node) *logicRules { return n.logic })
}
