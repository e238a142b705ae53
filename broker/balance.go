package broker

import (
	"context"
	"errors"

	"github.com/streamhouse/streamhouse/cluster/balancer"
)

// Balance returns the load of the cluster and the balancer's plan. It checks no permission, so the caller must reveal
// only the topics that its own caller may describe. The caller may modify the result.
func (b *Broker) Balance(ctx context.Context) (*balancer.Report, error) {
	if b.cfg.Balance == nil {
		return nil, errors.New("this node has no balancer")
	}
	return b.cfg.Balance(ctx)
}
