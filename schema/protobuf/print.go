package protobuf

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streamhouse/streamhouse/schema"
)

// style selects one of the forms that printFile prints.
type style struct {
	// names allows relative names. Without it, every name has a leading dot.
	names nameCounts
	// normalize sorts what has no meaningful order, and qualifies type names.
	normalize bool
	// omitExtensions leaves out extend blocks and custom options.
	omitExtensions bool
}

// printer prints a descriptor as a .proto file. Every change to its output needs a new schema.PrinterVersion.
type printer struct {
	style
	file       protoreflect.FileDescriptor
	extensions extensionResolver
	out        strings.Builder
	depth      int
	// gap is set if an empty line precedes the next line, and opened if that line is the first of a block.
	gap, opened bool
	err         error
}

var errTextTooLarge = fmt.Errorf("the formatted schema is larger than the limit of %d bytes", schema.MaxTextBytes)

func printFile(file protoreflect.FileDescriptor, s style, extensions extensionResolver) (string, error) {
	p := &printer{style: s, file: file, extensions: extensions}
	p.header()
	p.optionStatements(file)
	p.gap = true
	types := p.newTypeQueue(file.Messages(), nil, file.Extensions())
	types.advance(0)
	p.enums(file.Enums())
	p.extendBlocks(file.Extensions(), file.Package(), types)
	types.printRest()
	for _, service := range sortedByName(p, file.Services()) {
		p.service(service)
	}
	return strings.Clone(p.out.String()), p.err
}

func (p *printer) line(parts ...string) {
	if p.err != nil {
		return
	}
	if p.gap && !p.opened {
		p.out.WriteByte('\n')
	}
	p.gap, p.opened = false, false
	for range p.depth {
		p.out.WriteString("  ")
	}
	for _, part := range parts {
		p.out.WriteString(part)
	}
	p.out.WriteByte('\n')
	if p.out.Len() > schema.MaxTextBytes {
		p.err = errTextTooLarge
	}
}

func (p *printer) block(head string, body func()) {
	p.line(head, " {")
	if p.err != nil {
		return
	}
	p.depth++
	p.opened = true
	body()
	p.depth--
	p.gap = false
	p.line("}")
}

func sortedByName[T protoreflect.Descriptor](p *printer, l list[T]) []T {
	s := elements(l)
	if p.normalize {
		slices.SortFunc(s, func(a, b T) int { return cmp.Compare(a.Name(), b.Name()) })
	}
	return s
}

func (p *printer) header() {
	if p.file.Syntax() == protoreflect.Editions {
		var edition descriptorpb.Edition
		if f, ok := p.file.(interface{ Edition() int32 }); ok {
			edition = descriptorpb.Edition(f.Edition())
		}
		p.line(`edition = "`, strings.TrimPrefix(edition.String(), "EDITION_"), `";`)
	} else {
		p.line(`syntax = "`, p.file.Syntax().String(), `";`)
	}
	if p.file.Package() != "" {
		p.line("package ", string(p.file.Package()), ";")
	}
	p.gap = true
	imports := elements(p.file.Imports())
	if p.normalize {
		slices.SortFunc(imports, func(a, b protoreflect.FileImport) int { return cmp.Compare(a.Path(), b.Path()) })
	}
	for _, imported := range imports {
		keyword := "import "
		if imported.IsPublic {
			keyword = "import public "
		}
		p.line(keyword, quote(imported.Path()), ";")
	}
	p.gap = true
}

// typeQueue prints the messages of a scope so that each keeps its message index. Map fields and groups declare messages
// too, so the ordinary messages that precede one of those must be printed before the field.
type typeQueue struct {
	p       *printer
	pending []protoreflect.MessageDescriptor
	// implicit holds the messages that a field declares.
	implicit map[protoreflect.FullName]bool
}

func (p *printer) newTypeQueue(messages protoreflect.MessageDescriptors, fields []protoreflect.FieldDescriptor, extensions protoreflect.ExtensionDescriptors) *typeQueue {
	q := &typeQueue{p: p, pending: elements(messages), implicit: map[protoreflect.FullName]bool{}}
	if !p.omitExtensions {
		fields = append(elements(extensions), fields...)
	}
	for _, f := range fields {
		if !declaresType(f) {
			continue
		}
		// Only a descriptor can break this rule, with which a few bytes could print a message any number of times.
		if name := f.Message().FullName(); q.implicit[name] || name.Parent() != f.FullName().Parent() {
			p.err = fmt.Errorf("the field %s must declare its own map entry or group, but refers to %s", f.FullName(), name)
		}
		q.implicit[f.Message().FullName()] = true
	}
	return q
}

func declaresType(f protoreflect.FieldDescriptor) bool { return f.IsMap() || isGroup(f) }

func isGroup(f protoreflect.FieldDescriptor) bool {
	return f.Kind() == protoreflect.GroupKind && f.Syntax() == protoreflect.Proto2
}

// advance prints ordinary messages until it has passed count implicit ones. If count is 0, it stops at the first.
func (q *typeQueue) advance(count int) {
	for len(q.pending) > 0 {
		m := q.pending[0]
		if !q.implicit[m.FullName()] {
			q.p.block("message "+string(m.Name()), func() { q.p.messageBody(m) })
		} else if count == 0 {
			return
		} else if count--; count == 0 {
			q.pending = q.pending[1:]
			return
		}
		q.pending = q.pending[1:]
	}
}

// printBefore prints the ordinary messages that must precede the given fields.
func (q *typeQueue) printBefore(fields []protoreflect.FieldDescriptor) {
	count := 0
	for _, f := range fields {
		if declaresType(f) {
			count++
		}
	}
	if count > 0 {
		q.advance(count)
	}
}

func (q *typeQueue) printRest() { q.advance(math.MaxInt) }

func (p *printer) messageBody(m protoreflect.MessageDescriptor) {
	p.optionStatements(m)
	p.gap = true
	var reserved [][2]int64
	for _, r := range elements(m.ReservedRanges()) {
		reserved = append(reserved, [2]int64{int64(r[0]), int64(r[1]) - 1})
	}
	p.reserved(reserved, int64(protowire.MaxValidNumber), m.ReservedNames())

	fields := elements(m.Fields())
	if p.normalize {
		slices.SortFunc(fields, byNumber)
	}
	types := p.newTypeQueue(m.Messages(), fields, m.Extensions())
	printed := map[protoreflect.OneofDescriptor]bool{}
	for i, f := range fields {
		if oneof := realOneof(f); oneof == nil {
			types.printBefore(fields[i : i+1])
			p.field(f, m.FullName())
		} else if !printed[oneof] {
			printed[oneof] = true
			p.oneof(oneof, types)
		}
	}
	p.extensionRanges(m)
	p.extendBlocks(m.Extensions(), m.FullName(), types)
	p.gap = true
	types.printRest()
	p.enums(m.Enums())
}

func byNumber(a, b protoreflect.FieldDescriptor) int { return cmp.Compare(a.Number(), b.Number()) }

// realOneof returns a field's oneof, unless that only represents the label optional.
func realOneof(f protoreflect.FieldDescriptor) protoreflect.OneofDescriptor {
	if oneof := f.ContainingOneof(); oneof != nil && !oneof.IsSynthetic() {
		return oneof
	}
	return nil
}

func (p *printer) oneof(oneof protoreflect.OneofDescriptor, types *typeQueue) {
	fields := elements(oneof.Fields())
	if p.normalize {
		slices.SortFunc(fields, byNumber)
	}
	types.printBefore(fields)
	p.block("oneof "+string(oneof.Name()), func() {
		p.optionStatements(oneof)
		for _, f := range fields {
			p.field(f, oneof.Parent().FullName())
		}
	})
}

func (p *printer) field(f protoreflect.FieldDescriptor, scope protoreflect.FullName) {
	if p.err != nil {
		return
	}
	var label string
	switch {
	case f.IsMap() || realOneof(f) != nil:
	case f.Cardinality() == protoreflect.Repeated, f.Syntax() == protoreflect.Proto2:
		label = f.Cardinality().String() + " "
	case f.HasOptionalKeyword() && f.Syntax() == protoreflect.Proto3:
		label = "optional "
	}
	var options []string
	if f.HasDefault() {
		value := formatScalar(f, f.Default())
		if v := f.DefaultEnumValue(); v != nil {
			value = string(v.Name())
		}
		options = append(options, "default = "+value)
	}
	if !f.IsExtension() && f.JSONName() != defaultJSONName(f.Name()) {
		options = append(options, "json_name = "+quote(f.JSONName()))
	}
	tail := " = " + strconv.Itoa(int(f.Number())) + bracketed(append(options, p.options(f.Options())...))
	if isGroup(f) {
		p.block(label+"group "+string(f.Message().Name())+tail, func() { p.messageBody(f.Message()) })
		return
	}
	p.line(label, p.fieldType(f, scope), " ", string(f.Name()), tail, ";")
}

func (p *printer) fieldType(f protoreflect.FieldDescriptor, scope protoreflect.FullName) string {
	switch {
	case f.IsMap():
		return "map<" + f.MapKey().Kind().String() + ", " + p.fieldType(f.MapValue(), scope) + ">"
	case f.Message() != nil:
		return p.typeName(f.Message(), scope)
	case f.Enum() != nil:
		return p.typeName(f.Enum(), scope)
	default:
		return f.Kind().String()
	}
}

func (p *printer) typeName(target protoreflect.Descriptor, scope protoreflect.FullName) string {
	if p.normalize {
		return "." + string(target.FullName())
	}
	return p.names.relativeName(target, p.file.Package(), scope, true)
}

// reserved prints inclusive ranges and names.
func (p *printer) reserved(ranges [][2]int64, maxNumber int64, reservedNames protoreflect.Names) {
	names := elements(reservedNames)
	if p.normalize {
		slices.SortFunc(ranges, func(a, b [2]int64) int { return cmp.Compare(a[0], b[0]) })
		slices.Sort(names)
	}
	var items []string
	for _, r := range ranges {
		items = append(items, formatRange(r[0], r[1], maxNumber))
	}
	if len(items) > 0 {
		p.line("reserved ", strings.Join(items, ", "), ";")
	}
	items = nil
	for _, name := range names {
		if p.file.Syntax() == protoreflect.Editions && name.IsValid() {
			items = append(items, string(name))
		} else {
			items = append(items, quote(string(name)))
		}
	}
	if len(items) > 0 {
		p.line("reserved ", strings.Join(items, ", "), ";")
	}
	p.gap = true
}

func formatRange(first, last, maxNumber int64) string {
	switch last {
	case first:
		return strconv.FormatInt(first, 10)
	case maxNumber:
		return fmt.Sprintf("%d to max", first)
	default:
		return fmt.Sprintf("%d to %d", first, last)
	}
}

func (p *printer) extensionRanges(m protoreflect.MessageDescriptor) {
	ranges := elements(m.ExtensionRanges())
	order := make([]int, len(ranges))
	for i := range order {
		order[i] = i
	}
	if p.normalize {
		slices.SortFunc(order, func(a, b int) int { return cmp.Compare(ranges[a][0], ranges[b][0]) })
	}
	p.gap = true
	for _, i := range order {
		numbers := formatRange(int64(ranges[i][0]), int64(ranges[i][1])-1, int64(protowire.MaxValidNumber))
		p.line("extensions ", numbers, bracketed(p.options(m.ExtensionRangeOptions(i))), ";")
	}
}

func (p *printer) extendBlocks(extensions protoreflect.ExtensionDescriptors, scope protoreflect.FullName, types *typeQueue) {
	if p.omitExtensions {
		return
	}
	rest := elements(extensions)
	if p.normalize {
		slices.SortFunc(rest, func(a, b protoreflect.FieldDescriptor) int {
			return cmp.Or(cmp.Compare(a.ContainingMessage().FullName(), b.ContainingMessage().FullName()), byNumber(a, b))
		})
	}
	for len(rest) > 0 {
		// A group ends its block, because an ordinary message may have to follow it.
		extendee, n := rest[0].ContainingMessage(), 1
		for n < len(rest) && rest[n].ContainingMessage() == extendee && !isGroup(rest[n-1]) {
			n++
		}
		types.printBefore(rest[:n])
		p.gap = true
		p.block("extend "+p.typeName(extendee, scope), func() {
			for _, f := range rest[:n] {
				p.field(f, scope)
			}
		})
		rest = rest[n:]
	}
}

func (p *printer) enums(enums protoreflect.EnumDescriptors) {
	for _, e := range sortedByName(p, enums) {
		p.block("enum "+string(e.Name()), func() {
			p.optionStatements(e)
			p.gap = true
			var reserved [][2]int64
			for _, r := range elements(e.ReservedRanges()) {
				reserved = append(reserved, [2]int64{int64(r[0]), int64(r[1])})
			}
			p.reserved(reserved, math.MaxInt32, e.ReservedNames())
			values := elements(e.Values())
			if p.normalize {
				// The first value is the default, and the first of several aliases is the one that JSON shows.
				slices.SortStableFunc(values[1:], func(a, b protoreflect.EnumValueDescriptor) int { return cmp.Compare(a.Number(), b.Number()) })
			}
			for _, v := range values {
				p.line(string(v.Name()), " = ", strconv.Itoa(int(v.Number())), bracketed(p.options(v.Options())), ";")
			}
		})
	}
}

func (p *printer) service(s protoreflect.ServiceDescriptor) {
	argument := func(m protoreflect.MessageDescriptor, stream bool) string {
		if stream {
			return "(stream " + p.typeName(m, s.FullName()) + ")"
		}
		return "(" + p.typeName(m, s.FullName()) + ")"
	}
	p.gap = true
	p.block("service "+string(s.Name()), func() {
		p.optionStatements(s)
		p.gap = true
		for _, m := range sortedByName(p, s.Methods()) {
			head := "rpc " + string(m.Name()) + argument(m.Input(), m.IsStreamingClient()) + " returns " + argument(m.Output(), m.IsStreamingServer())
			if len(p.options(m.Options())) == 0 {
				p.line(head, ";")
			} else {
				p.block(head, func() { p.optionStatements(m) })
			}
		}
	})
}
