package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/storage/page"
)

// rebuiltPageJSON is the output of -o json. Its field names are stable.
type rebuiltPageJSON struct {
	Page string `json:"page"`
	// Written names the copies that were corrupt or missing.
	Written     []string `json:"written_copies"`
	Segments    int64    `json:"segments"`
	FootersRead int      `json:"footers_read"`
}

func (a *app) clusterRebuildPage() *cobra.Command {
	var (
		store   string
		timeout time.Duration
	)
	format := output.Table
	cmd := &cobra.Command{
		Use:   "rebuild-page --object-store URL PAGE",
		Short: "Rebuild a corrupt or missing page of the manifest",
		Long: `Rebuild a page of the manifest whose copies are corrupt or missing. PAGE is the name that
the alert, the log or the plan of a recovery gives.

The command reads the footers of the objects from the page's period, which can take hours.
It writes the page only if the result matches the newest metadata backup, and never changes
an intact copy. It needs the nodes' credentials for the object store, and works whether or
not the cluster is running.`,
		Example: `  streamhouse cluster rebuild-page 01J…/g417/pages/01J….page \
    --object-store 's3://logs/prod?region=eu-central-1'`,
		Args: exactArgs("PAGE"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			name, ok := page.Of(args[0])
			switch {
			case store == "":
				return usagef("--object-store is required")
			case !ok:
				return usagef("%q is not the name of a page; expected CLUSTER-ID/gGENERATION/pages/ULID.page", args[0])
			}
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			return a.rebuildPage(ctx, store, name, format)
		}),
	}
	cmd.Flags().StringVar(&store, "object-store", "", "`URL` of the cluster's object store")
	durationFlag(cmd.Flags(), &timeout, "timeout", 24*time.Hour, "maximum time to wait for the command to complete")
	cmd.Flags().VarP(&format, "output", "o", "output format: table or json")
	return cmd
}

func (a *app) rebuildPage(ctx context.Context, store, name string, format output.Format) error {
	bucket, err := openStore(ctx, store)
	if err != nil {
		return err
	}
	cluster, err := bootstrap.RecoverableCluster(ctx, bucket, store)
	if err != nil {
		return err
	}
	rebuilt, err := recovery.RebuildPage(ctx, bucket, cluster.ID, name)
	if err != nil {
		return fmt.Errorf("rebuild page %s: %w", name, err)
	}
	j := rebuiltPageJSON{Page: name, Written: append([]string{}, rebuilt.Written...), Segments: rebuilt.Segments, FootersRead: rebuilt.Footers}
	if len(j.Written) == 0 {
		return a.printResult(format, j, "both copies of page %s are intact; nothing was changed", name)
	}
	return a.printResult(format, j, "rebuilt page %s with %s", name, output.Count(j.Segments, "segment"))
}
