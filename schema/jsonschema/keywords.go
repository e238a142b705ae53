package jsonschema

import "slices"

// definitions compiles the schemas that apply only through references. Schemas use both keywords in every draft.
func (k *keywords) definitions() {
	for _, name := range []string{"$defs", "definitions"} {
		if v := k.lookup(name, kindObject); v != nil {
			at := k.at.child(name)
			for i := range v.items {
				k.compile(&v.items[i], at.child(v.items[i].name), k.node.resource)
			}
		}
	}
}

func (k *keywords) general() {
	k.lookup("title", kindString)
	k.lookup("description", kindString)
	if v := k.plain("type", kindString|kindArray); v != nil {
		k.node.types = k.types(v)
	}
	if v := k.plain("enum", kindArray); v != nil {
		k.restrict("enum", v.items)
	}
	if k.draft >= draft6 {
		if v := k.plain("const", kindAny); v != nil {
			k.restrict("const", []value{*v})
		}
	}
}

func (k *keywords) types(v *value) kinds {
	const want = "object, array, string, number, integer, boolean or null"
	names := v.items
	if v.kind == kindString {
		names = []value{*v}
	}
	if len(names) == 0 {
		k.invalid(k.at.child("type"), v, want)
		return kindAny
	}
	var types kinds
	for _, name := range names {
		// Generators often write null without quotation marks, and its text is the same.
		i := slices.IndexFunc(typeNames, func(t typeName) bool { return t.name == name.text })
		if i < 0 {
			k.invalid(k.at.child("type"), &name, want)
			return kindAny
		}
		types |= typeNames[i].kinds
	}
	return types
}

// restrict narrows the node to those of the values that it allows so far.
func (k *keywords) restrict(keyword string, values []value) {
	set := &valueSet{keyword: keyword, keys: map[string]bool{}}
	var key []byte
	for i := range values {
		key = appendValue(key[:0], &values[i], styleIdentity)
		if !set.keys[string(key)] && (k.node.enum == nil || k.node.enum.keys[string(key)]) {
			set.keys[string(key)] = true
			set.values = append(set.values, &values[i])
		}
	}
	k.node.enum = set
}

func (k *keywords) numbers() {
	var rules numberRules
	k.limits(&rules, "minimum", "exclusiveMinimum", 1)
	k.limits(&rules, "maximum", "exclusiveMaximum", -1)
	if v := k.plain("multipleOf", kindNumber); v != nil {
		if d := parseDecimal(v.text); d.sign > 0 {
			rules.multipleOf = &limit{keyword: "multipleOf", literal: v.text, number: d}
		} else {
			k.invalid(k.at.child("multipleOf"), v, "a positive number")
		}
	}
	if rules.limits != nil || rules.multipleOf != nil {
		k.node.number = new(rules)
	}
}

// limits reads one end of a numeric range. It accepts the boolean modifier of draft 4 in every draft, because its
// meaning is clear and many such schemas lack $schema.
func (k *keywords) limits(rules *numberRules, inclusive, exclusive string, direction int) {
	strict := k.plain(exclusive, kindNumber|kindBoolean)
	if v := k.plain(inclusive, kindNumber); v != nil && strict.isTrue() {
		rules.limits = append(rules.limits, limit{exclusive, v.text, parseDecimal(v.text), direction, true})
	} else if v != nil {
		rules.limits = append(rules.limits, limit{inclusive, v.text, parseDecimal(v.text), direction, false})
	}
	if strict != nil && strict.kind != kindBoolean {
		rules.limits = append(rules.limits, limit{exclusive, strict.text, parseDecimal(strict.text), direction, true})
	}
}

func (k *keywords) strings() {
	before := len(k.signed)
	rules := stringRules{size: k.sizeRange("minLength", "maxLength")}
	if v := k.plain("pattern", kindString); v != nil {
		rules.pattern = k.pattern(v.text, k.at.child("pattern"))
	}
	if v := k.lookup("format", kindString); v != nil && k.draft < draft2019 && formats()[v.text] != nil {
		k.plain("format", kindString)
		rules.format, rules.checkFormat = v.text, formats()[v.text]
	}
	if len(k.signed) > before {
		k.node.text = new(rules)
	}
}

func (k *keywords) arrays() {
	before := len(k.signed)
	rules := arrayRules{
		size: k.sizeRange("minItems", "maxItems"), unique: k.plain("uniqueItems", kindBoolean).isTrue(),
		prefixKeyword: "items", restKeyword: "items", containsCount: sizeRange{1, unlimited},
	}
	switch items := k.source.member("items"); {
	case items != nil && items.kind == kindArray:
		if k.draft >= draft2020 {
			k.invalid(k.at.child("items"), items, "a schema, because draft 2020-12 lists the items of a tuple in prefixItems")
		}
		rules.prefix, rules.rest, rules.restKeyword = k.schemaList("items"), k.schema("additionalItems"), "additionalItems"
	case k.draft >= draft2020:
		rules.prefix, rules.rest, rules.prefixKeyword = k.schemaList("prefixItems"), k.schema("items"), "prefixItems"
	default:
		rules.rest, rules.unusedAdditional = k.schema("items"), k.schema("additionalItems")
	}
	if k.draft >= draft6 {
		rules.contains = k.schema("contains")
	}
	if rules.contains != nil && k.draft >= draft2020 {
		rules.containsEvaluates = true
		k.sign("contains evaluates")
	}
	if k.draft >= draft2019 {
		rules.containsCount = sizeRange{k.count("minContains", 1), k.count("maxContains", unlimited)}
		rules.unevaluated = k.schema("unevaluatedItems")
	}
	if len(k.signed) > before {
		k.node.array = new(rules)
	}
}

func (k *keywords) objects() {
	before := len(k.signed)
	rules := objectRules{size: k.sizeRange("minProperties", "maxProperties")}
	k.members("properties", func(m *value, at *place) {
		if rules.properties == nil {
			rules.properties = map[string]*node{}
		}
		rules.names = append(rules.names, m.name)
		rules.properties[m.name] = k.child(m, at)
	})
	k.members("patternProperties", func(m *value, at *place) {
		rules.patterns = append(rules.patterns, patternProperty{k.pattern(m.name, at), k.child(m, at)})
	})
	rules.additional = k.schema("additionalProperties")
	if v := k.plain("required", kindAny); v != nil {
		rules.required = k.nameList(v, k.at.child("required"))
	}
	// The later drafts split this keyword, but their meta-schemas still describe it.
	k.dependents(&rules, "dependencies")
	if k.draft >= draft6 {
		rules.propertyNames = k.schema("propertyNames")
	}
	if k.draft >= draft2019 {
		k.dependents(&rules, "dependentRequired")
		k.dependents(&rules, "dependentSchemas")
		rules.unevaluated = k.schema("unevaluatedProperties")
	}
	if len(k.signed) > before {
		k.node.object = new(rules)
	}
}

func (k *keywords) dependents(rules *objectRules, keyword string) {
	k.members(keyword, func(m *value, at *place) {
		if keyword == "dependentRequired" || keyword == "dependencies" && m.kind == kindArray {
			k.signed = appendValue(append(k.signed, ':'), m, styleIdentity)
			rules.dependentRequired = append(rules.dependentRequired, dependentNames{keyword, m.name, k.nameList(m, at)})
		} else {
			rules.dependentSchemas = append(rules.dependentSchemas, dependentSchema{keyword, m.name, k.child(m, at)})
		}
	})
}

func (k *keywords) combinations() {
	before := len(k.signed)
	rules := logicRules{
		allOf: k.schemaList("allOf"), anyOf: k.schemaList("anyOf"), oneOf: k.schemaList("oneOf"), not: k.schema("not"),
	}
	for _, name := range []string{"allOf", "anyOf", "oneOf"} {
		if v := k.source.member(name); v != nil && len(v.items) == 0 {
			k.invalid(k.at.child(name), v, "at least one schema")
		}
	}
	if k.draft >= draft7 {
		rules.condition, rules.then, rules.otherwise = k.schema("if"), k.schema("then"), k.schema("else")
	}
	if len(k.signed) > before {
		// References are resolved later, so nothing is overwritten here.
		k.node.logic = new(rules)
	}
}
