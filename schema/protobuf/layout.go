package protobuf

import (
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// typeSet holds what is needed to process payloads with the messages of some files.
type typeSet struct {
	*dynamicpb.Types
	layouts map[protoreflect.FullName]*messageLayout
	// recordTypes holds the messages, other than map entries, that each file or message declares.
	recordTypes map[protoreflect.Descriptor][]protoreflect.MessageDescriptor
	// cannotConvert is set if the messages cannot be converted from or to JSON.
	cannotConvert error
}

// messageLayout describes a message for the walk through the wire format, which descriptors would slow down.
type messageLayout struct {
	// low holds the fields with small numbers by number, and high holds the others.
	low      []*fieldLayout
	high     map[protowire.Number]*fieldLayout
	required []*fieldLayout
}

type fieldLayout struct {
	desc     protoreflect.FieldDescriptor
	wireType protowire.Type
	message  *messageLayout
	isString bool
	// needsUTF8 is false for the strings of proto2, which can hold any bytes.
	needsUTF8 bool
	packable  bool
	// nameless is set if the JSON does not have the field's name.
	nameless bool
	// oneofWidth is the number of fields in the field's oneof.
	oneofWidth int
	// requiredIndex is the index in messageLayout.required, or -1.
	requiredIndex int
}

func newTypeSet(files *protoregistry.Files) *typeSet {
	t := &typeSet{
		Types:       dynamicpb.NewTypes(files),
		layouts:     map[protoreflect.FullName]*messageLayout{},
		recordTypes: map[protoreflect.Descriptor][]protoreflect.MessageDescriptor{},
	}
	files.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		_ = walk.Descriptors(file, func(d protoreflect.Descriptor) error {
			switch d := d.(type) {
			case protoreflect.MessageDescriptor:
				t.addMessage(d)
			case protoreflect.FieldDescriptor:
				t.addField(d)
			}
			return nil
		})
		return true
	})
	return t
}

// layout returns the layout of a message, and creates an empty one if there is none yet.
func (t *typeSet) layout(m protoreflect.MessageDescriptor) *messageLayout {
	l := t.layouts[m.FullName()]
	if l == nil {
		l = &messageLayout{low: make([]*fieldLayout, 2*m.Fields().Len()+4)}
		t.layouts[m.FullName()] = l
	}
	return l
}

func (t *typeSet) addMessage(m protoreflect.MessageDescriptor) {
	t.layout(m)
	if !m.IsMapEntry() {
		t.recordTypes[m.Parent()] = append(t.recordTypes[m.Parent()], m)
	}
	if err := checkWellKnown(m); err != nil {
		t.cannotConvert = err
	}
}

func (t *typeSet) addField(d protoreflect.FieldDescriptor) {
	f := &fieldLayout{desc: d, wireType: wireTypeOf(d.Kind()), isString: d.Kind() == protoreflect.StringKind, requiredIndex: -1}
	if d.Message() != nil {
		f.message = t.layout(d.Message())
	}
	f.needsUTF8 = needsUTF8(d)
	f.nameless = d.ContainingMessage().IsMapEntry() || wellKnown(d.ContainingMessage().FullName()) != nil
	if oneof := d.ContainingOneof(); oneof != nil {
		f.oneofWidth = oneof.Fields().Len()
	}
	f.packable = d.IsList() && f.message == nil && f.wireType != protowire.BytesType
	m := t.layout(d.ContainingMessage())
	if d.Cardinality() == protoreflect.Required {
		f.requiredIndex = len(m.required)
		m.required = append(m.required, f)
	}
	if int(d.Number()) < len(m.low) {
		m.low[d.Number()] = f
		return
	}
	if m.high == nil {
		m.high = map[protowire.Number]*fieldLayout{}
	}
	m.high[d.Number()] = f
}

// needsUTF8 decides as Go's Protobuf library does.
func needsUTF8(d protoreflect.FieldDescriptor) bool {
	if f, ok := d.(interface{ EnforceUTF8() bool }); ok && d.Syntax() == protoreflect.Editions {
		return f.EnforceUTF8()
	}
	return d.Syntax() == protoreflect.Proto3
}

func (m *messageLayout) field(number protowire.Number) *fieldLayout {
	if int(number) < len(m.low) {
		return m.low[number]
	}
	return m.high[number]
}

func wireTypeOf(kind protoreflect.Kind) protowire.Type {
	switch kind {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	default:
		return protowire.VarintType
	}
}
