package avro

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/streamhouse/streamhouse/schema"
)

const (
	// maxNameBytes limits all uses of full names together. A long namespace is written once, but is part of every name.
	maxNameBytes = 16 << 20
	// maxSlowNumbers limits the numbers that are slow to convert, in all texts together.
	maxSlowNumbers = 2000
	// maxFixedSize is the length of the largest array in Java.
	maxFixedSize = math.MaxInt32 - 8
)

// The approximate sizes of the parts of a parsed schema, including their entries in slices and maps.
const (
	nodeBytes  = 320
	fieldBytes = 200
	entryBytes = 64
)

var (
	complexTypes    = []string{"record", "error", "enum", "fixed", "array", "map"}
	reservedInType  = []string{"doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"}
	reservedInEnum  = append(slices.Clone(reservedInType), "default")
	reservedInField = []string{"default", "doc", "name", "order", "type", "aliases"}

	errAmbiguousNames = errors.New("a name without a namespace can refer to two types; give each type a namespace")
)

// parser parses the dependencies of a schema and then the schema itself.
type parser struct {
	lenient bool
	// types holds the named types by full name. A record is added after its fields, so a recursive use of its name is a
	// forward reference.
	types map[string]*node
	// defaults holds the defaults of the current text that must be validated.
	defaults             []pendingDefault
	hasForwardReferences bool
	size, nameBytes      int
	slowNumbers          int
}

func (p *parser) parseText(text string) (*node, error) {
	v, err := readJSON(text, schema.MaxDepth)
	if err != nil {
		return nil, err
	}
	if p.slowNumbers += v.slowNumbers(); p.slowNumbers > maxSlowNumbers {
		return nil, fmt.Errorf("more than %d numbers have very many digits or an exponent with three digits", maxSlowNumbers)
	}
	p.size += 2 * len(text)
	root, err := p.parseType(v, "")
	if err != nil {
		return nil, err
	}
	l := linker{types: p.types, forward: map[*field]bool{}}
	if root, err = l.link(root); err != nil {
		return nil, err
	}
	if err := validateDefaults(p.defaults, l.forward); err != nil {
		return nil, err
	}
	if root.kind.isNamed() {
		root = p.types[root.name.full]
	}
	return root, nil
}

func (p *parser) parseType(v *value, space string) (*node, error) {
	switch v.kind {
	case jsonString:
		return p.find(v.text, space)
	case jsonArray:
		p.size += nodeBytes + entryBytes*len(v.items)
		n := &node{kind: kindUnion}
		seen := map[string]bool{}
		for i := range v.items {
			item := &v.items[i]
			// The linker finds all duplicates. Stopping at the obvious ones here saves a node for each repetition.
			if item.kind == jsonArray {
				return nil, errors.New("a union cannot directly contain another union")
			}
			if item.kind == jsonString {
				if seen[item.text] {
					return nil, fmt.Errorf("a union contains %s twice", quote(item.text))
				}
				seen[item.text] = true
			}
			branch, err := p.parseType(item, space)
			if err != nil {
				return nil, err
			}
			n.branches = append(n.branches, branch)
		}
		return n, nil
	case jsonObject:
		return p.parseObject(v, space)
	default:
		return nil, fmt.Errorf("%s is not a type; expected a name, an object or an array", v)
	}
}

// find returns the type that a name refers to. Like Java, it falls back to the null namespace.
func (p *parser) find(text, space string) (*node, error) {
	if n := primitives[text]; n != nil {
		return n, nil
	}
	full := text
	if space != "" && !strings.Contains(text, ".") {
		full = space + "." + text
	}
	if err := p.countName(full); err != nil {
		return nil, err
	}
	for _, candidate := range [...]string{full, text} {
		if n := p.types[candidate]; n != nil {
			return n, nil
		}
	}
	p.hasForwardReferences = true
	return &node{kind: kindForward, name: name{full: full}}, nil
}

func (p *parser) countName(full string) error {
	if p.nameBytes += len(full); p.nameBytes > maxNameBytes {
		return fmt.Errorf("the full names of the types take more than %d bytes; use a shorter namespace", maxNameBytes)
	}
	return nil
}

func (p *parser) parseObject(v *value, space string) (*node, error) {
	typ, err := requiredString(v, "type", "a type")
	if err != nil {
		return nil, err
	}
	if primitives[typ] == nil && !slices.Contains(complexTypes, typ) {
		// Java accepts a name in this place up to 1.12.1, and drops the other members. Registries hold such schemas.
		return p.find(typ, space)
	}
	reserved := reservedInType
	if typ == "enum" {
		reserved = reservedInEnum
	}
	p.size += nodeBytes
	n := &node{properties: p.parseProperties(v, reserved)}
	switch typ {
	case "record", "error":
		n.kind, n.isError = kindRecord, typ == "error"
		err = p.parseNamed(n, v, space, p.parseFields)
	case "enum":
		n.kind = kindEnum
		err = p.parseNamed(n, v, space, p.parseSymbols)
	case "fixed":
		n.kind = kindFixed
		err = p.parseNamed(n, v, space, parseSize)
	case "array":
		n.kind = kindArray
		n.element, err = p.parseMember(v, "items", "an array", space)
	case "map":
		n.kind = kindMap
		n.element, err = p.parseMember(v, "values", "a map", space)
	default:
		n.kind, n.empty = primitives[typ].kind, primitives[typ].empty
	}
	if err != nil {
		return nil, err
	}
	setLogicalType(n, v)
	return n, nil
}

func (p *parser) parseMember(v *value, key, owner, space string) (*node, error) {
	member := v.get(key)
	if member == nil {
		return nil, fmt.Errorf("%s has no %q", owner, key)
	}
	return p.parseType(member, space)
}

func (p *parser) parseNamed(n *node, v *value, space string, parseBody func(*node, *value) error) error {
	text, err := requiredString(v, "name", "the "+n.kind.String())
	if err != nil {
		return err
	}
	if own := v.getString("namespace"); own != nil {
		space = *own
	}
	n.name, n.doc = newName(text, space), v.getString("doc")
	if err := p.countName(n.name.full); err != nil {
		return err
	}
	if primitives[n.name.full] != nil {
		return fmt.Errorf("%s has the name of a primitive type", n)
	}
	for part := range strings.SplitSeq(n.name.full, ".") {
		if err := p.validateName(part); err != nil {
			return fmt.Errorf("%s: %w", n, err)
		}
	}
	if err := p.parseTypeAliases(n, v); err != nil {
		return fmt.Errorf("%s: %w", n, err)
	}
	if err := parseBody(n, v); err != nil {
		return err
	}
	if first := p.types[n.name.full]; first == nil {
		p.types[n.name.full] = n
	} else if !sameDefinition(first, n) {
		return fmt.Errorf("the type %s is defined twice", quote(n.name.full))
	}
	return nil
}

func (p *parser) parseTypeAliases(n *node, v *value) error {
	aliases, err := p.parseAliases(v)
	if err != nil {
		return err
	}
	for _, text := range aliases {
		alias := newName(text, n.name.space)
		if err := errors.Join(p.countName(alias.full), p.validateName(alias.short)); err != nil {
			return fmt.Errorf("alias %s: %w", quote(text), err)
		}
		n.aliases = append(n.aliases, alias)
	}
	return nil
}

func (p *parser) parseAliases(v *value) ([]string, error) {
	list := v.get("aliases")
	if list == nil {
		return nil, nil
	}
	if list.kind != jsonArray {
		return nil, fmt.Errorf(`"aliases" is %s; expected an array`, list)
	}
	var aliases []string
	for i := range list.items {
		if list.items[i].kind != jsonString {
			return nil, fmt.Errorf("an alias is %s; expected a string", &list.items[i])
		}
		aliases = append(aliases, list.items[i].text)
	}
	p.size += entryBytes * len(aliases)
	return withoutDuplicates(aliases), nil
}

func withoutDuplicates(list []string) []string {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(s string) bool {
		duplicate := seen[s]
		seen[s] = true
		return duplicate
	})
}

func (p *parser) parseFields(n *node, v *value) error {
	list := v.get("fields")
	if list == nil || list.kind != jsonArray {
		return fmt.Errorf(`%s has no array of "fields"`, n)
	}
	n.index = map[string]int{}
	for i := range list.items {
		text, err := requiredString(&list.items[i], "name", "a field")
		if err != nil {
			return fmt.Errorf("%s, position %d: %w", n, i+1, err)
		}
		if _, ok := n.index[text]; ok {
			return fmt.Errorf("%s has two fields named %s", n, quote(text))
		}
		f := &field{name: text}
		if err := p.parseField(n, f, &list.items[i]); err != nil {
			return inField(err, text)
		}
		n.index[text] = i
		n.fields = append(n.fields, f)
	}
	p.size += fieldBytes * len(n.fields)
	return nil
}

func (p *parser) parseField(record *node, f *field, v *value) error {
	err := p.validateName(f.name)
	if err != nil {
		return err
	}
	if f.typ, err = p.parseMember(v, "type", "the field", record.name.space); err != nil {
		return err
	}
	if f.aliases, err = p.parseAliases(v); err != nil {
		return err
	}
	f.doc, f.properties = v.getString("doc"), p.parseProperties(v, reservedInField)
	if order := v.get("order"); order != nil {
		switch text := strings.ToLower(order.text); text {
		case "ascending":
		case "descending", "ignore":
			f.order = text
		default:
			return fmt.Errorf(`"order" is %s; expected ascending, descending or ignore`, order)
		}
	}
	d := v.get("default")
	if d == nil {
		return nil
	}
	if d.kind == jsonString && (f.typ.kind == kindFloat || f.typ.kind == kindDouble) {
		if number, ok := parseJavaDouble(d.text); ok {
			f.defaultJSON = string(appendJavaDouble(nil, number))
			return nil
		}
	}
	f.defaultJSON = string(appendValue(nil, d, false))
	if !p.lenient {
		p.defaults = append(p.defaults, pendingDefault{record: record, field: f, value: d})
	}
	return nil
}

func (p *parser) parseSymbols(n *node, v *value) error {
	list := v.get("symbols")
	if list == nil || list.kind != jsonArray {
		return fmt.Errorf(`%s has no array of "symbols"`, n)
	}
	n.index = map[string]int{}
	for i := range list.items {
		symbol := &list.items[i]
		if symbol.kind != jsonString {
			return fmt.Errorf("%s has the symbol %s; expected a string", n, symbol)
		}
		if err := p.validateName(symbol.text); err != nil {
			return fmt.Errorf("%s has an invalid symbol: %w", n, err)
		}
		if _, ok := n.index[symbol.text]; ok {
			return fmt.Errorf("%s has the symbol %s twice", n, symbol)
		}
		n.index[symbol.text] = i
		n.symbols = append(n.symbols, symbol.text)
	}
	p.size += entryBytes * len(n.symbols)
	if n.defaultSymbol = v.getString("default"); n.defaultSymbol != nil {
		if _, ok := n.index[*n.defaultSymbol]; !ok {
			return fmt.Errorf("%s has the default %s, which is not one of its symbols", n, quote(*n.defaultSymbol))
		}
	}
	return nil
}

func parseSize(n *node, v *value) error {
	size, ok := v.get("size").integer(32)
	if !ok || size < 0 || size > maxFixedSize {
		return fmt.Errorf(`%s has no valid "size"; expected an integer from 0 to %d`, n, maxFixedSize)
	}
	n.size, n.empty = int(size), size == 0
	return nil
}

func (p *parser) parseProperties(v *value, reserved []string) []property {
	var properties []property
	for i := range v.items {
		if member := &v.items[i]; !slices.Contains(reserved, member.key) {
			properties = append(properties, property{member.key, string(appendValue(nil, member, false))})
		}
	}
	p.size += entryBytes * len(properties)
	return properties
}

func requiredString(v *value, key, owner string) (string, error) {
	member := v.get(key)
	if member == nil {
		return "", fmt.Errorf("%s has no %q", owner, key)
	}
	if member.kind != jsonString {
		return "", fmt.Errorf("the %q of %s is %s; expected a string", key, owner, member)
	}
	return member.text, nil
}

// validateName applies Java's default rule, which allows the letters and digits of the Basic Multilingual Plane.
func (p *parser) validateName(text string) error {
	if p.lenient {
		return nil
	}
	if text == "" {
		return errors.New("a name is empty")
	}
	for i, c := range text {
		if valid := c == '_' || unicode.IsLetter(c) || i > 0 && unicode.IsDigit(c); !valid || c > math.MaxUint16 {
			return fmt.Errorf("the name %s has the invalid character %q; expected a letter or '_', followed by letters, digits or '_'",
				quote(text), c)
		}
	}
	return nil
}

// sameDefinition reports whether b may repeat the definition a. Like Java's Schema.equals, it ignores docs, aliases and
// the default of an enum.
func sameDefinition(a, b *node) bool {
	return a.kind == b.kind && a.size == b.size && slices.Equal(a.symbols, b.symbols) &&
		sameProperties(a.properties, b.properties) &&
		(a.element == nil || sameType(a.element, b.element)) &&
		slices.EqualFunc(a.branches, b.branches, sameType) &&
		slices.EqualFunc(a.fields, b.fields, func(f, g *field) bool {
			return f.name == g.name && f.order == g.order && sortedJSON(f.defaultJSON) == sortedJSON(g.defaultJSON) &&
				sameProperties(f.properties, g.properties) && sameType(f.typ, g.typ)
		})
}

func sameType(a, b *node) bool {
	if a.kind.isNamed() {
		// The parser has already compared any two definitions with the same name.
		return a.kind == b.kind && a.name == b.name
	}
	return a.kind != kindForward && sameDefinition(a, b)
}

func sameProperties(a, b []property) bool {
	return slices.Equal(sortedProperties(a), sortedProperties(b))
}
