package schemaimport

import (
	"cmp"
	"context"
	"encoding/json"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// local is this node's registry as the destination of one import. It returns only what an import uses.
type local struct {
	registry *registry.Registry
	writer   registry.MirrorWriter
	// state serves the reads, which all precede the first change.
	state *schemas.State
}

var _ destination = (*local)(nil)

func subjectOf(name string) schemas.Subject {
	return schemas.ParseSubject(name, schemas.DefaultContext)
}

// SchemaSettings returns a scope's own config, which is what a mirror replaces.
func (l *local) SchemaSettings(ctx context.Context, scope string) (client.SchemaSettings, error) {
	config := l.state.Settings(subjectOf(scope)).Config
	return client.SchemaSettings{Config: config, OwnConfig: config}, ctx.Err()
}

// ListSchemaVersions implements destination.
func (l *local) ListSchemaVersions(_ context.Context, subject string, withDeleted bool) (list []client.SchemaVersion, _ error) {
	for v := range l.state.NewestFirst(subjectOf(subject), withDeleted) {
		list = append(list, client.SchemaVersion{Subject: subject, Version: v.Number, ID: v.ID, Deleted: v.Deleted})
	}
	return list, nil
}

// GetSchema returns a schema by its ID, with its dependencies.
func (l *local) GetSchema(_ context.Context, q client.SchemaQuery) (found client.RegisteredSchema, err error) {
	s, ok := l.state.Schema(subjectOf(q.Subject).Context, q.ID)
	if !ok {
		return found, client.ErrSchemaNotFound
	}
	found.Schema = client.Schema{Type: s.GetType(), Metadata: s.GetMetadata(), RuleSet: s.GetRuleSet()}
	if found.Schema.Text, err = registry.Text(s); err != nil {
		return found, err
	}
	for _, ref := range registry.References(s) {
		found.Schema.References = append(found.Schema.References, client.SchemaReference(ref))
	}
	dependencies, _ := l.registry.Dependencies(s) // A recovery may have lost one, which this import then restores.
	for _, d := range dependencies {
		found.Dependencies = append(found.Dependencies, client.SchemaDependency(d))
	}
	return found, nil
}

// ImportSchema implements destination.
func (l *local) ImportSchema(ctx context.Context, as client.SchemaVersion, s client.Schema) (client.SchemaVersion, error) {
	in := registry.Input{Type: schema.Type(s.Type), Text: s.Text}
	for _, ref := range s.References {
		in.References = append(in.References, registry.Reference(ref))
	}
	if err := cmp.Or(decode(s.Metadata, &in.Metadata), decode(s.RuleSet, &in.RuleSet)); err != nil {
		return as, err
	}
	guid, err := uuid.Parse(cmp.Or(as.GUID, uuid.Nil.String()))
	if err != nil {
		return as, registry.CodeInvalidSchema.Errorf("the GUID %.64q is not a UUID", as.GUID)
	}
	return as, l.writer.Import(ctx, subjectOf(as.Subject), in, registry.Imported{ID: as.ID, Version: as.Version, GUID: guid})
}

// DeleteSchemaVersions soft-deletes a version. An import never deletes permanently.
func (l *local) DeleteSchemaVersions(ctx context.Context, subject string, version int32, _ bool) ([]int32, error) {
	return []int32{version}, l.writer.SoftDelete(ctx, subjectOf(subject), version)
}

// SetSchemaConfig replaces a config, so that it also loses the fields that were removed at the source.
func (l *local) SetSchemaConfig(ctx context.Context, scope, config string) error {
	var c registry.SubjectConfig
	if err := decode(config, &c); err != nil {
		return err
	}
	return l.writer.ReplaceConfig(ctx, subjectOf(scope), c)
}

// decode reverses compactJSON.
func decode(text string, into any) error { return json.Unmarshal([]byte(cmp.Or(text, "null")), into) }
