package main

import (
	"context"
	"log/slog"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/profile"
	"github.com/streamhouse/streamhouse/internal/certs"
)

// clientID identifies the CLI in the member list of a consumer group.
const clientID = "streamhouse-cli"

// envClusterID is the variable that sets client.Config.ClusterID.
const envClusterID = "STREAMHOUSE_CLUSTER_ID"

// maxRequestTimeout limits a single request of a long-running command.
const maxRequestTimeout = 30 * time.Second

// connection holds the flags of a command that connects to a cluster.
type connection struct {
	addr      string
	profile   string
	tls       certs.ClientFiles
	tokenFile string
	format    output.Format
	timeout   time.Duration
	// allowPlaintext is the flag of that name, or nil. secret names what the command sends or receives that needs it.
	allowPlaintext *pflag.Flag
	secret         string
	// hasAddrFlag is also set by an empty --addr, which excludes the current profile like any other.
	hasAddrFlag bool
	// local is set if the command is about the node on this machine, so that only --profile selects a profile.
	local bool
	// target is set by resolve, and description by nameCluster.
	target      *target
	description string
}

// flags registers the connection flags on cmd.
func (c *connection) flags(cmd *cobra.Command, format output.Format, timeout time.Duration, timeoutHelp string) {
	c.format = format
	f := cmd.Flags()
	f.Var(value[string]{&c.addr, "string", func(s string) (string, error) { c.hasAddrFlag = true; return s, nil }}, "addr",
		"node addresses (`host:port,...`) to try in order, or unix:PATH for an admin socket (default $STREAMHOUSE_ADDR, the profile's, or "+client.DefaultAddr+")")
	f.Var(value[string]{&c.profile, "string", func(s string) (string, error) { return s, profile.CheckName(s) }}, "profile",
		"`name` of the profile with the addresses and credentials (default $STREAMHOUSE_PROFILE, or the current profile)")
	tlsFlags(f, &c.tls)
	f.StringVar(&c.tokenFile, "token-file", "", "`file` that contains an access token (default $STREAMHOUSE_TOKEN_FILE, or the token in $STREAMHOUSE_TOKEN)")
	f.Bool(profile.AllowPlaintext, false, "allow tokens and passwords to cross the network without TLS (default $"+envAllowPlaintext+")")
	c.allowPlaintext = f.Lookup(profile.AllowPlaintext)
	f.VarP(&c.format, "output", "o", "output format: table, json or value")
	durationFlag(f, &c.timeout, "timeout", timeout, timeoutHelp)
}

// withFlags registers the connection flags with the defaults of a short administrative command, and returns cmd.
func (c *connection) withFlags(cmd *cobra.Command) *cobra.Command {
	c.flags(cmd, output.Table, 30*time.Second, "maximum time to wait for the command to complete")
	return cmd
}

// open returns a client for the cluster.
func (c *connection) open(a *app) (*client.Client, error) {
	return c.openWithTimeout(a, c.requestTimeout())
}

func (c *connection) requestTimeout() time.Duration { return min(c.timeout, maxRequestTimeout) }

func (c *connection) openWithTimeout(a *app, requestTimeout time.Duration) (*client.Client, error) {
	t, err := c.resolve(a)
	if err != nil {
		return nil, err
	}
	if c.timeout <= 0 {
		return nil, usagef("--timeout %s: must be greater than 0", c.timeout)
	}
	cfg := client.Config{Addrs: t.addrs, ClientID: clientID, RequestTimeout: requestTimeout, Dial: a.dial}
	cfg.Logger, cfg.ClusterID = slog.New(noticeHandler{a.logf}), os.Getenv(envClusterID)
	if err := (client.Config{ClusterID: cfg.ClusterID}).Validate(); err != nil {
		return nil, usagef("$%s %.80q: must be the ID of a cluster, or %s", envClusterID, cfg.ClusterID, client.AnyCluster)
	}
	if path, ok := socketPath(t.addrs[0]); ok { // dial this socket for every address, because other nodes would not authorize the client
		cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", path)
		}
		return client.New(cfg)
	}
	if err := t.checkTLS(); err != nil {
		return nil, err
	}
	if cfg.Dial, err = c.guardSecrets(t, a.dial); err != nil {
		return nil, err
	}
	cfg.TLSFiles, cfg.TokenFile, cfg.Token = client.TLSFiles(t.tls), t.tokenFile, t.token
	cfg.AllowPlaintext = true // guardSecrets has decided that, with messages that name the command's flags.
	return client.New(cfg)
}

// socketPath returns the path in unix:PATH or unix://PATH, and reports whether addr has one of these forms. In
// unix:PORT, "unix" is a host name and not a scheme.
func socketPath(addr string) (string, bool) {
	path, ok := cutScheme(addr, "unix:")
	_, portErr := strconv.Atoi(path)
	return strings.TrimPrefix(path, "//"), ok && portErr != nil
}

// withClient connects to the cluster, applies the command's rules and runs fn. If fn fails because a name on the
// command line does not exist, the error gets a hint.
func (c *connection) withClient(ctx context.Context, a *app, requestTimeout time.Duration, fn func(*client.Client) error) error {
	cl, err := c.openWithTimeout(a, requestTimeout)
	if err != nil {
		return err
	}
	defer func() { _ = cl.Close() }() // all requests have completed
	admin := client.NewAdmin(cl)
	if err := a.applyRules(ctx, c, admin); err != nil {
		return err
	}
	if err := fn(cl); err != nil {
		return a.withNameHints(ctx, admin, err)
	}
	a.checkCurrent(admin)
	return nil
}

// withAdmin connects to the cluster and runs fn with a context that expires after --timeout.
func (c *connection) withAdmin(ctx context.Context, a *app, fn func(context.Context, *client.Admin) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return c.withClient(ctx, a, c.requestTimeout(), func(cl *client.Client) error { return fn(ctx, client.NewAdmin(cl)) })
}

// adminCommand is the body of a command that only sends admin requests.
type adminCommand func(ctx context.Context, admin *client.Admin, args []string) error

// adminRunE returns the RunE function of a command that only sends admin requests.
func (c *connection) adminRunE(a *app, fn adminCommand) func(*cobra.Command, []string) error {
	return a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
		return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error { return fn(ctx, admin, args) })
	})
}

// longAdminRunE is like adminRunE for a command that waits for the cluster or for the user. --timeout applies to each
// request instead of the whole command.
func (c *connection) longAdminRunE(a *app, fn adminCommand) func(*cobra.Command, []string) error {
	return a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
		return c.withClient(ctx, a, c.timeout, func(cl *client.Client) error { return fn(ctx, client.NewAdmin(cl), args) })
	})
}

// parseAddrs parses a list of addresses, and returns the default address for "". Errors start with source.
func parseAddrs(source, list string) ([]string, error) {
	if list == "" {
		return []string{client.DefaultAddr}, nil
	}
	var addrs []string
	for addr := range strings.SplitSeq(list, ",") {
		if addr = strings.TrimSpace(addr); addr == "" {
			continue
		}
		if _, _, err := net.SplitHostPort(addr); err != nil {
			return nil, usagef("%s: %q must be HOST:PORT, or unix:PATH for an admin socket", source, addr)
		}
		addrs = append(addrs, addr)
	}
	if len(addrs) == 0 {
		return nil, usagef("%s: must list at least one HOST:PORT", source)
	}
	return addrs, nil
}
