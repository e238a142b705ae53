package routing

import (
	"context"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/charts"
)

// Samples returns the client for another node's samples, or false if the node's address is unknown.
func (r *Router) Samples(nodeID string) (charts.Peer, bool) {
	client, err := r.cfg.Peers.Client(nodeID)
	return client, err == nil
}

// RankSamples implements nodev1.NodeServiceServer.
func (s *service) RankSamples(_ context.Context, req *nodev1.RankSamplesRequest) (*nodev1.RankSamplesResponse, error) {
	return s.cfg.Sampler.RankSamples(req)
}

// ReadSamples implements nodev1.NodeServiceServer.
func (s *service) ReadSamples(_ context.Context, req *nodev1.ReadSamplesRequest) (*nodev1.ReadSamplesResponse, error) {
	return s.cfg.Sampler.ReadSamples(req)
}

// GetTopicRates implements nodev1.NodeServiceServer.
func (s *service) GetTopicRates(context.Context, *nodev1.GetTopicRatesRequest) (*nodev1.GetTopicRatesResponse, error) {
	return s.cfg.Sampler.GetTopicRates(), nil
}
