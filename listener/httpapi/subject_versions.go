package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/schema"
)

// maxListedReferrers limits the referrers in the description of a version.
const maxListedReferrers = 1000

// VersionHeader identifies a version of a subject and its schema.
type VersionHeader struct {
	Version  int32  `json:"version" example:"1" doc:"The version's number."`
	SchemaID int32  `json:"schema_id" example:"1" doc:"The ID by which records name the schema."`
	Type     string `json:"type" enum:"AVRO,PROTOBUF,JSON" doc:"The schema's language."`
	Deleted  bool   `json:"deleted" doc:"Whether the version is soft-deleted."`
}

// VersionDetails is a version of a subject with the text of its schema.
type VersionDetails struct {
	VersionHeader
	GUID          string             `json:"guid" doc:"The GUID by which a record's header can name the schema."`
	Schema        string             `json:"schema" doc:"The schema's text."`
	References    []VersionReference `json:"references" doc:"The versions that the schema depends on."`
	Referrers     []Referrer         `json:"referrers" doc:"The first 1,000 versions that depend on this one, are not deleted, and that the caller may read."`
	ReferrerCount int                `json:"referrer_count" doc:"The number of such versions."`
}

// VersionReference gives a name to a version that a schema depends on.
type VersionReference struct {
	Name    string `json:"name" example:"com.example.Address" doc:"The name that the schema uses: a full name in Avro, an import path in Protobuf, or a URL in JSON Schema."`
	Subject string `json:"subject" example:"address" doc:"The subject. Without the qualifier :.CONTEXT:, it is in the context of the schema that refers to it."`
	Version int32  `json:"version" minimum:"1" example:"1" doc:"The version of that subject."`
}

// Referrer is a version whose schema depends on another version.
type Referrer struct {
	Subject string `json:"subject" doc:"The subject's name."`
	Version int32  `json:"version" doc:"The version's number."`
}

// NewSchema is a schema to check or to register.
type NewSchema struct {
	Type       string             `json:"type,omitzero" enum:"AVRO,PROTOBUF,JSON" doc:"The schema's language. The default is AVRO."`
	Schema     string             `json:"schema" example:"{\"type\":\"string\"}" doc:"The schema's text."`
	References []VersionReference `json:"references,omitzero" maxItems:"1000" doc:"The versions that the schema depends on."`
}

// SchemaVerdict is the result of a compatibility check.
type SchemaVerdict struct {
	Compatible bool     `json:"compatible" doc:"Whether the schema meets the subject's compatibility level."`
	Problems   []string `json:"problems" doc:"Up to 20 reasons why it does not. Each starts with the name of a rule."`

	RegisteredVersion int32 `json:"registered_version,omitzero" doc:"The version that has this schema already. A registration then succeeds without a change, even if compatible is false."`
}

// Registration is the result of registering a schema.
type Registration struct {
	VersionHeader
	Existed bool `json:"existed,omitzero" doc:"Whether the subject had the schema already, so that nothing was registered."`
}

func (s *Server) registerSubjectVersions() {
	handle(s, route{
		ID: "GetSubjectVersion", Method: http.MethodGet, Path: "/subjects/versions", Tag: subjectsTag, Summary: "Get a version and its schema",
	}, s.describeSubjectVersion)
	handle(s, route{
		ID: "RegisterSchema", Method: http.MethodPost, Path: "/subjects/versions", Tag: subjectsTag, Summary: "Register a schema",
		Description: "The first version creates the subject. If the subject has the schema already, the response names that version, and nothing changes.",
	}, s.addSubjectVersion)
	handle(s, route{
		ID: "CheckSchema", Method: http.MethodPost, Path: "/subjects/check", Tag: subjectsTag, Summary: "Check a schema without registering it",
		Description: "A schema that cannot be parsed is rejected with the reason INVALID_SCHEMA.",
	}, s.checkNewSchema)
}

func newVersionHeader(v registry.Version) VersionHeader {
	return VersionHeader{Version: v.Number, SchemaID: v.ID, Type: v.Schema.GetType(), Deleted: v.Deleted}
}

type describeSubjectVersionInput struct {
	SubjectParam
	Version int32 `query:"version" minimum:"1" doc:"The version, which may be soft-deleted. The default is the highest version that is not deleted."`
}

func (s *Server) describeSubjectVersion(ctx context.Context, in *describeSubjectVersionInput) (*VersionDetails, error) {
	r, number := s.broker.Registry(), registry.Latest
	if in.Version > 0 {
		number = in.Version
	}
	v, err := r.Version(ctx, in.parse(), number, number != registry.Latest)
	if err != nil {
		return nil, err
	}
	guid, _ := uuid.FromBytes(v.Schema.GetGuid()) // a stored GUID has 16 bytes
	out := &VersionDetails{VersionHeader: newVersionHeader(v), GUID: guid.String()}
	if out.Schema, err = readableText(ctx, r, v.Schema); err != nil {
		return nil, err
	}
	for _, ref := range registry.References(v.Schema) {
		out.References = append(out.References, VersionReference{Name: ref.Name, Subject: qualifiedReference(ref, v.Subject.Context), Version: ref.Version})
	}
	// The caller may be allowed to read only this version, because a readable schema refers to it.
	if !s.auth.Allows(ctx, access.Read, access.Subject(v.Subject.String())) {
		return out, nil
	}
	referrers, err := r.ReferencedBy(ctx, in.parse(), v.Number)
	if err != nil {
		return nil, err
	}
	out.ReferrerCount = len(referrers)
	for _, referrer := range referrers[:min(len(referrers), maxListedReferrers)] {
		out.Referrers = append(out.Referrers, Referrer{Subject: referrer.Subject.String(), Version: referrer.Number})
	}
	return out, nil
}

// qualifiedReference returns a name for the subject of a reference that is valid both as a parameter and in a new version.
func qualifiedReference(ref registry.Reference, schemaContext string) string {
	if schemaContext == schemas.DefaultContext || strings.HasPrefix(ref.Subject, ":.") {
		return ref.Subject
	}
	return registry.Subject{Context: schemaContext, Name: ref.Subject}.String()
}

// readableText returns the text of a schema. An import may have stored a Protobuf schema as a base64 descriptor.
func readableText(ctx context.Context, r *registry.Registry, s *registry.Schema) (string, error) {
	text, err := registry.Text(s)
	if err != nil || schema.Type(s.GetType()) != schema.Protobuf || strings.ContainsAny(text, ";{") {
		return text, err
	}
	parsed, err := r.Parsed(ctx, s)
	if err != nil {
		return "", err
	}
	return parsed.Canonical(), nil
}

type newSchemaInput struct {
	SubjectParam
	Body NewSchema
}

func (in *newSchemaInput) input() registry.Input {
	out := registry.Input{Type: schema.Type(in.Body.Type), Text: in.Body.Schema}
	for _, ref := range in.Body.References {
		out.References = append(out.References, registry.Reference(ref))
	}
	return out
}

func (s *Server) addSubjectVersion(ctx context.Context, in *newSchemaInput) (*Registration, error) {
	v, created, err := s.broker.Registry().Ensure(ctx, in.parse(), in.input())
	if err != nil {
		return nil, err
	}
	return &Registration{VersionHeader: newVersionHeader(v), Existed: !created}, nil
}

func (s *Server) checkNewSchema(ctx context.Context, in *newSchemaInput) (*SchemaVerdict, error) {
	problems, err := s.broker.Registry().CheckCompatibility(ctx, in.parse(), registry.AllVersions, in.input())
	if err != nil {
		return nil, err
	}
	out := &SchemaVerdict{Compatible: len(problems) == 0, Problems: problems}
	existing, err := s.broker.Registry().Registered(ctx, in.parse(), in.input())
	if existing != nil {
		out.RegisteredVersion = existing.Number
	}
	return out, err
}
