package jsonschema

import "slices"

// compareChoices compares the reader with each alternative of the writer's first anyOf or oneOf.
func (c *checker) compareChoices(reader *node, writer shape, at *place) bool {
	// The alternatives often do not matter, and their combinations can be many. The proof without them makes no
	// exceptions, because those depend on the properties that the alternatives declare.
	rest := writer
	rest.choices = nil
	if c.includes(reader, rest) {
		return true
	}
	rest.choices = writer.choices[1:]
	ok := true
	for i, alternative := range writer.choices[0] {
		rest.hint = i
		if ok = c.accepts(reader, c.narrow(rest, alternative), at) && ok; c.settled(ok) {
			return false
		}
	}
	return ok
}

func (c *checker) compareLogic(reader *node, writer shape, at *place) bool {
	wanted, ok := reader.logic, true
	for _, part := range wanted.allOf {
		if ok = c.accepts(part, writer, at) && ok; c.settled(ok) {
			return false
		}
	}
	if wanted.dynamic != nil {
		ok = c.accepts(wanted.dynamic.candidates, writer, at) && ok
	}
	ok = c.compareAlternatives("anyOf", wanted.anyOf, writer, at) && ok
	ok = c.compareAlternatives("oneOf", wanted.oneOf, writer, at) && ok
	if c.settled(ok) {
		return false
	}
	if wanted.not != nil && !c.excludes(writer, wanted.not) {
		ok = c.report("NOT_TYPE_EXTENDED", at.child("not").about(at), "the reader excludes values of {} that the writer allows")
	}
	return (wanted.condition == nil || c.compareConditions(wanted, writer, at)) && ok
}

// excludes reports whether it is certain that the writer writes no value of n.
func (c *checker) excludes(writer shape, n *node) bool {
	return slices.ContainsFunc(writer.logic(), func(w *logicRules) bool {
		return w.not != nil && c.includes(w.not, c.shapeOf(n).only(writer.types))
	}) || c.disjoint(n, writer)
}

func (c *checker) compareAlternatives(keyword string, alternatives []*node, writer shape, at *place) bool {
	if len(alternatives) == 0 || slices.ContainsFunc(writer.logic(), func(w *logicRules) bool {
		return c.sameList(alternatives, w.oneOf) || keyword == "anyOf" && c.sameList(alternatives, w.anyOf)
	}) {
		return true
	}
	exclusive := keyword == "oneOf" && c.exact
	if c.covers(alternatives, writer, exclusive) {
		return true
	}
	// Each type of the writer can have its own alternative.
	ok := true
	for _, types := range []kinds{kindObject, kindArray, kindString, kindNumber, kindBoolean, kindNull} {
		part := writer.only(types)
		if part.types == 0 || part.types != writer.types && c.covers(alternatives, part, exclusive) {
			continue
		}
		if c.settled(false) {
			return false
		}
		ok = c.report("SUM_TYPE_NARROWED", at.child(keyword).about(at),
			"no alternative in the reader's %s accepts every %s that the writer allows for {}", keyword, part.types)
		// If only one alternative comes into question, its incompatibilities name the cause.
		candidates := slices.DeleteFunc(slices.Clone(alternatives), func(n *node) bool { return c.disjoint(n, part) })
		if len(candidates) == 1 {
			c.accepts(candidates[0], part, at)
		}
	}
	return ok
}

// covers reports whether one alternative accepts all of writer. If exclusive is set, the others must accept none of it.
func (c *checker) covers(alternatives []*node, writer shape, exclusive bool) bool {
	for offset := range alternatives {
		i := (writer.hint + offset) % len(alternatives)
		if !c.spend(1) {
			break
		}
		if alternatives[i].possibleTypes()&writer.types == 0 || !c.wouldAccept(alternatives[i], writer) {
			continue
		}
		for j := 0; exclusive && j < len(alternatives); j++ {
			if j != i && !c.excludes(writer, alternatives[j]) {
				return false
			}
		}
		return true
	}
	return false
}

func (c *checker) compareConditions(wanted *logicRules, writer shape, at *place) bool {
	// The condition narrows the writer's values only in a second attempt. Its properties would otherwise count as
	// declared by the writer.
	met, unmet := writer, writer
	for _, w := range writer.logic() {
		if c.same(wanted.condition, w.condition) {
			met, unmet = c.narrow(met, w.then), c.narrow(unmet, w.otherwise)
		}
	}
	ok := true
	if !c.wouldAccept(wanted.then, met) && !c.excludes(writer, wanted.condition) &&
		!c.wouldAccept(wanted.then, c.narrow(met, wanted.condition)) {
		ok = c.report("CONDITION_NARROWED", at.child("then").about(at), "the reader's then restricts {} more than the writer does")
		c.accepts(wanted.then, met, at)
	}
	if !c.wouldAccept(wanted.otherwise, unmet) && !c.includes(wanted.condition, writer) {
		ok = c.report("CONDITION_NARROWED", at.child("else").about(at), "the reader's else restricts {} more than the writer does")
		c.accepts(wanted.otherwise, unmet, at)
	}
	return ok
}
