package avro

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/schema"
)

// The rules have the names of Java's SchemaIncompatibilityType, except for the last: Java throws an exception instead.
const (
	ruleName           = "NAME_MISMATCH"
	ruleFixedSize      = "FIXED_SIZE_MISMATCH"
	ruleEnumSymbols    = "MISSING_ENUM_SYMBOLS"
	ruleMissingDefault = "READER_FIELD_MISSING_DEFAULT_VALUE"
	ruleType           = "TYPE_MISMATCH"
	ruleUnionBranch    = "MISSING_UNION_BRANCH"
	ruleAmbiguousAlias = "AMBIGUOUS_FIELD_ALIAS"
)

const (
	// maxCheckDepth limits the stack. Two cycles of types can nest as deeply as the product of their lengths.
	maxCheckDepth = 10_000
	// maxPointerTokens limits the path of a finding to its innermost parts.
	maxPointerTokens = 100
)

func (s *parsed) CanRead(writer schema.Schema) ([]schema.Incompatibility, error) {
	w, ok := writer.(*parsed)
	if !ok {
		return nil, fmt.Errorf("the writer's schema has the type %s; expected %s", writer.Type(), schema.Avro)
	}
	c := checker{verdicts: map[pair]bool{}, explained: map[pair]bool{}, cyclic: s.cyclic && w.cyclic}
	compatible := c.check(s.root, w.root, &place{})
	if !compatible && len(c.found) > 0 {
		return c.found, nil
	}
	return nil, c.err
}

type pair struct{ reader, writer *node }

// checker compares each pair of types without reporting anything, because a mismatch with one branch of a union is
// normal. It compares a pair for a second time to explain an incompatibility.
type checker struct {
	// verdicts holds true for a pair that is being compared, which ends the recursion.
	verdicts     map[pair]bool
	explained    map[pair]bool
	cyclic       bool
	found        []schema.Incompatibility
	steps, depth int
	err          error
}

// place is a position in the schemas. A nil place means that findings are not reported.
type place struct {
	parent *place
	// token is a part of the JSON pointer, and field is the name of the field that it enters, if any.
	token, field string
}

func (p *place) child(token string) *place {
	if p == nil {
		return nil
	}
	return &place{parent: p, token: token}
}

func (p *place) branch(i int) *place {
	if p == nil {
		return nil
	}
	return p.child(strconv.Itoa(i))
}

func (p *place) inField(i int, f *field) *place {
	if p == nil {
		return nil
	}
	return &place{parent: p, token: "fields/" + strconv.Itoa(i), field: f.name}
}

// describe returns the JSON pointer, and the words with which a message refers to the place.
func (p *place) describe() (pointer, subject string) {
	var tokens, fields []string
	for ; p.parent != nil; p = p.parent {
		if len(tokens) == maxPointerTokens {
			tokens = append(tokens, "...")
			break
		}
		tokens = append(tokens, p.token)
		if p.field != "" && len(fields) < maxPathSegments {
			fields = append(fields, p.field[:min(len(p.field), maxQuotedBytes)])
		}
	}
	slices.Reverse(tokens)
	slices.Reverse(fields)
	subject = "the top-level type"
	if len(fields) > 0 {
		subject = "the field " + strconv.Quote(strings.Join(fields, "."))
	}
	return "/" + strings.Join(tokens, "/"), subject
}

// report records a finding. The message continues a sentence that starts with the place.
func (c *checker) report(at *place, rule string, message func() string) {
	if at == nil || c.err != nil || len(c.found) == schema.MaxIncompatibilities {
		return
	}
	pointer, subject := at.describe()
	c.found = append(c.found, schema.Incompatibility{Rule: rule, Path: pointer, Message: subject + " " + message()})
}

func (c *checker) spend(steps int) bool {
	if c.steps += steps; c.steps > schema.MaxCheckSteps && c.err == nil {
		c.err = fmt.Errorf("%w: the check takes more than %d steps", schema.ErrTooComplex, schema.MaxCheckSteps)
	}
	return c.err == nil
}

// check reports whether r can read w. If it cannot and at is not nil, check records the reasons.
func (c *checker) check(r, w *node, at *place) bool {
	if !c.spend(1) {
		return false
	}
	if r.kind != kindUnion && w.kind != kindUnion && (r.kind != w.kind || r.kind <= kindString) {
		if r.kind == w.kind || promotes(w.kind, r.kind) {
			return true
		}
		c.report(at, ruleType, func() string {
			return fmt.Sprintf("is %s in the reader, which cannot read the writer's %s", r, w)
		})
		return false
	}
	if c.depth++; c.depth > maxCheckDepth {
		c.err = fmt.Errorf("%w: the types are nested more than %d levels deep", schema.ErrTooComplex, maxCheckDepth)
		return false
	}
	key := pair{r, w}
	compatible, ok := c.verdicts[key]
	if !ok {
		c.verdicts[key] = true
		compatible = c.compare(r, w, nil)
		c.verdicts[key] = compatible
	}
	if !compatible && at != nil && !c.explained[key] && len(c.found) < schema.MaxIncompatibilities {
		c.explained[key] = true
		c.compare(r, w, at)
	}
	c.depth--
	return compatible
}

func promotes(from, to kind) bool {
	return kindInt <= from && from < to && to <= kindDouble ||
		from == kindBytes && to == kindString || from == kindString && to == kindBytes
}

// compare compares two types of which one is a union, or which have the same complex kind.
func (c *checker) compare(r, w *node, at *place) bool {
	switch {
	case w.kind == kindUnion:
		compatible := true
		for i, branch := range w.branches {
			compatible = c.check(r, branch, at.branch(i)) && compatible
		}
		return compatible
	case r.kind == kindUnion:
		return c.compareBranches(r, w, at)
	case r.kind == kindArray:
		return c.check(r.element, w.element, at.child("items"))
	case r.kind == kindMap:
		return c.check(r.element, w.element, at.child("values"))
	}
	named := c.compareNames(r, w, at)
	// With recursive types, Java's verdict depends on the order in which it meets the pairs, so none can be skipped.
	if !named && at == nil && !c.cyclic {
		return false
	}
	switch {
	case r.kind == kindRecord:
		return c.compareFields(r, w, at) && named
	case r.kind == kindEnum:
		return c.compareSymbols(r, w, at) && named
	case r.size != w.size:
		c.report(at.child("size"), ruleFixedSize, func() string {
			return fmt.Sprintf("has %d bytes in the reader, but %d in the writer", r.size, w.size)
		})
		return false
	}
	return named
}

func (c *checker) compareBranches(r, w *node, at *place) bool {
	// Trying the likely branch first keeps large unions from taking quadratic time.
	i, ok := r.index[w.label()]
	if !c.spend(nameSteps(w.label()) - 1) {
		return false
	}
	if ok && !c.cyclic && c.check(r.branches[i], w, nil) {
		return true
	}
	for _, branch := range r.branches {
		if c.check(branch, w, nil) {
			return true
		}
	}
	c.report(at, ruleUnionBranch, func() string {
		return fmt.Sprintf("is %s in the reader, and no branch can read the writer's %s", r, w)
	})
	// Java stops here. But if the union has a branch for the type, the user needs to know what is wrong inside it.
	if ok && at != nil {
		c.check(r.branches[i], w, at)
	}
	return false
}

func (c *checker) compareNames(r, w *node, at *place) bool {
	if !c.spend(nameSteps(w.name.full)*(1+len(r.aliases)) - 1) {
		return false
	}
	if r.name.short == w.name.short || slices.ContainsFunc(r.aliases, func(alias name) bool {
		// Java never matches an alias in the null namespace if the reader's type has a namespace.
		return alias.full == w.name.full && (alias.space != "" || r.name.space == "")
	}) {
		return true
	}
	c.report(at.child("name"), ruleName, func() string {
		return fmt.Sprintf("is %s in the reader, which has no alias for the writer's %s", r, w)
	})
	return false
}

func (c *checker) compareSymbols(r, w *node, at *place) bool {
	if r.defaultSymbol != nil {
		return true
	}
	var missing []string
	for _, symbol := range w.symbols {
		if !c.spend(nameSteps(symbol)) {
			return false
		}
		if _, ok := r.index[symbol]; !ok {
			missing = append(missing, symbol)
		}
	}
	if len(missing) > 0 {
		c.report(at.child("symbols"), ruleEnumSymbols, func() string {
			return fmt.Sprintf("is %s in the reader, which has no default and lacks the writer's symbols %s",
				r, quoteList(len(missing), func(i int) string { return missing[i] }))
		})
	}
	return len(missing) == 0
}

func (c *checker) compareFields(r, w *node, at *place) bool {
	compatible := true
	for i, f := range r.fields {
		if !c.spend(nameSteps(f.name)) {
			return false
		}
		compatible = c.compareField(f, w, at.inField(i, f)) && compatible
	}
	return compatible
}

func (c *checker) compareField(f *field, w *node, at *place) bool {
	position, found := w.index[f.name]
	for _, alias := range f.aliases {
		if !c.spend(nameSteps(alias)) {
			return false
		}
		other, ok := w.index[alias]
		if !ok {
			continue
		}
		if found && other != position {
			c.report(at, ruleAmbiguousAlias, func() string {
				return fmt.Sprintf("of the reader matches both %s and %s in the writer", quote(w.fields[position].name), quote(alias))
			})
			return false
		}
		position, found = other, true
	}
	if found {
		return c.check(f.typ, w.fields[position].typ, at.child("type"))
	}
	if f.defaultJSON != "" {
		return true
	}
	rule := ruleMissingDefault
	if f.typ.defaultSymbol != nil {
		// Java compares such an enum with the writer's record, and so reports another rule.
		rule, at = ruleType, at.child("type")
	}
	c.report(at, rule, func() string { return "has no default in the reader, and is missing in the writer" })
	return false
}
