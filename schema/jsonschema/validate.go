package jsonschema

import (
	"errors"
	"fmt"
	"unicode/utf8"
)

const (
	// bytesPerStep is the length of a text that is read or hashed in one step.
	bytesPerStep = 32
	// maxValidationDepth limits the recursion of the validator.
	maxValidationDepth = 2 * maxExpansion
)

// validationSteps returns the steps that a payload may take. A step is about the work of checking one value against one
// simple subschema. The base is small because a batch can hold many tiny records, and it suffices for a oneOf of about
// 1,000 objects. The rate falls after the first 2 KB.
func validationSteps(payloadBytes int) int {
	return min(10_000+500*payloadBytes, 1_000_000+12*payloadBytes)
}

// validator checks values against nodes. It stops at the first violation.
type validator struct {
	steps int
	depth int
	// err is set if the validator could not decide. Its verdict then has no meaning.
	err error
	// quiet is positive while a violation is only a trial, such as one alternative of anyOf.
	quiet int
	// partial is set if validation starts at a subschema, so that the dynamic scope is incomplete.
	partial bool
	// scope holds the entered resources that have dynamic anchors, the outermost first.
	scope []*resource
	key   []byte

	// The violation. The path lists the innermost token first.
	keyword, detail string
	path            []string
}

var errValidationSteps = errors.New("checking this value takes too many steps")

func (r *validator) aborted() error {
	if r.err == nil && r.steps < 0 {
		return errValidationSteps
	}
	return r.err
}

// abort ends the validation.
func (r *validator) abort(err error) bool {
	r.err = err
	return false
}

// spend reports whether the steps were available.
func (r *validator) spend(steps int) bool {
	r.steps -= steps
	return r.steps >= 0 && r.err == nil
}

// violation records a violation and returns false. Most violations are trials, so the detail is built on demand.
func (r *validator) violation(keyword string, detail func() string) bool {
	if r.quiet == 0 {
		r.keyword, r.detail, r.path = keyword, detail(), nil
	}
	return false
}

// try validates v without recording a violation. It updates evaluated only if v is valid.
func (r *validator) try(n *node, v *value, evaluated []bool) bool {
	r.quiet++
	own := r.track(v, evaluated != nil)
	valid := r.validate(n, v, own)
	r.quiet--
	if valid {
		merge(evaluated, own)
	}
	return valid
}

// track returns a flag for each item or member of v if they are needed.
func (r *validator) track(v *value, needed bool) []bool {
	if !needed || !r.spend(1+len(v.items)/8) {
		return nil
	}
	return make([]bool, len(v.items))
}

func merge(into, from []bool) {
	for i := range min(len(into), len(from)) {
		into[i] = into[i] || from[i]
	}
}

// validate reports whether v is valid. Unless evaluated is nil, it marks the items or members that n evaluates.
func (r *validator) validate(n *node, v *value, evaluated []bool) bool {
	switch {
	case !r.spend(1):
		return false
	case n.signature == 0:
		return true
	case n == nothing:
		return r.violation("the schema false", func() string { return "no value is allowed" })
	case n.types&v.kind == 0:
		return r.violation("type", func() string { return fmt.Sprintf("expected %s, found %s", n.types, v.kind) })
	case n.enum != nil && !n.enum.keys[string(r.identity(v))]:
		return r.violation(n.enum.keyword, func() string { return "the schema does not list this value" })
	case r.depth == maxValidationDepth:
		return r.abort(fmt.Errorf("checking this value nests more than %d subschemas", maxValidationDepth))
	}
	outer := len(r.scope)
	if in := n.resource; in != nil && in.dynamic != nil && (outer == 0 || r.scope[outer-1] != in) {
		r.scope = append(r.scope, in)
	}
	r.depth++
	var valid bool
	if rest, keyword := n.unevaluated(v.kind); rest == nil {
		valid = r.typed(n, v, evaluated) && r.combined(n.logic, v, evaluated)
	} else {
		// The keyword does not see what the siblings of n have evaluated.
		own := r.track(v, true)
		valid = r.typed(n, v, own) && r.combined(n.logic, v, own) && r.remaining(rest, keyword, v, own)
		merge(evaluated, own)
	}
	r.depth--
	r.scope = r.scope[:outer]
	return valid
}

// unevaluated returns the subschema for the parts of a value that no other keyword evaluates, or nil.
func (n *node) unevaluated(kind kinds) (rest *node, keyword string) {
	if kind == kindObject && n.object != nil {
		return n.object.unevaluated, "unevaluatedProperties"
	}
	if kind == kindArray && n.array != nil {
		return n.array.unevaluated, "unevaluatedItems"
	}
	return nil, ""
}

// identity returns v in styleIdentity. The result is valid until the next call.
func (r *validator) identity(v *value) []byte {
	r.key = appendValue(r.key[:0], v, styleIdentity)
	if v.kind == kindString {
		r.spend(len(r.key) / 8)
	} else {
		r.spend(1 + len(r.key) + literalBytes(v)/8)
	}
	return r.key
}

// literalBytes returns the length of the scalars in v. A number can be much longer than its identity.
func literalBytes(v *value) int {
	size := len(v.text)
	for i := range v.items {
		size += literalBytes(&v.items[i])
	}
	return size
}

func (r *validator) typed(n *node, v *value, evaluated []bool) bool {
	switch {
	case v.kind == kindObject && n.object != nil:
		return r.object(n.object, v, evaluated)
	case v.kind == kindArray && n.array != nil:
		return r.array(n.array, v, evaluated)
	case v.kind == kindString && n.text != nil:
		return r.text(n.text, v.text)
	case v.kind&kindNumber != 0 && n.number != nil:
		return r.number(n.number, v.text)
	}
	return true
}

func (r *validator) number(rules *numberRules, literal string) bool {
	r.spend(2 + len(literal)/8)
	d := parseDecimal(literal)
	for i := range rules.limits {
		if l := &rules.limits[i]; !l.admits(d) {
			return r.violation(l.keyword, func() string { return "the limit is " + shorten(l.literal) })
		}
	}
	if m := rules.multipleOf; m != nil && (!r.spend(divisionSteps(d, m.number)) || !d.isMultipleOf(m.number)) {
		return r.violation(m.keyword, func() string { return "the number is not a multiple of " + shorten(m.literal) })
	}
	return true
}

func (r *validator) size(allowed sizeRange, size int, minimum, maximum string) bool {
	keyword, limit := minimum, allowed.min
	if size > allowed.max {
		keyword, limit = maximum, allowed.max
	} else if size >= allowed.min {
		return true
	}
	return r.violation(keyword, func() string { return fmt.Sprintf("found %d, and the limit is %d", size, limit) })
}

func (r *validator) text(rules *stringRules, s string) bool {
	if rules.size != anySize && (!r.spend(len(s)/8) || !r.size(rules.size, utf8.RuneCountInString(s), "minLength", "maxLength")) {
		return false
	}
	if rules.pattern != nil && !r.matches(rules.pattern, s) {
		return r.violation("pattern", func() string { return "the string does not match " + quote(rules.pattern.source) })
	}
	if rules.checkFormat != nil && (!r.spend(16+len(s)) || rules.checkFormat(s) != nil) {
		return r.violation("format", func() string { return "the string is not a valid " + rules.format })
	}
	return true
}

func (r *validator) matches(p *pattern, s string) bool {
	if p.program == nil {
		return r.abort(p.unusable())
	}
	m := matchers.Get().(*matcher)
	defer matchers.Put(m)
	return m.match(p, s, &r.steps)
}

func (r *validator) combined(rules *logicRules, v *value, evaluated []bool) bool {
	if rules == nil {
		return true
	}
	for _, part := range rules.allOf {
		if !r.validate(part, v, evaluated) {
			return false
		}
	}
	if rules.dynamic != nil && !r.validate(r.dynamicTarget(rules.dynamic), v, evaluated) {
		return false
	}
	if !r.alternatives("anyOf", rules.anyOf, v, evaluated) || !r.alternatives("oneOf", rules.oneOf, v, evaluated) {
		return false
	}
	if rules.not != nil && r.try(rules.not, v, nil) {
		return r.violation("not", func() string { return "the value matches the excluded schema" })
	}
	if rules.condition == nil {
		return true
	}
	branch := rules.otherwise
	if r.try(rules.condition, v, evaluated) {
		branch = rules.then
	}
	return branch == nil || r.validate(branch, v, evaluated)
}

func (r *validator) dynamicTarget(ref *dynamicRef) *node {
	if r.partial && len(ref.candidates.children) > 1 {
		r.abort(errors.New("the target of a dynamic reference is unknown"))
	}
	for _, in := range r.scope {
		r.spend(1 + len(ref.anchor)/bytesPerStep)
		if target := in.dynamic[ref.anchor]; target != nil {
			return target
		}
	}
	return ref.fallback
}

func (r *validator) alternatives(keyword string, all []*node, v *value, evaluated []bool) bool {
	if len(all) == 0 {
		return true
	}
	if !r.spend(len(all) / 4) {
		return false
	}
	// If the type selects one alternative, as for a nullable property, its violation is the more useful error.
	var candidate *node
	candidates := 0
	for _, n := range all {
		if n.possibleTypes()&v.kind != 0 {
			candidate = n
			candidates++
		}
	}
	if candidates == 1 {
		return r.validate(candidate, v, evaluated)
	}
	matched := 0
	for _, n := range all {
		if !r.try(n, v, evaluated) {
			continue
		}
		matched++
		if keyword == "oneOf" && matched > 1 {
			return r.violation(keyword, func() string { return "the value matches more than one alternative" })
		}
		if keyword == "anyOf" && evaluated == nil {
			break
		}
	}
	return matched > 0 || r.violation(keyword, func() string { return "the value matches no alternative" })
}
