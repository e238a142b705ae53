package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/mirror/schemaimport"
	"github.com/streamhouse/streamhouse/mirror/source"
)

type schemaImportFlags struct {
	connection

	options                                         schemaimport.Options
	sourceUser, sourcePasswordFile, sourceTokenFile string
	sourceTLS                                       certs.ClientFiles
}

func (a *app) schemaImport() *cobra.Command {
	var f schemaImportFlags
	cmd := &cobra.Command{
		Use:   "import URL",
		Short: "Copy another schema registry, with its IDs",
		Long: `Copy the registry at URL through Confluent's REST API. The copy keeps IDs, versions, GUIDs,
references, soft-deleted versions, metadata, rules and contexts, so existing records can be
decoded. The source's configs and modes replace those of this cluster. The source is only read.

The command copies only what is missing. Run it again to resume after an interruption, or to
catch up with the source. It never deletes permanently.

An ID or a version that has another meaning in this cluster is a conflict. If there are any,
the command lists them and changes nothing. To avoid them, import into a context of its own
with --context. Another context of the source, such as .eu, then becomes .CONTEXT.eu.

Each subject is in mode IMPORT while its versions are copied, and gets its previous mode back
afterward, even after a failure or an interrupt. The command needs the alter permission on the
cluster, and all permissions on the subjects.`,
		Example: `  streamhouse schema import http://old-registry:8081 --dry-run
  streamhouse schema import https://registry.example.com --source-user KEY --source-password-file secret
  streamhouse schema import http://eu-registry:8081 --context eu`,
		Args: exactArgs("URL"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("context") {
				name := "." + strings.TrimPrefix(strings.Trim(f.options.Context, ":"), ".")
				if (schemas.Subject{Context: name, Name: "any"}).Validate() != nil || name == schemas.DefaultContext {
					return usagef("--context %q: must be a name of letters, digits, periods, underscores and hyphens", f.options.Context)
				}
				f.options.Context = name
			}
			return a.importSchemas(ctx, &f, args[0])
		}),
	}
	f.flags(cmd, output.Table, 30*time.Second, "maximum time to wait for each request, to the source or to the cluster")
	fl := cmd.Flags()
	fl.StringVar(&f.options.Context, "context", "", "import into the context with this `name` (default: keep the source's contexts)")
	fl.BoolVar(&f.options.DryRun, "dry-run", false, "show the changes and the conflicts, and change nothing")
	fl.BoolVar(&f.options.SkipConflicts, "skip-conflicts", false, "import the versions without conflicts even if others have some")
	fl.BoolVar(&f.options.SkipConfigs, "skip-configs", false, "do not copy compatibility levels and other configs")
	fl.BoolVar(&f.options.SkipModes, "skip-modes", false, "do not copy modes, for example if the source is read-only for the migration")
	fl.StringVar(&f.sourceUser, "source-user", "", "user `name` or API key for HTTP Basic authentication at the source")
	fl.StringVar(&f.sourcePasswordFile, "source-password-file", "", "`file` that contains the password of --source-user; can be /dev/stdin")
	fl.StringVar(&f.sourceTokenFile, "source-token-file", "", "`file` that contains a bearer token for the source; can be /dev/stdin")
	fl.StringVar(&f.sourceTLS.CA, "source-tls-ca", "", "PEM `file` with the CAs that sign the source's certificate (default: the system's CAs)")
	fl.StringVar(&f.sourceTLS.Cert, "source-tls-cert", "", "PEM `file` with a client certificate for the source")
	fl.StringVar(&f.sourceTLS.Key, "source-tls-key", "", "PEM `file` with the key of --source-tls-cert")
	cmd.MarkFlagsRequiredTogether("source-user", "source-password-file")
	cmd.MarkFlagsMutuallyExclusive("source-user", "source-token-file")
	return cmd
}

func (f *schemaImportFlags) source(a *app, address string) (*schemaimport.Source, error) {
	base, err := source.ParseRegistryURL(address, "use --source-user and --source-password-file")
	if err != nil {
		return nil, usagef("URL: %w", err)
	}
	if strings.Contains(f.sourceUser, ":") {
		return nil, usagef("--source-user: must not contain a colon; put the password in --source-password-file")
	}
	cfg := schemaimport.SourceConfig{Registry: source.Registry{URL: base, User: f.sourceUser}, Timeout: f.timeout, Advice: schemaimport.Advice{
		Timeout:     "raise --timeout if the source is slow",
		Certificate: "name the CA of the source with --source-tls-ca",
		Credentials: "check --source-user and --source-password-file, or --source-token-file",
	}}
	if f.sourcePasswordFile != "" {
		if cfg.Password, err = certs.ReadSecret(f.sourcePasswordFile); err != nil {
			return nil, fmt.Errorf("--source-password-file: %w", err)
		}
	}
	if f.sourceTokenFile != "" {
		if cfg.Token, err = certs.ReadSecret(f.sourceTokenFile); err != nil {
			return nil, fmt.Errorf("--source-token-file: %w", err)
		}
	}
	if cfg.TLS, err = f.sourceTLS.Load(); err != nil {
		return nil, fmt.Errorf("TLS files for the source: %w", err)
	}
	if base.Scheme != "https" && cfg.Password+cfg.Token != "" {
		if certs.IsThisMachine(base.Hostname()) {
			cfg.Dial = new(net.Dialer).DialContext // This bypasses any HTTP proxy, which would see the credentials.
		} else if err := f.checkPlaintextSource(a); err != nil {
			return nil, err
		}
	}
	return schemaimport.NewSource(cfg), nil
}

// checkPlaintextSource returns nil if the credentials for the source may cross the network without TLS.
func (f *schemaImportFlags) checkPlaintextSource(a *app) error {
	t, err := f.resolve(a)
	if err != nil {
		return err
	}
	if allowed, err := f.allowsPlaintext(t); allowed || err != nil {
		return err
	}
	return usagef("URL: http:// would reveal the credentials for the source; use https://, or %s", plaintextHint)
}

func (a *app) importSchemas(ctx context.Context, f *schemaImportFlags, address string) error {
	from, err := f.source(a, address)
	if err != nil {
		return err
	}
	defer from.Close()
	f.options.Logf = a.logf
	var report *schemaimport.Report
	err = f.withClient(ctx, a, f.requestTimeout(), func(cl *client.Client) (err error) {
		report, err = schemaimport.Run(ctx, from, client.NewAdmin(cl), f.options)
		return err
	})
	if report == nil {
		return err
	}
	err = errors.Join(err, a.writeImport(f.format, report))
	switch conflicts := output.Count(len(report.Conflicts), "conflict"); {
	case err != nil:
		a.logf("the import is incomplete; run the same command again to resume it")
		return err
	case len(report.Conflicts) > 0 && report.Executed:
		return fmt.Errorf("the import is incomplete because of %s", conflicts)
	case len(report.Conflicts) > 0:
		return fmt.Errorf("found %s, and nothing was changed; import into another context with --context, or add --skip-conflicts", conflicts)
	case !report.Executed:
		a.logf("nothing was changed; remove --dry-run to make these changes")
	}
	return nil
}

func (a *app) writeImport(format output.Format, r *schemaimport.Report) error {
	imported, deleted := "IMPORTED", "SOFT-DELETED"
	if !r.Executed {
		imported, deleted = "TO IMPORT", "TO SOFT-DELETE"
	}
	rows := a.newTable("SUBJECTS", "VERSIONS", "ALREADY PRESENT", imported, deleted, "CONFLICTS")
	rows.Add(r.Subjects, r.Versions, r.Present, r.Imported, r.Deleted, len(r.Conflicts))
	if err := output.Write(a.stdout, format, r, rows, []string{fmt.Sprint(r.Imported)}); err != nil || format != output.Table {
		return err
	}
	settings, conflicts := a.newTable("SCOPE", "SETTING", "NEW VALUE"), a.newTable("SUBJECT", "VERSION", "CONFLICT")
	for _, s := range r.Settings {
		settings.Add(schemaimport.ScopeText(s.Scope), s.Setting, s.Value)
	}
	for _, c := range r.Conflicts {
		conflicts.Add(schemaimport.ScopeText(c.Subject), a.versionText(client.SchemaVersion{Version: c.Version}), c.Reason)
	}
	for _, table := range []*output.Rows{settings, conflicts} {
		if len(table.Cells) == 0 {
			continue
		}
		if _, err := fmt.Fprintln(a.stdout); err != nil {
			return err
		}
		if _, err := table.WriteTo(a.stdout); err != nil {
			return err
		}
	}
	return nil
}
