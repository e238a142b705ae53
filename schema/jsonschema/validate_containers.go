package jsonschema

import (
	"fmt"
	"strconv"
)

// part validates the item or member of v with the index against n, which is the subschema of keyword.
func (r *validator) part(n *node, keyword string, v *value, index int, evaluated []bool) bool {
	if n == nothing {
		r.violation(keyword, func() string { return "the schema allows no value here" })
	} else if r.validate(n, &v.items[index], nil) {
		if evaluated != nil {
			evaluated[index] = true
		}
		return true
	}
	if r.quiet == 0 && v.kind == kindObject {
		r.path = append(r.path, v.items[index].name)
	} else if r.quiet == 0 {
		r.path = append(r.path, strconv.Itoa(index))
	}
	return false
}

func (r *validator) remaining(n *node, keyword string, v *value, evaluated []bool) bool {
	for i, done := range evaluated {
		if !done && !r.part(n, keyword, v, i, evaluated) {
			return false
		}
	}
	return true
}

func (r *validator) array(rules *arrayRules, v *value, evaluated []bool) bool {
	if !r.size(rules.size, len(v.items), "minItems", "maxItems") {
		return false
	}
	for i := range v.items {
		n, keyword := rules.item(i), rules.restKeyword
		if n == nil {
			break
		}
		if i < len(rules.prefix) {
			keyword = rules.prefixKeyword
		}
		if !r.part(n, keyword, v, i, evaluated) {
			return false
		}
	}
	return (!rules.unique || r.unique(v)) && (rules.contains == nil || r.contains(rules, v, evaluated))
}

func (r *validator) unique(v *value) bool {
	seen := map[string]int{}
	for i := range v.items {
		if !r.spend(8) {
			return false
		}
		key := r.identity(&v.items[i])
		if first, ok := seen[string(key)]; ok {
			return r.violation("uniqueItems", func() string { return fmt.Sprintf("items %d and %d are equal", first, i) })
		}
		seen[string(key)] = i
	}
	return true
}

func (r *validator) contains(rules *arrayRules, v *value, evaluated []bool) bool {
	count := 0
	for i := 0; i < len(v.items) && r.aborted() == nil; i++ {
		if r.try(rules.contains, &v.items[i], nil) {
			count++
			if evaluated != nil && rules.containsEvaluates {
				evaluated[i] = true
			}
		}
	}
	if count == 0 && rules.containsCount.min > 0 {
		return r.violation("contains", func() string { return "no item matches" })
	}
	return r.size(rules.containsCount, count, "minContains", "maxContains")
}

func (r *validator) has(v *value, name string) bool {
	return r.spend(2+len(name)/bytesPerStep) && v.member(name) != nil
}

func (r *validator) object(rules *objectRules, v *value, evaluated []bool) bool {
	if !r.size(rules.size, len(v.items), "minProperties", "maxProperties") {
		return false
	}
	for _, name := range rules.required {
		if !r.has(v, name) {
			return r.violation("required", func() string { return "property " + quote(name) + " is missing" })
		}
	}
	for i := range v.items {
		if !r.property(rules, v, i, evaluated) {
			return false
		}
	}
	for _, d := range rules.dependentRequired {
		if !r.has(v, d.trigger) {
			continue
		}
		for _, name := range d.names {
			if !r.has(v, name) {
				return r.violation(d.keyword, func() string {
					return fmt.Sprintf("property %s needs property %s", quote(d.trigger), quote(name))
				})
			}
		}
	}
	for _, d := range rules.dependentSchemas {
		if r.has(v, d.trigger) && !r.validate(d.schema, v, evaluated) {
			return false
		}
	}
	return true
}

func (r *validator) property(rules *objectRules, v *value, index int, evaluated []bool) bool {
	name := v.items[index].name
	if !r.spend(1 + len(name)/bytesPerStep) {
		return false
	}
	if rules.propertyNames != nil && !r.try(rules.propertyNames, &value{kind: kindString, text: name}, nil) {
		return r.violation("propertyNames", func() string { return "the name " + quote(name) + " is not allowed" })
	}
	n, known := rules.properties[name]
	if known && !r.part(n, "properties", v, index, evaluated) {
		return false
	}
	for _, p := range rules.patterns {
		if r.matches(p.pattern, name) {
			known = true
			if !r.part(p.schema, "patternProperties", v, index, evaluated) {
				return false
			}
		}
	}
	return known || rules.additional == nil || r.part(rules.additional, "additionalProperties", v, index, evaluated)
}
