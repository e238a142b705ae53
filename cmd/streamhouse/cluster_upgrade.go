package main

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
)

// holdJSON is the output of -o json. Its field names are stable.
type holdJSON struct {
	Held         bool   `json:"held"`
	FeatureLevel uint32 `json:"feature_level,omitempty"`
}

func (a *app) holdUpgrade() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "hold-upgrade",
		Short: "Hold the feature level during a rolling upgrade",
		Long: `Hold the cluster at its current feature level so that an upgrade can be rolled back. Until
you run finish-upgrade, any node can be downgraded to the previous release. Without a hold,
the cluster enables new features as soon as all nodes support them, and nodes can no longer
be downgraded.

Run this command after you upgrade the first node and before you upgrade the last one.`,
		Example: `  streamhouse cluster hold-upgrade`,
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			level, err := admin.HoldUpgrade(ctx)
			if err != nil {
				return err
			}
			return a.printResult(c.format, holdJSON{true, level}, "the cluster stays at feature level %d until finish-upgrade", level)
		}),
	})
}

func (a *app) finishUpgrade() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "finish-upgrade",
		Short: "Release the hold on the feature level",
		Long: `Release the hold set by hold-upgrade. The cluster enables new features as soon as all nodes
support them. After that, nodes can no longer be downgraded.`,
		Example: `  streamhouse cluster finish-upgrade`,
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			if err := admin.FinishUpgrade(ctx); err != nil {
				return err
			}
			return a.printResult(c.format, holdJSON{Held: false}, "released the hold; the feature level rises once all nodes support a higher one")
		}),
	})
}
