package avro

import "strings"

// kind is one of Avro's types.
type kind uint8

const (
	kindNull kind = iota
	kindBoolean
	kindInt
	kindLong
	kindFloat
	kindDouble
	kindBytes
	kindString
	kindRecord
	kindEnum
	kindFixed
	kindArray
	kindMap
	kindUnion
	// kindForward stands for a name that is not defined yet. It exists only during parsing.
	kindForward
)

var kindNames = [...]string{
	"null", "boolean", "int", "long", "float", "double", "bytes", "string",
	"record", "enum", "fixed", "array", "map", "union", "undefined type",
}

func (k kind) String() string { return kindNames[k] }

func (k kind) isNamed() bool { return k == kindRecord || k == kindEnum || k == kindFixed }

// primitives holds the primitive types without properties. All schemas share them.
var primitives = func() map[string]*node {
	m := map[string]*node{}
	for k := kindNull; k <= kindString; k++ {
		m[k.String()] = &node{kind: k, empty: k == kindNull}
	}
	return m
}()

// name is the name of a record, enum or fixed type. An empty space is the null namespace.
type name struct {
	full, space, short string
}

// newName qualifies text with space, unless text has a namespace of its own.
func newName(text, space string) name {
	if dot := strings.LastIndexByte(text, '.'); dot >= 0 {
		space, text = text[:dot], text[dot+1:]
	}
	if space == "" {
		return name{full: text, short: text}
	}
	return name{full: space + "." + text, space: space, short: text}
}

// node is a type. Every use of a named type points to the same node, so the nodes of a schema form a graph.
type node struct {
	kind    kind
	logical logicalType
	// empty is set if a value takes no bytes.
	empty bool
	// linked is set once the linker has reached a record.
	linked bool
	// isError is set for a record that is declared with the type "error".
	isError bool
	// size is the length of a fixed type.
	size int
	// element is the type of an array's items or a map's values.
	element *node
	// stored holds the fields of a record that are not empty.
	stored []*field
	// branches holds the types of a union, and ambiguous those whose JSON values can look like another branch's.
	branches  []*node
	ambiguous []bool

	fields  []*field
	symbols []string
	// index maps a field name, a symbol or the label of a branch to its position.
	index            map[string]int
	defaultSymbol    *string
	precision, scale int

	name       name
	aliases    []name
	doc        *string
	properties []property
}

// label returns the name by which a union identifies the type.
func (n *node) label() string {
	if n.kind.isNamed() {
		return n.name.full
	}
	return n.kind.String()
}

// String describes the type for a message.
func (n *node) String() string {
	if n.kind.isNamed() {
		return n.kind.String() + " " + quote(n.name.full)
	}
	if n.kind != kindUnion {
		return n.kind.String()
	}
	return "union " + quoteList(len(n.branches), func(i int) string { return n.branches[i].label() })
}

type field struct {
	name string
	typ  *node
	// defaultJSON is the canonical JSON of the default, or empty. Text takes far less memory than a tree of values.
	defaultJSON string
	// order is empty for ascending order.
	order      string
	aliases    []string
	doc        *string
	properties []property
}

// property is an attribute that Avro does not reserve, with its value as canonical JSON.
type property struct {
	key, json string
}
