package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm/schemas"
)

// schemaDeleteJSON is the output of -o json. Its field names are stable.
type schemaDeleteJSON struct {
	Subject   string  `json:"subject"`
	Versions  []int32 `json:"versions"`
	Permanent bool    `json:"permanent"`
}

func (a *app) schemaDelete() *cobra.Command {
	var (
		c              connection
		version        int32
		permanent, yes bool
	)
	cmd := &cobra.Command{
		Use: "delete SUBJECT", Aliases: []string{"rm"},
		Short: "Delete a subject or one of its versions",
		Long: `Soft-delete all versions of a subject, or one version. The versions are hidden, but their IDs
still resolve, so existing records can be decoded. A version that another schema refers to
cannot be deleted.

With --permanent, the command removes versions that are already soft-deleted. This cannot be
undone, and records that use a removed schema can no longer be decoded. The command asks for
confirmation on a terminal, and otherwise requires --yes.`,
		Example: `  streamhouse schema delete orders-value --version 3
  streamhouse schema delete orders-value
  streamhouse schema delete orders-value --permanent --yes`,
		Args: exactArgs("SUBJECT"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
			if permanent && !yes && !output.IsTerminal(a.stdin) {
				return usagef("--permanent cannot be undone; confirm it with --yes")
			}
			prompt := func(context.Context, *client.Admin) error {
				return a.confirmPermanentDelete(ctx, c.description, args[0], version)
			}
			return c.withConfirmedAdmin(ctx, a, permanent && !yes, prompt, func(ctx context.Context, admin *client.Admin) error {
				if err := checkNotAlias(ctx, admin, args[0]); err != nil {
					return err
				}
				deleted, err := admin.DeleteSchemaVersions(ctx, args[0], version, permanent)
				if err != nil {
					return withFlagNames(err)
				}
				numbers := mapStrings(deleted, func(n int32) string { return fmt.Sprint(n) })
				rows := a.newTable("SUBJECT", "DELETED VERSIONS")
				rows.Add(args[0], strings.Join(numbers, ","))
				return output.Write(a.stdout, c.format, schemaDeleteJSON{args[0], deleted, permanent}, rows, numbers)
			})
		}),
	}
	versionFlag(cmd.Flags(), &version, "version", "delete only this `version` (default: all)")
	cmd.Flags().BoolVar(&permanent, "permanent", false, "remove soft-deleted versions permanently")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return c.withFlags(cmd)
}

// checkNotAlias returns an error if a deletion would follow an alias, and so hit another subject than the one that it
// names.
func checkNotAlias(ctx context.Context, admin *client.Admin, name string) error {
	versions, _ := admin.ListSchemaVersions(ctx, name, true) // The deletion reports a missing subject or permission.
	parse := func(subject string) schemas.Subject { return schemas.ParseSubject(subject, schemas.DefaultContext) }
	if len(versions) == 0 || parse(versions[0].Subject) == parse(name) {
		return nil
	}
	return fmt.Errorf(`%q is an alias of subject %q, so nothing was deleted; name that subject, or remove the alias with "schema config --alias ''"`,
		name, versions[0].Subject)
}

func (a *app) confirmPermanentDelete(ctx context.Context, cluster, subject string, version int32) error {
	what := fmt.Sprintf("subject %q", subject)
	if version != 0 {
		what = fmt.Sprintf("version %d of %s", version, what)
	}
	return a.confirmDeletion(ctx, "Records that use a removed schema can no longer be decoded.", what, cluster)
}
