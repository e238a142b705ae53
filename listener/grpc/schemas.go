package grpc

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/google/uuid"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/decodecost"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
)

const (
	// maxSchemaPage limits the subjects or versions in one response.
	maxSchemaPage = 1000
	// maxJSONFieldBytes limits a JSON field before it is decoded, because the decoded form is many times larger. The
	// registry's own limit is lower, but does not count white space.
	maxJSONFieldBytes = 256 << 10
)

// schemaService implements SchemaService.
type schemaService struct {
	streamhousev1.UnimplementedSchemaServiceServer

	registry *registry.Registry
}

var _ streamhousev1.SchemaServiceServer = (*schemaService)(nil)

// ListSubjects implements streamhousev1.SchemaServiceServer. The page token is the last subject of the previous page.
func (s *schemaService) ListSubjects(ctx context.Context, req *streamhousev1.ListSubjectsRequest) (*streamhousev1.ListSubjectsResponse, error) {
	if req.GetPageSize() < 0 {
		return nil, reason.Invalid("page_size", "got %d; must not be negative", req.GetPageSize())
	}
	subjects, err := s.registry.Subjects(ctx, schemas.ParseSubject(req.GetPrefix(), ""), registry.Filter{Deleted: req.GetIncludeDeleted()})
	if err != nil {
		return nil, err
	}
	size, after := min(cmp.Or(int(req.GetPageSize()), maxSchemaPage), maxSchemaPage), subjectOf(req.GetPageToken())
	res := &streamhousev1.ListSubjectsResponse{}
	for info := range subjects {
		if req.GetPageToken() != "" && cmp.Or(strings.Compare(info.Subject.Context, after.Context), strings.Compare(info.Subject.Name, after.Name)) <= 0 {
			continue
		}
		if len(res.Subjects) == size {
			res.NextPageToken = res.Subjects[size-1].GetLatest().GetSubject()
			break
		}
		res.Subjects = append(res.Subjects, &streamhousev1.Subject{
			Latest: versionToProto(info.Latest()), VersionCount: int32(info.NumVersions()),
			Compatibility: string(info.Compatibility()), Mode: string(info.Mode()),
		})
	}
	return res, nil
}

// ListSchemaVersions implements streamhousev1.SchemaServiceServer.
func (s *schemaService) ListSchemaVersions(ctx context.Context, req *streamhousev1.ListSchemaVersionsRequest) (*streamhousev1.ListSchemaVersionsResponse, error) {
	versions, err := s.registry.Versions(ctx, subjectOf(req.GetSubject()), registry.Filter{Deleted: req.GetIncludeDeleted()})
	if err != nil {
		return nil, err
	}
	versions = slices.DeleteFunc(versions, func(v registry.Version) bool { return v.Number <= req.GetAfterVersion() })
	res := &streamhousev1.ListSchemaVersionsResponse{More: len(versions) > maxSchemaPage}
	for _, v := range versions[:min(len(versions), maxSchemaPage)] {
		res.Versions = append(res.Versions, versionToProto(v))
	}
	return res, nil
}

// GetSchema implements streamhousev1.SchemaServiceServer.
func (s *schemaService) GetSchema(ctx context.Context, req *streamhousev1.GetSchemaRequest) (*streamhousev1.GetSchemaResponse, error) {
	v, err := s.find(ctx, req)
	if err != nil {
		return nil, err
	}
	// The texts are stored compressed, so their size is unknown until they are in memory.
	reserve, withDependencies := schema.MaxTextBytes, req.GetIncludeDependencies() && len(v.Schema.GetReferences()) > 0
	if withDependencies {
		reserve += schema.MaxDependencyBytes
	}
	if err := inflight.Reserve(ctx, reserve); err != nil {
		return nil, err
	}
	out := &streamhousev1.Schema{Type: v.Schema.GetType(), MetadataJson: v.Schema.GetMetadata(), RuleSetJson: v.Schema.GetRuleSet()}
	if out.Text, err = registry.Text(v.Schema); err != nil {
		return nil, err
	}
	for _, ref := range registry.References(v.Schema) {
		out.References = append(out.References, &streamhousev1.SchemaReference{Name: ref.Name, Subject: ref.Subject, Version: ref.Version})
	}
	res := &streamhousev1.GetSchemaResponse{Version: versionToProto(v), Schema: out}
	if !withDependencies {
		return res, nil
	}
	dependencies, err := s.registry.Dependencies(v.Schema)
	for _, d := range dependencies {
		res.Dependencies = append(res.Dependencies, &streamhousev1.SchemaDependency{Name: d.Name, Text: d.Text})
	}
	return res, err
}

// find returns what a request selects. For an ID or a GUID, the result has only a schema.
func (s *schemaService) find(ctx context.Context, req *streamhousev1.GetSchemaRequest) (v registry.Version, err error) {
	switch byID, byGUID := req.GetId() != 0, req.GetGuid() != ""; {
	case byID && byGUID, (byID || byGUID) && req.GetVersion() != 0:
		err = reason.Invalid("id", "at most one of id, guid and version may be set")
	case byID:
		v.Schema, err = s.registry.SchemaByID(ctx, subjectOf(req.GetSubject()), req.GetId())
	case byGUID:
		var guid [16]byte
		if guid, err = parseGUID(req.GetGuid()); err == nil {
			v.Schema, err = s.registry.SchemaByGUID(ctx, guid)
		}
	default:
		v, err = s.registry.Version(ctx, subjectOf(req.GetSubject()), cmp.Or(req.GetVersion(), registry.Latest), req.GetIncludeDeleted())
	}
	return v, err
}

// RegisterSchema implements streamhousev1.SchemaServiceServer.
func (s *schemaService) RegisterSchema(ctx context.Context, req *streamhousev1.RegisterSchemaRequest) (*streamhousev1.RegisterSchemaResponse, error) {
	in, err := inputOf(req.GetSchema(), req.GetNormalize())
	if err != nil {
		return nil, err
	}
	as := registry.Imported{ID: req.GetImport().GetId(), Version: req.GetImport().GetVersion()}
	if guid := req.GetImport().GetGuid(); guid != "" {
		if as.GUID, err = parseGUID(guid); err != nil {
			return nil, err
		}
	}
	var v registry.Version
	if req.GetImport() != nil {
		v, err = s.registry.Import(ctx, subjectOf(req.GetSubject()), in, as)
	} else {
		v, err = s.registry.Register(ctx, subjectOf(req.GetSubject()), in)
	}
	if err != nil {
		return nil, err
	}
	return &streamhousev1.RegisterSchemaResponse{Version: versionToProto(v)}, nil
}

// CheckSchema implements streamhousev1.SchemaServiceServer.
func (s *schemaService) CheckSchema(ctx context.Context, req *streamhousev1.CheckSchemaRequest) (*streamhousev1.CheckSchemaResponse, error) {
	in, err := inputOf(req.GetSchema(), req.GetNormalize())
	if err != nil {
		return nil, err
	}
	problems, err := s.registry.CheckCompatibility(ctx, subjectOf(req.GetSubject()), req.GetVersion(), in)
	return &streamhousev1.CheckSchemaResponse{Problems: problems}, err
}

// DeleteSchemaVersions implements streamhousev1.SchemaServiceServer.
func (s *schemaService) DeleteSchemaVersions(ctx context.Context, req *streamhousev1.DeleteSchemaVersionsRequest) (*streamhousev1.DeleteSchemaVersionsResponse, error) {
	if req.GetVersion() == 0 {
		numbers, err := s.registry.DeleteSubject(ctx, subjectOf(req.GetSubject()), req.GetPermanent())
		return &streamhousev1.DeleteSchemaVersionsResponse{Versions: numbers}, err
	}
	number, err := s.registry.DeleteVersion(ctx, subjectOf(req.GetSubject()), req.GetVersion(), req.GetPermanent())
	return &streamhousev1.DeleteSchemaVersionsResponse{Versions: []int32{number}}, err
}

// GetSchemaSettings implements streamhousev1.SchemaServiceServer.
func (s *schemaService) GetSchemaSettings(ctx context.Context, req *streamhousev1.GetSchemaSettingsRequest) (*streamhousev1.GetSchemaSettingsResponse, error) {
	scope := subjectOf(req.GetScope())
	read := func(inherited bool) (configJSON, mode string, err error) {
		config, err := s.registry.Config(ctx, scope, inherited)
		var data []byte
		if err == nil {
			data, err = json.Marshal(config)
		}
		if err := ignoreCode(err, registry.CodeNoConfig); err != nil {
			return "", "", err
		}
		m, err := s.registry.Mode(ctx, scope, inherited)
		return string(data), string(m), ignoreCode(err, registry.CodeNoMode)
	}
	res := &streamhousev1.GetSchemaSettingsResponse{}
	var err error
	if res.ConfigJson, res.Mode, err = read(true); err != nil {
		return nil, err
	}
	res.OwnConfigJson, res.OwnMode, err = read(false)
	return res, err
}

// SetSchemaConfig implements streamhousev1.SchemaServiceServer. Removing a config that does not exist succeeds, so that
// clients can retry.
func (s *schemaService) SetSchemaConfig(ctx context.Context, req *streamhousev1.SetSchemaConfigRequest) (*streamhousev1.SetSchemaConfigResponse, error) {
	config, err := parseJSONField[registry.SubjectConfig]("config_json", req.GetConfigJson())
	switch {
	case err != nil:
	case config == nil:
		_, err = s.registry.DeleteConfig(ctx, subjectOf(req.GetScope()))
		err = ignoreCode(err, registry.CodeSubjectNotFound)
	default:
		err = s.registry.UpdateConfig(ctx, subjectOf(req.GetScope()), *config, registry.NullFields([]byte(req.GetConfigJson()))...)
	}
	return &streamhousev1.SetSchemaConfigResponse{}, err
}

// SetSchemaMode implements streamhousev1.SchemaServiceServer. Removing a mode that does not exist succeeds too.
func (s *schemaService) SetSchemaMode(ctx context.Context, req *streamhousev1.SetSchemaModeRequest) (*streamhousev1.SetSchemaModeResponse, error) {
	if req.GetMode() == "" {
		_, err := s.registry.DeleteMode(ctx, subjectOf(req.GetScope()))
		return &streamhousev1.SetSchemaModeResponse{}, ignoreCode(err, registry.CodeSubjectNotFound)
	}
	_, err := s.registry.SetMode(ctx, subjectOf(req.GetScope()), registry.Mode(req.GetMode()), req.GetForce())
	return &streamhousev1.SetSchemaModeResponse{}, err
}

func subjectOf(name string) registry.Subject {
	return schemas.ParseSubject(name, schemas.DefaultContext)
}

func ignoreCode(err error, ignored registry.Code) error {
	if code, _ := registry.CodeOf(err); code == ignored {
		return nil
	}
	return err
}

func parseGUID(text string) ([16]byte, error) {
	guid, err := uuid.Parse(text)
	if err != nil {
		return guid, reason.Invalid("guid", "got %.64q; must be a UUID", text)
	}
	return guid, nil
}

// parseJSONField decodes a field that holds a JSON object. It returns nil for the empty string.
func parseJSONField[T any](field, text string) (value *T, err error) {
	if text == "" {
		return value, nil
	}
	if len(text) > maxJSONFieldBytes {
		return nil, reason.Invalid(field, "got %d bytes; the limit is %d", len(text), maxJSONFieldBytes)
	}
	if err := decodecost.Check(field, len(text), decodecost.JSON([]byte(text))); err != nil {
		return nil, err
	}
	value = new(T)
	dec := json.NewDecoder(strings.NewReader(text))
	dec.DisallowUnknownFields()
	if err := dec.Decode(value); err != nil {
		return nil, reason.Invalid(field, "%.200s", err)
	}
	if strings.TrimSpace(text[dec.InputOffset():]) != "" {
		return nil, reason.Invalid(field, "must be a single JSON object")
	}
	return value, nil
}

func inputOf(s *streamhousev1.Schema, normalize bool) (in registry.Input, err error) {
	in = registry.Input{Type: schema.Type(s.GetType()), Text: s.GetText(), Normalize: normalize}
	in.References = slices.Grow(in.References, len(s.GetReferences()))
	for _, ref := range s.GetReferences() {
		in.References = append(in.References, registry.Reference{Name: ref.GetName(), Subject: ref.GetSubject(), Version: cmp.Or(ref.GetVersion(), registry.Latest)})
	}
	if in.Metadata, err = parseJSONField[registry.SchemaMetadata]("metadata_json", s.GetMetadataJson()); err != nil {
		return in, err
	}
	in.RuleSet, err = parseJSONField[registry.RuleSet]("rule_set_json", s.GetRuleSetJson())
	return in, err
}

func versionToProto(v registry.Version) *streamhousev1.SchemaVersion {
	out := &streamhousev1.SchemaVersion{
		Version: v.Number, Id: v.Schema.GetId(), Guid: uuid.UUID(v.Schema.GetGuid()).String(), Type: v.Schema.GetType(), Deleted: v.Deleted,
	}
	if v.Number != 0 {
		out.Subject = v.Subject.String()
	}
	return out
}
