package admin

import (
	"context"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// HoldUpgrade sets or releases an upgrade hold, and returns the feature level. A hold pins the cluster to its current
// feature level, so that an upgrade can still be rolled back.
func (a *Cluster) HoldUpgrade(ctx context.Context, hold bool) (level uint32, err error) {
	if err := a.auth.Authorize(ctx, access.Alter, access.Cluster); err != nil {
		return 0, err
	}
	if err := a.auth.AuditChange(ctx, a.cfg.HoldUpgrade(ctx, hold), "set hold=%t for the upgrade", hold); err != nil {
		return 0, err
	}
	return a.meta.View().FeatureLevel(), nil
}
