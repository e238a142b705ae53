package browse

import (
	"bytes"
	"context"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/storage/record"
)

// decodeKey returns nil unless the request has a format for keys, or decodes records and the key names a schema.
func (s *scope) decodeKey(ctx context.Context, r *record.Record) *registry.Decoded {
	if s.KeyFormat != "" {
		return s.KeyFormat.decode(r.Key)
	}
	if s.schemas == nil {
		return nil
	}
	header, _ := r.LastHeader(schema.KeyHeader)
	return s.schemas.Key(ctx, r.Key, header)
}

// decodeValue is like decodeKey, but decodes the value.
func (s *scope) decodeValue(ctx context.Context, r *record.Record) *registry.Decoded {
	if s.ValueFormat != "" {
		return s.ValueFormat.decode(r.Value)
	}
	if s.schemas == nil {
		return nil
	}
	header, _ := r.LastHeader(schema.ValueHeader)
	return s.schemas.Value(ctx, r.Value, header)
}

// export returns the copy of a record that the client gets. It decodes the record before it truncates it.
func (l *lane) export(ctx context.Context, r *record.Record) Record {
	if l.timesOnly {
		return Record{Record: record.Record{Offset: r.Offset, TimestampMs: r.TimestampMs}, SizeBytes: contentBytes(r)}
	}
	out := newRecord(l.partition, r, l.MaxValueBytes)
	out.DecodedKey, out.DecodedValue = l.decodeKey(ctx, r), l.decodeValue(ctx, r)
	for _, d := range []*registry.Decoded{out.DecodedKey, out.DecodedValue} {
		if d == nil {
			continue
		}
		if l.MaxValueBytes > 0 && len(d.JSON) > l.MaxValueBytes {
			d.JSON, out.Truncated = bytes.Clone(truncate(d.JSON, l.MaxValueBytes)), true
		}
	}
	return out
}

// decodedCost returns how much of MaxPageBytes a decoded key or value takes.
func decodedCost(d *registry.Decoded) int {
	if d == nil {
		return 0
	}
	return recordOverheadBytes + len(d.Subject) + len(d.JSON) + len(d.Problem)
}
