package main

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// securityJSON is the output of -o json. Its field names are stable.
type securityJSON struct {
	Mode  string `json:"mode"`
	User  string `json:"user"`
	Admin bool   `json:"admin"`
}

func (a *app) clusterSecurity() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "security [MODE]",
		Short: "Show or set the ACL enforcement mode",
		Long: `Show the security mode and the user that you are authenticated as, or set the mode.

The mode determines what happens to a request that no ACL allows. In "off" mode the request
is served. In "observe" mode it is served and recorded in the audit log. In "enforce" mode
it is denied. Only an administrator can enable enforcement.`,
		Example: `  streamhouse cluster security
  streamhouse cluster security enforce`,
		Args: cobra.MaximumNArgs(1),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if len(args) == 1 {
				if err := admin.SetSecurityMode(ctx, strings.ToLower(args[0])); err != nil {
					return err
				}
			}
			s, err := admin.Security(ctx)
			if err != nil {
				return err
			}
			user, rows := s.User, a.newTable("MODE", "YOU")
			if s.Admin {
				user += ", administrator"
			}
			rows.Add(s.Mode, user)
			return output.Write(a.stdout, c.format, securityJSON{s.Mode, s.User, s.Admin}, rows, []string{s.Mode})
		}),
	})
}
