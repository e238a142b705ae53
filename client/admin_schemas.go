package client

import (
	"context"

	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Reasons of the schema registry. Error.Metadata["error_code"] holds the more specific code of the REST API.
const (
	// ErrSchemaNotFound means that the subject, the version or the schema does not exist.
	ErrSchemaNotFound Reason = "SCHEMA_NOT_FOUND"
	// ErrInvalidSchema means that the schema cannot be parsed, has an unknown reference or exceeds a limit.
	ErrInvalidSchema Reason = "INVALID_SCHEMA"
	// ErrIncompatibleSchema means that the schema violates the compatibility level of the subject.
	ErrIncompatibleSchema Reason = "INCOMPATIBLE_SCHEMA"
	// ErrSchemaChangeNotPermitted means that a mode, a reference or a limit of the registry prevents the change.
	ErrSchemaChangeNotPermitted Reason = "SCHEMA_CHANGE_NOT_PERMITTED"
)

// Schema is the content of a schema.
type Schema struct {
	// Type is "AVRO", "PROTOBUF" or "JSON". The default is "AVRO".
	Type string
	// Text is the schema itself.
	Text string
	// References lists the versions that the schema depends on.
	References []SchemaReference
	// Metadata and RuleSet are JSON objects in the form of the REST API, or empty. A new version without them inherits
	// those of the latest version.
	Metadata, RuleSet string
}

// SchemaReference gives a name to a version that a schema depends on.
type SchemaReference struct {
	// Name is a full name in Avro, an import path in Protobuf, or the URL of a $ref in JSON Schema.
	Name string
	// Subject is in the context of the schema that has the reference, unless it has the form ":.context:name".
	Subject string
	// Version is 0 for the latest version at the time of the registration.
	Version int32
}

func (s Schema) proto() *streamhousev1.Schema {
	return &streamhousev1.Schema{
		Type: s.Type, Text: s.Text, MetadataJson: s.Metadata, RuleSetJson: s.RuleSet,
		References: convert(s.References, func(r SchemaReference) *streamhousev1.SchemaReference {
			return &streamhousev1.SchemaReference{Name: r.Name, Subject: r.Subject, Version: r.Version}
		}),
	}
}

// SchemaVersion identifies a version of a subject and its schema.
type SchemaVersion struct {
	// Subject has the form ":.context:name" outside the default context.
	Subject string
	// Version counts in the subject, and ID counts in the context.
	Version, ID int32
	// GUID identifies the schema's content in all contexts. It is written as a UUID.
	GUID string
	// Type is "AVRO", "PROTOBUF" or "JSON".
	Type string
	// Deleted reports whether the version is soft-deleted.
	Deleted bool
}

func schemaVersionFrom(v *streamhousev1.SchemaVersion) SchemaVersion {
	return SchemaVersion{v.GetSubject(), v.GetVersion(), v.GetId(), v.GetGuid(), v.GetType(), v.GetDeleted()}
}

// Subject summarizes a subject of the schema registry.
type Subject struct {
	// Latest is the highest version that is not deleted. If all versions are soft-deleted, it is the highest of them.
	Latest SchemaVersion
	// Versions is the number of versions that are not deleted.
	Versions int32
	// Compatibility and Mode are the level and the mode that apply to the subject.
	Compatibility, Mode string
}

// schemaRequest is like request, and explains the response of a node that has no schema registry.
func schemaRequest[Req, Res any](
	ctx context.Context, a *Admin, policy retryPolicy, method func(api, context.Context, *Req, ...grpc.CallOption) (*Res, error), req *Req,
) (*Res, error) {
	res, err := request(ctx, a.c, policy, method, req)
	return res, explainUnimplemented(err, "the node runs a version without a schema registry; upgrade all nodes and finish the upgrade")
}

// ListSubjects returns the subjects that start with prefix and that the caller may read, sorted by context and name. A
// prefix without a context matches in all contexts. If deleted is set, the result includes soft-deleted subjects.
func (a *Admin) ListSubjects(ctx context.Context, prefix string, deleted bool) (all []Subject, err error) {
	for token := ""; ; {
		res, err := schemaRequest(ctx, a, idempotent, api.ListSubjects, &streamhousev1.ListSubjectsRequest{Prefix: prefix, IncludeDeleted: deleted, PageToken: token})
		if err != nil {
			return nil, err
		}
		for _, s := range res.GetSubjects() {
			all = append(all, Subject{schemaVersionFrom(s.GetLatest()), s.GetVersionCount(), s.GetCompatibility(), s.GetMode()})
		}
		if token = res.GetNextPageToken(); token == "" {
			return all, nil
		}
	}
}

// ListSchemaVersions returns the versions of a subject in ascending order. If deleted is set, the result includes
// soft-deleted versions.
func (a *Admin) ListSchemaVersions(ctx context.Context, subject string, deleted bool) (all []SchemaVersion, err error) {
	for after := int32(0); ; after = all[len(all)-1].Version {
		res, err := schemaRequest(ctx, a, idempotent, api.ListSchemaVersions, &streamhousev1.ListSchemaVersionsRequest{Subject: subject, IncludeDeleted: deleted, AfterVersion: after})
		if err != nil {
			return nil, err
		}
		all = append(all, convert(res.GetVersions(), schemaVersionFrom)...)
		if !res.GetMore() || len(res.GetVersions()) == 0 {
			return all, nil
		}
	}
}

// SchemaQuery selects a schema. At most one of Version, ID and GUID may be set. If none is set, the query selects the
// latest version of Subject.
type SchemaQuery struct {
	// Subject is only a hint if ID is set. It then selects the context, so pass the subject of the record's topic.
	Subject string
	// Version counts in the subject, and ID counts in the context.
	Version, ID int32
	// GUID is written as a UUID.
	GUID string
	// Deleted lets Subject and Version select a soft-deleted version. An ID or a GUID always does.
	Deleted bool
	// Dependencies requests the texts of the direct and indirect references.
	Dependencies bool
}

// RegisteredSchema is a schema that the registry holds.
type RegisteredSchema struct {
	// Identity has a subject and a version only if the query has selected the schema by them.
	Identity SchemaVersion
	// Schema is the content.
	Schema Schema
	// Dependencies holds the direct and indirect references, each after those that it depends on.
	Dependencies []SchemaDependency
}

// SchemaDependency is a direct or indirect reference of a schema.
type SchemaDependency struct {
	// Name is the name of the reference, and Text is the schema that it stands for.
	Name, Text string
}

// GetSchema returns a schema, or [ErrSchemaNotFound]. The client does not cache schemas.
func (a *Admin) GetSchema(ctx context.Context, q SchemaQuery) (RegisteredSchema, error) {
	res, err := schemaRequest(ctx, a, idempotent, api.GetSchema, &streamhousev1.GetSchemaRequest{
		Subject: q.Subject, Version: q.Version, Id: q.ID, Guid: q.GUID, IncludeDeleted: q.Deleted, IncludeDependencies: q.Dependencies,
	})
	s := res.GetSchema()
	return RegisteredSchema{
		Identity: schemaVersionFrom(res.GetVersion()),
		Schema: Schema{
			Type: s.GetType(), Text: s.GetText(), Metadata: s.GetMetadataJson(), RuleSet: s.GetRuleSetJson(),
			References: convert(s.GetReferences(), func(r *streamhousev1.SchemaReference) SchemaReference {
				return SchemaReference{r.GetName(), r.GetSubject(), r.GetVersion()}
			}),
		},
		Dependencies: convert(res.GetDependencies(), func(d *streamhousev1.SchemaDependency) SchemaDependency {
			return SchemaDependency{d.GetName(), d.GetText()}
		}),
	}, err
}

// RegisterSchema adds a schema to a subject and returns the new version. If the subject already has the schema, it
// returns that version. With normalize, differences of order that have no meaning are ignored.
func (a *Admin) RegisterSchema(ctx context.Context, subject string, s Schema, normalize bool) (SchemaVersion, error) {
	res, err := schemaRequest(ctx, a, idempotent, api.RegisterSchema, &streamhousev1.RegisterSchemaRequest{Subject: subject, Schema: s.proto(), Normalize: normalize})
	return schemaVersionFrom(res.GetVersion()), err
}

// ImportSchema adds a schema from another registry with the Subject, Version, ID and GUID of as. Version and GUID are
// optional. The subject must be in mode IMPORT.
func (a *Admin) ImportSchema(ctx context.Context, as SchemaVersion, s Schema) (SchemaVersion, error) {
	res, err := schemaRequest(ctx, a, idempotent, api.RegisterSchema, &streamhousev1.RegisterSchemaRequest{
		Subject: as.Subject, Schema: s.proto(), Import: &streamhousev1.SchemaImport{Id: as.ID, Version: as.Version, Guid: as.GUID},
	})
	return schemaVersionFrom(res.GetVersion()), err
}

// CheckSchema returns the reasons why a schema is incompatible with a version of a subject, or none if it is
// compatible. If version is 0, it checks the schema as a registration would.
func (a *Admin) CheckSchema(ctx context.Context, subject string, version int32, s Schema) (problems []string, err error) {
	res, err := schemaRequest(ctx, a, idempotent, api.CheckSchema, &streamhousev1.CheckSchemaRequest{Subject: subject, Schema: s.proto(), Version: version})
	return res.GetProblems(), err
}

// DeleteSchemaVersions deletes one version of a subject, or all of them if version is 0, and returns their numbers. A
// soft delete hides a version, but its ID still resolves. A permanent delete requires a soft delete first.
func (a *Admin) DeleteSchemaVersions(ctx context.Context, subject string, version int32, permanent bool) ([]int32, error) {
	res, err := schemaRequest(ctx, a, nonIdempotent, api.DeleteSchemaVersions, &streamhousev1.DeleteSchemaVersionsRequest{Subject: subject, Version: version, Permanent: permanent})
	return res.GetVersions(), err
}

// SchemaSettings holds the settings of a subject or a context. A config is a JSON object in the form of the REST API,
// such as {"compatibilityLevel":"BACKWARD"}.
type SchemaSettings struct {
	// Config and Mode are the settings that apply, including those that are inherited.
	Config, Mode string
	// OwnConfig and OwnMode are empty if the scope only inherits them. The default context always has both.
	OwnConfig, OwnMode string
}

// SchemaSettings returns the settings of a scope, which is a subject, a context such as ":.context:", or the empty
// string for the default context.
func (a *Admin) SchemaSettings(ctx context.Context, scope string) (SchemaSettings, error) {
	res, err := schemaRequest(ctx, a, idempotent, api.GetSchemaSettings, &streamhousev1.GetSchemaSettingsRequest{Scope: scope})
	return SchemaSettings{res.GetConfigJson(), res.GetMode(), res.GetOwnConfigJson(), res.GetOwnMode()}, err
}

// SetSchemaConfig sets the fields that the JSON object config has, and keeps the others. The empty string removes the
// scope's own config.
func (a *Admin) SetSchemaConfig(ctx context.Context, scope, config string) error {
	_, err := schemaRequest(ctx, a, idempotent, api.SetSchemaConfig, &streamhousev1.SetSchemaConfigRequest{Scope: scope, ConfigJson: config})
	return err
}

// SetSchemaMode sets the mode of a scope to "READWRITE", "READONLY", "READONLY_OVERRIDE" or "IMPORT". The empty string
// removes the scope's own mode. A scope that has schemas can switch to "IMPORT" only with force.
func (a *Admin) SetSchemaMode(ctx context.Context, scope, mode string, force bool) error {
	_, err := schemaRequest(ctx, a, idempotent, api.SetSchemaMode, &streamhousev1.SetSchemaModeRequest{Scope: scope, Mode: mode, Force: force})
	return err
}
