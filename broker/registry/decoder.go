package registry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
)

const (
	// MaxDecodedBytes limits the JSON of one key or value.
	MaxDecodedBytes = 2 << 20
	// maxResolved limits the schemas that a Decoder remembers.
	maxResolved = 1024
)

// Decoded is the result of decoding a key or a value that names a schema.
type Decoded struct {
	// ID is zero unless the record has an ID, or a GUID that is known. Type is empty if the schema is not available.
	ID   int32
	Type schema.Type
	// Subject and Version identify a version that has the schema. They are empty if the caller may read none.
	Subject string
	Version int32
	// JSON is nil if Problem says why the data could not be decoded.
	JSON    []byte
	Problem string
}

// Decoder decodes the keys or values of a topic for one caller. It is safe for concurrent use.
//
// Binary data often looks like a schema ID by accident. Unlike SchemaByID, a Decoder therefore takes at most one barrier
// between two calls of Reset, and omits a schema that the caller may not read without an audit entry, as a list does.
type Decoder struct {
	registry   *Registry
	key, value Subject
	avroBytes  avro.BytesEncoding

	mu       sync.Mutex
	resolved map[schemaUse]resolution // guarded by mu
	// refreshed is set once the barrier has been tried, and stale if it has failed. Both are guarded by mu.
	refreshed, stale bool
}

// schemaUse is a schema as a record names it, with the subject under which it is expected.
type schemaUse struct {
	hint Subject
	id   schema.Identifier
}

// resolution holds a schema and its description. The schema is nil if the description has a problem.
type resolution struct {
	Decoded

	schema *Schema
}

// NewDecoder returns a Decoder for a topic whose subjects are in the given context. SchemaByID describes when other
// contexts are searched too.
func (r *Registry) NewDecoder(schemaContext, topic string, avroBytes avro.BytesEncoding) *Decoder {
	return &Decoder{
		registry: r, key: Subject{Context: schemaContext, Name: topic + "-key"}, value: Subject{Context: schemaContext, Name: topic + "-value"},
		avroBytes: avroBytes, resolved: make(map[schemaUse]resolution),
	}
}

// Reset makes the Decoder notice new schemas and permissions. The caller must call it before it decodes records that were
// written after the previous call.
func (d *Decoder) Reset() {
	d.mu.Lock()
	defer d.mu.Unlock()
	clear(d.resolved)
	d.refreshed, d.stale = false, false
}

// Key decodes a key. It returns nil if the key names no schema. header is as for schema.Split.
func (d *Decoder) Key(ctx context.Context, data, header []byte) *Decoded {
	return d.decode(ctx, d.key, data, header)
}

// Value is like Key, but decodes a value.
func (d *Decoder) Value(ctx context.Context, data, header []byte) *Decoded {
	return d.decode(ctx, d.value, data, header)
}

func (d *Decoder) decode(ctx context.Context, hint Subject, data, header []byte) *Decoded {
	if data == nil || header == nil && (len(data) == 0 || data[0] > 1) { // spares plain text the cost of an error
		return nil
	}
	id, payload, err := schema.Split(data, header)
	switch {
	case header == nil && (err != nil || !id.HasGUID && id.ID <= 0): // such as a small big-endian integer
		return nil
	case err != nil:
		return &Decoded{Problem: err.Error()}
	case ctx.Err() != nil: // a batch of small records can take minutes to decode if each expands to the limit
		return &Decoded{Problem: ctx.Err().Error()}
	}
	found := d.resolve(ctx, schemaUse{hint, id})
	out := found.Decoded
	if found.schema == nil {
		return &out
	}
	parsed, err := d.registry.Parsed(ctx, found.schema)
	if err == nil {
		out.JSON, err = d.avroBytes.Decode(parsed, payload, MaxDecodedBytes)
	}
	switch {
	case errors.Is(err, schema.ErrOutputTooLarge):
		out.JSON, out.Problem = nil, fmt.Sprintf("the JSON would exceed the limit of %d bytes", MaxDecodedBytes)
	case err != nil:
		out.JSON, out.Problem = nil, fmt.Sprintf("%.500s", err)
	}
	return &out
}

func (d *Decoder) resolve(ctx context.Context, use schemaUse) resolution {
	d.mu.Lock()
	defer d.mu.Unlock()
	if known, ok := d.resolved[use]; ok {
		return known
	}
	found, certain := d.find(ctx, use)
	if !certain && !d.refreshed {
		quick, cancel := context.WithTimeout(ctx, staleAfter)
		defer cancel()
		d.refreshed, d.stale = true, d.registry.meta.Barrier(quick) != nil
		found, _ = d.find(ctx, use)
	}
	if found.schema != nil {
		// The registry does not cache a failure, so every record would parse the schema again.
		if _, err := d.registry.Parsed(ctx, found.schema); err != nil {
			found.schema, found.Problem = nil, fmt.Sprintf("%.500s", err)
		}
	}
	if len(d.resolved) == maxResolved {
		clear(d.resolved)
	}
	d.resolved[use] = found
	return found
}

// find looks for a schema in the local state. certain is false if a newer state could give another result.
func (d *Decoder) find(ctx context.Context, use schemaUse) (found resolution, certain bool) {
	state := d.registry.local()
	var candidates []*Schema
	if use.id.HasGUID {
		for s := range state.SchemasByGUID(use.id.GUID) {
			at := len(candidates)
			if s.Context == use.hint.Context { // An imported GUID may have different dependencies in each context.
				at = 0
			}
			candidates, certain = slices.Insert(candidates, at, s), true
		}
	} else if s, sure := findID(state, use.hint, use.id.ID); s != nil {
		candidates, certain = []*Schema{s}, sure
	}
	found.ID = use.id.ID
	if len(candidates) == 0 {
		if found.Problem = fmt.Sprintf("schema %s not found", use.id); d.stale {
			found.Problem += " on this node, and the metadata leader does not respond"
		}
		return found, false
	}
	scope := d.registry.auth.Scope(ctx)
	for _, s := range candidates {
		if _, ok := readableThrough(scope, state, s); !ok {
			continue
		}
		found.schema, found.ID, found.Type = s, s.GetId(), schema.Type(s.GetType())
		if v, ok := preferredUse(scope, state, s, use.hint.Name); ok {
			found.Subject, found.Version = v.Subject.String(), v.Number
		}
		return found, certain
	}
	found.Problem = fmt.Sprintf("reading schema %s requires the read permission on one of its subjects", use.id)
	return found, false
}

// preferredUse returns a readable version that has a schema. It prefers the named subject, and then a version that is not
// deleted.
func preferredUse(scope auth.Scope, state *schemas.State, s *Schema, name string) (best schemas.Version, found bool) {
	if v, ok := state.VersionWithID(Subject{Context: s.Context, Name: name}, s.GetId()); ok && canRead(scope, v.Subject) {
		return v, true
	}
	for v := range state.Uses(s) {
		if !canRead(scope, v.Subject) {
			continue
		}
		if best, found = v, true; !v.Deleted {
			break
		}
	}
	return best, found
}
