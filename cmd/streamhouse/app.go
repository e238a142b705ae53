package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/node/config"
	"github.com/streamhouse/streamhouse/observability"
)

// Exit codes.
const (
	exitOK          = 0
	exitFailed      = 1
	exitUsage       = 2
	exitInterrupted = 130
)

// app holds the state that all commands share.
type app struct {
	stdin  io.Reader
	stdout output.Pipe
	stderr io.Writer
	// style determines whether stdout is colored.
	style output.Style
	// dial replaces TCP in tests that run on a virtual clock.
	dial func(ctx context.Context, addr string) (net.Conn, error)
	// lookupTimeout is the constant of that name. Tests raise it, so that a slow machine still gives hints.
	lookupTimeout time.Duration
	// command, args and rule are set when a command starts to run. Any earlier error is a usage error.
	command *cobra.Command
	args    []string
	rule    rule
	// logFormat and nodeID are set once the server's settings are loaded. errorLogged is set if the server has already
	// logged the error that stopped it.
	logFormat, nodeID string
	errorLogged       bool
	// stderrMu serializes lines written to stderr, and guards omissions.
	stderrMu sync.Mutex
	// omissions holds the texts of the calls of incomplete.
	omissions []string
}

// run executes one command line and returns the exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return newApp(stdin, stdout, stderr).execute(ctx, args)
}

func newApp(stdin io.Reader, stdout, stderr io.Writer) *app {
	return &app{stdin: stdin, stdout: output.Pipe{W: stdout}, stderr: stderr, style: output.StyleFor(stdout), lookupTimeout: lookupTimeout}
}

func (a *app) execute(ctx context.Context, args []string) int {
	root := a.rootCommand() //nolint:contextcheck // cobra passes the context to each command
	if slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd) {
		// This takes longer than many commands, so only the request of a shell pays for it.
		a.registerCompletions(root) //nolint:contextcheck // cobra passes the context to each command
	}
	root.SetArgs(args)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return explainFlagError(cmd, args, err) })
	showHelp := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		showAsSwitches(cmd)
		showHelp(cmd, args)
		a.noteUnknownCommand(cmd)
	})
	root.SetIn(a.stdin)
	root.SetOut(a.stdout)
	root.SetErr(a.stderr)
	err := root.ExecuteContext(ctx)
	if err == nil || output.IsStdoutClosed(err) {
		return exitOK
	}
	path := commandPath(root, args)
	if path == serverPath { // A node that has failed must exit even if nobody reads its last message.
		buffered := observability.NewOutput(a.stderr)
		a.stderr = buffered
		defer buffered.Flush()
	}
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		a.logf("interrupted")
		return exitInterrupted
	}
	_, isConfigErr := errors.AsType[*config.Error](err)
	_, isUsageErr := errors.AsType[*usageError](err)
	showUsage := isConfigErr || isUsageErr || a.command == nil
	switch {
	case a.errorLogged:
	case path == serverPath && a.logsJSON(args):
		a.logStartupErrorJSON(err)
	default:
		a.logf("streamhouse: %v", err)
		if showUsage {
			a.logf("run \"%s --help\" for usage", path)
		}
	}
	if showUsage {
		return exitUsage
	}
	return exitFailed
}

// commandPath returns the full name of the command that args select.
func commandPath(root *cobra.Command, args []string) string {
	cmd, _, err := root.Find(args)
	if err != nil {
		return root.Name()
	}
	return cmd.CommandPath()
}

func (a *app) rootCommand() *cobra.Command {
	root := parentCommand("streamhouse", "A Kafka-compatible log service that stores older records in S3",
		`Run StreamHouse nodes, produce and consume records, and administer a cluster.

Results go to stdout and diagnostics to stderr. The exit code is 0 on success, 1 on failure,
2 for an invalid command line, and 130 after an interrupt. A crash terminates the process
with SIGABRT, which shells report as 134.`,
		`  streamhouse dev                                       # three nodes on this machine
  streamhouse topic create events --partitions 3
  echo hello | streamhouse produce events
  streamhouse consume events
  streamhouse cluster status`,
		a.serverCommand(), a.devCommand(), a.tlsCommand(), a.profileCommand(),
		a.topicCommand(), a.partitionCommand(), a.produceCommand(), a.consumeCommand(), a.groupCommand(), a.queueCommand(), a.txnCommand(),
		a.schemaCommand(), a.mirrorCommand(), a.userCommand(), a.tokenCommand(), a.aclCommand(), a.quotaCommand(),
		a.clientCommand(), a.clusterCommand(), a.healthCommand(), a.segmentCommand(), a.benchCommand(), a.versionCommand(), a.completionCommand(),
	)
	addRuleFlags(root)
	root.SilenceErrors, root.SilenceUsage = true, true
	root.SetHelpCommand(helpCommand(root))
	addVersionFlag(root)
	root.CompletionOptions.DisableDefaultCmd = true
	return root
}

// addVersionFlag replaces cobra's flag, whose output can only be changed with a template. A template can call any method
// by name, so the linker would have to keep all unused methods of all dependencies.
func addVersionFlag(root *cobra.Command) {
	wanted := root.Flags().BoolP("version", "v", false, "version for streamhouse")
	checkArgs := root.Args
	root.Args = cobra.ArbitraryArgs // the flag takes precedence over the arguments
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *wanted {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), "streamhouse", observability.Build().Version)
			return err
		}
		if err := checkArgs(cmd, args); err != nil {
			return err
		}
		return cmd.Help()
	}
}

// helpCommand makes "help COMMAND" equivalent to "COMMAND --help".
func helpCommand(root *cobra.Command) *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "Show help for a command", Hidden: true,
		RunE: func(_ *cobra.Command, args []string) error {
			cmd, rest, err := root.Find(args)
			if err == nil && len(rest) > 0 {
				err = unknownCommand(cmd, rest[0])
			}
			if err != nil {
				return err
			}
			cmd.InitDefaultHelpFlag()
			return cmd.Help()
		},
	}
}

// logf writes a diagnostic line to stderr.
func (a *app) logf(format string, args ...any) {
	a.stderrMu.Lock()
	defer a.stderrMu.Unlock()
	_, _ = fmt.Fprintf(output.Pipe{W: a.stderr}, format+"\n", args...) // there is nowhere to report a failure
}

// newTable returns an empty table.
func (a *app) newTable(titles ...string) *output.Rows {
	return &output.Rows{Titles: titles, Style: a.style}
}

// parentCommand returns a command that only groups subcommands.
func parentCommand(use, short, long, example string, sub ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:     use,
		Short:   short,
		Long:    long,
		Example: example,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return unknownCommand(cmd, args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.AddCommand(sub...)
	return c
}

// withAlias adds an alias to c and returns c.
func withAlias(name string, c *cobra.Command) *cobra.Command {
	c.Aliases = append(c.Aliases, name)
	return c
}

// usageError is an invalid command line that a command detects after parsing. It results in exitUsage.
type usageError struct{ err error }

// Error implements error.
func (e *usageError) Error() string { return e.err.Error() }

func usagef(format string, args ...any) error { return &usageError{fmt.Errorf(format, args...)} }

// exactArgs requires one positional argument for each name.
func exactArgs(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < len(names) {
			return fmt.Errorf("missing argument %s; usage: %s", names[len(args)], cmd.UseLine())
		}
		if len(args) > len(names) {
			return fmt.Errorf("unexpected argument %q; usage: %s", args[len(names)], cmd.UseLine())
		}
		return nil
	}
}

// printResult writes v to stdout if the format is JSON. Otherwise it writes the text to stderr.
func (a *app) printResult(format output.Format, v any, text string, args ...any) error {
	if format == output.JSON {
		return output.WriteJSON(a.stdout, v)
	}
	a.logf(text, args...)
	return nil
}
