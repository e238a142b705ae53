package protobuf

import (
	"errors"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const (
	// maxTotalTokens limits the tokens of a schema and its dependencies together.
	maxTotalTokens = 200_000
	// maxLinkSteps limits the estimated work of the compiler. A step takes about 30 ns.
	maxLinkSteps = 15_000_000
	// declarationSteps is the work for one declaration, which limits a schema and its dependencies to about 37,000.
	declarationSteps = 400
	// maxOptionBytes limits the options of a schema and its dependencies together.
	maxOptionBytes = 6 << 20
)

// budget limits the work for a schema and its dependencies together. The compiler cannot be interrupted, and several of
// its lookups are linear searches, so the work is estimated before each file is linked.
type budget struct {
	// factor is 2 for a stored schema, whose formatted text may cost a little more than the text that was accepted.
	factor int

	textBytes     int
	tokens        int
	fullNameBytes int
	optionBytes   int
	declarations  int
	steps         int
	// widest is the largest number of fields, values or extension ranges in one type so far.
	widest int
}

func (b *budget) chargeText(s *scanned) error {
	b.textBytes += len(s.text)
	b.tokens += s.tokens
	if b.tokens > b.factor*maxTotalTokens {
		return fmt.Errorf("the schema and its references have more than %d tokens together", maxTotalTokens)
	}
	return nil
}

// chargeSize charges for what can be far larger than its text: each full name repeats the enclosing names, and each
// range of an extensions statement gets a copy of the statement's options.
func (b *budget) chargeSize(file *descriptorpb.FileDescriptorProto) error {
	err := walk.DescriptorProtos(file, func(name protoreflect.FullName, _ proto.Message) error {
		if b.fullNameBytes += len(name); b.fullNameBytes > b.factor*maxFullNameBytes {
			return errFullNames
		}
		return nil
	})
	if err != nil {
		return err
	}
	forEachOptions(file, func(options proto.Message) {
		if err != nil {
			return
		}
		if b.optionBytes += proto.Size(options); b.optionBytes > b.factor*maxOptionBytes {
			err = fmt.Errorf("the options in the schema have more than %d bytes together", maxOptionBytes)
		}
	})
	return err
}

// repeatedOptionWords estimates the words in the options that extension ranges share with their predecessors. The text
// has them once, but the compiler resolves them for each range.
func repeatedOptionWords(ranges []*descriptorpb.DescriptorProto_ExtensionRange) (words int) {
	var previous *descriptorpb.UninterpretedOption
	for _, r := range ranges {
		options := r.GetOptions().GetUninterpretedOption()
		if len(options) == 0 {
			continue
		}
		if options[0] == previous {
			for _, o := range options {
				words += len(o.Name) + 1 + strings.Count(o.GetAggregateValue(), " ")
			}
		}
		previous = options[0]
	}
	return words
}

func (b *budget) chargeLink(file *descriptorpb.FileDescriptorProto, s *scanned, imports []*unit) error {
	// Even a file without type references is searched, and so is the type of each set of options.
	lookups, searches := 2+s.optionLookups, s.optionWords
	forEachOptions(file, func(proto.Message) { lookups++ })
	_ = walk.DescriptorProtos(file, func(name protoreflect.FullName, m proto.Message) error {
		b.declarations++
		b.steps += declarationSteps
		switch m := m.(type) {
		case *descriptorpb.DescriptorProto:
			b.widest = max(b.widest, len(m.Field), len(m.ExtensionRange))
			words := repeatedOptionWords(m.ExtensionRange)
			lookups, searches = lookups+words, searches+words
			b.steps += len(m.OneofDecl) * len(m.Field) / 8 // Each oneof, and each optional field, searches all fields.
		case *descriptorpb.EnumDescriptorProto:
			b.widest = max(b.widest, len(m.Value))
		case *descriptorpb.MethodDescriptorProto:
			lookups += 2
		case *descriptorpb.FieldDescriptorProto:
			if m.TypeName != nil {
				lookups++
				b.steps += strings.Count(string(name), ".") * (2 + (len(name)+len(m.GetTypeName()))/64)
			}
			if m.Extendee != nil {
				lookups++
				searches++
			}
		}
		return nil
	})
	b.steps += searches * b.widest / 2
	// A lookup is repeated for each level of the package.
	return b.chargeLookups(lookups*(strings.Count(file.GetPackage(), ".")+2), imports)
}

// chargeLookups charges for searches through all files that are visible through imports.
func (b *budget) chargeLookups(count int, imports []*unit) error {
	steps := 1 + len(imports)*len(imports)/16
	for _, u := range imports {
		steps += u.searchSteps
	}
	if b.steps += count * steps; b.steps > b.factor*maxLinkSteps {
		return errors.New("the schema is too complex to compile: it combines too many declarations, imports and options")
	}
	return nil
}

// memorySize estimates the memory of the descriptors, including the tables that the first payload builds.
func (b *budget) memorySize() int {
	const perSchema, perDeclaration = 4096, 1024
	return perSchema + perDeclaration*b.declarations + b.fullNameBytes + b.optionBytes + b.textBytes
}
