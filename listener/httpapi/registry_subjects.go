package httpapi

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func (q *registryRequest) listSubjects(ctx context.Context) (any, error) {
	subjects, err := q.registry.Subjects(ctx, q.subjectPrefix(anyContext), q.filter())
	if err != nil {
		return nil, err
	}
	return listPage(q, subjects, func(info registry.SubjectInfo) (any, error) { return info.Subject.String(), nil })
}

func (q *registryRequest) listVersions(ctx context.Context) (any, error) {
	filter, negate := q.filter(), q.flag("deletedAsNegative")
	filter.Deleted = filter.Deleted || negate
	versions, err := q.registry.Versions(ctx, q.subject(), filter)
	if err != nil {
		return nil, err
	}
	return listPage(q, slices.Values(versions), func(v registry.Version) (any, error) {
		if negate && v.Deleted {
			return -v.Number, nil
		}
		return v.Number, nil
	})
}

func (q *registryRequest) versionByNumber(ctx context.Context) (*schemaResponse, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	v, err := q.registry.Version(ctx, q.subject(), number, q.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return q.describeVersion(ctx, v)
}

func (q *registryRequest) getVersion(ctx context.Context) (any, error) { return q.versionByNumber(ctx) }

func (q *registryRequest) getVersionText(ctx context.Context) (any, error) {
	out, err := q.versionByNumber(ctx)
	if err != nil {
		return nil, err
	}
	return schemaText(out.Schema), nil
}

func (q *registryRequest) getVersionByMetadata(ctx context.Context) (any, error) {
	keys, values := q.query["key"], q.query["value"]
	if len(keys) != len(values) {
		return nil, reason.Invalid("query", "has %d key parameters and %d value parameters; each key needs a value", len(keys), len(values))
	}
	properties := make(map[string]string, len(keys))
	for i, key := range keys {
		properties[key] = values[i]
	}
	v, err := q.registry.LatestWithMetadata(ctx, q.subject(), properties, q.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return q.describeVersion(ctx, v)
}

func (q *registryRequest) listReferrers(ctx context.Context) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	referrers, err := q.registry.ReferencedBy(ctx, q.subject(), number)
	if err != nil {
		return nil, err
	}
	ids := make([]int32, len(referrers))
	for i, v := range referrers {
		ids[i] = v.ID
	}
	slices.Sort(ids)
	return listPage(q, slices.Values(slices.Compact(ids)), unchanged)
}

func (q *registryRequest) lookUpSchema(ctx context.Context) (any, error) {
	in, _, err := q.schemaInput()
	if err != nil {
		return nil, err
	}
	v, err := q.registry.Lookup(ctx, q.subject(), in, q.flag("deleted"))
	if err != nil {
		return nil, err
	}
	return q.describeVersion(ctx, v)
}

func (q *registryRequest) registerSchema(ctx context.Context) (any, error) {
	v, err := q.registerOrImport(ctx)
	if err != nil {
		return nil, err
	}
	return q.describeVersion(ctx, v)
}

func (q *registryRequest) registerOrImport(ctx context.Context) (v registry.Version, err error) {
	in, body, err := q.schemaInput()
	if err != nil {
		return v, err
	}
	if body.ID <= 0 {
		return q.registry.Register(ctx, q.subject(), in)
	}
	as, err := body.imported()
	if err != nil {
		return v, err
	}
	return q.registry.Import(ctx, q.subject(), in, as)
}

func (q *registryRequest) deleteSubject(ctx context.Context) (any, error) {
	return q.registry.DeleteSubject(ctx, q.subject(), q.flag("permanent"))
}

func (q *registryRequest) deleteVersion(ctx context.Context) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	return q.registry.DeleteVersion(ctx, q.subject(), number, q.flag("permanent"))
}

// compatibilityResponse has messages only if the request is verbose.
type compatibilityResponse struct {
	Compatible bool     `json:"is_compatible"`
	Messages   []string `json:"messages,omitzero"`
}

func (q *registryRequest) checkAllVersions(ctx context.Context) (any, error) {
	return q.checkCompatibility(ctx, registry.AllVersions)
}

func (q *registryRequest) checkVersion(ctx context.Context) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	return q.checkCompatibility(ctx, number)
}

func (q *registryRequest) checkCompatibility(ctx context.Context, number int32) (any, error) {
	in, _, err := q.schemaInput()
	if err != nil {
		return nil, err
	}
	problems, err := q.registry.CheckCompatibility(ctx, q.subject(), number, in)
	out := compatibilityResponse{Compatible: len(problems) == 0}
	if q.flag("verbose") {
		out.Messages = append([]string{}, problems...)
	}
	return out, err
}
