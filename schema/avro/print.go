package avro

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/streamhouse/streamhouse/schema"
)

// printer prints a schema. Any change to its output requires a higher schema.PrinterVersion.
type printer struct {
	out []byte
	// known holds the full names of the types that need no definition.
	known     map[string]bool
	normalize bool
}

// printSchema prints root, and refers to the imported types by name.
func printSchema(root *node, imported map[string]bool, normalize bool) string {
	p := printer{known: map[string]bool{}, normalize: normalize}
	maps.Copy(p.known, imported)
	p.printType(root, "")
	return string(p.out)
}

func (p *printer) raw(text string) { p.out = append(p.out, text...) }

func (p *printer) key(key string) { p.out = append(appendString(append(p.out, ','), key), ':') }

func (p *printer) member(key, text string) {
	p.key(key)
	p.out = appendString(p.out, text)
}

func (p *printer) optional(key string, text *string) {
	if text != nil {
		p.member(key, *text)
	}
}

func (p *printer) list(key string, items []string) {
	p.key(key)
	p.raw("[")
	for i, item := range items {
		p.out = appendString(appendComma(p.out, i), item)
	}
	p.raw("]")
}

func (p *printer) printType(n *node, space string) {
	switch {
	case n.kind == kindUnion:
		p.raw("[")
		for i, branch := range n.branches {
			p.out = appendComma(p.out, i)
			p.printType(branch, space)
		}
		p.raw("]")
	case n.kind.isNamed() && p.known[n.name.full]:
		p.out = appendString(p.out, p.reference(n.name, space))
	case n.kind.isNamed():
		p.known[n.name.full] = true
		p.printDefinition(n, space)
	case n.element == nil && len(n.properties) == 0:
		p.out = appendString(p.out, n.kind.String())
	default:
		p.raw(`{"type":"` + n.kind.String() + `"`)
		switch n.kind {
		case kindArray:
			p.key("items")
		case kindMap:
			p.key("values")
		default:
		}
		if n.element != nil {
			p.printType(n.element, space)
		}
		p.printProperties(n.properties)
		p.raw("}")
	}
}

// reference returns the text that refers to a name from within a namespace.
func (p *printer) reference(n name, space string) string {
	if p.normalize || n.space != space || slices.Contains(kindNames[:kindForward], n.short) {
		return n.full
	}
	return n.short
}

func (p *printer) printDefinition(n *node, space string) {
	if n.isError {
		p.raw(`{"type":"error"`)
	} else {
		p.raw(`{"type":"` + n.kind.String() + `"`)
	}
	if p.normalize && n.name.space != "" {
		p.member("name", n.name.full)
	} else {
		p.member("name", n.name.short)
		if n.name.space != space {
			p.member("namespace", n.name.space)
		}
	}
	p.optional("doc", n.doc)
	switch n.kind {
	case kindRecord:
		p.raw(`,"fields":[`)
		for i, f := range n.fields {
			p.out = appendComma(p.out, i)
			p.printField(f, n.name.space)
		}
		p.raw("]")
	case kindEnum:
		p.list("symbols", n.symbols)
		p.optional("default", n.defaultSymbol)
	default:
		p.raw(`,"size":` + strconv.Itoa(n.size))
	}
	p.printProperties(n.properties)
	var aliases []string
	for _, alias := range n.aliases {
		// Java prints an alias in the null namespace without its leading dot, which moves it to the type's namespace.
		// Unlike Java, the printer then removes duplicates, because the canonical text must print as itself.
		if alias.space == "" {
			alias = newName(alias.short, n.name.space)
		}
		aliases = append(aliases, p.reference(alias, n.name.space))
	}
	p.printAliases(withoutDuplicates(aliases))
	p.raw("}")
}

func (p *printer) printField(f *field, space string) {
	p.raw(`{"name":`)
	p.out = appendString(p.out, f.name)
	p.key("type")
	p.printType(f.typ, space)
	p.optional("doc", f.doc)
	if f.defaultJSON != "" {
		p.key("default")
		if p.normalize {
			p.raw(sortedJSON(f.defaultJSON))
		} else {
			p.raw(f.defaultJSON)
		}
	}
	if f.order != "" {
		p.member("order", f.order)
	}
	p.printAliases(f.aliases)
	p.printProperties(f.properties)
	p.raw("}")
}

func (p *printer) printAliases(aliases []string) {
	if len(aliases) == 0 {
		return
	}
	if p.normalize {
		aliases = slices.Sorted(slices.Values(aliases))
	}
	p.list("aliases", aliases)
}

func (p *printer) printProperties(properties []property) {
	if p.normalize {
		properties = sortedProperties(properties)
	}
	for _, property := range properties {
		p.key(property.key)
		p.raw(property.json)
	}
}

// sortedProperties returns a copy of properties that is sorted at every level.
func sortedProperties(properties []property) []property {
	sorted := make([]property, len(properties))
	for i, p := range properties {
		sorted[i] = property{p.key, sortedJSON(p.json)}
	}
	slices.SortFunc(sorted, func(a, b property) int { return strings.Compare(a.key, b.key) })
	return sorted
}

// sortedJSON sorts the members of all objects in canonical JSON.
func sortedJSON(text string) string {
	if !strings.Contains(text, "{") {
		return text
	}
	v, err := readJSON(text, schema.MaxDepth)
	if err != nil {
		return text // This cannot happen, because appendValue printed the text.
	}
	return string(appendValue(nil, v, true))
}
