package protobuf

import (
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// forEachOptions calls visit with every options message that is set in a file.
func forEachOptions(file *descriptorpb.FileDescriptorProto, visit func(options proto.Message)) {
	visitOwner := func(owner proto.Message) {
		m := owner.ProtoReflect()
		if field := m.Descriptor().Fields().ByName("options"); m.Has(field) {
			visit(m.Get(field).Message().Interface())
		}
	}
	visitOwner(file)
	_ = walk.DescriptorProtos(file, func(_ protoreflect.FullName, m proto.Message) error {
		visitOwner(m)
		if message, ok := m.(*descriptorpb.DescriptorProto); ok {
			for _, r := range message.ExtensionRange {
				visitOwner(r)
			}
		}
		return nil
	})
}

// uninterpreted returns the options in an options message that the compiler has not yet resolved.
func uninterpreted(options proto.Message) *[]*descriptorpb.UninterpretedOption {
	switch o := options.(type) {
	case *descriptorpb.FileOptions:
		return &o.UninterpretedOption
	case *descriptorpb.MessageOptions:
		return &o.UninterpretedOption
	case *descriptorpb.FieldOptions:
		return &o.UninterpretedOption
	case *descriptorpb.OneofOptions:
		return &o.UninterpretedOption
	case *descriptorpb.ExtensionRangeOptions:
		return &o.UninterpretedOption
	case *descriptorpb.EnumOptions:
		return &o.UninterpretedOption
	case *descriptorpb.EnumValueOptions:
		return &o.UninterpretedOption
	case *descriptorpb.ServiceOptions:
		return &o.UninterpretedOption
	case *descriptorpb.MethodOptions:
		return &o.UninterpretedOption
	default:
		return new([]*descriptorpb.UninterpretedOption)
	}
}

// detachOptions replaces the values of custom options with their encoding, which is how a registered descriptor holds
// them. The values would otherwise keep the compiler's data in memory.
func detachOptions(file *descriptorpb.FileDescriptorProto) (err error) {
	forEachOptions(file, func(options proto.Message) {
		if err != nil {
			return
		}
		var data []byte
		if data, err = (proto.MarshalOptions{Deterministic: true, AllowPartial: true}).Marshal(options); err == nil {
			err = proto.UnmarshalOptions{AllowPartial: true, Resolver: extensionResolver{}}.Unmarshal(data, options)
		}
	})
	return err
}

type extensionKey struct {
	extendee protoreflect.FullName
	number   protoreflect.FieldNumber
}

func keyOf(x protoreflect.ExtensionDescriptor) extensionKey {
	return extensionKey{extendee: x.ContainingMessage().FullName(), number: x.Number()}
}

// extensionResolver finds the extensions that the options of one file can use. Its zero value finds none.
type extensionResolver struct {
	own, imported map[extensionKey]protoreflect.ExtensionDescriptor
	visibleFiles  map[string]protoreflect.FileDescriptor
}

func (l *loader) extensionsVisibleTo(file protoreflect.FileDescriptor) extensionResolver {
	var imports []protoreflect.FileDescriptor
	for _, imported := range elements(file.Imports()) {
		imports = append(imports, imported.FileDescriptor)
	}
	r := extensionResolver{
		own:          map[extensionKey]protoreflect.ExtensionDescriptor{},
		imported:     l.extensions,
		visibleFiles: withPublicImports(imports),
	}
	for _, x := range extensionsIn(file) {
		r.own[keyOf(x)] = x
	}
	return r
}

func (extensionResolver) FindExtensionByName(protoreflect.FullName) (protoreflect.ExtensionType, error) {
	return nil, protoregistry.NotFound // The binary format refers to extensions only by number.
}

func (r extensionResolver) FindExtensionByNumber(message protoreflect.FullName, number protoreflect.FieldNumber) (protoreflect.ExtensionType, error) {
	key := extensionKey{extendee: message, number: number}
	if x := r.own[key]; x != nil {
		return dynamicpb.NewExtensionType(x), nil
	}
	if x := r.imported[key]; x != nil && r.visibleFiles[x.ParentFile().Path()] != nil {
		return dynamicpb.NewExtensionType(x), nil
	}
	return nil, protoregistry.NotFound
}
