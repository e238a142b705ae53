package integration_test

import (
	"context"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// This file adds a mirror to the data sets of the releases that have mirrors. Each topic's suffix names its state.

var mirroredSuffixes = []string{"-mirrored", "-paused", "-promoted"}

// newDataSource returns the source of the mirrors. It always runs the release.
func newDataSource(t *testing.T, r release) *dataCluster {
	t.Helper()
	c := r.prepare(t, harness.Options{Plaintext: true, Nodes: 1, Flags: fastUploadFlags(map[string]string{
		"shards": "1", "group-offsets-retention": "87600h",
	})})
	return &dataCluster{Cluster: c, node: c.Nodes[0]}
}

// startSource starts the source of the mirrors, if there is one, with a Kafka listener at addr. All tests of a
// checked-in archive need the same address, so they take turns. The UDP port is their lock, even across processes.
func (c *dataCluster) startSource(t *testing.T, addr string) {
	t.Helper()
	if c.source == nil {
		return
	}
	harness.Eventually(t, 5*time.Minute, "no other test uses "+addr, func(context.Context) (err error) {
		c.sourceLock, err = net.ListenPacket("udp", addr)
		return err
	})
	t.Cleanup(c.stopSource)
	c.source.kafka = []string{addr}
	c.source.node.SetFlag("kafka-addr", addr)
	c.source.start(t)
}

// stopSource frees the address of the source. It also kills the node, whose mirrors must not reach the next source there.
func (c *dataCluster) stopSource() {
	if c.source == nil {
		return
	}
	for _, n := range append(c.Running(), c.source.Running()...) {
		n.Kill()
	}
	_ = c.sourceLock.Close() // It fails only if it is already closed.
}

// createMirror creates the topics and the consumer group of a data set at the source, and starts to copy them.
func (c *dataCluster) createMirror(t *testing.T, admin *client.Admin, name string) {
	t.Helper()
	source := c.source.Client(client.Config{})
	for _, suffix := range mirroredSuffixes {
		c.source.CreateTopic(name+suffix, 1, map[string]string{"retention.ms": "-1"})
		produceAll(t, source, &client.Record{Topic: name + suffix, Value: []byte("copied")})
	}
	require.NoError(t, client.NewAdmin(source).CommitOffsets(callContext(t), name+"-copied", name+"-mirrored", map[int32]client.Committed{0: {Offset: 1}}))
	_, err := admin.CreateMirror(callContext(t), name, client.MirrorSpec{
		Source: c.source.kafka, Topics: []string{name + "-.*"}, Groups: []string{name + "-copied"}, Keep: true, Interval: 200 * time.Millisecond,
	})
	require.NoError(t, err)
}

// splitMirror waits for the copies, and then pauses one topic and promotes another.
func (c *dataCluster) splitMirror(t *testing.T, admin *client.Admin, name string) {
	t.Helper()
	for _, suffix := range mirroredSuffixes {
		waitCommittedValues(t, c.node, name+suffix, []string{"copied"})
	}
	waitCopiedOffset(t, admin, name)
	_, err := admin.PauseMirror(callContext(t), name, client.MirrorScope{Topics: []string{name + "-paused"}})
	require.NoError(t, err)
	_, err = admin.PromoteMirror(callContext(t), name, client.Promotion{MirrorScope: client.MirrorScope{Topics: []string{name + "-promoted"}}, Force: true})
	require.NoError(t, err)
	produceAll(t, c.Client(client.Config{}), &client.Record{Topic: name + "-promoted", Value: []byte("written here")})
}

// excludeFromMirror alters the mirror of a data set without changing what it copies.
func excludeFromMirror(t *testing.T, admin *client.Admin, s *dataSet) {
	t.Helper()
	s.Excluded = []string{s.Name + "-excluded"}
	_, err := admin.AlterMirror(callContext(t), s.Name, client.MirrorAlteration{
		Spec: client.MirrorSpec{ExcludeTopics: s.Excluded}, Fields: []client.MirrorField{client.MirrorExcludeTopics},
	})
	require.NoError(t, err)
}

func waitCopiedOffset(t *testing.T, admin *client.Admin, name string) {
	t.Helper()
	harness.Eventually(t, syncTimeout, "the offset of "+name+"-copied is here", func(ctx context.Context) error {
		g, err := admin.DescribeGroup(ctx, name+"-copied")
		if err == nil && (len(g.Partitions) != 1 || g.Partitions[0].Committed == nil || g.Partitions[0].Committed.Offset != 1) {
			err = fmt.Errorf("got %+v", g.Partitions)
		}
		return err
	})
}

// requireMirrorContinues checks that the topics of a data set's mirror have kept their states, and that each continues at
// its end. active is the expected state of the topic that was being copied.
func (c *dataCluster) requireMirrorContinues(t *testing.T, s dataSet, active client.MirrorState) {
	t.Helper()
	admin := client.NewAdmin(c.Client(client.Config{}))
	status, err := admin.DescribeMirror(callContext(t), s.Name, client.MirrorQuery{})
	require.NoError(t, err)
	require.Equal(t, client.MirrorSpec{
		Source: c.source.kafka, Topics: []string{s.Name + "-.*"}, Groups: []string{s.Name + "-copied"}, Keep: true, Interval: 200 * time.Millisecond,
		ExcludeTopics: s.Excluded,
	}, status.Mirror.Spec)
	var states []client.MirrorState
	for _, topic := range status.Topics {
		states = append(states, topic.State)
	}
	require.Equal(t, []client.MirrorState{active, client.MirrorPaused, client.MirrorPromoted}, states)
	waitCopiedOffset(t, admin, s.Name)
	_, err = produce(callContext(t), c.node, s.Name+"-mirrored", 0, "rejected", streamhousev1.Acks_ACKS_QUORUM)
	require.Equal(t, "TOPIC_MIRRORED", harness.Reason(err))

	source := c.source.Client(client.Config{})
	for _, suffix := range mirroredSuffixes {
		produceAll(t, source, &client.Record{Topic: s.Name + suffix, Value: []byte("new at the source")})
	}
	if active == client.MirrorMirroring {
		waitCommittedValues(t, c.node, s.Name+"-mirrored", []string{"copied", "new at the source"})
	}
	_, err = admin.ResumeMirror(callContext(t), s.Name, client.MirrorScope{}, false)
	require.NoError(t, err)
	for _, suffix := range []string{"-mirrored", "-paused"} {
		waitCommittedValues(t, c.node, s.Name+suffix, []string{"copied", "new at the source"})
	}
	produceAll(t, c.Client(client.Config{}), &client.Record{Topic: s.Name + "-promoted", Value: []byte("upgraded")})
	waitCommittedValues(t, c.node, s.Name+"-promoted", []string{"copied", "written here", "upgraded"})
}
