package main

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/dev"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/certs/issue"
)

// These environment variables provide the defaults for the client's TLS flags.
const (
	envTLSCA   = "STREAMHOUSE_TLS_CA"
	envTLSCert = "STREAMHOUSE_TLS_CERT"
	envTLSKey  = "STREAMHOUSE_TLS_KEY"
)

// tlsFlags registers the TLS flags of a command that connects to nodes.
func tlsFlags(f *pflag.FlagSet, files *certs.ClientFiles) {
	f.StringVar(&files.CA, "tls-ca", "", "use TLS and trust the CA certificates in this `file` (default $"+envTLSCA+")")
	f.StringVar(&files.Cert, "tls-cert", "", "client certificate `file` (default $"+envTLSCert+")")
	f.StringVar(&files.Key, "tls-key", "", "private key `file` for --tls-cert (default $"+envTLSKey+")")
}

// withTLSEnv fills in unset files from the environment.
func withTLSEnv(f certs.ClientFiles) certs.ClientFiles {
	return certs.ClientFiles{
		CA: cmp.Or(f.CA, os.Getenv(envTLSCA)), Cert: cmp.Or(f.Cert, os.Getenv(envTLSCert)), Key: cmp.Or(f.Key, os.Getenv(envTLSKey)),
	}
}

// exportTLS returns a shell command that makes later commands use the files.
func exportTLS(f certs.ClientFiles) string {
	return fmt.Sprintf("export %s=%s %s=%s %s=%s", envTLSCA, shellQuote(f.CA), envTLSCert, shellQuote(f.Cert), envTLSKey, shellQuote(f.Key))
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

func (a *app) tlsCommand() *cobra.Command {
	return parentCommand("tls", "Create and renew TLS certificates", "Create and renew the certificates of a cluster, if you do not already have a CA.",
		"  streamhouse tls init --host n1.example.com,n2.example.com,n3.example.com", a.tlsInit(), a.tlsAddUser(), a.tlsAddCA())
}

func tlsDirFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", "./tls", "`directory` for the certificates and keys")
	_ = cmd.MarkFlagDirname("dir") // the flag exists
}

// issueFlags holds the flags of a command that issues certificates.
type issueFlags struct {
	issue.Request
	dir string
}

func (i *issueFlags) flags(cmd *cobra.Command) *cobra.Command {
	tlsDirFlag(cmd, &i.dir)
	durationFlag(cmd.Flags(), &i.ValidFor, "valid-for", issue.Year, "validity period of the new certificates")
	return cmd
}

// check validates the flags and returns the directory as an absolute path, so that printed paths work from anywhere.
func (i *issueFlags) check() (issue.Dir, error) {
	i.Hosts = strings.Fields(strings.Join(i.Hosts, " "))
	if err := i.Validate(); err != nil {
		return "", usagef("%w", err)
	}
	abs, err := filepath.Abs(i.dir)
	return issue.Dir(abs), err
}

func (a *app) tlsInit() *cobra.Command {
	i := issueFlags{Request: issue.Request{Users: []string{dev.User}}}
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Create a CA, a gossip key, and the node and admin certificates",
		Long: `Create a CA, a gossip key, one certificate shared by all nodes, and a certificate for the
user admin. The command prints a shell export line that makes later commands use admin's
certificate.

Run the command again to renew both certificates. It keeps the CA, the gossip key, the
cluster name and the hosts. Running nodes reload the files within 10 seconds. Nodes do not
need ca.key, so store it elsewhere.`,
		Example: "  streamhouse tls init --host 10.0.0.1,10.0.0.2,10.0.0.3 --cluster-name prod",
		Args:    exactArgs(),
		RunE: a.runE(func(context.Context, *cobra.Command, []string) error {
			dir, err := i.check()
			if err != nil {
				return err
			}
			newCA, newGossipKey := dir.Lacks("ca.crt"), dir.Lacks("gossip.key")
			expires, err := dir.Issue(i.Request)
			if err != nil {
				return err
			}
			switch { // A wrong --dir must not look like a renewal.
			case newCA:
				a.logf("created a new CA and a new gossip key in %s; an existing cluster does not accept them", dir)
			case newGossipKey:
				a.logf("used the CA in %s, and created a new gossip key; do not give that key to the nodes of an existing cluster", dir)
			default:
				a.logf("used the CA and the gossip key in %s", dir)
			}
			names, err := dir.NodeNames()
			if err != nil {
				return err
			}
			a.logf("the node certificate has the names %s", strings.Join(names, ", "))
			a.logf("the certificates for the nodes and for %s are valid until %s; start each node with these files:", dev.User, expires.Format(time.RFC3339))
			flags := dir.NodeFlags()
			for _, name := range slices.Sorted(maps.Keys(flags)) {
				a.logf("  --%s %s", name, shellQuote(flags[name]))
			}
			if others := slices.DeleteFunc(dir.Users(), func(name string) bool { return name == dev.User }); len(others) > 0 {
				a.logf("not renewed: %s; use streamhouse tls add-user to renew them", strings.Join(others, ", "))
			}
			_, err = fmt.Fprintln(a.stdout, exportTLS(dir.User(dev.User)))
			return err
		}),
	}
	cmd.Flags().StringSliceVar(&i.Hosts, "host", nil, "host `names` and IP addresses that clients use to reach the nodes, in addition to loopback")
	cmd.Flags().StringVar(&i.ClusterName, "cluster-name", "", "cluster `name`, if the nodes do not use the default --cluster-name")
	return i.flags(cmd)
}

func (a *app) tlsAddUser() *cobra.Command {
	var i issueFlags
	return i.flags(&cobra.Command{
		Use:   "add-user USER",
		Short: "Create or renew a client certificate",
		Long: `Create or renew a client certificate, and print a shell export line that makes later
commands use it.`,
		Example: "  streamhouse tls add-user billing --valid-for 90d",
		Args:    exactArgs("USER"),
		RunE: a.runE(func(_ context.Context, _ *cobra.Command, args []string) error {
			i.Users = args
			dir, err := i.check()
			if err != nil {
				return err
			}
			expires, err := dir.IssueUsers(i.Request)
			if err != nil {
				return err
			}
			a.logf("the certificate of %s is valid until %s", args[0], expires.Format(time.RFC3339))
			_, err = fmt.Fprintln(a.stdout, exportTLS(dir.User(args[0])))
			return err
		}),
	})
}

func (a *app) tlsAddCA() *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "add-ca",
		Short: "Add a new CA for rotation",
		Long: `Add a new CA at the top of ca.crt, and replace ca.key with the new CA's key. The previous
key moves to ca.key.1, or to the next free number. Certificates issued by the old CA stay valid
as long as that CA remains in ca.crt.`,
		Example: "  streamhouse tls add-ca --dir ./tls",
		Args:    exactArgs(),
		RunE: a.runE(func(context.Context, *cobra.Command, []string) error {
			previousKey, err := issue.Dir(dir).AddCA()
			if err != nil {
				return err
			}
			if previousKey != "" {
				a.logf("the key of the previous CA is now in %s; keep it secret, and delete it when that CA leaves ca.crt", previousKey)
			}
			a.logf("distribute %s to all nodes and clients, then issue new certificates with streamhouse tls init and add-user", filepath.Join(dir, "ca.crt"))
			return nil
		}),
	}
	tlsDirFlag(cmd, &dir)
	return cmd
}
