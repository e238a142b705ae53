package mirror_test

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// target is a StreamHouse cluster with Kafka listeners and a distant object store.
type target struct {
	*harness.Cluster
	*side
	secretsDir string
}

// newTarget prepares a cluster without starting it. The cluster uses TLS only if it enforces ACLs.
func newTarget(t *testing.T, opts harness.Options) *target {
	t.Helper()
	opts.Plaintext = !opts.Enforce
	c := &target{Cluster: harness.NewCluster(t, opts), secretsDir: t.TempDir()}
	c.Proxy.SetSpeed(harness.DistantStore())
	for _, n := range c.Nodes {
		n.SetFlag("mirror-secrets-dir", c.secretsDir)
	}
	var clientOpts []kgo.Opt
	if !opts.Plaintext {
		clientOpts = append(clientOpts, kgo.DialTLSConfig(harness.ClientTLS()))
	}
	c.side = connect(t, c.ListenKafka(), clientOpts...)
	return c
}

func startTarget(t *testing.T, opts harness.Options) *target {
	t.Helper()
	c := newTarget(t, opts)
	c.start()
	return c
}

// start starts the nodes that are not running, and waits until the cluster is in sync.
func (c *target) start() {
	c.t.Helper()
	c.Start()
	c.WaitInSync(waitTimeout)
}

// tryRun runs a CLI command against the running nodes, and returns its stdout and stderr.
func (c *target) tryRun(args ...string) (string, error) {
	c.t.Helper()
	var addrs []string
	for _, n := range c.Running() {
		addrs = append(addrs, n.GRPCAddr)
	}
	require.NotEmpty(c.t, addrs, "no node is running")
	ctx, cancel := context.WithTimeout(c.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(c.t), args...)
	cmd.Env = slices.Concat(harness.ChildEnv(), c.Nodes[0].CommandEnv(), []string{"STREAMHOUSE_ADDR=" + strings.Join(addrs, ",")})
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run is like tryRun, but the command must succeed.
func (c *target) run(args ...string) string {
	c.t.Helper()
	out, err := c.tryRun(args...)
	require.NoError(c.t, err, "streamhouse %s\n%s", strings.Join(args, " "), out)
	return out
}

// mirrors returns a client for the first running node.
func (c *target) mirrors() streamhousev1.MirrorServiceClient {
	return streamhousev1.NewMirrorServiceClient(c.Running()[0].Conn)
}

// createMirror creates a mirror with a short interval, which the flags can override.
func (c *target) createMirror(name string, source *side, flags ...string) {
	c.t.Helper()
	c.run(append([]string{"mirror", "create", name, "--source", strings.Join(source.addrs, ","), "--interval", "200ms"}, flags...)...)
}

// promote returns when the topics are promoted.
func (c *target) promote(name string, flags ...string) {
	c.t.Helper()
	c.run(append([]string{"mirror", "promote", name}, flags...)...)
}

func (c *target) status(name string) *streamhousev1.GetMirrorResponse {
	c.t.Helper()
	return c.awaitStatus(name, "get mirror "+name, func(*streamhousev1.GetMirrorResponse) error { return nil })
}

// awaitStatus returns the first status, including the partitions, for which check returns nil.
func (c *target) awaitStatus(name, what string, check func(*streamhousev1.GetMirrorResponse) error) *streamhousev1.GetMirrorResponse {
	c.t.Helper()
	var status *streamhousev1.GetMirrorResponse
	harness.Eventually(c.t, waitTimeout, what, func(ctx context.Context) (err error) {
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		if status, err = c.mirrors().GetMirror(ctx, &streamhousev1.GetMirrorRequest{Name: name, IncludePartitions: true}); err != nil {
			return err
		}
		return check(status)
	})
	return status
}

// topicStatus returns a topic's part of a status, or nil.
func topicStatus(status *streamhousev1.GetMirrorResponse, name string) *streamhousev1.MirrorTopic {
	for _, topic := range status.GetTopics() {
		if topic.GetName() == name {
			return topic
		}
	}
	return nil
}

func (c *target) awaitState(name, topic, state string) *streamhousev1.MirrorTopic {
	c.t.Helper()
	return topicStatus(c.awaitStatus(name, topic+" is "+state, func(status *streamhousev1.GetMirrorResponse) error {
		if got := topicStatus(status, topic); got.GetState() != state {
			return fmt.Errorf("the state is %q: %s %s", got.GetState(), got.GetMessage(), status.GetMirror().GetError())
		}
		return nil
	}), topic)
}

// awaitCopied waits until Kafka clients see the same end offsets on both sides, and the mirror reports a lag of 0.
func (c *target) awaitCopied(name string, source *side, topics ...string) {
	c.t.Helper()
	for _, topic := range topics {
		c.awaitStatus(name, topic+" is copied", func(status *streamhousev1.GetMirrorResponse) error {
			st := topicStatus(status, topic)
			if p := st.GetProgress(); p == nil || p.LagRecords == nil || p.GetLagRecords() != 0 {
				return fmt.Errorf("the lag is not 0: %v %s", st, status.GetMirror().GetError())
			}
			if want, got := source.ends(topic), c.ends(topic); !slices.Equal(want, got) {
				return fmt.Errorf("the copy ends at %v, and the source at %v: %v", got, want, st)
			}
			return nil
		})
	}
}
