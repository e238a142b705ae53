package protobuf

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	errNoMessage  = errors.New("the schema declares no message")
	errBadIndexes = errors.New("the payload does not start with valid message indexes")
)

// RecordName returns the full name of the message that the payload's indexes select.
func (p *parsed) RecordName(payload []byte) (string, error) {
	m, _, err := p.split(payload)
	if err != nil {
		return "", err
	}
	return string(m.FullName()), nil
}

// split returns the type of a payload and the encoded message.
//
// The message indexes are a count and a path through the nested messages, all as zigzag varints. KafkaJS writes none,
// and always means the first message. No message starts with a byte below 8, which would be a tag with the field number
// 0, so only a path of four or more indexes can be confused with a message.
func (p *parsed) split(payload []byte) (protoreflect.MessageDescriptor, []byte, error) {
	if p.file.Messages().Len() == 0 {
		return nil, nil, errNoMessage
	}
	first := p.file.Messages().Get(0)
	switch {
	case len(payload) == 0:
		return first, payload, nil
	case payload[0] == 0:
		return first, payload[1:], nil
	case payload[0] < 8:
		return p.followIndexes(payload, true)
	}
	m, body, err := p.followIndexes(payload, false)
	valid := func(m protoreflect.MessageDescriptor, body []byte) bool { return p.types().validate(m, body) == nil }
	if err == nil && (valid(m, body) || !valid(first, payload)) {
		return m, body, nil
	}
	return first, payload, nil
}

// followIndexes reads the message indexes. It builds a detailed error only if explain is set, because it fails for most
// records that have no indexes.
func (p *parsed) followIndexes(payload []byte, explain bool) (protoreflect.MessageDescriptor, []byte, error) {
	count, payload := consumeIndex(payload)
	if count < 1 {
		return nil, nil, errBadIndexes
	}
	var m protoreflect.MessageDescriptor
	for candidates := p.file.Messages(); count > 0; count-- {
		var index int64
		if index, payload = consumeIndex(payload); index < 0 {
			return nil, nil, errBadIndexes
		}
		next := p.messageAt(candidates, index)
		switch {
		case next != nil:
			m, candidates = next, next.Messages()
		case !explain:
			return nil, nil, errBadIndexes
		case m == nil:
			return nil, nil, fmt.Errorf("the payload has the message index %d, but the schema's last message has the index %d", index, candidates.Len()-1)
		default:
			return nil, nil, fmt.Errorf("the payload has the message index %d, but %s has no such nested message", index, m.FullName())
		}
	}
	return m, payload, nil
}

// consumeIndex reads a zigzag varint. It returns -1 for an invalid one.
func consumeIndex(b []byte) (int64, []byte) {
	v, n := protowire.ConsumeVarint(b)
	if n < 0 {
		return -1, nil
	}
	return protowire.DecodeZigZag(v), b[n:]
}

// messageAt returns the message with an index, or nil. A record never has the type of a map entry, so an index that
// selects one comes from a serializer that does not count map entries.
func (p *parsed) messageAt(messages protoreflect.MessageDescriptors, index int64) protoreflect.MessageDescriptor {
	if index >= int64(messages.Len()) {
		return nil
	}
	m := messages.Get(int(index))
	if !m.IsMapEntry() {
		return m
	}
	if others := p.types().recordTypes[m.Parent()]; index < int64(len(others)) {
		return others[index]
	}
	return nil
}

// encodeIndexes returns the message indexes that select m.
func encodeIndexes(m protoreflect.MessageDescriptor) []byte {
	var path []int
	for d := protoreflect.Descriptor(m); d.Parent() != nil; d = d.Parent() {
		path = append(path, d.Index())
	}
	if len(path) == 1 && path[0] == 0 {
		return []byte{0}
	}
	b := protowire.AppendVarint(nil, protowire.EncodeZigZag(int64(len(path))))
	for _, index := range slices.Backward(path) {
		b = protowire.AppendVarint(b, protowire.EncodeZigZag(int64(index)))
	}
	return b
}
