package browse

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Filter selects the records that meet all of its conditions. The zero Filter selects every record.
type Filter struct {
	// Key is the exact key, or nil for any key. A decoded key also matches by its JSON, or by its content if it is a string.
	Key []byte
	// HeaderKey is the name of a header that the record must have, or empty. HeaderValue is the exact value of that
	// header, or nil for any value.
	HeaderKey   string
	HeaderValue []byte
	// Text must occur in the key, in the value, or in the name or the value of a header. Case is ignored. It
	// may also occur in the JSON of a decoded key or value.
	Text string
	// Field is a condition on the JSON of the value, or nil.
	Field *Field
}

// matcher applies a Filter. It is not safe for concurrent use.
type matcher struct {
	Filter
	textMatcher

	parser *jsontext.Decoder // reused for Field
	// decodeKey and decodeValue are nil unless the request decodes records.
	decodeKey, decodeValue func(*record.Record) *registry.Decoded
}

func newMatcher(f Filter) *matcher {
	return &matcher{Filter: f, textMatcher: newTextMatcher(f.Text)}
}

func (m *matcher) matches(r *record.Record) bool {
	if m.Key != nil && (r.Key == nil || !bytes.Equal(r.Key, m.Key) && !m.isDecodedKey(r)) {
		return false
	}
	if m.HeaderKey != "" && !slices.ContainsFunc(r.Headers, m.isHeader) {
		return false
	}
	if m.Field != nil && !m.hasField(r) {
		return false
	}
	return m.Text == "" || m.hasText(r.Value) || m.hasText(r.Key) ||
		slices.ContainsFunc(r.Headers, func(h record.Header) bool { return m.hasText([]byte(h.Key)) || m.hasText(h.Value) }) ||
		m.hasDecodedText(m.decodeValue, r) || m.hasDecodedText(m.decodeKey, r)
}

func (m *matcher) isDecodedKey(r *record.Record) bool {
	if m.decodeKey == nil {
		return false
	}
	d := m.decodeKey(r)
	return d != nil && m.isKeyJSON(d.JSON)
}

func (m *matcher) isKeyJSON(data []byte) bool {
	if len(data) == 0 {
		return false
	}
	var content string
	return bytes.Equal(data, m.Key) || data[0] == '"' && json.Unmarshal(data, &content) == nil && content == string(m.Key)
}

func (m *matcher) hasDecodedText(decode func(*record.Record) *registry.Decoded, r *record.Record) bool {
	if decode == nil {
		return false
	}
	d := decode(r)
	return d != nil && m.hasText(d.JSON)
}

func (m *matcher) isHeader(h record.Header) bool {
	return h.Key == m.HeaderKey && (m.HeaderValue == nil || h.Value != nil && bytes.Equal(h.Value, m.HeaderValue))
}

func (m *matcher) hasField(r *record.Record) bool {
	value := r.Value
	if m.decodeValue != nil {
		if d := m.decodeValue(r); d != nil && d.JSON != nil {
			value = d.JSON
		}
	}
	if m.parser == nil {
		m.parser = new(jsontext.Decoder)
	}
	return m.Field.matches(m.parser, value)
}
