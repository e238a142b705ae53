package admin

import (
	"context"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// HoldUpgrade sets or releases an upgrade hold, and returns the feature level. A hold pins the cluster to its current
// feature level, so that an upgrade can still be rolled back.
func (a *Cluster) HoldUpgrade(ctx context.Context, r *streamhousev1.HoldUpgradeRequest) (*streamhousev1.HoldUpgradeResponse, error) {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	if err := a.auth.AuditChange(ctx, a.cfg.HoldUpgrade(ctx, r.GetHold()), "set hold=%t for the upgrade", r.GetHold()); err != nil {
		return nil, err
	}
	return &streamhousev1.HoldUpgradeResponse{FeatureLevel: a.meta.View().FeatureLevel()}, nil
}
