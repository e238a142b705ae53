package jsonschema

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// maxURLBytes limits the URLs that a schema resolves, together. Each relative URL copies its base.
const maxURLBytes = 8 << 20

// resource is a document, or a subschema with its own $id.
type resource struct {
	root    *value
	at      *place
	base    *url.URL
	draft   draft
	anchors map[string]*node
	// dynamic holds the $dynamicAnchors, and the $recursiveAnchor under the empty name.
	dynamic map[string]*node
	// found caches the resources that URLs in this resource refer to.
	found map[string]*resource
}

// reference is a $ref, $dynamicRef or $recursiveRef that awaits the end of its document.
type reference struct {
	from            *node
	keyword, target string
	at              *place
}

func put[T any](m *map[string]*T, key string, v *T) {
	if *m == nil {
		*m = map[string]*T{}
	}
	if (*m)[key] == nil {
		(*m)[key] = v
	}
}

// join resolves a URL without a fragment. It returns nil if the URL is malformed.
func (c *compiler) join(base *url.URL, location string, at *place) *url.URL {
	const overhead = 64
	if c.urlBudget -= overhead + len(location) + len(base.String()); c.urlBudget < 0 {
		c.fail(at, "the URLs in $id and $ref have more than %d bytes together", maxURLBytes)
		return nil
	}
	relative, err := url.Parse(location)
	if err != nil {
		return nil
	}
	return base.ResolveReference(relative)
}

// identify determines the node's resource and registers its anchors. Generators often repeat an identifier, so the
// first one counts and the others are no error.
func (k *keywords) identify(in *resource) {
	id := k.lookup("$id", kindString)
	if id == nil && in.draft == draft4 {
		id = k.source.member("id")
	}
	ignored := in.draft < draft2019 && in.root != k.source && k.source.member("$ref") != nil
	if id != nil && id.kind == kindString && !ignored {
		location, anchor, _ := strings.Cut(id.text, "#")
		if location != "" && k.err == nil {
			if base := k.join(in.base, location, k.at); base != nil {
				if in.root != k.source {
					in = &resource{root: k.source, at: k.at, draft: k.draftOf(k.source, k.at, in.draft)}
				}
				in.base = base
				put(&k.local, base.String(), in)
			}
		}
		if anchor != "" && anchor[0] != '/' {
			put(&in.anchors, anchor, k.node)
		}
	}
	k.node.resource, k.draft = in, in.draft
	if v := k.source.member("$anchor"); v != nil && v.kind == kindString {
		put(&in.anchors, v.text, k.node)
	}
	if v := k.source.member("$dynamicAnchor"); k.draft >= draft2020 && v != nil && v.kind == kindString {
		put(&in.anchors, v.text, k.node)
		k.addDynamicAnchor(v.text)
	}
	if k.draft == draft2019 && in.root == k.source && k.source.member("$recursiveAnchor").isTrue() {
		k.addDynamicAnchor("")
	}
}

func (k *keywords) addDynamicAnchor(name string) {
	put(&k.node.resource.dynamic, name, k.node)
	put(&k.dynamicAnchors, name, &node{types: kindAny, signature: 2, logic: &logicRules{}})
	candidates := k.dynamicAnchors[name]
	candidates.children = append(candidates.children, k.node)
	candidates.logic.allOf = candidates.children
}

func (k *keywords) references() {
	names := []string{"$ref"}
	if k.draft == draft2019 {
		names = append(names, "$recursiveRef")
	}
	if k.draft >= draft2020 {
		names = append(names, "$dynamicRef")
	}
	for _, name := range names {
		if v := k.lookup(name, kindString); v != nil {
			k.sign(name)
			k.node.logic = &logicRules{}
			k.refs = append(k.refs, reference{k.node, name, v.text, k.at.child(name)})
		}
	}
}

func (c *compiler) resolve(ref reference) {
	location, fragment, _ := strings.Cut(ref.target, "#")
	in := c.findResource(ref.from.resource, location, ref.at)
	if in == nil {
		c.fail(ref.at, "%s is not a part of the schema or one of its references, and the registry reads no files or URLs; "+
			"register that schema and add a reference with the name %s", quote(ref.target), quote(location))
		return
	}
	if decoded, err := url.PathUnescape(fragment); err == nil {
		fragment = decoded
	}
	target := in.anchors[fragment]
	if fragment == "" || fragment[0] == '/' {
		target = c.follow(in, fragment)
	}
	if target == nil {
		// Other registries resolve only the references that they use, so stored schemas can contain broken ones.
		if !c.lenient {
			c.fail(ref.at, "the target of %s does not exist", quote(ref.target))
		}
		c.problems[ref.from] = fmt.Errorf("the target of %s %s does not exist", ref.keyword, quote(ref.target))
		target = anything
	}
	from := ref.from
	from.children = append(from.children, target)
	if ref.keyword != "$ref" && in.dynamic[fragment] == target {
		from.logic.dynamic = &dynamicRef{anchor: fragment, fallback: target, candidates: c.dynamicAnchors[fragment]}
		from.children = append(from.children, from.logic.dynamic.candidates)
		return
	}
	from.logic.allOf = append(from.logic.allOf, target)
}

// findResource returns the resource that a URL in the resource from refers to, or nil.
func (c *compiler) findResource(from *resource, location string, at *place) *resource {
	if location == "" {
		return from
	}
	if from.found[location] == nil {
		put(&from.found, location, c.searchResource(from, location, at))
	}
	return from.found[location]
}

func (c *compiler) searchResource(from *resource, location string, at *place) *resource {
	joined := c.join(from.base, location, at)
	if joined == nil {
		return c.dependencies[location]
	}
	absolute := joined.String()
	for _, r := range []*resource{c.local[absolute], c.dependencies[location], c.external[absolute]} {
		if r != nil {
			return r
		}
	}
	// The name of a reference can itself be relative to $id.
	for _, name := range slices.Backward(c.names) {
		if u := c.join(from.base, name, at); u != nil && u.String() == absolute {
			return c.dependencies[name]
		}
		if c.err != nil {
			break
		}
	}
	return nil
}

// follow returns the schema that a JSON pointer locates in a resource, or nil.
func (c *compiler) follow(in *resource, path string) *node {
	v, at := in.root, in.at
	if path == "" || path == "/" && v.member("") == nil {
		return c.compile(v, at, in)
	}
	for token := range strings.SplitSeq(path[1:], "/") {
		token = pointerUnescaper.Replace(token)
		if v.kind != kindArray {
			v = v.member(token)
		} else if i, err := strconv.Atoi(token); err == nil && i >= 0 && i < len(v.items) {
			v = &v.items[i]
		} else {
			return nil
		}
		if v == nil {
			return nil
		}
		at = at.child(token)
		if n := c.nodes[v]; n != nil {
			in = n.resource
		}
	}
	return c.compile(v, at, in)
}
