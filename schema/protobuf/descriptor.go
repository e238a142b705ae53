package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streamhouse/streamhouse/schema"
)

// decodeDescriptor decodes a base64-encoded FileDescriptorProto. It returns nil for the text of a .proto file, which
// cannot be mistaken for base64 because every statement has a semicolon or a brace.
func decodeDescriptor(text string) (*descriptorpb.FileDescriptorProto, error) {
	text = strings.TrimSpace(text)
	if strings.ContainsAny(text, ";{ ") || strings.HasPrefix(text, "/") {
		return nil, nil
	}
	const neither = "the schema is neither a .proto file nor a base64-encoded FileDescriptorProto"
	data, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "="))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", neither, err)
	}
	file := &descriptorpb.FileDescriptorProto{}
	decoder := proto.UnmarshalOptions{AllowPartial: true, RecursionLimit: schema.MaxDepth, Resolver: extensionResolver{}}
	if err := decoder.Unmarshal(data, file); err != nil {
		if strings.Contains(err.Error(), "recursion depth") {
			return nil, fmt.Errorf("the descriptor is nested more than %d levels deep", schema.MaxDepth)
		}
		return nil, fmt.Errorf("%s: %w", neither, err)
	}
	if file.Name == nil && file.Syntax == nil && len(file.MessageType)+len(file.EnumType) == 0 {
		return nil, errors.New(neither)
	}
	return file, nil
}

// printDescriptor converts a registered descriptor to text, which the compiler then checks like any other.
func (l *loader) printDescriptor(name string, file *descriptorpb.FileDescriptorProto) (string, error) {
	file.Name, file.SourceCodeInfo, file.WeakDependency = &name, nil, nil
	var size descriptorSize
	size.addFile(file)
	if size.fullNameBytes > maxFullNameBytes {
		return "", errFullNames
	}
	// A declaration has at least four tokens as text.
	if size.declarations > maxTokens/4 {
		return "", fmt.Errorf("the descriptor has %d declarations, and the limit is %d", size.declarations, maxTokens/4)
	}
	imports, err := l.loadImports(file.Dependency, func(string) string { return "" })
	if err != nil {
		return "", err
	}
	if err := l.budget.chargeLookups(1, imports); err != nil {
		return "", err
	}
	desc, err := protodesc.NewFile(file, l.registry)
	if err != nil {
		return "", fmt.Errorf("invalid descriptor: %w", err)
	}
	return printFile(desc, style{}, l.extensionsVisibleTo(desc))
}

// descriptorSize measures a descriptor without building its full names.
type descriptorSize struct {
	declarations  int
	fullNameBytes int
}

func (s *descriptorSize) add(count, prefixBytes int) {
	s.declarations += count
	s.fullNameBytes += count * prefixBytes
}

func (s *descriptorSize) addFile(file *descriptorpb.FileDescriptorProto) {
	prefix := len(file.GetPackage())
	s.add(len(file.Extension)+len(file.Service), prefix)
	for _, service := range file.Service {
		s.add(len(service.Method), prefix+len(service.GetName()))
	}
	s.addTypes(file.MessageType, file.EnumType, prefix)
}

func (s *descriptorSize) addTypes(messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto, prefix int) {
	s.add(len(messages)+len(enums), prefix)
	for _, e := range enums {
		s.add(len(e.Value), prefix)
	}
	for _, m := range messages {
		inner := prefix + 1 + len(m.GetName())
		s.add(len(m.Field)+len(m.Extension)+len(m.OneofDecl)+len(m.ExtensionRange), inner)
		s.addTypes(m.NestedType, m.EnumType, inner)
	}
}
