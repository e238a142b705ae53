package serde

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/internal/lru"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

const (
	// maxCachedBytes limits the memory of the parsed schemas. entryBytes is added for each entry, so that failed lookups
	// count too.
	maxCachedBytes = 64 << 20
	entryBytes     = 1 << 10
	// failureLifetime is how long a failed lookup is cached. The schema may be imported or become readable later.
	failureLifetime = 30 * time.Second
)

// Decoder implements lines.Decoder. It keeps the most recently used schemas, and is not safe for concurrent use.
type Decoder struct {
	registry  Registry
	timeout   time.Duration
	avroBytes avro.BytesEncoding

	entries  *lru.Cache[cacheKey, *entry]
	maxBytes int
}

// cacheKey includes the subject, because it selects the context in which an ID counts.
type cacheKey struct {
	id      schema.Identifier
	subject string
}

// entry holds a schema, or the reason why it cannot be used.
type entry struct {
	key     cacheKey
	parsed  schema.Schema
	err     error
	fetched time.Time
	bytes   int
}

// NewDecoder returns a decoder that waits for at most timeout for each schema.
func NewDecoder(registry Registry, timeout time.Duration, avroBytes avro.BytesEncoding) *Decoder {
	return &Decoder{registry: registry, timeout: timeout, avroBytes: avroBytes, entries: lru.New[cacheKey, *entry](), maxBytes: maxCachedBytes}
}

// Key implements lines.Decoder.
func (d *Decoder) Key(ctx context.Context, r *client.Record) (lines.Decoded, error) {
	return d.decode(ctx, r.Topic+"-key", r.Key, lastHeader(r, schema.KeyHeader))
}

// Value implements lines.Decoder.
func (d *Decoder) Value(ctx context.Context, r *client.Record) (lines.Decoded, error) {
	return d.decode(ctx, r.Topic+"-value", r.Value, lastHeader(r, schema.ValueHeader))
}

func lastHeader(r *client.Record, name string) []byte {
	for _, h := range slices.Backward(r.Headers) {
		if h.Key == name {
			return h.Value
		}
	}
	return nil
}

func (d *Decoder) decode(ctx context.Context, subject string, data, header []byte) (out lines.Decoded, err error) {
	if data == nil {
		return out, nil
	}
	var id schema.Identifier
	var payload []byte
	id, payload, out.Err = schema.Split(data, header)
	if out.Err == nil && !id.HasGUID && id.ID <= 0 { // A small big-endian number starts like a prefix.
		out.Err = fmt.Errorf("%w: the ID would be %d", schema.ErrNotFramed, id.ID)
	}
	if out.Err == nil {
		var e *entry
		if e, err = d.lookup(ctx, cacheKey{id, subject}); err != nil {
			return out, fmt.Errorf("fetch schema %s: %w", id, err)
		}
		out = e.decode(payload, d.avroBytes)
	}
	return out, nil
}

func (e *entry) decode(payload []byte, avroBytes avro.BytesEncoding) lines.Decoded {
	if e.err != nil {
		return lines.Decoded{Err: e.err}
	}
	text, err := avroBytes.Decode(e.parsed, payload, lines.MaxBytes)
	if err == nil && !json.Valid(text) { // encoding/json could not write it
		err = errors.New("the value is nested too deeply")
	}
	if err != nil {
		return lines.Decoded{Err: fmt.Errorf("schema %s: %w", e.key.id, err)}
	}
	return lines.Decoded{JSON: text, Schema: e.key.id}
}

func (d *Decoder) lookup(ctx context.Context, key cacheKey) (*entry, error) {
	if e, ok := d.entries.Get(key); ok && (e.err == nil || time.Since(e.fetched) < failureLifetime) {
		return e, nil
	}
	d.entries.Remove(key)
	e, err := d.fetch(ctx, key)
	if err == nil {
		d.entries.Add(key, e, e.bytes, d.maxBytes)
	}
	return e, err
}

// fetch returns an error if the registry is unavailable. If the cause is the schema, the entry holds the error.
func (d *Decoder) fetch(ctx context.Context, key cacheKey) (*entry, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	q := client.SchemaQuery{Subject: key.subject, ID: key.id.ID, Dependencies: true}
	if key.id.HasGUID {
		q.GUID = key.id.String()
	}
	s, err := d.registry.GetSchema(ctx, q)
	e := &entry{key: key, err: err, fetched: time.Now(), bytes: entryBytes}
	switch {
	case errors.Is(err, client.ErrSchemaNotFound), errors.Is(err, client.ErrPermissionDenied), errors.Is(err, client.ErrInvalidSchema):
	case err != nil:
		return nil, err
	default:
		if e.parsed, e.err = Parse(s); e.err == nil {
			e.bytes += e.parsed.MemorySize()
		}
	}
	return e, nil
}
