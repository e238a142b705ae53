package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// tokenJSON is the output of -o json. Its field names are stable.
type tokenJSON struct {
	ID      string `json:"id"`
	User    string `json:"user"`
	Label   string `json:"label"`
	Created string `json:"created"`
	Expires string `json:"expires,omitempty"`
	Token   string `json:"token,omitempty"`
}

func newTokenJSON(user string, t client.Token) tokenJSON {
	out := tokenJSON{ID: t.ID, User: user, Label: t.Label, Created: output.Time(t.Created)}
	if !t.Expires.IsZero() {
		out.Expires = output.Time(t.Expires)
	}
	return out
}

func (a *app) tokenCommand() *cobra.Command {
	return withAlias("tokens", parentCommand("token", "Manage access tokens",
		`Manage access tokens. A user can have several tokens, so you can rotate them without
downtime.`,
		`  streamhouse token create billing --valid-for 90d > billing.token
  streamhouse topic list --token-file billing.token`,
		a.tokenCreate(), a.tokenList(), a.tokenDelete()))
}

func (a *app) tokenCreate() *cobra.Command {
	var (
		c        = connection{secret: "token"}
		label    string
		validFor time.Duration
	)
	cmd := &cobra.Command{
		Use:     "create USER",
		Short:   "Create a token and print it",
		Long:    "Create a token for a user and print it. The cluster stores only the token's hash.",
		Example: "  streamhouse token create billing --label invoices --valid-for 90d > billing.token",
		Args:    exactArgs("USER"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			secret, t, err := admin.CreateToken(ctx, args[0], label, validFor)
			if err != nil {
				return err
			}
			out := newTokenJSON(args[0], t)
			out.Token = secret
			return a.printSecret(c.format, out, secret, "created token "+t.ID+" of user "+args[0])
		}),
	}
	cmd.Flags().StringVar(&label, "label", "", "descriptive `text` shown by token list")
	durationFlag(cmd.Flags(), &validFor, "valid-for", 0, "validity period of the token (default: never expires)")
	return c.withFlags(cmd)
}

func (a *app) tokenList() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short:   "List all tokens",
		Long:    "List the tokens of all users, without their secrets.",
		Example: "  streamhouse token list",
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			users, err := admin.ListUsers(ctx)
			if err != nil {
				return err
			}
			list, rows := []tokenJSON{}, a.newTable("ID", "USER", "LABEL", "CREATED", "EXPIRES")
			for _, u := range users {
				for _, token := range u.Tokens {
					t := newTokenJSON(u.Name, token)
					list = append(list, t)
					rows.Add(t.ID, t.User, t.Label, t.Created, t.Expires)
				}
			}
			return output.Write(a.stdout, c.format, list, rows, mapStrings(list, func(t tokenJSON) string { return t.ID }))
		}),
	})
}

func (a *app) tokenDelete() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "delete ID", Aliases: []string{"rm"},
		Short: "Delete a token",
		Long: `Delete a token. New requests that use it are rejected, and its open streams are closed
within a second.`,
		Example: "  streamhouse token delete 3f9c0a7d51e2b648",
		Args:    exactArgs("ID"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if err := admin.DeleteToken(ctx, args[0]); err != nil {
				return err
			}
			return a.printResult(c.format, map[string]bool{"deleted": true}, "deleted the token")
		}),
	})
}
