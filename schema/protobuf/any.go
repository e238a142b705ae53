package protobuf

import (
	"errors"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// wellKnownTypes holds the types that an Any can contain without an import.
var wellKnownTypes = sync.OnceValue(func() *typeSet {
	files := &protoregistry.Files{}
	for _, name := range []string{"any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"} {
		_ = files.RegisterFile(standardFile("google/protobuf/" + name + ".proto")) // These files do not conflict.
	}
	return newTypeSet(files)
})

// converter holds the state of one conversion from or to JSON. It is the resolver through which protojson reaches the
// content of an Any.
type converter struct {
	*typeSet
	walker walker
	// anyBytes is how much content of Any messages may still be decoded. Each level of them copies all inner levels.
	anyBytes int
}

func anyBytesLimit(payloadBytes int) int { return 8*payloadBytes + 64<<10 }

// unmarshal decodes a message after checking its depth and its size as JSON.
func (c *converter) unmarshal(types *typeSet, body []byte, m *dynamicpb.Message) error {
	if err := c.walker.walk(types, m.Descriptor(), body); err != nil {
		return err
	}
	return proto.UnmarshalOptions{AllowPartial: true, DiscardUnknown: true, Resolver: types}.Unmarshal(body, m)
}

// FindMessageByURL returns the type of an Any's content. It treats content of an unknown type as bytes.
func (c *converter) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	for _, types := range []*typeSet{c.typeSet, wellKnownTypes()} {
		if t, err := types.FindMessageByURL(url); err == nil {
			return contentType{MessageType: t, methods: func(m *dynamicpb.Message) *protoiface.Methods { return c.knownContent(types, m) }}, nil
		}
	}
	bytesValue := (*wrapperspb.BytesValue)(nil).ProtoReflect().Descriptor()
	return contentType{MessageType: dynamicpb.NewMessageType(bytesValue), methods: unknownContent}, nil
}

func (c *converter) knownContent(types *typeSet, m *dynamicpb.Message) *protoiface.Methods {
	return &protoiface.Methods{
		Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
			if c.anyBytes -= len(in.Buf); c.anyBytes < 0 {
				return protoiface.UnmarshalOutput{}, errors.New("too many Any messages are nested in each other")
			}
			return protoiface.UnmarshalOutput{}, c.unmarshal(types, in.Buf, m)
		},
	}
}

// unknownContent makes a BytesValue stand for the whole encoded content.
func unknownContent(m *dynamicpb.Message) *protoiface.Methods {
	value := m.Descriptor().Fields().Get(0)
	return &protoiface.Methods{
		Flags: protoiface.SupportMarshalDeterministic,
		Marshal: func(in protoiface.MarshalInput) (protoiface.MarshalOutput, error) {
			return protoiface.MarshalOutput{Buf: append(in.Buf, m.Get(value).Bytes()...)}, nil
		},
		Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
			m.Set(value, protoreflect.ValueOfBytes(in.Buf))
			return protoiface.UnmarshalOutput{}, nil
		},
	}
}

// contentType creates dynamic messages whose binary encoding goes through other methods.
type contentType struct {
	protoreflect.MessageType
	methods func(*dynamicpb.Message) *protoiface.Methods
}

func (t contentType) New() protoreflect.Message {
	m := dynamicpb.NewMessage(t.Descriptor())
	return &content{Message: m, methods: t.methods(m)}
}

type content struct {
	*dynamicpb.Message
	methods *protoiface.Methods
}

func (c *content) ProtoReflect() protoreflect.Message { return c }

func (c *content) Interface() protoreflect.ProtoMessage { return c }

func (c *content) ProtoMethods() *protoiface.Methods { return c.methods }
