package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/profile"
	"github.com/streamhouse/streamhouse/internal/certs"
)

func (a *app) profileCommand() *cobra.Command {
	return withAlias("profiles", parentCommand("profile", "Manage named connections to clusters",
		`A profile holds the addresses of a cluster, and the TLS and token files for it. A command uses
the profile that --profile or $STREAMHOUSE_PROFILE names, or else the current profile. With
--addr or $STREAMHOUSE_ADDR, the current profile does not apply. If a flag and a variable name
different clusters, the flag wins. If the two variables do, the command fails.

The profiles are stored in streamhouse/profiles.yaml in the user's configuration directory,
which is ~/.config on Linux, or in the file that $STREAMHOUSE_PROFILES_FILE names.`,
		`  streamhouse profile create prod --addr n1:50051,n2:50051 --tls-ca ca.crt --token-file prod.token
  streamhouse topic list --profile prod
  streamhouse profile use prod`,
		a.profileCreate(), a.profileList(), a.profileShow(), a.profileUse(), a.profileAlter(), a.profileDelete()))
}

func updateProfiles(edit func(*profile.File) error) error {
	path, err := profile.Path()
	if err != nil {
		return err
	}
	return profile.Update(path, edit)
}

// withProfileFlags registers a flag for each setting of a profile, and returns cmd. The token has none, because a
// command line is visible to other users.
func withProfileFlags(cmd *cobra.Command) *cobra.Command {
	f := cmd.Flags()
	f.String(profile.Addr, "", "node addresses (`host:port,...`) to try in order, or unix:PATH for an admin socket")
	f.String(profile.TLSCA, "", "use TLS and trust the CA certificates in this `file`")
	f.String(profile.TLSCert, "", "client certificate `file`")
	f.String(profile.TLSKey, "", "private key `file` for --tls-cert")
	f.String(profile.TokenFile, "", "`file` that contains an access token")
	f.Bool(profile.AllowPlaintext, false, "allow tokens and passwords to cross the network without TLS")
	return cmd
}

// putProfile stores p with the changes that the flags specify, and verifies that its files can be used.
func putProfile(f *profile.File, name string, p profile.Profile, flags *pflag.FlagSet) error {
	changes := make(profile.Profile)
	flags.Visit(func(flag *pflag.Flag) { changes[flag.Name] = strings.TrimSpace(flag.Value.String()) })
	changes, err := withAbsolutePaths(changes, "")
	if err != nil {
		return err
	}
	if _, ok := changes[profile.TokenFile]; ok {
		delete(p, profile.Token)
	}
	maps.Copy(p, changes)
	if err := f.Put(name, p); err != nil {
		return usagef("%w", err)
	}
	t, err := profileTarget(name, p, filepath.Dir(f.Path))
	if err != nil {
		return err
	}
	if t.tokenFile != "" {
		if _, err := certs.ReadSecret(t.tokenFile); err != nil {
			return usagef("token file for profile %s: %w", name, err)
		}
	}
	return t.checkTLS()
}

func (a *app) profileCreate() *cobra.Command {
	return withProfileFlags(&cobra.Command{
		Use:   "create NAME --addr ADDRESSES",
		Short: "Create a profile",
		Long: `Create a profile from the flags. It stores the absolute paths of the files, not their content.
The new profile does not become the current one until you run "streamhouse profile use".`,
		Example: `  streamhouse profile create local --addr 127.0.0.1:50051
  streamhouse profile create prod --addr n1:50051,n2:50051 --tls-ca ca.crt --token-file prod.token`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(_ context.Context, cmd *cobra.Command, args []string) error {
			name := args[0]
			if !cmd.Flags().Changed(profile.Addr) {
				return usagef("--addr is required")
			}
			err := updateProfiles(func(f *profile.File) error {
				if slices.Contains(f.Names(), name) {
					return fmt.Errorf("profile %s already exists; to change it, run: streamhouse profile alter %[1]s", name)
				}
				return putProfile(f, name, make(profile.Profile), cmd.Flags())
			})
			if err == nil {
				a.logf("created profile %s; select it with --profile %[1]s, or run: streamhouse profile use %[1]s", name)
			}
			return err
		}),
	})
}

func (a *app) profileAlter() *cobra.Command {
	return withProfileFlags(&cobra.Command{
		Use: "alter NAME", Aliases: []string{"set"},
		Short: "Change a profile",
		Long:  "Change the settings that the flags name, and keep the others. An empty value removes a setting.",
		Example: `  streamhouse profile alter prod --addr n1:50051,n2:50051,n3:50051
  streamhouse profile alter prod --token-file '' --tls-cert alice.crt --tls-key alice.key`,
		Args: exactArgs("NAME"),
		RunE: a.runE(func(_ context.Context, cmd *cobra.Command, args []string) error {
			if cmd.Flags().NFlag() == 0 {
				return usagef("nothing to change; specify --addr, --tls-ca, --tls-cert, --tls-key, --token-file or --allow-plaintext")
			}
			err := updateProfiles(func(f *profile.File) error {
				p, err := f.Get(args[0])
				if err != nil {
					return err
				}
				return putProfile(f, args[0], p, cmd.Flags())
			})
			if err == nil {
				a.logf("changed profile %s", args[0])
			}
			return err
		}),
	})
}

func (a *app) profileUse() *cobra.Command {
	var none bool
	cmd := &cobra.Command{
		Use:   "use NAME",
		Short: "Select the current profile",
		Long: `Make a profile the current one. It then applies to all of your commands that name neither an
address nor a profile, in every shell. To select a profile for one shell only, set
$STREAMHOUSE_PROFILE instead.`,
		Example: `  streamhouse profile use prod
  streamhouse profile use --none`,
		Args: func(cmd *cobra.Command, args []string) error {
			if none {
				return exactArgs()(cmd, args)
			}
			return exactArgs("NAME")(cmd, args)
		},
		RunE: a.runE(func(_ context.Context, _ *cobra.Command, args []string) error {
			name := cmp.Or(args...)
			err := updateProfiles(func(f *profile.File) error {
				f.Use(name)
				if none {
					return nil
				}
				p, err := f.Get(name)
				if err != nil {
					return err
				}
				t, err := profileTarget(name, p, filepath.Dir(f.Path))
				if err != nil {
					return err
				}
				return checkNotOverridden(t)
			})
			if err == nil {
				a.logCurrentProfile(name)
			}
			return err
		}),
	}
	cmd.Flags().BoolVar(&none, "none", false, "use no profile by default")
	return cmd
}

func (a *app) logCurrentProfile(name string) {
	if name == "" {
		a.logf("no profile is current, so the default address is %s", client.DefaultAddr)
	} else {
		a.logf("the current profile is %s", name)
	}
	a.warnOfOverrides(name)
}

// checkNotOverridden returns an error if the commands of this shell would go to another cluster than the profile's.
func checkNotOverridden(t *target) error {
	variable := envProfile
	if name := os.Getenv(envProfile); name == "" || name == t.profile {
		addrs, _ := parseAddrs(envAddr, os.Getenv(envAddr)) // No command connects to an invalid address.
		if os.Getenv(envAddr) == "" || t.lists(addrs) {
			return nil
		}
		variable = envAddr
	}
	return fmt.Errorf("$%s names another cluster than profile %s, and would take precedence; unset it first", variable, t.profile)
}

// warnOfOverrides names the variables that take precedence over the current profile.
func (a *app) warnOfOverrides(current string) {
	for _, name := range []string{envProfile, envAddr, envTLSCA, envTLSCert, envTLSKey, envTokenFile, envToken, envAllowPlaintext} {
		if value := os.Getenv(name); current != "" && value != "" && (name != envProfile || value != current) {
			a.logf("warning: $%s is set, and takes precedence over the current profile", name)
		}
	}
}

func (a *app) profileDelete() *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Aliases: []string{"rm"},
		Short:   "Delete a profile",
		Long:    "Delete a profile. Its TLS and token files remain, and nothing changes in its cluster.",
		Example: "  streamhouse profile delete staging",
		Args:    exactArgs("NAME"),
		RunE: a.runE(func(_ context.Context, _ *cobra.Command, args []string) error {
			wasCurrent := false
			err := updateProfiles(func(f *profile.File) error {
				_, err := f.Get(args[0])
				wasCurrent = f.Current() == args[0]
				f.Delete(args[0])
				return err
			})
			if err != nil {
				return err
			}
			a.logf("deleted profile %s", args[0])
			if wasCurrent {
				a.logCurrentProfile("")
			}
			return nil
		}),
	}
}

// profileJSON is the output of -o json. Its field names are stable.
type profileJSON struct {
	Name      string   `json:"name"`
	Current   bool     `json:"current"`
	Addrs     []string `json:"addrs"`
	TLSCA     string   `json:"tls_ca"`
	TLSCert   string   `json:"tls_cert"`
	TLSKey    string   `json:"tls_key"`
	TokenFile string   `json:"token_file"`
	// HasToken is true if the profile holds the token itself, which is never shown.
	HasToken       bool `json:"has_token"`
	AllowPlaintext bool `json:"allow_plaintext,omitempty"`
}

// describeProfile shows the values of an invalid profile as they are in the file, so that the user can correct them.
func (a *app) describeProfile(f *profile.File, name string) (profileJSON, error) {
	p, err := f.Get(name)
	if err != nil {
		return profileJSON{}, err
	}
	t, err := profileTarget(name, p, filepath.Dir(f.Path))
	if err != nil {
		a.logf("warning: %v", err)
		t = rawTarget(name, p)
	}
	return profileJSON{name, name == f.Current(), t.addrs, t.tls.CA, t.tls.Cert, t.tls.Key, t.tokenFile, t.token != "", t.allowPlaintext}, nil
}

// withOutputFlag registers -o on a command that does not connect to a cluster, and returns cmd.
func withOutputFlag(format *output.Format, cmd *cobra.Command) *cobra.Command {
	*format = output.Table
	cmd.Flags().VarP(format, "output", "o", "output format: table, json or value")
	return cmd
}

func (a *app) profileList() *cobra.Command {
	var format output.Format
	return withOutputFlag(&format, &cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short:   "List profiles",
		Long:    "List the profiles with their addresses, and mark the current one.",
		Example: "  streamhouse profile list",
		Args:    exactArgs(),
		RunE: a.runE(func(context.Context, *cobra.Command, []string) error {
			f, err := loadProfiles()
			if err != nil {
				return err
			}
			list, rows := []profileJSON{}, a.newTable("NAME", "CURRENT", "ADDRESSES")
			for _, name := range f.Names() {
				j, err := a.describeProfile(f, name)
				if err != nil {
					return err
				}
				list = append(list, j)
				rows.Add(name, map[bool]string{true: "yes"}[j.Current], strings.Join(j.Addrs, ","))
			}
			a.warnOfOverrides(f.Current())
			return output.Write(a.stdout, format, list, rows, f.Names())
		}),
	})
}

func (a *app) profileShow() *cobra.Command {
	var format output.Format
	return withOutputFlag(&format, &cobra.Command{
		Use: "show [NAME]", Aliases: []string{"describe"},
		Short: "Show the settings of a profile",
		Long: `Show the settings of a profile, but never a token. Without NAME, show the profile that
$STREAMHOUSE_PROFILE names, or else the current one.`,
		Example: `  streamhouse profile show prod
  streamhouse profile show -o value     # only the name, for a shell prompt`,
		Args: cobra.MaximumNArgs(1),
		RunE: a.runE(func(_ context.Context, _ *cobra.Command, args []string) error {
			f, err := loadProfiles()
			if err != nil {
				return err
			}
			name := cmp.Or(cmp.Or(args...), os.Getenv(envProfile), f.Current())
			if name == "" {
				return errors.New("no profile is current; name one, or run: streamhouse profile list")
			}
			j, err := a.describeProfile(f, name)
			if err != nil {
				return err
			}
			rows := a.newTable("SETTING", "VALUE")
			rows.Add("name", name)
			rows.Add("defined in", f.Path)
			rows.Add(profile.Addr, strings.Join(j.Addrs, ","))
			rows.Add(profile.TLSCA, j.TLSCA)
			rows.Add(profile.TLSCert, j.TLSCert)
			rows.Add(profile.TLSKey, j.TLSKey)
			rows.Add(profile.TokenFile, j.TokenFile)
			if j.HasToken {
				rows.Add(profile.Token, "(hidden)")
			}
			if j.AllowPlaintext {
				rows.Add(profile.AllowPlaintext, "true")
			}
			return output.Write(a.stdout, format, j, rows, []string{name})
		}),
	})
}
