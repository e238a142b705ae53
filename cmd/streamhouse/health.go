package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/admin/health"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/certs"
)

const (
	// maxHealthBytes limits how much of a /ready response is read.
	maxHealthBytes = 64 << 10
	// mayStopTimeout is the default --timeout for --may-stop. peerReadyTimeout limits the readiness probes of the other
	// nodes.
	mayStopTimeout   = 5 * time.Minute
	peerReadyTimeout = time.Second
)

// errNotReady means that the node responded and reported that it is not ready.
var errNotReady = errors.New("is not ready")

func (a *app) healthCommand() *cobra.Command {
	var (
		c       = connection{local: true}
		addr    string
		mayStop bool
	)
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether a node is ready, or safe to stop",
		Long: `Check whether a node is ready, like GET /ready. This is meant for health checks in
containers that have no curl. The exit code is 0 if the node is ready. Otherwise it is 1,
and the reason is written to stderr.

With --may-stop, wait until no Raft group needs the node at --addr for its quorum. Stop the
node immediately afterwards. The check succeeds only during the node's own 5-second time
slot, so that the next node can detect the shutdown. It succeeds immediately if the node was
removed, or if the cluster has fewer than three nodes.

If the cluster uses TLS, set --tls-ca even when you connect through the admin socket. The
command queries /ready on the other nodes to detect those that are shutting down. If
--tls-ca is not set, the node's own $STREAMHOUSE_TLS_CA_FILE is used.

This command uses a profile only if --profile names it, so that the current profile cannot
redirect the check of a local node.`,
		Example: `  streamhouse health
  streamhouse health --http-addr 10.0.0.1:8080 --timeout 2s
  streamhouse health --may-stop --timeout 5m && systemctl restart streamhouse`,
		Args: exactArgs(),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			switch {
			case c.timeout <= 0:
				return usagef("--timeout %s: must be greater than 0", c.timeout)
			case c.addr != "" && !mayStop:
				return usagef("--addr requires --may-stop; use --http-addr to check readiness")
			case c.profile != "" && !mayStop && !cmd.Flags().Changed("http-addr"):
				return usagef("--profile requires --http-addr or --may-stop, because a profile has no HTTP address")
			case mayStop && !cmd.Flags().Changed("timeout"):
				c.timeout = mayStopTimeout
			}
			ctx, cancel := context.WithTimeout(ctx, c.timeout)
			defer cancel()
			files, err := a.probeFiles(&c, mayStop)
			if err != nil {
				return err
			}
			if mayStop {
				return a.awaitStop(ctx, &c, files)
			}
			if err := probeReady(ctx, addr, files); err != nil {
				return err
			}
			_, err = fmt.Fprintln(a.stdout, "ready")
			return err
		}),
	}
	cmd.Flags().StringVar(&addr, "http-addr", "127.0.0.1:8080", "HTTP address of the node, `host:port`")
	cmd.Flags().BoolVar(&mayStop, "may-stop", false, "wait until the node at --addr can be stopped safely")
	cmd.MarkFlagsMutuallyExclusive("may-stop", "http-addr")
	var scratch cobra.Command
	c.flags(&scratch, output.Table, 5*time.Second, "maximum time to wait; with --may-stop the default is 5m")
	scratch.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name != "output" { // the exit code is the only result
			cmd.Flags().AddFlag(f)
		}
	})
	return cmd
}

// probeFiles returns the TLS files for requests to /ready.
func (a *app) probeFiles(c *connection, mayStop bool) (certs.ClientFiles, error) {
	if !mayStop {
		c.addr = client.DefaultAddr // The probe does not use $STREAMHOUSE_ADDR, so that variable must have no effect.
	}
	t, err := c.resolve(a)
	if err != nil {
		return certs.ClientFiles{}, err
	}
	probe := *t
	probe.tls.CA = cmp.Or(t.tls.CA, os.Getenv("STREAMHOUSE_TLS_CA_FILE"))
	return probe.tls, probe.checkTLS()
}

// awaitStop waits until the node that c connects to can be stopped safely. files are the TLS files for probing the
// other nodes over HTTP.
func (a *app) awaitStop(ctx context.Context, c *connection, files certs.ClientFiles) error {
	if len(c.target.addrs) > 1 {
		return usagef("--may-stop: --addr must name only the node to stop")
	}
	return c.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error {
		var nameNode sync.Once
		reason, err := health.AwaitStop(ctx, func(ctx context.Context) (client.Cluster, error) {
			ctx, cancel := context.WithTimeout(ctx, maxRequestTimeout)
			defer cancel()
			cluster, err := admin.ClusterStatus(ctx)
			if err == nil { // A variable may have selected another node than the one that the user is about to stop.
				nameNode.Do(func() { a.logf("checking node %s of cluster %s at %s", cluster.AskedNode, cluster.Name, c.target) })
			}
			markUnreadyNodesDown(ctx, cluster, files)
			return cluster, err
		}, func(reason string) { a.logf("not safe to stop the node yet: %s", reason) })
		if err == nil {
			_, err = fmt.Fprintln(a.stdout, "safe to stop:", reason)
		}
		return err
	})
}

// markUnreadyNodesDown marks other nodes as down if they report that they are not ready. A node that is shutting down
// would otherwise still look healthy in the cluster status for a few seconds. Nodes with an unreachable HTTP port keep
// their status. Draining nodes are skipped, because they are never ready.
func markUnreadyNodesDown(ctx context.Context, c client.Cluster, files certs.ClientFiles) {
	ctx, cancel := context.WithTimeout(ctx, peerReadyTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.ID != c.AskedNode && n.Alive && n.State == client.NodeActive {
			wg.Go(func() { n.Alive = !errors.Is(probeReady(ctx, n.HTTPAddr, files), errNotReady) })
		}
	}
	wg.Wait()
}

// probeReady returns nil if the node at the HTTP address is ready, or an error with the reason. It bypasses any proxy.
func probeReady(ctx context.Context, addr string, files certs.ClientFiles) error {
	tlsConfig, err := files.Load()
	if err != nil {
		return err
	}
	readyURL := url.URL{Scheme: "http", Host: addr, Path: "/ready"}
	if tlsConfig != nil {
		readyURL.Scheme = "https"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, readyURL.String(), http.NoBody)
	if err != nil {
		return fmt.Errorf("--http-addr %s: %w", addr, err)
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: tlsConfig}).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("failed to reach %s: %w", addr, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	if resp.StatusCode == http.StatusBadRequest && tlsConfig == nil {
		return fmt.Errorf("%s rejected the request; add --tls-ca if it requires TLS", addr)
	}
	var response struct {
		Reason string `json:"reason"`
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxHealthBytes))
	if err = errors.Join(err, json.Unmarshal(body, &response)); err != nil || response.Reason == "" {
		return fmt.Errorf("%s %w: status %s", addr, errNotReady, resp.Status)
	}
	return fmt.Errorf("%s %w: %s", addr, errNotReady, response.Reason)
}
