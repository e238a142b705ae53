package protobuf

import (
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// This file accepts what other registries store although protoc rejects it.

// buildDescriptor converts a syntax tree to an unlinked descriptor. It allows the option map_entry, with which other
// registries print the map fields of a schema that was registered as a descriptor.
func buildDescriptor(tree *ast.FileNode, validate bool) (parser.Result, error) {
	handler := reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if strings.HasSuffix(err.Unwrap().Error(), "map_entry option should not be set explicitly; use map type instead") {
			return nil
		}
		return err
	}, nil))
	result, _ := parser.ResultFromAST(tree, validate, handler)
	return result, handler.ReporterError()
}

// takeMapEntryOptions hides the option map_entry from the compiler, and returns the messages that set it.
func takeMapEntryOptions(file *descriptorpb.FileDescriptorProto) []*descriptorpb.DescriptorProto {
	var entries []*descriptorpb.DescriptorProto
	_ = walk.DescriptorProtos(file, func(_ protoreflect.FullName, m proto.Message) error {
		message, ok := m.(*descriptorpb.DescriptorProto)
		if !ok || message.Options == nil {
			return nil
		}
		message.Options.UninterpretedOption = slices.DeleteFunc(message.Options.UninterpretedOption, func(o *descriptorpb.UninterpretedOption) bool {
			isEntry := !o.Name[0].GetIsExtension() && o.Name[0].GetNamePart() == "map_entry"
			if isEntry && o.GetIdentifierValue() == "true" {
				entries = append(entries, message)
			}
			return isEntry
		})
		return nil
	})
	return entries
}

func markMapEntries(entries []*descriptorpb.DescriptorProto) {
	for _, entry := range entries {
		entry.Options = &descriptorpb.MessageOptions{MapEntry: new(true)}
		entry.OneofDecl = nil
		for _, f := range entry.Field {
			f.OneofIndex, f.Proto3Optional = nil, nil
		}
	}
}

// needsMetaImport reports whether a file uses an option such as (confluent.field_meta) without importing it.
func needsMetaImport(file *descriptorpb.FileDescriptorProto, imports []*unit) bool {
	used := false
	forEachOptions(file, func(options proto.Message) {
		for _, o := range *uninterpreted(options) {
			name := strings.TrimPrefix(o.Name[0].GetNamePart(), ".")
			used = used || strings.HasPrefix(name, "confluent.") && strings.HasSuffix(name, "_meta")
		}
	})
	if !used || file.GetPackage() == "confluent" || slices.Contains(file.Dependency, metaPath) {
		return false
	}
	files := make([]protoreflect.FileDescriptor, len(imports))
	for i, u := range imports {
		files[i] = u.desc
	}
	for _, f := range withPublicImports(files) {
		if f.Package() == "confluent" && f.Extensions().Len() > 0 {
			return false
		}
	}
	return true
}

// dropUndefinedOptions removes the custom options that no file defines. imported holds the names of the extensions in
// other files.
func dropUndefinedOptions(file *descriptorpb.FileDescriptorProto, imported map[protoreflect.Name]bool) {
	own := map[protoreflect.Name]bool{}
	_ = walk.DescriptorProtos(file, func(name protoreflect.FullName, m proto.Message) error {
		if f, ok := m.(*descriptorpb.FieldDescriptorProto); ok && f.Extendee != nil {
			own[name.Name()] = true
		}
		return nil
	})
	forEachOptions(file, func(options proto.Message) {
		all := uninterpreted(options)
		// The ranges of one extensions statement share the slice.
		*all = slices.DeleteFunc(slices.Clone(*all), func(o *descriptorpb.UninterpretedOption) bool {
			name := protoreflect.FullName(o.Name[0].GetNamePart()).Name()
			return o.Name[0].GetIsExtension() && !own[name] && !imported[name]
		})
	})
}
