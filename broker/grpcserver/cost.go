package grpcserver

import (
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// slotBytes is what an element needs apart from its struct: its place in a growing slice, and some rounding.
	slotBytes = 32
	// entryBytes is what an entry needs in a growing map.
	entryBytes = 96
	// idBytes is what a handler needs for a number in another node's list. Those numbers are distinct ids or offsets, so
	// nearly all of a long list have at least three bytes.
	idBytes = 48
	// shareOffsetBytes is less than a ShareOffset takes. At offset 0 it has only five bytes, and one command has one for
	// each partition of a queue.
	shareOffsetBytes = 100
	// maxDepth limits the nesting of messages, and with it the stack.
	maxDepth = 64
)

var errTooDeep = errors.New("the messages are nested too deeply")

// cost is the memory that decoding a request allocates. It leaves out the content of strings and bytes, which takes
// the place of the encoded request.
type cost struct {
	message int // allocated by the codec
	records int // allocated by Records
}

func (c cost) total() int { return c.message + c.records }

// layout has the costs of a message's fields, by their numbers.
type layout struct{ fields []fieldLayout }

type fieldLayout struct {
	bytes   int     // the cost of each occurrence
	packed  int     // the cost of a number, if the field is a list of numbers
	message *layout // nil unless the field is a message
	records bool    // the field is a list of records
	encoded bool    // the field has the type bytes, and its handler decodes the message
	framed  bool    // the encoded message follows its length, and other data may follow it
	perByte int     // the cost of each byte, if the handler decodes a format other than Protobuf
}

// recordLayout describes the result of Records, which is much smaller than the generated structs.
var recordLayout = &layout{fields: []fieldLayout{
	headersField: {bytes: int(reflect.TypeFor[record.Header]().Size()) + 8, message: &layout{}},
}}

// encodedFields lists the fields of the type bytes that hold a message.
var encodedFields = map[protoreflect.FullName]proto.Message{
	"streamhouse.node.v1.ProposeMetadataRequest.command": (*metav1.Command)(nil),
	"streamhouse.node.v1.RunGroupRequest.command":        (*metav1.GroupCommand)(nil),
	handOverField: (*metav1.ShardMove)(nil),
}

const (
	// handOverField has the length of its message in four bytes, then the message, and then record batches.
	handOverField = "streamhouse.node.v1.HandOverRequest.entry"
	// commitField has offsets of at least 17 bytes, each of which takes up to commitRatio times that in a growing slice.
	commitField, commitRatio = "streamhouse.node.v1.RunTransactionRequest.commit", 8
)

var layouts sync.Map // reflect.Type → *layout

// measure returns the cost of decoding b into a message of the type of m. It allocates only once for each type.
func measure(b []byte, m proto.Message) (c cost, err error) {
	l, ok := layouts.Load(reflect.TypeOf(m))
	if !ok {
		l = newLayout(m.ProtoReflect().Descriptor(), make(map[protoreflect.FullName]*layout))
		layouts.Store(reflect.TypeOf(m), l)
	}
	return l.(*layout).measure(b, 0)
}

// newLayout derives a layout from a message's definition. known ends the recursion of a message that contains itself.
func newLayout(d protoreflect.MessageDescriptor, known map[protoreflect.FullName]*layout) *layout {
	if l := known[d.FullName()]; l != nil {
		return l
	}
	l := &layout{}
	known[d.FullName()] = l
	for i := range d.Fields().Len() {
		field := d.Fields().Get(i)
		var f fieldLayout
		switch {
		case encodedFields[field.FullName()] != nil:
			f.message, f.encoded = newLayout(encodedFields[field.FullName()].ProtoReflect().Descriptor(), known), true
			f.framed = field.FullName() == handOverField
		case field.FullName() == commitField:
			f.perByte = commitRatio
		case field.IsMap():
			f.bytes, f.message = entryBytes, newLayout(field.Message(), known)
		case field.IsList() && field.Message() == (*streamhousev1.Record)(nil).ProtoReflect().Descriptor():
			f.bytes, f.message, f.records = int(reflect.TypeFor[record.Record]().Size()), recordLayout, true
		case field.Message() == (*metav1.ShareOffset)(nil).ProtoReflect().Descriptor():
			f.bytes, f.message = shareOffsetBytes, newLayout(field.Message(), known)
		case field.Message() != nil:
			f.bytes, f.message = structBytes(field.Message())+slotBytes, newLayout(field.Message(), known)
		case !field.IsList():
			continue
		case field.Kind() == protoreflect.StringKind, field.Kind() == protoreflect.BytesKind:
			f.bytes = 2 * slotBytes
		case d.ParentFile().Package() == nodev1.File_streamhouse_node_v1_node_proto.Package():
			f.bytes, f.packed = idBytes, idBytes
		case field.Kind() == protoreflect.Int32Kind, field.Kind() == protoreflect.Uint32Kind:
			f.bytes, f.packed = slotBytes/2, 4
		default:
			f.bytes, f.packed = slotBytes, 8
		}
		number := int(field.Number())
		l.fields = append(l.fields, make([]fieldLayout, max(number+1-len(l.fields), 0))...)
		l.fields[number] = f
	}
	return l
}

// structBytes returns the size of a message's generated struct.
func structBytes(d protoreflect.MessageDescriptor) int {
	t, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		panic(err) // Generated code registers every message.
	}
	return int(reflect.TypeOf(t.Zero().Interface()).Elem().Size())
}

// measure returns the cost up to the first error.
func (l *layout) measure(b []byte, depth int) (c cost, _ error) {
	if depth > maxDepth {
		return c, errTooDeep
	}
	for len(b) > 0 {
		number, kind, value, n := consumeField(b)
		if n < 0 {
			return c, protowire.ParseError(n)
		}
		if b = b[n:]; int(number) >= len(l.fields) {
			continue
		}
		f := &l.fields[number]
		var inner cost
		var err error
		switch {
		case kind != protowire.BytesType:
		case f.packed > 0:
			inner.message = f.packed * countVarints(value)
		case f.perByte > 0:
			inner.message = f.perByte * len(value)
		case f.framed:
			inner, err = f.message.measure(unframe(value), depth+1)
		case f.message != nil:
			inner, err = f.message.measure(value, depth+1)
		}
		if f.records {
			c.records += f.bytes + inner.message
		} else {
			c.message, c.records = c.message+f.bytes+inner.message, c.records+inner.records
		}
		if err != nil && !f.encoded { // The handler reports an error in an encoded message.
			return c, err
		}
	}
	return c, nil
}

// unframe returns the message in a framed field, or nil if it is truncated.
func unframe(b []byte) []byte {
	const lengthBytes = 4
	if len(b) < lengthBytes || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-lengthBytes) {
		return nil
	}
	return b[lengthBytes:][:binary.BigEndian.Uint32(b)]
}

// countVarints counts the last bytes of varints. No request has a list of numbers with a fixed size.
func countVarints(packed []byte) (n int) {
	for _, c := range packed {
		n += int(^c >> 7)
	}
	return n
}

// consumeField parses the first field of b. The value is without its length, if it has one. n is the size of the whole
// field, or a negative error code of package protowire.
func consumeField(b []byte) (number protowire.Number, kind protowire.Type, value []byte, n int) {
	number, kind, tag := protowire.ConsumeTag(b)
	if tag < 0 {
		return 0, 0, nil, tag
	}
	if kind == protowire.BytesType {
		value, n = protowire.ConsumeBytes(b[tag:])
	} else if n = protowire.ConsumeFieldValue(number, kind, b[tag:]); n >= 0 {
		value = b[tag : tag+n]
	}
	if n < 0 {
		return 0, 0, nil, n
	}
	return number, kind, slices.Clip(value), tag + n
}
