package protobuf

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streamhouse/streamhouse/schema"
)

// CanRead compares the messages of two schemas by name, and their fields by number. Enums, services and options do not
// affect the result.
func (p *parsed) CanRead(writer schema.Schema) ([]schema.Incompatibility, error) {
	w, ok := writer.(*parsed)
	if !ok {
		return nil, fmt.Errorf("cannot compare a schema of type %s with one of type %s", schema.Protobuf, writer.Type())
	}
	c := comparison{seen: map[messagePair]bool{}}
	if p.file.Package() != w.file.Package() {
		c.report("PACKAGE_CHANGED", "package", "the reader has the package %q, but the writer has %q", p.file.Package(), w.file.Package())
	}
	c.declarations(p.file.Messages(), w.file.Messages())
	// Types can refer to each other in chains of any length, so the comparison uses a queue and not the stack.
	for ; len(c.queue) > 0 && len(c.found) < schema.MaxIncompatibilities; c.queue = c.queue[1:] {
		pair := c.queue[0]
		if c.steps += 1 + pair.reader.Fields().Len() + pair.writer.Fields().Len(); c.steps > schema.MaxCheckSteps {
			return nil, fmt.Errorf("%w: the check needs more than %d steps", schema.ErrTooComplex, schema.MaxCheckSteps)
		}
		c.fields(pair.reader, pair.writer)
		c.oneofs(pair.reader, pair.writer)
	}
	return c.found, nil
}

type messagePair struct {
	reader, writer protoreflect.MessageDescriptor
}

type comparison struct {
	queue []messagePair
	seen  map[messagePair]bool
	steps int
	found []schema.Incompatibility
}

func (c *comparison) report(rule string, path protoreflect.FullName, format string, args ...any) {
	if len(c.found) < schema.MaxIncompatibilities {
		c.found = append(c.found, schema.Incompatibility{Rule: rule, Path: string(path), Message: fmt.Sprintf(format, args...)})
	}
}

func (c *comparison) enqueue(reader, writer protoreflect.MessageDescriptor) {
	if pair := (messagePair{reader, writer}); reader != writer && !c.seen[pair] {
		c.seen[pair] = true
		c.queue = append(c.queue, pair)
	}
}

// declarations pairs the messages that the two schemas declare. A record can have any of them as its type.
func (c *comparison) declarations(reader, writer protoreflect.MessageDescriptors) {
	for _, w := range elements(writer) {
		if w.IsMapEntry() {
			continue
		}
		r := reader.ByName(w.Name())
		if r == nil {
			c.report("MESSAGE_REMOVED", w.FullName(), "the writer has the message %s, but the reader does not", w.FullName())
			continue
		}
		c.enqueue(r, w)
		c.declarations(r.Messages(), w.Messages())
	}
}

func (c *comparison) fields(reader, writer protoreflect.MessageDescriptor) {
	for _, r := range elements(reader.Fields()) {
		w := writer.Fields().ByNumber(r.Number())
		if r.Cardinality() == protoreflect.Required && (w == nil || w.Cardinality() != protoreflect.Required) {
			c.report("REQUIRED_FIELD_ADDED", r.FullName(), "the reader requires the field %s, but the writer does not", describe(r))
		}
		if w != nil {
			c.types(r, r, w)
		}
	}
	for _, w := range elements(writer.Fields()) {
		if w.Cardinality() == protoreflect.Required && reader.Fields().ByNumber(w.Number()) == nil {
			c.report("REQUIRED_FIELD_REMOVED", w.FullName(), "the writer requires the field %s, but the reader does not have it", describe(w))
		}
	}
}

// types compares the types of r and w, and reports a difference for field. That is r, or the map that r belongs to.
func (c *comparison) types(field, r, w protoreflect.FieldDescriptor) {
	var rule string
	switch {
	case r.IsMap() && w.IsMap():
		c.types(field, r.MapKey(), w.MapKey())
		c.types(field, r.MapValue(), w.MapValue())
	case r.IsMap() != w.IsMap(), (r.Message() == nil) != (w.Message() == nil), r.Message() != nil && r.Kind() != w.Kind():
		rule = "FIELD_KIND_CHANGED"
	case r.Message() != nil && nameInPackage(r.Message()) != nameInPackage(w.Message()):
		rule = "FIELD_NAMED_TYPE_CHANGED"
	case r.Message() != nil:
		c.enqueue(r.Message(), w.Message())
	case encodingOf(r.Kind()) != encodingOf(w.Kind()):
		rule = "FIELD_SCALAR_KIND_CHANGED"
	case r.IsList() != w.IsList() && encodingOf(r.Kind()) != protoreflect.BytesKind:
		// A list of numbers may be packed, and a single number never is.
		rule = "FIELD_NUMERIC_LABEL_CHANGED"
	}
	if rule == "" {
		return
	}
	subject := "the field " + describe(field)
	if field != r {
		subject = "the " + string(r.Name()) + " of the map " + describe(field)
	}
	c.report(rule, field.FullName(), "%s has the type %s in the reader, but %s in the writer", subject, describeType(r), describeType(w))
}

// oneofs finds the changes with which a reader loses a value or mistakes a oneof for unset.
func (c *comparison) oneofs(reader, writer protoreflect.MessageDescriptor) {
	for _, oneof := range elements(reader.Oneofs()) {
		c.mergedFields(oneof, writer)
	}
	for _, w := range elements(writer.Fields()) {
		oneof := realOneof(w)
		if oneof == nil {
			continue
		}
		kept := reader.Oneofs().ByName(oneof.Name())
		if r := reader.Fields().ByNumber(w.Number()); kept != nil && !kept.IsSynthetic() && (r == nil || r.ContainingOneof() != kept) {
			c.report("ONEOF_FIELD_REMOVED", w.FullName(), "the field %s is in the oneof %s in the writer, but not in the reader", describe(w), oneof.Name())
		}
	}
}

// mergedFields reports the fields of a reader's oneof that the writer can set together.
func (c *comparison) mergedFields(oneof protoreflect.OneofDescriptor, writer protoreflect.MessageDescriptor) {
	var first protoreflect.FieldDescriptor
	for _, r := range elements(oneof.Fields()) {
		w := writer.Fields().ByNumber(r.Number())
		switch {
		case w == nil:
		case first == nil:
			first = w
		case realOneof(w) == nil || realOneof(w) != realOneof(first):
			rule := "FIELD_MOVED_TO_EXISTING_ONEOF"
			if realOneof(w) == nil && realOneof(first) == nil {
				rule = "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
			}
			c.report(rule, oneof.FullName(), "the writer can set both %s and %s, but the reader has them in the oneof %s and keeps only one",
				describe(first), describe(w), oneof.Name())
			return
		}
	}
}

// encodingOf returns the same kind for all scalar kinds that can read each other's values.
func encodingOf(kind protoreflect.Kind) protoreflect.Kind {
	switch kind {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind, protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	default:
		return kind
	}
}

// nameInPackage returns a message's name without its package. An imported type may move to another package, as long as
// its fields stay compatible.
func nameInPackage(m protoreflect.MessageDescriptor) string {
	return strings.TrimPrefix(string(m.FullName()[len(m.ParentFile().Package()):]), ".")
}

func describe(f protoreflect.FieldDescriptor) string {
	return fmt.Sprintf("%s (number %d)", f.Name(), f.Number())
}

func describeType(f protoreflect.FieldDescriptor) string {
	name := f.Kind().String()
	switch {
	case f.IsMap():
		return "map<" + describeType(f.MapKey()) + ", " + describeType(f.MapValue()) + ">"
	case f.Message() != nil:
		name += " " + string(f.Message().FullName())
	case f.Enum() != nil:
		name += " " + string(f.Enum().FullName())
	}
	if f.IsList() {
		return "repeated " + name
	}
	return name
}
