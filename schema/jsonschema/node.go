package jsonschema

import (
	"math"
	"strconv"
)

// unlimited is the upper limit of a size that has none.
const unlimited = math.MaxInt32

// node is a compiled schema or subschema, in a form that does not depend on the draft.
type node struct {
	types      kinds
	hasDefault bool
	// signature is a hash of the keywords that constrain a value, without the content of subschemas. It is zero if the
	// node has none. Two nodes are equivalent if their signatures are equal and their children are equivalent.
	signature uint64
	// children holds the subschemas that can apply, ordered by keyword, and then the targets of references.
	children []*node
	resource *resource

	// Each of the following is nil if the schema has none of its keywords.
	enum   *valueSet
	number *numberRules
	text   *stringRules
	array  *arrayRules
	object *objectRules
	logic  *logicRules
}

// The boolean schemas.
var (
	anything = &node{types: kindAny}
	nothing  = &node{signature: 1}
)

// valueSet holds the values that enum and const allow.
type valueSet struct {
	keyword string
	values  []*value
	keys    map[string]bool // The values in styleIdentity.
}

// limit is a numeric keyword.
type limit struct {
	keyword   string
	literal   string
	number    decimal
	direction int // 1 for a lower limit, and -1 for an upper limit.
	exclusive bool
}

func (l *limit) admits(d decimal) bool {
	order := d.compare(l.number) * l.direction
	return order > 0 || order == 0 && !l.exclusive
}

// nextInteger returns the first integer that an exclusive limit admits, if the limit is a small integer.
func (l *limit) nextInteger() (decimal, bool) {
	n, err := strconv.ParseInt(l.literal, 10, 62)
	if err != nil || !l.exclusive {
		return decimal{}, false
	}
	return parseDecimal(strconv.FormatInt(n+int64(l.direction), 10)), true
}

type numberRules struct {
	limits     []limit
	multipleOf *limit
}

// sizeRange limits the size of a string, an array or an object. Both ends are inclusive.
type sizeRange struct{ min, max int }

var anySize = sizeRange{0, unlimited}

func (r sizeRange) intersect(other sizeRange) sizeRange {
	return sizeRange{max(r.min, other.min), min(r.max, other.max)}
}

type stringRules struct {
	size        sizeRange
	pattern     *pattern
	format      string
	checkFormat func(any) error
}

type arrayRules struct {
	size   sizeRange
	unique bool
	// prefix holds the schemas of the first items, and rest applies to the others.
	prefix                     []*node
	rest                       *node
	prefixKeyword, restKeyword string
	// unusedAdditional is an additionalItems without a tuple. Only the compatibility check looks at it.
	unusedAdditional *node
	contains         *node
	containsCount    sizeRange
	// containsEvaluates is set if unevaluated does not apply to the items that match contains.
	containsEvaluates bool
	unevaluated       *node
}

// item returns the schema of the item with the index, or nil.
func (a *arrayRules) item(index int) *node {
	if index < len(a.prefix) {
		return a.prefix[index]
	}
	return a.rest
}

type objectRules struct {
	size              sizeRange
	names             []string // The sorted keys of properties.
	properties        map[string]*node
	patterns          []patternProperty
	additional        *node
	unevaluated       *node
	propertyNames     *node
	required          []string
	dependentRequired []dependentNames
	dependentSchemas  []dependentSchema
}

type patternProperty struct {
	pattern *pattern
	schema  *node
}

type dependentNames struct {
	keyword, trigger string
	names            []string
}

type dependentSchema struct {
	keyword, trigger string
	schema           *node
}

// logicRules holds the subschemas that apply to the same value as their parent.
type logicRules struct {
	// allOf also holds the targets of references.
	allOf, anyOf, oneOf        []*node
	not                        *node
	condition, then, otherwise *node
	dynamic                    *dynamicRef
}

// dynamicRef is a $dynamicRef or $recursiveRef whose target depends on the resources that validation has entered.
type dynamicRef struct {
	anchor   string
	fallback *node
	// candidates has every schema with that anchor in its allOf.
	candidates *node
}

// unconditional returns the subschemas that each valid value also satisfies.
func (n *node) unconditional() []*node {
	if n.logic == nil {
		return nil
	}
	if d := n.logic.dynamic; d != nil && len(d.candidates.children) == 1 {
		return append([]*node{d.fallback}, n.logic.allOf...)
	}
	return n.logic.allOf
}

// inPlace returns all subschemas that can apply to the same value as n.
func (n *node) inPlace() []*node {
	var all []*node
	if l := n.logic; l != nil {
		all = append(append(append(all, l.allOf...), l.anyOf...), l.oneOf...)
		for _, sub := range []*node{l.not, l.condition, l.then, l.otherwise} {
			if sub != nil {
				all = append(all, sub)
			}
		}
		if l.dynamic != nil {
			all = append(all, l.dynamic.candidates)
		}
	}
	if n.object != nil {
		for _, d := range n.object.dependentSchemas {
			all = append(all, d.schema)
		}
	}
	return all
}

// possibleTypes returns a superset of the types that n accepts. It looks through one reference.
func (n *node) possibleTypes() kinds {
	if n.logic != nil && len(n.logic.allOf) > 0 {
		return n.types & n.logic.allOf[0].types
	}
	return n.types
}
