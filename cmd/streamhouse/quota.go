package main

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/units"
)

// quotaJSON is the output of -o json. Its field names are stable.
type quotaJSON struct {
	User      string  `json:"user"`
	Kind      string  `json:"kind"`
	PerSecond float64 `json:"per_second"`
}

func (a *app) quotaCommand() *cobra.Command {
	return withAlias("quotas", parentCommand("quota", "Manage user quotas",
		`Limit the rate at which users produce and consume bytes, send requests and create
partitions. Each node enforces a quota separately, and throttles clients that exceed it.`,
		"  streamhouse quota set --user billing --produce-bytes 10MiB", a.quotaSet(), a.quotaList()))
}

// parseRate parses the rate of a quota of the given kind. A trailing "/s" is optional.
func parseRate(kind, text string) (float64, error) {
	text = strings.TrimSuffix(strings.TrimSpace(text), "/s")
	if strings.HasSuffix(kind, "-bytes") {
		n, err := units.ParseSize(text)
		return float64(n), err
	}
	rate, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, fmt.Errorf("%q must be a number such as 1000 or 0.5", text)
	}
	return rate, nil
}

func (a *app) quotaSet() *cobra.Command {
	var (
		c      connection
		user   string
		forAll bool
		quotas []client.Quota
	)
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Set or remove quotas",
		Long: `Set the quotas of a user, or the default quotas. A value of 0 removes a quota. Quotas that
you do not specify are unchanged.`,
		Example: `  streamhouse quota set --user billing --produce-bytes 10MiB --requests 2000
  streamhouse quota set --default --partitions 1`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			if user = userName(user); (user == "") != forAll || len(quotas) == 0 {
				return usagef("specify either --user or --default, and at least one quota such as --produce-bytes 10MiB")
			}
			for i := range quotas {
				quotas[i].User = user
			}
			if err := admin.SetQuotas(ctx, quotas...); err != nil {
				return err
			}
			return a.writeQuotas(c.format, quotas)
		}),
	}
	cmd.Flags().StringVar(&user, "user", "", "`name` of the user")
	cmd.Flags().BoolVar(&forAll, "default", false, "set the defaults, which apply to non-administrators without their own quota")
	for kind, help := range map[string]string{
		"produce-bytes": "total `size` of the batches produced per second", "consume-bytes": "total `size` of the batches consumed per second",
		"requests": "`number` of requests per second", "partitions": "`number` of partitions created per second, such as 0.5",
	} {
		cmd.Flags().Func(kind, help, func(text string) error {
			rate, err := parseRate(kind, text)
			quotas = append(quotas, client.Quota{Kind: kind, PerSecond: rate})
			return err
		})
	}
	return c.withFlags(cmd)
}

func (a *app) quotaList() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short:   "List all quotas",
		Long:    "List all quotas, sorted by user and kind.",
		Example: "  streamhouse quota list",
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			quotas, err := admin.ListQuotas(ctx)
			if err != nil {
				return err
			}
			return a.writeQuotas(c.format, quotas)
		}),
	})
}

func (a *app) writeQuotas(format output.Format, quotas []client.Quota) error {
	list, rows := []quotaJSON{}, a.newTable("USER", "KIND", "PER SECOND")
	var lines []string
	for _, q := range quotas {
		user, rate := cmp.Or(q.User, "(default)"), strconv.FormatFloat(q.PerSecond, 'f', -1, 64)
		list, lines = append(list, quotaJSON(q)), append(lines, user+" "+q.Kind+" "+rate)
		switch {
		case q.PerSecond == 0:
			rate = "removed"
		case strings.HasSuffix(q.Kind, "-bytes") && q.PerSecond < 1<<50:
			rate = output.Bytes(int64(q.PerSecond))
		}
		rows.Add(user, q.Kind, rate)
	}
	return output.Write(a.stdout, format, list, rows, lines)
}
