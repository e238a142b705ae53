package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/listener/httpapi"
)

// waitEvents waits until `cluster events` prints a line that matches each pattern.
func waitEvents(t *testing.T, n *harness.Node, patterns ...string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the events are listed", func(ctx context.Context) error {
		out, _, _ := runCLI(ctx, t, n, "cluster", "events", "--limit", "1000", "-o", "value")
		for _, p := range patterns {
			if !regexp.MustCompile(p).MatchString(out) {
				return fmt.Errorf("no event matches %q:\n%s", p, out)
			}
		}
		return nil
	})
}

// waitSameVerdict waits until GET /cluster and `cluster status` report the given state for the same reasons.
func waitSameVerdict(t *testing.T, n *harness.Node, state string) (got httpapi.Cluster) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the API and the CLI report that the cluster is "+state, func(ctx context.Context) error {
		code, body, _ := strings.Cut(httpGet(t, n.URL("/api/v1/cluster"), harness.ClientTLS(), ""), " ") //nolint:contextcheck // the request has its own timeout
		require.Equal(t, "200", code, body)
		got = httpapi.Cluster{}
		require.NoError(t, json.Unmarshal([]byte(body), &got))
		if cli := getClusterState(ctx, t, n).Health; got.State != state || cli.State != state || !slices.Equal(got.Problems, cli.Problems) {
			return fmt.Errorf("the API reports %s %q, and the CLI reports %s %q", got.State, got.Problems, cli.State, cli.Problems)
		}
		return nil
	})
	return got
}

// The events tell the story of a node that crashes, returns and is then stopped. The HTTP API reaches the same verdicts
// as the CLI.
func TestEventsExplainANodeFailure(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{Flags: map[string]string{"http-api": "true"}})
	c.WaitInSync(syncTimeout)
	victim := c.ShardLeader(0)
	witness := c.Others(victim)[0]
	for _, n := range waitSameVerdict(t, witness, "ok").Nodes {
		require.Positive(t, n.Disk.FreeBytes)
	}

	victim.Kill()
	waitEvents(t, witness,
		`lost contact with (its|their) leader, node `+victim.ID+`\. After \S+ without a leader, node n\d now leads`,
		`Node `+victim.ID+` was declared unreachable by nodes n\d and n\d`)
	for _, n := range waitSameVerdict(t, witness, "degraded").Nodes {
		require.Equal(t, n.ID == victim.ID, n.DownSinceMs > 0, n.ID)
	}

	victim.Start()
	waitEvents(t, victim, `(?s)was declared unreachable.*Node `+victim.ID+` is reachable again`)
	c.WaitInSync(syncTimeout)
	leader := c.ShardLeader(0)
	leader.Stop()
	waitEvents(t, c.Others(leader)[0],
		`(?s)is reachable again.*Node `+leader.ID+` announced a graceful shutdown`,
		`(?s)is reachable again.*planned transfer: [^\n]* from [^\n]*`+leader.ID)
}

// A node reports the quick restart of another node, and the outage after it has lost both of the others.
func TestEventsExplainALostQuorum(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Options{})
	c.WaitInSync(syncTimeout)
	survivor := c.ShardLeader(0)
	others := c.Others(survivor)
	others[0].Kill()
	others[0].Start()
	waitEvents(t, survivor, `Node `+others[0].ID+` (restarted, and|is reachable again)`) // gossip may win on a slow machine

	others[0].Kill()
	others[1].Kill()
	waitEvents(t, survivor,
		`Node `+survivor.ID+` found no leader for the metadata group`,
		`Node `+survivor.ID+` found no leader for shards? 0`,
		`Node `+survivor.ID+` lost contact with node n\d and could not reach a leader`)
}
