package registry

import (
	"context"
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// The options are constant, so the constructors cannot fail.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(schema.MaxTextBytes), zstd.WithLowerEncoderMem(true))
		return e
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(concurrentParses), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(2*schema.MaxTextBytes))
		return d
	})
)

// Text returns the text of a stored schema.
func Text(s *Schema) (string, error) {
	text, err := decompressor().DecodeAll(s.GetCompressedText(), nil)
	if err != nil {
		return "", fmt.Errorf("decompress schema %d: %w", s.GetId(), err)
	}
	return string(text), nil
}

// Parsed returns a stored schema in parsed form. It checks no permission.
func (r *Registry) Parsed(ctx context.Context, s *Schema) (schema.Schema, error) {
	return r.parsedIn(ctx, r.local(), s)
}

// parsedIn parses a schema with its references as they are in state, unless the result is cached.
func (r *Registry) parsedIn(ctx context.Context, state *schemas.State, s *Schema) (parsed schema.Schema, err error) {
	if parsed, ok := r.cache.Get(s); ok {
		return parsed, nil
	}
	err = r.loading.do(ctx, func() error {
		var ok bool
		if parsed, ok = r.cache.Get(s); ok { // Another request has parsed it while this one waited.
			return nil
		}
		if parsed, err = parseStored(state, s); err != nil {
			return err
		}
		// Even a schema that exceeds the limit is cached, because it would otherwise be parsed for every request.
		r.cache.Add(s, parsed, parsed.MemorySize(), cacheLimit(state))
		return nil
	})
	return parsed, err
}

func parseStored(state *schemas.State, s *Schema) (schema.Schema, error) {
	source := schema.Source{Lenient: true}
	var err error
	if source.Text, err = Text(s); err != nil {
		return nil, err
	}
	if source.Dependencies, err = dependencies(state, s.Context, s.GetType(), s.GetReferences()); err != nil {
		return nil, err
	}
	parsed, err := languages.Parse(schema.Type(s.GetType()), source)
	if err != nil {
		return nil, CodeInvalidSchema.Errorf("cannot parse the stored schema %d: %v", s.GetId(), err)
	}
	return parsed, nil
}

// Dependencies returns the direct and indirect references of a stored schema, each after those that it depends on. It
// checks no permission, because a caller who may read a schema may read these too.
func (r *Registry) Dependencies(s *Schema) ([]schema.Dependency, error) {
	return dependencies(r.local(), s.Context, s.GetType(), s.GetReferences())
}

func dependencies(state *schemas.State, context, schemaType string, refs []*metav1.SchemaReference) ([]schema.Dependency, error) {
	w := dependencyWalk{state: state, schemaType: schemaType, bound: make(map[string]binding), seen: make(map[string]bool)}
	err := w.visit(context, refs)
	return w.found, err
}

// dependencyWalk collects dependencies depth first. It visits each name once, so that a schema to which many others
// refer costs no more than any other. If one name stands for several versions, a schema's own reference wins over those
// of its dependencies. The order of the references has no effect, because it is not part of a schema's identity.
type dependencyWalk struct {
	state      *schemas.State
	schemaType string
	bound      map[string]binding
	seen       map[string]bool
	found      []schema.Dependency
	bytes      int
}

// binding is the version that a name stands for.
type binding struct {
	subject Subject
	version int32
}

func (w *dependencyWalk) visit(context string, refs []*metav1.SchemaReference) error {
	for _, ref := range refs {
		if _, ok := w.bound[ref.GetName()]; !ok {
			w.bound[ref.GetName()] = binding{schemas.ReferencedSubject(context, ref), ref.GetVersion()}
		}
	}
	for _, ref := range sortedByName(refs) {
		if w.seen[ref.GetName()] {
			continue
		}
		if w.seen[ref.GetName()] = true; len(w.bound) > schema.MaxDependencies {
			return CodeInvalidSchema.Errorf("the schema has more than %d direct and indirect references", schema.MaxDependencies)
		}
		to := w.bound[ref.GetName()]
		v, ok := w.state.Version(to.subject, to.version)
		if !ok {
			return errUnknownReference(ref.GetName(), to.subject, to.version)
		}
		s := w.state.SchemaOf(v)
		if s.GetType() != w.schemaType {
			return CodeInvalidSchema.Errorf("reference %.200q has type %s; expected %s", ref.GetName(), s.GetType(), w.schemaType)
		}
		text, err := Text(s)
		if err != nil {
			return err
		}
		if w.bytes += len(text); w.bytes > schema.MaxDependencyBytes {
			return CodeTooLarge.Errorf("the direct and indirect references of the schema exceed the limit of %d bytes", schema.MaxDependencyBytes)
		}
		if err := w.visit(s.Context, s.GetReferences()); err != nil {
			return err
		}
		w.found = append(w.found, schema.Dependency{Name: ref.GetName(), Text: text})
	}
	return nil
}

func errUnknownReference(name string, subject Subject, version int32) error {
	return CodeInvalidSchema.Errorf("reference %.200q: %v", name, errVersionNotFound(subject, version))
}

// Render returns the text of a schema in a format of the REST API, such as "serialized". For a format that is empty or
// that the schema's language does not have, it returns the stored text.
func (r *Registry) Render(ctx context.Context, s *Schema, format string) (text string, err error) {
	if format == "" {
		return Text(s)
	}
	parsed, err := r.Parsed(ctx, s)
	if err != nil {
		return "", err
	}
	err = r.checking.do(ctx, func() error {
		var ok bool
		if text, ok = parsed.Render(format); !ok {
			text, err = Text(s)
		}
		return err
	})
	return text, err
}
