package admin

import (
	"context"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm/access"
)

// HoldUpgrade sets or releases an upgrade hold, and returns the feature level. A hold pins the cluster to its current
// feature level, so that an upgrade can still be rolled back.
func (a *Cluster) HoldUpgrade(ctx context.Context, r *streamhousev1.HoldUpgradeRequest) (*streamhousev1.HoldUpgradeResponse, error) {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return nil, err
	}
	action := "finish"
	if r.GetHold() {
		action = "hold"
	}
	if err := a.auth.AuditChange(ctx, a.cfg.HoldUpgrade(ctx, r.GetHold()), "%s the upgrade", action); err != nil {
		return nil, err
	}
	return &streamhousev1.HoldUpgradeResponse{FeatureLevel: a.meta.View().FeatureLevel()}, nil
}

// holdReadTimeout keeps a status short while the object store is down.
const holdReadTimeout = 2 * time.Second

// upgradeHeld reports whether the feature level is pinned, or returns nil if the object store does not respond.
func (a *Cluster) upgradeHeld(ctx context.Context) *bool {
	ctx, cancel := context.WithTimeout(ctx, holdReadTimeout)
	defer cancel()
	held, err := a.cfg.UpgradeHeld(ctx)
	if err != nil {
		return nil
	}
	return &held
}
