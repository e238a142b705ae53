package jsonschema

import (
	"fmt"
	"slices"
	"strings"

	"github.com/streamhouse/streamhouse/schema"
)

// The limits of the recursion of a check. A comparison for equivalence needs much less stack for each level.
const (
	maxCheckDepth       = 4000
	maxEquivalenceDepth = 50_000
)

var _ schema.LenientReader = (*parsed)(nil)

func (s *parsed) CanRead(writer schema.Schema) ([]schema.Incompatibility, error) {
	return s.canRead(writer, policy{})
}

func (s *parsed) CanReadLeniently(writer schema.Schema) ([]schema.Incompatibility, error) {
	return s.canRead(writer, policy{lenient: true})
}

func (s *parsed) canRead(writer schema.Schema, p policy) ([]schema.Incompatibility, error) {
	other, ok := writer.(*parsed)
	if !ok {
		return nil, fmt.Errorf("the writer's schema has type %s, and the reader's has type %s", writer.Type(), schema.JSON)
	}
	return check(s.root, other.root, p)
}

// policy selects the exceptions that a check makes.
type policy struct {
	// exact makes none of the exceptions that the package's comment lists, and overrides lenient.
	exact bool
	// lenient also ignores the properties that only one schema declares, and whether an object is open.
	lenient bool
}

func (p policy) ignoresContentModel() bool { return p.lenient && !p.exact }

// check compares two schemas.
func check(reader, writer *node, p policy) ([]schema.Incompatibility, error) {
	c := &checker{
		steps: schema.MaxCheckSteps, policy: p, ids: map[*node]int{}, closures: map[closureKey]*node{},
		accepted: memo[question]{results: map[question]outcome{}}, equivalent: memo[[2]*node]{results: map[[2]*node]outcome{}},
		reported: map[question]bool{}, lists: map[**node]int{},
	}
	c.accepts(reader, c.shapeOf(writer), nil)
	if c.steps < 0 && len(c.findings) == 0 {
		return nil, fmt.Errorf("%w: the check needs more than %d steps or %d levels of recursion",
			schema.ErrTooComplex, schema.MaxCheckSteps, maxCheckDepth)
	}
	return c.findings, nil
}

// checker proves that a reader accepts all values of a writer. Each of its comparisons returns true only with a proof.
// Unless the checker is quiet, a comparison that returns false has reported why.
type checker struct {
	policy

	steps int
	depth int
	quiet bool

	ids        map[*node]int
	lists      map[**node]int
	closures   map[closureKey]*node
	accepted   memo[question]
	equivalent memo[[2]*node]
	reported   map[question]bool
	validator  validator
	findings   []schema.Incompatibility
}

// question identifies a call of accepts.
type question struct {
	reader *node
	writer string
	exact  bool
}

type outcome uint8

const (
	unknown outcome = iota
	inProgress
	assumed // The proof is in progress, and another proof relies on it.
	proven
	refuted
)

// memo caches the results of a recursive proof. A proof that meets itself again assumes its own success, which is sound
// because each round of a recursive schema descends into a finite value.
type memo[K comparable] struct {
	results map[K]outcome
	// trail lists the proven keys in order, so that those that relied on a wrong assumption can be discarded.
	trail []K
}

func (m *memo[K]) prove(key K, proof func() bool) bool {
	switch m.results[key] {
	case inProgress, assumed:
		m.results[key] = assumed
		return true
	case proven:
		return true
	case refuted:
		return false
	case unknown:
	}
	m.results[key] = inProgress
	start := len(m.trail)
	if proof() {
		m.results[key] = proven
		m.trail = append(m.trail, key)
		return true
	}
	if m.results[key] == assumed {
		for _, dependent := range m.trail[start:] {
			delete(m.results, dependent)
		}
		m.trail = m.trail[:start]
	}
	m.results[key] = refuted
	return false
}

// spend reports whether the steps were available.
func (c *checker) spend(steps int) bool {
	c.steps -= steps
	return c.steps >= 0
}

// descend enters a level of recursion, unless that exceeds a limit. The caller decrements depth.
func (c *checker) descend(maxDepth int) bool {
	if c.depth >= maxDepth {
		c.steps = -1
	}
	c.depth++
	return c.spend(1)
}

// report records an incompatibility and returns false. In format, {} stands for the name of the value at the place.
func (c *checker) report(rule string, at *place, format string, args ...any) bool {
	if c.quiet || !c.spend(10) {
		return false
	}
	format = strings.Replace(format, "{}", strings.ReplaceAll(at.subject(), "%", "%%"), 1)
	finding := schema.Incompatibility{Rule: rule, Path: at.String(), Message: fmt.Sprintf(format, args...)}
	if !slices.Contains(c.findings, finding) {
		c.findings = append(c.findings, finding)
	}
	if len(c.findings) == schema.MaxIncompatibilities {
		c.steps = -1
	}
	return false
}

// settled reports whether the remaining comparisons can be skipped, given the result so far.
func (c *checker) settled(ok bool) bool { return c.steps < 0 || !ok && c.quiet }

// quietly runs a comparison whose failure is not an incompatibility by itself.
func (c *checker) quietly(compare func() bool) bool {
	before := c.quiet
	c.quiet = true
	ok := compare()
	c.quiet = before
	return ok
}

func (c *checker) wouldAccept(reader *node, writer shape) bool {
	return c.quietly(func() bool { return c.accepts(reader, writer, nil) })
}

// includes is wouldAccept without the exceptions, which a negation would turn into arbitrary verdicts.
func (c *checker) includes(reader *node, writer shape) bool {
	before := c.exact
	c.exact = true
	ok := c.wouldAccept(reader, writer)
	c.exact = before
	return ok
}

// same reports whether two nodes have the same constraints, also behind their references.
func (c *checker) same(a, b *node) bool {
	if a == b {
		return true
	}
	if a == nil || b == nil || a.signature != b.signature || len(a.children) != len(b.children) {
		return false
	}
	if len(a.children) == 0 {
		return true
	}
	ok := c.descend(maxEquivalenceDepth) && c.equivalent.prove([2]*node{a, b}, func() bool {
		return c.sameList(a.children, b.children)
	})
	c.depth--
	return ok
}

func (c *checker) sameList(a, b []*node) bool {
	return len(a) == len(b) && c.spend(1+len(a)/8) && slices.EqualFunc(a, b, c.same)
}

// accepts reports whether reader, which may be nil, accepts every value of writer.
func (c *checker) accepts(reader *node, writer shape, at *place) bool {
	if !c.spend(1 + len(writer.nodes)) {
		return false
	}
	if reader == nil || reader.signature == 0 || writer.types == 0 ||
		slices.ContainsFunc(writer.nodes, func(n *node) bool { return c.same(reader, n) }) {
		return true
	}
	// The verdict is established quietly. Only a failed comparison is repeated, once, to report its causes.
	q := question{reader, c.keyOf(writer), c.exact}
	ok := c.descend(maxCheckDepth) && c.accepted.prove(q, func() bool {
		return c.quietly(func() bool { return c.compare(reader, writer, at) })
	})
	if !ok && !c.quiet && c.steps >= 0 && !c.reported[q] {
		c.reported[q] = true
		c.compare(reader, writer, at)
		if len(c.findings) == 0 && c.depth == 1 {
			c.report("SCHEMA_NARROWED", at, "the reader does not accept everything that the writer allows for {}")
		}
	}
	c.depth--
	return ok
}

func (c *checker) compare(reader *node, writer shape, at *place) bool {
	if ok, decided := c.compareValues(reader, writer, at); decided {
		return ok
	}
	if len(writer.choices) > 0 {
		return c.compareChoices(reader, writer, at)
	}
	ok := c.compareTypes(reader, writer, at)
	common := reader.types & writer.types
	if common == 0 {
		return false
	}
	for _, step := range []struct {
		applies bool
		compare func(*checker, *node, shape, *place) bool
	}{
		{reader.enum != nil, (*checker).compareEnums},
		{reader.number != nil && common&kindNumber != 0, (*checker).compareNumbers},
		{reader.text != nil && common&kindString != 0, (*checker).compareStrings},
		{reader.array != nil && common&kindArray != 0, (*checker).compareArrays},
		{reader.object != nil && common&kindObject != 0, (*checker).compareObjects},
		{reader.logic != nil, (*checker).compareLogic},
	} {
		if c.settled(ok) {
			return false
		}
		if step.applies {
			ok = step.compare(c, reader, writer, at) && ok
		}
	}
	return ok
}
