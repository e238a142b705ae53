package jsonschema

import (
	"fmt"
	"hash/maphash"
	"maps"
	"net/url"
	"strconv"
	"strings"
)

const (
	// maxSubschemas limits the subschemas of a schema and its dependencies, apart from the boolean and empty ones.
	maxSubschemas = 200_000
	// maxKeywordBytes limits the keywords of all subschemas together. Only references into the values of enum or const
	// reach it, because they compile the same text repeatedly.
	maxKeywordBytes = 16 << 20
)

type draft int

const (
	draft4    draft = 4
	draft6    draft = 6
	draft7    draft = 7
	draft2019 draft = 2019
	draft2020 draft = 2020
)

var draftsByPath = map[string]draft{
	"schema": draft7, "draft-04": draft4, "draft-06": draft6, "draft-07": draft7,
	"draft/2019-09": draft2019, "draft/2020-12": draft2020,
}

var signatureSeed = maphash.MakeSeed()

// compiler turns a schema and its dependencies into nodes.
type compiler struct {
	nodes    map[*value]*node
	patterns map[string]*pattern
	// dependencies holds the documents that are complete, by name. A later one replaces an earlier one.
	dependencies map[string]*resource
	names        []string
	// external holds the resources of those documents by URL.
	external       map[string]*resource
	dynamicAnchors map[string]*node
	// problems says for a node why it cannot validate a value.
	problems      map[*node]error
	patternBudget int
	urlBudget     int
	keywordBytes  int

	// The remaining fields describe the current document.
	lenient bool
	local   map[string]*resource
	refs    []reference
	err     error
}

func newCompiler() *compiler {
	return &compiler{
		nodes: map[*value]*node{}, patterns: map[string]*pattern{}, dependencies: map[string]*resource{},
		external: map[string]*resource{}, dynamicAnchors: map[string]*node{}, problems: map[*node]error{},
		patternBudget: maxPatternCost, urlBudget: maxURLBytes,
	}
}

// fail records the first error.
func (c *compiler) fail(at *place, format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf("at %s: %s", at, fmt.Sprintf(format, args...))
	}
}

// invalid reports a keyword with a wrong value. A lenient compiler ignores that keyword.
func (c *compiler) invalid(at *place, got *value, want string) {
	if !c.lenient && c.err == nil {
		c.fail(at, "expected %s, found %s", want, printable(string(appendValue(nil, got, styleCanonical))))
	}
}

// document compiles one JSON document and resolves its references. The main document has no name.
func (c *compiler) document(root *value, name string, lenient bool) (*node, error) {
	c.lenient, c.local, c.refs = lenient, map[string]*resource{}, nil
	name, _, _ = strings.Cut(name, "#")
	top := &resource{root: root, base: &url.URL{Path: "/"}, draft: c.draftOf(root, nil, draft7)}
	if base := c.join(top.base, name, nil); base != nil {
		top.base = base
	}
	c.local[top.base.String()] = top
	n := c.compile(root, nil, top)
	for i := 0; i < len(c.refs) && c.err == nil; i++ { // Resolving can append references.
		c.resolve(c.refs[i])
	}
	maps.Copy(c.external, c.local)
	c.dependencies[name] = top
	c.names = append(c.names, name)
	return n, c.err
}

func (c *compiler) draftOf(v *value, at *place, inherited draft) draft {
	declared := v.member("$schema")
	if declared == nil {
		return inherited
	}
	if declared.kind != kindString {
		c.invalid(at.child("$schema"), declared, "a string")
		return inherited
	}
	location := strings.TrimRight(strings.TrimSpace(declared.text), "#/")
	for _, prefix := range []string{"http://", "https://", "www."} {
		location = strings.TrimPrefix(location, prefix)
	}
	path, official := strings.CutPrefix(location, "json-schema.org/")
	if !official {
		return inherited
	}
	if d, ok := draftsByPath[strings.TrimSuffix(strings.TrimSuffix(path, "/schema"), "/hyper-schema")]; ok {
		return d
	}
	c.invalid(at.child("$schema"), declared, "the URL of draft 4, 6, 7, 2019-09 or 2020-12")
	return inherited
}

// compile returns the node of the schema v, which is a part of the resource in.
func (c *compiler) compile(v *value, at *place, in *resource) *node {
	switch {
	case v.kind == kindBoolean && !v.isTrue():
		return nothing
	case v.kind != kindBoolean && v.kind != kindObject:
		c.invalid(at, v, "a schema, which is an object or a boolean")
		return anything
	case len(v.items) == 0 || c.err != nil:
		return anything
	}
	if n := c.nodes[v]; n != nil {
		return n
	}
	if len(c.nodes) == maxSubschemas {
		c.fail(at, "the schema and its references have more than %d subschemas", maxSubschemas)
		return anything
	}
	n := &node{types: kindAny, hasDefault: v.member("default") != nil}
	c.nodes[v] = n
	k := keywords{compiler: c, source: v, at: at, node: n}
	k.identify(in)
	k.definitions()
	k.references()
	if k.draft < draft2019 && n.logic != nil {
		// These drafts ignore the siblings of $ref.
		n.signature = maphash.Bytes(signatureSeed, k.signed)
		return n
	}
	k.general()
	k.numbers()
	k.strings()
	k.arrays()
	k.objects()
	k.combinations()
	if c.keywordBytes += len(k.signed); c.keywordBytes > maxKeywordBytes {
		c.fail(at, "the keywords of all subschemas have more than %d bytes together", maxKeywordBytes)
	}
	if len(k.signed) > 0 {
		n.signature = maphash.Bytes(signatureSeed, k.signed)
	}
	return n
}

// keywords reads the keywords of one schema object. Its getters check the type of a keyword, and add the keyword to the
// node's signature.
type keywords struct {
	*compiler
	source *value
	at     *place
	node   *node
	draft  draft
	signed []byte
}

// lookup returns a keyword if it has one of the types. It leaves the signature alone.
func (k *keywords) lookup(name string, types kinds) *value {
	v := k.source.member(name)
	if v != nil && v.kind&types == 0 {
		k.invalid(k.at.child(name), v, "type "+types.String())
		return nil
	}
	return v
}

func (k *keywords) sign(text string) { k.signed = appendString(k.signed, text) }

// plain returns a keyword that contains no schema.
func (k *keywords) plain(name string, types kinds) *value {
	v := k.lookup(name, types)
	if v != nil {
		k.sign(name)
		k.signed = appendValue(k.signed, v, styleIdentity)
	}
	return v
}

func (k *keywords) child(v *value, at *place) *node {
	n := k.compile(v, at, k.node.resource)
	k.node.children = append(k.node.children, n)
	return n
}

func (k *keywords) schema(name string) *node {
	v := k.source.member(name)
	if v == nil {
		return nil
	}
	k.sign(name)
	return k.child(v, k.at.child(name))
}

func (k *keywords) schemaList(name string) []*node {
	v := k.lookup(name, kindArray)
	if v == nil {
		return nil
	}
	k.sign(name)
	k.signed = strconv.AppendInt(k.signed, int64(len(v.items)), 10)
	at, list := k.at.child(name), make([]*node, len(v.items))
	for i := range v.items {
		list[i] = k.child(&v.items[i], at.child(strconv.Itoa(i)))
	}
	return list
}

// members calls visit for each member of a keyword whose value is an object.
func (k *keywords) members(name string, visit func(member *value, at *place)) {
	v := k.lookup(name, kindObject)
	if v == nil || len(v.items) == 0 {
		return
	}
	k.sign(name)
	k.signed = append(k.signed, '{')
	at := k.at.child(name)
	for i := range v.items {
		k.sign(v.items[i].name)
		visit(&v.items[i], at.child(v.items[i].name))
	}
	k.signed = append(k.signed, '}')
}

func (k *keywords) count(name string, fallback int) int {
	v := k.plain(name, kindInteger)
	if v == nil {
		return fallback
	}
	d := parseDecimal(v.text)
	if d.sign < 0 {
		k.invalid(k.at.child(name), v, "a non-negative integer")
		return fallback
	}
	return d.count()
}

func (k *keywords) sizeRange(minimum, maximum string) sizeRange {
	return sizeRange{k.count(minimum, 0), k.count(maximum, unlimited)}
}

// nameList returns the distinct strings of an array.
func (k *keywords) nameList(v *value, at *place) []string {
	if v.kind != kindArray {
		k.invalid(at, v, "an array of property names")
		return nil
	}
	var names []string
	seen := map[string]bool{}
	for i := range v.items {
		if item := &v.items[i]; item.kind != kindString {
			k.invalid(at.child(strconv.Itoa(i)), item, "a property name")
		} else if !seen[item.text] {
			seen[item.text] = true
			names = append(names, item.text)
		}
	}
	return names
}

func (k *keywords) pattern(source string, at *place) *pattern {
	p := k.patterns[source]
	if p == nil {
		p = compilePattern(source, &k.patternBudget)
		k.patterns[source] = p
	}
	if p.malformed && !k.lenient {
		k.fail(at, "invalid pattern %s: %s", quote(source), p.problem)
	}
	if p.program == nil {
		k.problems[k.node] = unusablePattern{p, at}
	}
	return p
}

// unusablePattern formats its message only on demand, because a schema can have many such patterns.
type unusablePattern struct {
	pattern *pattern
	at      *place
}

func (u unusablePattern) Error() string { return fmt.Sprintf("at %s: %v", u.at, u.pattern.unusable()) }
