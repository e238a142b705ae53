package metadata

import (
	"context"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// AlterGroupConfig changes the configs of a consumer group. The caller must have checked that the cluster is at
// fsm.FeatureLevelKafkaRules.
func (c Commands) AlterGroupConfig(ctx context.Context, group string, change fsm.GroupConfigChange) error {
	return c.propose(ctx, &metav1.Command{Command: &metav1.Command_AlterGroupConfig{AlterGroupConfig: &metav1.AlterGroupConfig{
		Group: group, SetConfig: change.Set, UnsetConfig: change.Unset, Replace: change.Replace, ConfigChecksum: change.BasedOn,
	}}})
}
