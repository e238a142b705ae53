package protobuf

import (
	"encoding/base64"
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/streamhouse/streamhouse/schema"
)

func FuzzParse(f *testing.F) {
	for _, name := range []string{"proto2", "proto3", "editions"} {
		text, err := os.ReadFile("testdata/" + name + ".txt")
		require.NoError(f, err)
		descriptor, err := proto.Marshal(descriptorOf(f, mustParse(f, string(text))))
		require.NoError(f, err)
		f.Add(text, false)
		f.Add(descriptor, true)
	}
	f.Fuzz(func(t *testing.T, data []byte, isDescriptor bool) {
		text := string(data)
		if isDescriptor {
			text = base64.StdEncoding.EncodeToString(data)
		}
		s, err := Parse(schema.Source{Text: text})
		if err != nil {
			return
		}
		requireStable(t, s)
		stored, err := Parse(schema.Source{Text: s.Canonical(), Lenient: true})
		require.NoError(t, err)
		require.Equal(t, s.Canonical(), stored.Canonical())
	})
}

func FuzzPayload(f *testing.F) {
	s, payload := sampleEvent(f)
	f.Add(payload)
	f.Add([]byte("\x08\x00\x04\x00\x00\x08\x01"))
	f.Add([]byte("\x00\x43\x08\x01\x44\x3a\x0f\x0a\x08t/p.Item\x12\x03\x0a\x01x"))
	p := s.(*parsed)
	f.Fuzz(func(t *testing.T, payload []byte) {
		const maxBytes = 4096
		invalid := s.Validate(payload)
		if text, err := s.Decode(payload, maxBytes); err == nil {
			require.NoError(t, invalid)
			require.True(t, json.Valid(text))
			require.LessOrEqual(t, len(text), maxBytes)
		}
		if invalid == nil {
			// The library must be able to read whatever Validate accepts.
			m, body, err := p.split(payload)
			require.NoError(t, err)
			require.NoError(t, proto.UnmarshalOptions{Resolver: p.types()}.Unmarshal(body, dynamicpb.NewMessage(m)))
		}
	})
}

func FuzzEncode(f *testing.F) {
	s := mustParse(f, eventSchema)
	f.Add(`{"eventId":1,"counts":{"a":2},"G":{"on":true},"value":[{"a":null}],"any":{"@type":"t/p.Item","sku":"x"}}`, "")
	f.Add(`{"sku":"x"}`, "Item")
	f.Fuzz(func(t *testing.T, value, message string) {
		payload, err := s.Encode([]byte(value), message)
		if err != nil {
			require.NotContains(t, err.Error(), "cannot process the schema")
			return
		}
		require.NoError(t, s.Validate(payload))
	})
}
