package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// runCLI runs a CLI command against a node.
func runCLI(ctx context.Context, t *testing.T, n *harness.Node, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	cmd := exec.CommandContext(ctx, harness.Binary(t), append(args, "--addr", n.GRPCAddr)...)
	cmd.Env = n.CommandEnv()
	var out, errOut bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errOut
	err := cmd.Run()
	if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
		require.NoError(t, err)
	}
	return out.String(), errOut.String(), cmd.ProcessState.ExitCode()
}

// clusterState holds the health section of `cluster status -o json`.
type clusterState struct {
	Health struct {
		State    string
		Problems []string
	}
}

func getClusterState(ctx context.Context, t *testing.T, n *harness.Node) clusterState {
	t.Helper()
	out, errOut, code := runCLI(ctx, t, n, "cluster", "status", "-o", "json")
	require.Zero(t, code, errOut)
	var s clusterState
	require.NoError(t, json.Unmarshal([]byte(out), &s), out)
	return s
}

// waitState waits until the cluster has the given state and reports a problem that contains the given text.
func waitState(t *testing.T, n *harness.Node, state, problem string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the status is "+state, func(ctx context.Context) error {
		s := getClusterState(ctx, t, n)
		if s.Health.State != state || !strings.Contains(strings.Join(s.Health.Problems, "\n"), problem) {
			return fmt.Errorf("the state is %s: %q", s.Health.State, s.Health.Problems)
		}
		return nil
	})
}

// `cluster status` reports each phase as a cluster bootstraps, loses its object store, and gets it back.
func TestStatusDuringBootstrapAndS3Outage(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Flags: fastUploadFlags(nil)})
	first := c.Nodes[0]
	first.Start()
	harness.Eventually(t, syncTimeout, "the first node reports that it is waiting for the others", func(ctx context.Context) error {
		out, errOut, _ := runCLI(ctx, t, first, "cluster", "status", "--timeout", "3s")
		if !strings.Contains(out, "not bootstrapped yet: 1 of 3 nodes discovered") {
			return fmt.Errorf("stdout %q, stderr %q", out, errOut)
		}
		return nil
	})
	_, errOut, code := runCLI(t.Context(), t, first, "cluster", "status", "--wait", "ok", "--timeout", "1s")
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "timed out waiting for the cluster to be ok")
	_, errOut, code = runCLI(t.Context(), t, first, "topic", "create", "early", "--timeout", "5s")
	require.Equal(t, 1, code)
	require.Contains(t, errOut, "has not joined a cluster yet")

	for _, n := range c.Nodes[1:] {
		n.Start()
	}
	out, errOut, code := runCLI(t.Context(), t, first, "cluster", "status", "--wait", "ok", "--timeout", syncTimeout.String())
	require.Zero(t, code, errOut)
	require.Contains(t, out, "ok")
	st, err := first.ClusterStatus(callContext(t))
	require.NoError(t, err)
	require.Len(t, st.GetShards(), 3)
	for _, s := range st.GetShards() {
		require.Len(t, s.GetReplicas(), 3, "the state may be ok only when all replicas exist")
	}

	endOutage := c.Proxy.Down()
	waitState(t, first, "degraded", "cannot use the object store")
	for _, n := range c.Nodes {
		harness.Eventually(t, syncTimeout, "the node stays ready without the object store", n.CheckReady)
	}
	endOutage()
	_, errOut, code = runCLI(t.Context(), t, first, "cluster", "status", "--wait", "ok", "--timeout", syncTimeout.String())
	require.Zero(t, code, errOut)
}

// When a node rejects writes, the reason appears in the cluster status and exactly once in the node's log.
func TestStatusReportsRejectedWrites(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ name, flag, value, reason string }{
		{"disk", "disk-min-free", "1000TiB", "DISK_FULL"},
		{"log", "log-max-bytes", "4MiB", "LOG_FULL"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := harness.StartCluster(t, harness.Options{Nodes: 1, Flags: fastUploadFlags(map[string]string{
				"checkpoint-bytes": "1MiB", "log-retain-bytes": "1MiB", tc.flag: tc.value,
			})})
			n := c.Nodes[0]
			c.Proxy.Down()
			c.CreateTopic("events", 1, nil)
			// A shard checkpoint may free space in a full log, so each poll fills it again.
			produceAndExpectRejection := func(ctx context.Context) error {
				var err error
				for err == nil {
					_, err = produce(ctx, n, "events", 0, strings.Repeat("x", 100<<10), streamhousev1.Acks_ACKS_QUORUM)
				}
				if harness.Reason(err) != tc.reason {
					return fmt.Errorf("unexpected result: %w", err)
				}
				return nil
			}
			harness.Eventually(t, syncTimeout, "the status reports the rejection", func(ctx context.Context) error {
				if err := produceAndExpectRejection(ctx); err != nil {
					return err
				}
				h := getClusterState(ctx, t, n).Health
				if problems := strings.Join(h.Problems, "\n"); h.State != "unavailable" || !strings.Contains(problems, "rejects writes") {
					return fmt.Errorf("the state is %s: %s", h.State, problems)
				}
				return nil
			})
			harness.Eventually(t, syncTimeout, "the rejection is logged once", func(ctx context.Context) error {
				if err := produceAndExpectRejection(ctx); err != nil {
					return err
				}
				// If filling the log again takes long, the node rightly logs that one rejection has ended and another has begun.
				logs := n.Logs()
				starts, ends := strings.Count(logs, "node is rejecting writes"), strings.Count(logs, "node is accepting writes again")
				if starts != ends+1 {
					return fmt.Errorf("logged %d starts and %d ends", starts, ends)
				}
				return nil
			})
			require.Contains(t, n.Logs(), tc.reason)
			require.NoError(t, n.CheckReady(t.Context()))
		})
	}
}

// The nodes cannot see that an advertised address is wrong, but the command can.
func TestStatusChecksAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Options{Nodes: 1})
	n, listening, closed := c.Nodes[0], harness.FreeAddr(t), harness.FreeAddr(t)
	n.SetFlag("kafka-addr", fmt.Sprintf("good=%s,closed=%s,crossed=%s", harness.FreeAddr(t), listening, harness.FreeAddr(t)))
	n.SetFlag("kafka-advertise", fmt.Sprintf("closed=%s,crossed=%s", closed, listening))
	c.Start()
	want := []string{
		"the kafka/closed listener of n1 does not work from here at " + closed + ": no connection: connect: connection refused",
		"it leads to another node or listener, which advertises " + closed,
	}
	harness.Eventually(t, syncTimeout, "only the wrong addresses fail", func(ctx context.Context) error {
		out, errOut, _ := runCLI(ctx, t, n, "cluster", "status", "--check-addrs", "-o", "json")
		var s clusterState
		if err := json.Unmarshal([]byte(out), &s); err != nil || s.Health.State != "degraded" || !slices.EqualFunc(s.Health.Problems, want, strings.HasSuffix) {
			return fmt.Errorf("health %v, stderr %q", s.Health, errOut)
		}
		return nil
	})
}
