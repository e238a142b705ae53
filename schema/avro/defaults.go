package avro

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
)

// maxDefaultSteps limits the work of validating all defaults of a schema. Trying the branches of nested unions takes
// exponential time.
const maxDefaultSteps = 4_000_000

var (
	errDefaultsTooComplex = errors.New("the defaults are too complex to validate")
	errRecursiveDefault   = errors.New("the default contains a value of a record that encloses the field")
)

type pendingDefault struct {
	record *node
	field  *field
	value  *value
}

// defaultValidator validates defaults by Java's rules. They require only a string for an enum or a fixed type, and allow
// any branch of a union.
type defaultValidator struct {
	pending map[*field]pendingDefault
	// results holds false for a default that is being validated or is invalid.
	results map[*field]bool
	steps   int
	err     error
}

// validateDefaults validates defaults. The types of the fields in forward were used before their definitions.
func validateDefaults(defaults []pendingDefault, forward map[*field]bool) error {
	c := defaultValidator{pending: map[*field]pendingDefault{}, results: map[*field]bool{}}
	for _, d := range defaults {
		c.pending[d.field] = d
	}
	for _, d := range defaults {
		switch valid := c.hasValidDefault(d.field); {
		case c.err != nil:
		case !valid:
			c.err = fmt.Errorf("the default is %s, which is not a valid value of the type %s", d.value, d.field.typ)
		case forward[d.field] && d.value.kind != jsonObject:
			// Java assumes that a type is a record until it has seen the definition.
			c.err = fmt.Errorf("the field has a default, so %s must be defined before it", d.field.typ)
		}
		if c.err != nil {
			return fmt.Errorf("%s: %w", d.record, inField(c.err, d.field.name))
		}
	}
	return nil
}

func (c *defaultValidator) hasValidDefault(f *field) bool {
	d, ok := c.pending[f]
	if !ok {
		return f.defaultJSON != ""
	}
	if _, ok := c.results[f]; !ok {
		c.results[f] = false
		c.results[f] = c.valid(f.typ, d.value, d.record)
	}
	return c.results[f]
}

func (c *defaultValidator) spend(steps int) bool {
	if c.steps += steps; c.steps > maxDefaultSteps {
		c.err = errDefaultsTooComplex
	}
	return c.err == nil
}

func (c *defaultValidator) valid(n *node, v *value, owner *node) bool {
	if !c.spend(1) {
		return false
	}
	switch n.kind {
	case kindNull:
		return v.kind == jsonNull
	case kindBoolean:
		return v.kind == jsonBoolean
	case kindInt, kindLong:
		_, ok := v.integer(n.bits())
		return c.spend(len(v.text)/16) && ok
	case kindFloat, kindDouble:
		return v.kind == jsonNumber
	case kindArray, kindMap:
		if v.kind != n.jsonKind() {
			return false
		}
		for i := range v.items {
			if !c.valid(n.element, &v.items[i], owner) {
				return false
			}
		}
		return true
	case kindUnion:
		for _, branch := range n.branches {
			if c.valid(branch, v, owner) {
				return true
			}
		}
		return false
	case kindRecord:
		return v.kind == jsonObject && c.validRecord(n, v, owner)
	default:
		return v.kind == jsonString
	}
}

func (c *defaultValidator) validRecord(n *node, v *value, owner *node) bool {
	if n == owner {
		c.err = errRecursiveDefault
		return false
	}
	given := 0
	for i := range v.items {
		member := &v.items[i]
		if !c.spend(nameSteps(member.key)) {
			return false
		}
		position, ok := n.index[member.key]
		if !ok {
			continue
		}
		f := n.fields[position]
		if !c.valid(f.typ, member, owner) {
			return false
		}
		given++
	}
	if given == len(n.fields) {
		return true
	}
	present := make(map[string]bool, len(v.items))
	for i := range v.items {
		present[v.items[i].key] = true
	}
	for _, f := range n.fields {
		if !c.spend(2*nameSteps(f.name)) || !present[f.name] && !c.hasValidDefault(f) {
			return false
		}
	}
	return true
}

// nameSteps returns the cost of looking up a name.
func nameSteps(name string) int { return 1 + len(name)/256 }

var javaDouble = regexp.MustCompile(`^[+-]?((\d+\.?\d*|\.\d+)([eE][+-]?\d+)?|0[xX]([[:xdigit:]]+\.?[[:xdigit:]]*|\.[[:xdigit:]]+)[pP][+-]?\d+)[fFdD]?$`)

// parseJavaDouble parses text as Double.parseDouble does.
func parseJavaDouble(text string) (float64, bool) {
	switch text = strings.TrimFunc(text, func(c rune) bool { return c <= ' ' }); text {
	case "NaN", "+NaN", "-NaN":
		return math.NaN(), true
	case "Infinity", "+Infinity":
		return math.Inf(1), true
	case "-Infinity":
		return math.Inf(-1), true
	}
	if len(text) > maxNumberBytes || !javaDouble.MatchString(text) {
		return 0, false
	}
	f, _ := strconv.ParseFloat(strings.TrimRight(text, "fFdD"), 64) // A number that is out of range becomes infinite.
	return f, true
}
