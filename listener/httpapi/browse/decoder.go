package browse

import (
	"context"
	"fmt"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxDecoderBytes limits the JSON that one Decoder returns. A page ends when it is full, but a queue has already locked
// its records, and must return all of them.
const maxDecoderBytes = 8 << 20

// Decoder decodes the records of one response that the browser has not read itself. They may be of several topics.
type Decoder struct {
	browser *Browser
	src     Source
	scopes  map[string]*scope
	bytes   int
}

// NewDecoder returns a Decoder that uses the fields Decode, AvroBytes, KeyFormat and ValueFormat of src.
func (b *Browser) NewDecoder(src Source) *Decoder {
	return &Decoder{browser: b, src: src, scopes: make(map[string]*scope)}
}

// Decode returns r with its decoded key and value, and takes ownership of its memory. It cannot fail, because a field
// that it cannot decode states the problem instead.
func (d *Decoder) Decode(ctx context.Context, topic string, partition int32, r *record.Record) Record {
	out := Record{Record: *r, Partition: partition, SizeBytes: contentBytes(r)}
	if s, err := d.scopeOf(ctx, topic); err != nil {
		out.DecodedValue = &registry.Decoded{Problem: err.Error()}
	} else {
		out.DecodedKey, out.DecodedValue = s.decodeKey(ctx, r), s.decodeValue(ctx, r)
		d.bytes += decodedCost(out.DecodedKey) + decodedCost(out.DecodedValue)
	}
	return out
}

// scopeOf returns the scope that decodes the next record of a topic, or the reason why that record is not decoded.
func (d *Decoder) scopeOf(ctx context.Context, topic string) (*scope, error) {
	if d.bytes >= maxDecoderBytes {
		return nil, fmt.Errorf("the JSON in this response has reached the limit of %d bytes; request fewer records", maxDecoderBytes)
	}
	if s, ok := d.scopes[topic]; ok {
		return s, nil
	}
	s := &scope{Source: d.src}
	if s.Decode {
		t, err := d.browser.broker.Locator().Topic(ctx, topic)
		if err != nil {
			return nil, err
		}
		s.schemas = d.browser.broker.Registry().NewDecoder(t.SchemaContext(), topic, s.AvroBytes)
	}
	d.scopes[topic] = s
	return s, nil
}
