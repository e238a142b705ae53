package jsonschema

import (
	"slices"
	"strings"
	"unicode"
)

func (c *checker) compareTypes(reader *node, writer shape, at *place) bool {
	missing := writer.types &^ reader.types
	switch {
	case missing == 0:
		return true
	case reader.types == 0:
		return c.report("TYPE_NARROWED", at, "the writer allows {}, but the reader does not")
	case writer.types == kindAny:
		return c.report("TYPE_NARROWED", at, "{} can have any type in the writer, but must be %s in the reader", reader.types)
	case missing == writer.types:
		return c.report("TYPE_CHANGED", at, "{} is %s in the writer, but %s in the reader", writer.types, reader.types)
	}
	return c.report("TYPE_NARROWED", at, "{} is %s in the writer, but only %s in the reader", writer.types, reader.types)
}

// compareValues decides the comparison by validation if the writer has a finite list of values.
func (c *checker) compareValues(reader *node, writer shape, at *place) (ok, decided bool) {
	values, finite := writer.values()
	if !finite || !c.spend(len(values)/8) {
		return false, false
	}
	for _, v := range values {
		if writer.types&v.kind == 0 {
			continue
		}
		valid, decided := c.validates(reader, v)
		if valid && decided || !c.mayWrite(writer, v) {
			continue
		}
		if !decided {
			return false, false
		}
		return c.reportValue(reader, writer, v, at), true
	}
	return true, true
}

func (c *checker) reportValue(reader *node, writer shape, v *value, at *place) bool {
	if c.quiet {
		return false
	}
	rule, accepted := "ENUM_ARRAY_NARROWED", c.shapeOf(reader).types
	if accepted&writer.types == 0 {
		rule = "TYPE_CHANGED"
	} else if accepted&v.kind == 0 || !slices.ContainsFunc(writer.nodes, func(n *node) bool { return n.enum != nil }) {
		rule = "TYPE_NARROWED"
	}
	text := appendValue(nil, v, styleCanonical)
	c.spend(len(text) / bytesPerStep)
	return c.report(rule, at, "the writer allows %s for {}, but the reader does not", printable(string(text)))
}

// compareEnums handles the reader's enum if compareValues could not decide.
func (c *checker) compareEnums(reader *node, writer shape, at *place) bool {
	values, finite := writer.values()
	if !finite {
		return c.report("ENUM_ADDED", at, "the reader restricts {} with %s, but the writer does not", reader.enum.keyword)
	}
	for _, v := range values {
		listed, decided := c.run(func(r *validator) bool { return reader.enum.keys[string(r.identity(v))] })
		if (!listed || !decided) && c.mayWrite(writer, v) {
			return c.reportValue(reader, writer, v, at)
		}
	}
	return true
}

// ruleName converts a keyword and a change to the name of a rule, such as MAX_LENGTH_DECREASED.
func ruleName(keyword, change string) string {
	var name strings.Builder
	for _, r := range keyword {
		if unicode.IsUpper(r) {
			name.WriteByte('_')
		}
		name.WriteRune(unicode.ToUpper(r))
	}
	return name.String() + "_" + change
}

func (c *checker) reportAdded(keyword string, setting any, at *place) bool {
	return c.report(ruleName(keyword, "ADDED"), at.child(keyword).about(at),
		"the reader sets %s to %v for {}, but the writer does not restrict that", keyword, setting)
}

func (c *checker) reportChanged(keyword, change string, reader, writer any, at *place) bool {
	return c.report(ruleName(keyword, change), at.child(keyword).about(at),
		"%s of {} is %v in the reader, but %v in the writer", keyword, reader, writer)
}

func (c *checker) compareSizes(reader, writer sizeRange, minimum, maximum string, at *place) bool {
	ok := true
	if reader.min > writer.min && writer.min == 0 {
		ok = c.reportAdded(minimum, reader.min, at)
	} else if reader.min > writer.min {
		ok = c.reportChanged(minimum, "INCREASED", reader.min, writer.min, at)
	}
	if reader.max < writer.max && writer.max == unlimited {
		ok = c.reportAdded(maximum, reader.max, at)
	} else if reader.max < writer.max {
		ok = c.reportChanged(maximum, "DECREASED", reader.max, writer.max, at)
	}
	return ok
}

func (c *checker) compareNumbers(reader *node, writer shape, at *place) bool {
	var limits, divisors []limit
	for _, rules := range rulesOf(writer, func(n *node) *numberRules { return n.number }) {
		limits = append(limits, rules.limits...)
		if rules.multipleOf != nil {
			divisors = append(divisors, *rules.multipleOf)
		}
	}
	integers := writer.types&kindFraction == 0
	ok := true
	for _, l := range reader.number.limits {
		ok = c.compareLimit(l, limits, integers, at) && ok
	}
	wanted := reader.number.multipleOf
	if wanted == nil {
		return ok
	}
	divides := func(l limit) bool {
		return c.spend(divisionSteps(l.number, wanted.number)/4) && l.number.isMultipleOf(wanted.number)
	}
	switch {
	case slices.ContainsFunc(divisors, divides) || integers && divides(limit{number: parseDecimal("1")}):
		return ok
	case len(divisors) == 0:
		return c.reportAdded(wanted.keyword, shorten(wanted.literal), at)
	}
	return c.reportChanged(wanted.keyword, "CHANGED", shorten(wanted.literal), shorten(divisors[0].literal), at)
}

func (c *checker) compareLimit(wanted limit, limits []limit, integers bool, at *place) bool {
	var found *limit
	for i, l := range limits {
		if l.direction != wanted.direction {
			continue
		}
		if wanted.admits(l.number) || l.exclusive && l.number == wanted.number {
			return true
		}
		if next, ok := l.nextInteger(); ok && integers && wanted.admits(next) {
			return true
		}
		found = &limits[i]
	}
	if found == nil {
		return c.reportAdded(wanted.keyword, shorten(wanted.literal), at)
	}
	change, setting := "INCREASED", shorten(found.literal)
	if wanted.direction < 0 {
		change = "DECREASED"
	}
	if found.keyword != wanted.keyword {
		setting = found.keyword + " is " + setting
	}
	return c.reportChanged(wanted.keyword, change, shorten(wanted.literal), setting, at)
}

func (c *checker) compareStrings(reader *node, writer shape, at *place) bool {
	wanted, size := reader.text, anySize
	var patterns, formatNames []string
	for _, rules := range rulesOf(writer, func(n *node) *stringRules { return n.text }) {
		size = size.intersect(rules.size)
		if rules.pattern != nil {
			c.spend(len(rules.pattern.source) / 1024)
			patterns = append(patterns, rules.pattern.source)
		}
		if rules.format != "" {
			formatNames = append(formatNames, rules.format)
		}
	}
	ok := c.compareSizes(wanted.size, size, "minLength", "maxLength", at)
	if wanted.pattern != nil {
		ok = c.compareTexts("pattern", wanted.pattern.source, patterns, at) && ok
	}
	if wanted.format != "" {
		ok = c.compareTexts("format", wanted.format, formatNames, at) && ok
	}
	return ok
}

// compareTexts handles a keyword that the writer must have with the same text.
func (c *checker) compareTexts(keyword, wanted string, found []string, at *place) bool {
	switch {
	case slices.Contains(found, wanted):
		return true
	case len(found) == 0:
		return c.reportAdded(keyword, quote(wanted), at)
	}
	return c.reportChanged(keyword, "CHANGED", quote(wanted), quote(found[0]), at)
}
