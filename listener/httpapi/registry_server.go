package httpapi

import (
	"context"
	"slices"
)

func (*registryRequest) getRoot(context.Context) (any, error) { return struct{}{}, nil }

func (q *registryRequest) getClusterID(context.Context) (any, error) {
	id := q.registry.ClusterID()
	clusters := map[string]string{"kafka-cluster": id, "schema-registry-cluster": "schema-registry"}
	return map[string]any{"id": id, "scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func (q *registryRequest) getServerVersion(context.Context) (any, error) {
	return map[string]string{"version": q.x.s.cfg.Version, "commitId": q.x.s.cfg.Revision}, nil
}

func (q *registryRequest) listContexts(ctx context.Context) (any, error) {
	contexts, err := q.registry.Contexts(ctx)
	if err != nil {
		return nil, err
	}
	return listPage(q, slices.Values(contexts), unchanged)
}
