// Package protobuf implements Protobuf schemas for the schema registry.
//
// A schema arrives either as the text of a .proto file or as a base64-encoded FileDescriptorProto. A descriptor is first
// printed as text, so both forms pass the same compiler, and the canonical text is printed from the compiler's result.
// It therefore holds nothing that only one of the forms has, such as comments or a file name.
package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/streamhouse/streamhouse/schema"
)

// parsed implements schema.Schema.
type parsed struct {
	file       protoreflect.FileDescriptor
	canonical  string
	normalized string
	memorySize int
	// types is built on first use, because most schemas are only compared and never see a payload.
	types             func() *typeSet
	withoutExtensions func() (string, error)
}

// Parse compiles a Protobuf schema. Its imports resolve to source.Dependencies and to the built-in files, which are
// google/protobuf/*, google/type/* and confluent/*.
func Parse(source schema.Source) (_ schema.Schema, err error) {
	defer recoverAsError(&err)
	if strings.TrimSpace(source.Text) == "" {
		return nil, errors.New("the schema is empty")
	}
	l := newLoader(source)
	root, err := l.compile(l.rootName(), source.Text, source.Lenient)
	if err != nil {
		return nil, printableError(err)
	}
	file, files, extensions := root.desc, l.registry, l.extensionsVisibleTo(root.desc)
	names := countNames(file, files)
	p := &parsed{
		file:  file,
		types: sync.OnceValue(func() *typeSet { return newTypeSet(files) }),
		withoutExtensions: func() (string, error) {
			return printFile(file, style{names: countNames(file, files), omitExtensions: true}, extensions)
		},
	}
	if p.canonical, err = printFile(file, style{names: names}, extensions); err != nil {
		return nil, printableError(err)
	}
	if p.normalized, err = printFile(file, style{names: names, normalize: true}, extensions); err != nil {
		return nil, printableError(err)
	}
	if err := p.checkStorable(source); err != nil {
		return nil, printableError(fmt.Errorf("in the formatted schema: %w", err))
	}
	p.memorySize = l.budget.memorySize() + len(p.canonical) + len(p.normalized)
	return p, nil
}

// checkStorable compiles the texts that the registry may store, because they can cost more than the source did.
func (p *parsed) checkStorable(source schema.Source) error {
	if source.Text == p.normalized {
		return nil // The canonical text differs only by shorter names.
	}
	source.Lenient = true
	for _, text := range slices.Compact([]string{p.canonical, p.normalized}) {
		if text == source.Text {
			continue
		}
		l := newLoader(source)
		if _, err := l.compile(l.rootName(), text, true); err != nil {
			return err
		}
	}
	return nil
}

func (*parsed) Type() schema.Type { return schema.Protobuf }

func (p *parsed) Canonical() string { return p.canonical }

func (p *parsed) Normalized() string { return p.normalized }

func (p *parsed) Identity(normalize bool) string {
	if normalize {
		return p.normalized
	}
	return p.canonical
}

func (p *parsed) MemorySize() int { return p.memorySize }

func (p *parsed) Render(format string) (string, bool) {
	switch format {
	case "serialized":
		data, err := proto.MarshalOptions{Deterministic: true, AllowPartial: true}.Marshal(protodesc.ToFileDescriptorProto(p.file))
		return base64.StdEncoding.EncodeToString(data), err == nil
	case "ignore_extensions":
		text, err := p.withoutExtensions()
		return text, err == nil
	default:
		return "", false
	}
}

// recoverAsError turns a panic into an error. The Protobuf libraries trust their descriptors, and panic on some that
// users can register.
func recoverAsError(err *error) {
	if r := recover(); r != nil {
		*err = printableError(fmt.Errorf("the Protobuf library cannot process the schema: %v", r))
	}
}

// printableError shortens an error that quotes the user's input, and escapes its control characters.
func printableError(err error) error {
	const maxBytes = 1000
	// The library varies the space after its prefix on purpose.
	text := strings.NewReplacer("proto: ", "", "proto:\u00a0", "").Replace(err.Error())
	var b strings.Builder
	for _, r := range text {
		if b.Len() >= maxBytes {
			b.WriteString("...")
			break
		}
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return errors.New(b.String())
}

// list is the shape of the descriptor lists in protoreflect.
type list[T any] interface {
	Len() int
	Get(i int) T
}

// elements copies a descriptor list to a slice.
func elements[T any](l list[T]) []T {
	s := make([]T, l.Len())
	for i := range s {
		s[i] = l.Get(i)
	}
	return s
}

// FieldNames implements schema.Schema.
func (p *parsed) FieldNames() []string {
	var names []string
	for i := range p.file.Messages().Len() {
		fields := p.file.Messages().Get(i).Fields()
		for j := range fields.Len() {
			names = append(names, string(fields.Get(j).Name()))
		}
	}
	return names
}
