package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/certs"
)

// userJSON is the output of -o json. Its field names are stable.
type userJSON struct {
	Name        string `json:"name"`
	Admin       bool   `json:"admin"`
	Disabled    bool   `json:"disabled"`
	HasPassword bool   `json:"has_password"`
	Tokens      int    `json:"tokens"`
}

func (a *app) userCommand() *cobra.Command {
	return withAlias("users", parentCommand("user", "Manage users",
		`Manage users. A client authenticates with a token, a password, or a certificate whose common
name is the user name. A node's admin socket requires no credentials.`,
		`  streamhouse user create admin --admin --addr unix:data/admin.sock
  streamhouse user create billing`,
		a.userCreate(), a.userList(), a.userAlter(), a.userPassword(), a.userDelete()))
}

func (a *app) userCreate() *cobra.Command {
	var c connection
	var isAdmin, ifMissing bool
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a user",
		Long: `Create a user. Unless it is an administrator, the user has no permissions until an ACL
grants them.`,
		Example: "  streamhouse user create alice --admin",
		Args:    exactArgs("NAME"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			text, err := "created user %s", admin.CreateUser(ctx, args[0], isAdmin)
			if ifMissing && errors.Is(err, client.ErrUserExists) {
				text, err = "user %s already exists and was not changed", nil
			}
			if err != nil {
				return err
			}
			return a.printResult(c.format, map[string]string{"name": args[0]}, text, args[0])
		}),
	}
	cmd.Flags().BoolVar(&isAdmin, "admin", false, "grant the user all permissions")
	cmd.Flags().BoolVar(&ifMissing, "if-missing", false, "succeed without changes if the user already exists")
	return c.withFlags(cmd)
}

func (a *app) userList() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short: "List all users",
		Long: `List all users by name. A client that authenticates with a certificate does not have to be
in this list.`,
		Example: "  streamhouse user list",
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			users, err := admin.ListUsers(ctx)
			if err != nil {
				return err
			}
			list, rows := []userJSON{}, a.newTable("NAME", "ADMIN", "DISABLED", "PASSWORD", "TOKENS")
			yesNo := map[bool]string{true: "yes", false: "no"}
			for _, u := range users {
				list = append(list, userJSON{u.Name, u.Admin, u.Disabled, u.HasPassword, len(u.Tokens)})
				rows.Add(u.Name, yesNo[u.Admin], yesNo[u.Disabled], yesNo[u.HasPassword], len(u.Tokens))
			}
			return output.Write(a.stdout, c.format, list, rows, mapStrings(list, func(u userJSON) string { return u.Name }))
		}),
	})
}

func (a *app) userAlter() *cobra.Command {
	var c connection
	cmd := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change a user's disabled or administrator flag",
		Long: `Disable or enable a user, or change whether the user is an administrator. A disabled user is
denied access with any credential, including certificates. This also applies to connections
that are already open.`,
		Example: `  streamhouse user alter bob --disabled
  streamhouse user alter bob --disabled=false --admin`,
		Args: exactArgs("NAME"),
	}
	cmd.Flags().Bool("admin", false, "grant the user all permissions")
	cmd.Flags().Bool("disabled", false, "deny the user all access")
	cmd.MarkFlagsOneRequired("admin", "disabled")
	optionalBool := func(name string) *bool {
		if value, err := cmd.Flags().GetBool(name); err == nil && cmd.Flags().Changed(name) {
			return &value
		}
		return nil
	}
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		if err := admin.AlterUser(ctx, args[0], client.UserChange{Admin: optionalBool("admin"), Disabled: optionalBool("disabled")}); err != nil {
			return err
		}
		return a.printResult(c.format, map[string]string{"name": args[0]}, "changed user %s", args[0])
	})
	return c.withFlags(cmd)
}

func (a *app) userPassword() *cobra.Command {
	c := connection{secret: "password"}
	var file string
	cmd := &cobra.Command{
		Use:   "password NAME",
		Short: "Set a user's SASL password for Kafka clients",
		Long: `Set a user's SASL password. Without --file, the cluster generates a password, which is
printed once. Connections that are already authenticated stay open.`,
		Example: `  streamhouse user password billing > billing.password
  streamhouse user password billing --file billing.password`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(ctx context.Context, _ *cobra.Command, args []string) (err error) {
			password := ""
			if file != "" {
				if password, err = certs.ReadSecret(file); err != nil {
					return usagef("--file: %w", err)
				}
			}
			return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
				generated, err := admin.SetPassword(ctx, args[0], password)
				if err != nil {
					return err
				}
				return a.printSecret(c.format, map[string]string{"name": args[0], "password": generated}, generated, "set the password of user "+args[0])
			})
		}),
	}
	cmd.Flags().StringVar(&file, "file", "", "read the password from this `file`, which can be /dev/stdin")
	return c.withFlags(cmd)
}

// printSecret prints a result as printResult does. Unless the format is JSON, it first writes a non-empty secret to
// stdout on its own line.
func (a *app) printSecret(format output.Format, v any, secret, text string) error {
	if secret != "" {
		a.makeOutputPrivate()
	}
	if secret != "" && format != output.JSON {
		if _, err := fmt.Fprintln(a.stdout, secret); err != nil {
			return err
		}
		text += "; it will not be shown again"
	}
	return a.printResult(format, v, "%s", text)
}

// makeOutputPrivate restricts stdout to its owner if it is a file that everyone can read, as a shell creates it with
// the usual umask. A file that only its group shares was prepared for that, and keeps its mode.
func (a *app) makeOutputPrivate() {
	f, ok := a.stdout.W.(*os.File)
	if !ok {
		return
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o004 == 0 {
		return
	}
	if err := f.Chmod(0o600); err != nil { // The secret is already in effect, so withholding it would lose it.
		a.logf("warning: every user of this machine can read the output: %v", err)
	}
}

func (a *app) userDelete() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"},
		Short: "Delete a user",
		Long: `Delete a user along with its password, tokens, quotas and allow ACLs. The cluster rejects
certificates and JWTs with the user's name until you create the user again. Deny ACLs remain,
and so do the ACLs that a mirror copies. Below feature level 20, a deletion revokes no
certificate or JWT, so disable the user instead.`,
		Example: "  streamhouse user delete bob",
		Args:    exactArgs("NAME"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if err := admin.DeleteUser(ctx, args[0]); err != nil {
				return err
			}
			acls, _ := admin.ListACLs(ctx) // fails if the caller has just deleted its own user
			if slices.ContainsFunc(acls, func(acl client.ACL) bool { return acl.User == args[0] }) {
				a.logf("deny ACLs or mirrored ACLs for %s remain, and apply to a new user of that name; see streamhouse acl list --user %[1]s", args[0])
			}
			return a.printResult(c.format, map[string]string{"name": args[0]}, "deleted user %s", args[0])
		}),
	})
}
