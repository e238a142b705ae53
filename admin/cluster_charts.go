package admin

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/fsm/access"
)

func newCharts(cfg *Config) *charts.Cluster {
	return charts.NewCluster(charts.ClusterConfig{
		NodeID: cfg.NodeID, Sampler: cfg.Sampler,
		Nodes: func() (ids []string) {
			for _, n := range cfg.Metadata.View().Nodes() {
				ids = append(ids, n.ID)
			}
			return ids
		},
		Peer: func(nodeID string) (charts.Peer, bool) {
			if !cfg.Broker.Locator().Alive(nodeID) {
				return nil, false
			}
			return cfg.Router.Samples(nodeID)
		},
	})
}

// Charts returns the panels of a dashboard for the whole cluster. It sets the fields Visible and OnlyFiltered of req
// according to the caller's permissions: a caller that may not describe the cluster must name a topic or a group, and
// gets only the series about it.
func (a *Cluster) Charts(ctx context.Context, req charts.Request) (*charts.Dashboard, error) {
	var needed []access.Resource
	if req.Topic != "" {
		needed = append(needed, access.Topic(req.Topic))
	}
	if req.Group != "" {
		needed = append(needed, access.Group(req.Group))
	}
	if len(needed) == 0 {
		needed = append(needed, access.Cluster)
	}
	for _, r := range needed {
		if err := a.auth.Authorize(ctx, access.Describe, r); err != nil {
			return nil, err
		}
	}
	if req.Topic != "" {
		if _, err := a.locator.Topic(ctx, req.Topic); err != nil {
			return nil, err
		}
	}
	req.OnlyFiltered = a.locator.IsHidden(ctx, access.Cluster)
	req.Visible = func(topic, group string) bool {
		return (topic == "" || !a.locator.IsHidden(ctx, access.Topic(topic))) && (group == "" || !a.locator.IsHidden(ctx, access.Group(group)))
	}
	return a.charts.Dashboard(ctx, req)
}
