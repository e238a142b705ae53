package httpapi

import (
	"context"
	"encoding/json/jsontext"
	"slices"

	"github.com/google/uuid"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/schema"
)

// schemaResponse is a schema in a response. The fields of a version are omitted if the request named only an ID.
type schemaResponse struct {
	Subject    string            `json:"subject,omitzero"`
	Version    int32             `json:"version,omitzero"`
	ID         int32             `json:"id,omitzero"`
	GUID       string            `json:"guid"`
	SchemaType string            `json:"schemaType"`
	References []schemaReference `json:"references,omitempty"`
	Metadata   jsontext.Value    `json:"metadata,omitzero"`
	RuleSet    jsontext.Value    `json:"ruleSet,omitzero"`
	Schema     string            `json:"schema"`
	TimeMs     int64             `json:"ts,omitzero"`
	Deleted    bool              `json:"deleted,omitzero"`
	MaxID      int32             `json:"maxId,omitzero"`
	Aliases    []string          `json:"aliases,omitempty"`
}

// describeSchema returns a schema in the format that the request asks for.
func (q *registryRequest) describeSchema(ctx context.Context, s *registry.Schema) (*schemaResponse, error) {
	text, err := q.registry.Render(ctx, s, q.query.Get("format"))
	if err != nil {
		return nil, err
	}
	var guid uuid.UUID
	copy(guid[:], s.GetGuid())
	out := &schemaResponse{GUID: guid.String(), SchemaType: s.GetType(), Metadata: storedJSON(s.GetMetadata()), RuleSet: storedJSON(s.GetRuleSet()), Schema: text}
	for _, ref := range registry.References(s) {
		out.References = append(out.References, schemaReference(ref))
	}
	return out, nil
}

func storedJSON(text string) jsontext.Value {
	if text == "" {
		return nil
	}
	return jsontext.Value(text)
}

func (q *registryRequest) describeVersion(ctx context.Context, v registry.Version) (*schemaResponse, error) {
	out, err := q.describeSchema(ctx, v.Schema)
	if err != nil {
		return nil, err
	}
	out.Subject, out.Version, out.ID, out.TimeMs, out.Deleted = v.Subject.String(), v.Number, v.ID, v.TimeMs, v.Deleted
	return out, nil
}

func (*registryRequest) listSchemaTypes(context.Context) (any, error) {
	return []schema.Type{schema.JSON, schema.Protobuf, schema.Avro}, nil
}

func (q *registryRequest) listSchemas(ctx context.Context) (any, error) {
	subjects, err := q.registry.Subjects(ctx, q.subjectPrefix(""), registry.Filter{Deleted: true})
	if err != nil {
		return nil, err
	}
	var aliases map[registry.Subject][]string
	if q.flag("aliases") {
		if aliases, err = q.registry.Aliases(ctx); err != nil {
			return nil, err
		}
	}
	filter, latestOnly, ruleType := q.filter(), q.flag("latestOnly"), q.query.Get("ruleType")
	all := func(yield func(registry.Version) bool) {
		for info := range subjects {
			versions := info.Versions(filter)
			if latestOnly {
				versions = versions[max(len(versions)-1, 0):]
			}
			for _, v := range versions {
				if (ruleType == "" || registry.HasRuleOfType(v.Schema, ruleType)) && !yield(v) {
					return
				}
			}
		}
	}
	return listPage(q, all, func(v registry.Version) (any, error) {
		out, err := q.describeVersion(ctx, v)
		if err == nil {
			out.Aliases = aliases[v.Subject]
		}
		return out, err
	})
}

func (q *registryRequest) schemaByID(ctx context.Context) (*schemaResponse, error) {
	hint, id, err := q.schemaID()
	if err != nil {
		return nil, err
	}
	s, err := q.registry.SchemaByID(ctx, hint, id)
	if err != nil {
		return nil, err
	}
	out, err := q.describeSchema(ctx, s)
	if err == nil && q.flag("fetchMaxId") {
		out.MaxID = q.registry.MaxID(s.Context)
	}
	return out, err
}

func (q *registryRequest) getSchema(ctx context.Context) (any, error) { return q.schemaByID(ctx) }

func (q *registryRequest) getSchemaText(ctx context.Context) (any, error) {
	out, err := q.schemaByID(ctx)
	if err != nil {
		return nil, err
	}
	return schemaText(out.Schema), nil
}

// uses returns the versions that have the ID in the path.
func (q *registryRequest) uses(ctx context.Context) ([]registry.Version, error) {
	hint, id, err := q.schemaID()
	if err != nil {
		return nil, err
	}
	return q.registry.Uses(ctx, hint, id, q.flag("deleted"))
}

func (q *registryRequest) listSchemaSubjects(ctx context.Context) (any, error) {
	uses, err := q.uses(ctx)
	if err != nil {
		return nil, err
	}
	uses = slices.CompactFunc(uses, func(a, b registry.Version) bool { return a.Subject == b.Subject })
	return listPage(q, slices.Values(uses), func(v registry.Version) (any, error) { return v.Subject.String(), nil })
}

func (q *registryRequest) listSchemaVersions(ctx context.Context) (any, error) {
	uses, err := q.uses(ctx)
	if err != nil {
		return nil, err
	}
	return listPage(q, slices.Values(uses), func(v registry.Version) (any, error) {
		return map[string]any{"subject": v.Subject.String(), "version": v.Number}, nil
	})
}

// guid returns the GUID in the path.
func (q *registryRequest) guid() (uuid.UUID, error) {
	text := q.x.r.PathValue("guid")
	guid, err := uuid.Parse(text)
	if err != nil {
		return guid, registry.CodeSchemaNotFound.Errorf("schema %.64q not found: a GUID must be a UUID", text)
	}
	return guid, nil
}

func (q *registryRequest) getSchemaByGUID(ctx context.Context) (any, error) {
	guid, err := q.guid()
	if err != nil {
		return nil, err
	}
	s, err := q.registry.SchemaByGUID(ctx, guid)
	if err != nil {
		return nil, err
	}
	return q.describeSchema(ctx, s)
}

func (q *registryRequest) listGUIDIDs(ctx context.Context) (any, error) {
	guid, err := q.guid()
	if err != nil {
		return nil, err
	}
	found, err := q.registry.SchemasByGUID(ctx, guid)
	if err != nil {
		return nil, err
	}
	return listPage(q, slices.Values(found), func(s *registry.Schema) (any, error) {
		return map[string]any{"context": s.Context, "id": s.GetId()}, nil
	})
}
