package jsonschema

import "slices"

// schemasOf returns the subschemas that apply to a property. If a pattern cannot be matched, the result has the
// subschemas that certainly apply for a writer, and those that possibly apply for a reader.
func (c *checker) schemasOf(rules *objectRules, name string, writer bool) []*node {
	c.spend(1 + len(name)/256)
	var nodes []*node
	n, known := rules.properties[name]
	if known {
		nodes = append(nodes, n)
	}
	for _, p := range rules.patterns {
		matches, decided := false, false
		if c.spend(1) && p.pattern.program != nil {
			matches, decided = c.run(func(r *validator) bool { return r.matches(p.pattern, name) })
		}
		if decided && matches || !decided && !writer {
			nodes = append(nodes, p.schema)
		}
		known = known || decided && matches || !decided && writer
	}
	if !known && rules.additional != nil {
		nodes = append(nodes, rules.additional)
	}
	return nodes
}

func (c *checker) propertyShape(writer shape, name string) shape {
	c.spend(len(writer.nodes) / 8)
	var nodes []*node
	for _, rules := range writer.objects() {
		nodes = append(nodes, c.schemasOf(rules, name, true)...)
	}
	return c.shapeOf(nodes...)
}

// objectSummary combines the rules that a writer has for an object.
type objectSummary struct {
	shape
	size               sizeRange
	names              []string
	declared, required map[string]bool
	// closed is set if the object has no properties apart from names.
	closed bool
}

func (c *checker) summarize(writer shape) objectSummary {
	s := objectSummary{shape: writer, size: anySize, declared: map[string]bool{}, required: map[string]bool{}}
	for _, rules := range writer.objects() {
		s.size = s.size.intersect(rules.size)
		for _, name := range rules.names {
			if c.spend(1+len(name)/256) && !s.declared[name] {
				s.declared[name] = true
				s.names = append(s.names, name)
			}
		}
		for _, name := range rules.required {
			s.required[name] = c.spend(1 + len(name)/256)
		}
		if rules.additional == nothing && len(rules.patterns) == 0 {
			s.closed, s.size.max = true, min(s.size.max, len(rules.names))
		}
		if c.steps < 0 {
			break
		}
	}
	s.size.min = max(s.size.min, len(s.required))
	return s
}

func (c *checker) compareObjects(reader *node, writer shape, at *place) bool {
	wanted, found := reader.object, c.summarize(writer)
	ok := c.compareSizes(wanted.size, found.size, "minProperties", "maxProperties", at)
	for _, compare := range []func(*checker, *objectRules, *objectSummary, *place) bool{
		(*checker).compareRequired, (*checker).compareProperties, (*checker).compareUndeclared,
		(*checker).comparePropertyNames, (*checker).compareDependencies,
	} {
		if ok = compare(c, wanted, &found, at) && ok; c.settled(ok) {
			return false
		}
	}
	return c.accepts(c.closure(reader, kindObject, false), writer.only(kindObject), at) && ok
}

func (c *checker) compareRequired(wanted *objectRules, writer *objectSummary, at *place) bool {
	ok := true
	for _, name := range wanted.required {
		if !c.spend(1+len(name)/256) || c.settled(ok) {
			return false
		}
		property, declared := wanted.properties[name], writer.declared[name]
		switch {
		case writer.required[name]:
		case !c.exact && property != nil && property.hasDefault:
		case !c.exact && property == nil && !declared && len(wanted.names) > 0:
		case !declared && writer.closed:
			ok = c.report("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL", at.property(name),
				"the reader requires {} and has no default for it, but the writer does not have it")
		default:
			ok = c.report("REQUIRED_ATTRIBUTE_ADDED", at.property(name),
				"the reader requires {} and has no default for it, but the writer may omit it")
		}
	}
	return ok
}

// compareProperties compares the properties that one of the schemas declares.
func (c *checker) compareProperties(wanted *objectRules, writer *objectSummary, at *place) bool {
	c.spend(len(wanted.names) / 8)
	names := slices.Clone(writer.names)
	for _, name := range wanted.names {
		if !writer.declared[name] {
			names = append(names, name)
		}
	}
	ok := true
	for _, name := range names {
		readers := c.schemasOf(wanted, name, false)
		if len(readers) == 0 {
			continue
		}
		found, here := c.propertyShape(writer.shape, name), at.property(name)
		for _, reader := range readers {
			ok = c.compareProperty(reader, found, wanted.properties[name] != nil, writer.declared[name], here) && ok
		}
		if c.settled(ok) {
			return false
		}
	}
	return ok
}

func (c *checker) compareProperty(reader *node, found shape, inReader, inWriter bool, at *place) bool {
	switch {
	case inReader && inWriter:
		return c.accepts(reader, found, at)
	case c.ignoresContentModel(), c.wouldAccept(reader, found):
		return true
	case inReader && len(found.nodes) == 0:
		return c.report("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", at,
			"the reader adds {}, for which the writer allows any value because it does not set additionalProperties to false")
	case inReader:
		return c.report("PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", at,
			"the reader adds {}, but does not accept all that the writer's additionalProperties or patternProperties allow for it")
	case reader == nothing:
		return c.report("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", at,
			"the writer has {}, but the reader lacks it and allows no additional properties")
	}
	return c.report("PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", at,
		"the writer's {} does not match the reader's additionalProperties or patternProperties")
}

// compareUndeclared compares the properties that neither schema declares. One of the writer's nodes must restrict them
// enough by itself.
func (c *checker) compareUndeclared(wanted *objectRules, writer *objectSummary, at *place) bool {
	if writer.closed {
		return true
	}
	writers := writer.objects()
	if len(writers) == 0 {
		writers = []*objectRules{{}}
	}
	covered := func(reader *node, sources func(*objectRules) []*node) bool {
		return slices.ContainsFunc(writers, func(w *objectRules) bool {
			return c.spend(1+len(w.patterns)) &&
				!slices.ContainsFunc(sources(w), func(n *node) bool { return !c.wouldAccept(reader, c.shapeOf(n)) })
		})
	}
	ok := true
	patterns := map[string]bool{}
	for _, p := range wanted.patterns {
		if !c.spend(1+len(p.pattern.source)/256) || c.settled(ok) {
			return false
		}
		patterns[p.pattern.source] = true
		if !covered(p.schema, func(w *objectRules) []*node { return w.schemasMatching(p.pattern) }) {
			ok = c.report("PATTERN_PROPERTIES_NARROWED", at.child("patternProperties").child(p.pattern.source).about(at),
				"the reader does not accept all that the writer allows for the properties of {} that match %s", quote(p.pattern.source))
		}
	}
	if wanted.additional == nil || covered(wanted.additional, func(w *objectRules) []*node { return w.schemasExcept(patterns) }) {
		return ok
	}
	// The values of a map are compared under every policy.
	isMap := func(o *objectRules) bool {
		return o.additional != nil && o.additional != nothing && o.additional.signature != 0
	}
	if c.ignoresContentModel() && (!isMap(wanted) || !slices.ContainsFunc(writers, isMap)) {
		return ok
	}
	here := at.child("additionalProperties").about(at)
	if wanted.additional == nothing {
		return c.report("ADDITIONAL_PROPERTIES_REMOVED", here, "the writer allows additional properties in {}, but the reader does not")
	}
	c.report("ADDITIONAL_PROPERTIES_NARROWED", here, "the reader does not accept all additional properties that the writer allows in {}")
	if !c.quiet && len(writers) == 1 && writers[0].additional != nil {
		// The object is a map, and the cause is somewhere in its values.
		c.accepts(wanted.additional, c.shapeOf(writers[0].additional), at.child("additionalProperties"))
	}
	return false
}

// schemasMatching returns subschemas, one of which applies to each undeclared property that matches p.
func (o *objectRules) schemasMatching(p *pattern) []*node {
	nodes := []*node{o.additional}
	for _, own := range o.patterns {
		if own.pattern.source == p.source {
			return []*node{own.schema}
		}
		if !own.pattern.excludes(p) {
			nodes = append(nodes, own.schema)
		}
	}
	return nodes
}

// schemasExcept returns subschemas, one of which applies to each undeclared property outside the patterns.
func (o *objectRules) schemasExcept(patterns map[string]bool) []*node {
	nodes := []*node{o.additional}
	for _, own := range o.patterns {
		if !patterns[own.pattern.source] {
			nodes = append(nodes, own.schema)
		}
	}
	return nodes
}

func (c *checker) comparePropertyNames(wanted *objectRules, writer *objectSummary, at *place) bool {
	if wanted.propertyNames == nil {
		return true
	}
	if writer.closed && !slices.ContainsFunc(writer.names, func(name string) bool {
		valid, decided := c.validates(wanted.propertyNames, &value{kind: kindString, text: name})
		return !valid || !decided
	}) {
		return true
	}
	var nodes []*node
	for _, rules := range writer.objects() {
		nodes = append(nodes, rules.propertyNames)
	}
	return c.wouldAccept(wanted.propertyNames, c.shapeOf(nodes...).only(kindString)) ||
		c.report("PROPERTY_NAMES_NARROWED", at.child("propertyNames").about(at),
			"the reader does not accept all property names that the writer allows in {}")
}

func (c *checker) compareDependencies(wanted *objectRules, writer *objectSummary, at *place) bool {
	if len(wanted.dependentRequired)+len(wanted.dependentSchemas) == 0 {
		return true
	}
	implied, schemas := map[[2]string]bool{}, map[string][]*node{}
	for _, rules := range writer.objects() {
		for _, d := range rules.dependentRequired {
			c.spend(1)
			for _, name := range d.names {
				if !c.spend(1 + (len(d.trigger)+len(name))/256) {
					return false
				}
				implied[[2]string{d.trigger, name}] = true
			}
		}
		for _, d := range rules.dependentSchemas {
			c.spend(1 + len(d.trigger)/256)
			schemas[d.trigger] = append(schemas[d.trigger], d.schema)
		}
	}
	ok := true
	for _, d := range wanted.dependentRequired {
		if c.propertyShape(writer.shape, d.trigger).types == 0 {
			continue
		}
		for _, name := range d.names {
			if !c.spend(1+(len(d.trigger)+len(name))/256) || c.settled(ok) {
				return false
			}
			if name != d.trigger && !writer.required[name] && !implied[[2]string{d.trigger, name}] {
				ok = c.report("DEPENDENCY_ARRAY_EXTENDED", at.child(d.keyword).child(d.trigger),
					"the reader requires property %s together with property %s, but the writer does not", quote(name), quote(d.trigger))
			}
		}
	}
	for _, d := range wanted.dependentSchemas {
		if c.settled(ok) {
			return false
		}
		if c.propertyShape(writer.shape, d.trigger).types != 0 && !c.wouldAccept(d.schema, c.narrow(writer.shape, schemas[d.trigger]...)) {
			ok = c.report("DEPENDENCY_SCHEMA_NARROWED", at.child(d.keyword).child(d.trigger),
				"the reader restricts objects that have property %s more than the writer does", quote(d.trigger))
		}
	}
	return ok
}
