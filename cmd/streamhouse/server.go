package main

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/node"
	"github.com/streamhouse/streamhouse/node/config"
	"github.com/streamhouse/streamhouse/observability"
)

// settingFlag holds the unparsed text of a setting. config.Load parses it.
type settingFlag struct{ value[string] }

func newSettingFlag(s config.Setting) settingFlag {
	return settingFlag{value[string]{&s.Default, s.Kind, func(text string) (string, error) { return text, nil }}}
}

func (a *app) serverCommand() *cobra.Command {
	var check bool
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Run a node",
		Long: `Run a node until it receives SIGTERM or SIGINT. The node logs to stderr.

Every setting can be specified as a flag, as an environment variable STREAMHOUSE_<NAME>, or
in a YAML file (--config). Flags override environment variables, which override the file.

--check reports the startup errors that can be detected without the cluster: invalid
settings or certificates, an invalid object store URL or region, a data directory that
belongs to another node, and paths that are not writable, including the files of replicas.
Run it as the node's user. It changes nothing, and contacts the object store only if the URL
has sse=, to verify the encryption with a temporary object.`,
		Example: `  streamhouse server --data-dir /var/lib/streamhouse
  streamhouse server --config /etc/streamhouse/node.yaml --log-format json
  streamhouse server --config /etc/streamhouse/node.yaml --check`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			cfg, err := config.Load(config.Sources{Flags: changedSettings(cmd.Flags()), Environ: os.Environ(), File: cmd.Flag("config").Value.String()})
			if err != nil {
				return err
			}
			if check {
				return errors.Join(a.showSettings(cfg.Effective()), node.Check(ctx, cfg, slog.New(noticeHandler{a.logf})))
			}
			a.logFormat, a.nodeID = cfg.LogFormat, cfg.NodeID
			return a.runNode(ctx, cfg)
		}),
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().String("config", "", "YAML `file` with settings")
	_ = cmd.MarkFlagFilename("config", "yaml", "yml") // the flag exists
	cmd.Flags().BoolVar(&check, "check", false, "validate the settings, print each value with its source, and exit")
	for _, s := range config.Settings() {
		help := s.Help
		if s.Bounds != "" && s.Kind != "bool" && s.Kind != "name" {
			help += " [" + s.Bounds + "]"
		}
		f := cmd.Flags().VarPF(newSettingFlag(s), s.Name, "", help)
		if s.Kind == "bool" {
			f.NoOptDefVal, f.DefValue = "true", "false"
		}
		if s.Kind == "dir" {
			_ = cmd.MarkFlagDirname(s.Name) // the flag exists
		}
	}
	return cmd
}

// runNode runs a node. If the node was removed from the cluster and --rejoin is set, runNode then runs its successor.
func (a *app) runNode(ctx context.Context, cfg config.Config) error {
	stderr, stopGuard, err := guardStderr(ctx)
	if err != nil {
		return err
	}
	defer stopGuard()
	n, err := node.NewWithEnv(cfg, node.Env{Logs: stderr})
	if err != nil {
		return err
	}
	observability.CaptureLibraries(n.Logger())
	limitHeapHeadroom()
	widenTimerSlack()
	followMemoryLimit()
	for err = n.Run(ctx); errors.Is(err, node.ErrRejoin); err = n.Run(ctx) {
		n = n.Successor()
	}
	a.errorLogged = err != nil && cfg.LogFormat == formatJSON
	return err
}

func (a *app) showSettings(settings []config.SourcedValue) error {
	rows := a.newTable("SETTING", "VALUE", "FROM")
	for _, s := range settings {
		rows.Add(s.Name, s.Value, cmp.Or(s.From, "default"))
	}
	_, err := rows.WriteTo(a.stdout)
	return err
}

const (
	serverPath = "streamhouse server"
	formatJSON = "json"
)

// logsJSON reports whether the server is configured to log JSON. If the settings failed to load, it falls back to
// inspecting the arguments and the environment.
func (a *app) logsJSON(args []string) bool {
	if a.logFormat != "" {
		return a.logFormat == formatJSON
	}
	for i, arg := range args {
		if arg == "--log-format" && i+1 < len(args) {
			return strings.EqualFold(args[i+1], formatJSON)
		}
		if format, ok := strings.CutPrefix(arg, "--log-format="); ok {
			return strings.EqualFold(format, formatJSON)
		}
	}
	return strings.EqualFold(cmp.Or(os.Getenv("STREAMHOUSE_LOG_FORMAT"), os.Getenv("LOG_FORMAT")), formatJSON)
}

// logStartupErrorJSON writes a startup error as a JSON log line.
func (a *app) logStartupErrorJSON(err error) {
	log, _ := observability.NewLogger(a.stderr, formatJSON, "info", a.nodeID) // the format and level are valid
	log.Error("failed to start node", "error", err)
}

// changedSettings returns the settings that were specified on the command line.
func changedSettings(flags *pflag.FlagSet) map[string]string {
	m := make(map[string]string)
	flags.Visit(func(f *pflag.Flag) {
		if s, ok := f.Value.(settingFlag); ok {
			m[f.Name] = s.String()
		}
	})
	return m
}
