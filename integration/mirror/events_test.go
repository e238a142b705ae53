//go:build nightly

package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// awaitFault waits until a topic has stopped, and the metric that fires the alert counts the given number of topics.
func (c *target) awaitFault(topic, fault string, topics float64) string {
	c.t.Helper()
	message := c.awaitState("old", topic, fault).GetMessage()
	c.t.Logf("%s is %s: %s", topic, fault, message)
	c.awaitMirrorMetric("topics", harness.Labels{"state": fault}, topics)
	return message
}

// requireStillCopied checks that new records of a topic arrive, and that both sides are equal.
func (c *target) requireStillCopied(src *side, topic string) {
	c.t.Helper()
	src.write(topic, 0, 5)
	c.awaitCopied("old", src, topic)
	requireEqualRecords(c.t, src, c.side, topic)
}

// formatted returns the records of a topic's first partition.
func (s *side) formatted(topic string) (lines []string) {
	s.t.Helper()
	for _, r := range s.read(topic)[0] {
		lines = append(lines, formatRecord(r))
	}
	return lines
}

// awaitOnlyReplica waits until one broker leads the topics, and no other is in sync.
func (s *side) awaitOnlyReplica(broker int32, topics ...string) {
	s.t.Helper()
	harness.Eventually(s.t, waitTimeout, fmt.Sprintf("broker %d leads alone", broker), func(ctx context.Context) error {
		details, err := s.admin.ListTopics(ctx, topics...)
		for _, topic := range topics {
			if p := details[topic].Partitions[0]; err == nil && (p.Leader != broker || len(p.ISR) != 1) {
				return fmt.Errorf("%s has the leader %d and the in-sync replicas %v", topic, p.Leader, p.ISR)
			}
		}
		return err
	})
}

func TestUncleanElectionStopsTheTopicsThatLostRecords(t *testing.T) {
	src, brokers := startSource(t, kafka.Options{Brokers: 2})
	c := startTarget(t, harness.Options{Nodes: 1})
	topics := []string{"intact", "shorter", "rewritten"}
	for _, topic := range topics {
		src.createTopic(topic, 1, "unclean.leader.election.enable=true", "min.insync.replicas=1")
		src.write(topic, 0, 10)
	}
	src.awaitFullReplication()
	c.createMirror("old", src, "--topics", ".*")
	brokers.Kill(2)
	src.awaitOnlyReplica(1, topics...)
	src.write("shorter", 0, 10)
	src.write("rewritten", 0, 10)
	c.awaitCopied("old", src, topics...)
	copied := map[string][]string{"shorter": c.formatted("shorter"), "rewritten": c.formatted("rewritten")}

	// This topic grows past the copy's end before the mirror looks again, so its offsets reveal nothing.
	c.run("mirror", "pause", "old", "--topics", "rewritten")
	brokers.Kill(1)
	brokers.Restart(2)
	src = connect(t, brokers.Addrs[1:])
	src.awaitOnlyReplica(2, topics...)
	require.Equal(t, []int64{10}, src.ends("rewritten"), "the election must lose records")
	c.awaitFault("shorter", "diverged", 1)
	src.write("rewritten", 0, 30)
	c.run("mirror", "resume", "old") // This also shows that a topic stops again while its fault persists.
	c.awaitFault("rewritten", "diverged", 2)
	c.requireStillCopied(src, "intact")
	for topic, want := range copied {
		require.Equal(t, want, c.formatted(topic))
	}

	c.run("mirror", "reset", "old", "--topics", "shorter|rewritten", "--yes")
	require.Regexp(t, `reset mirror "old".* Previously: rewritten had the state diverged`, c.run("cluster", "events"))
	c.side = connect(t, c.addrs)
	for topic := range copied {
		c.requireStillCopied(src, topic)
	}
}

func TestGapStopsATopicUntilItIsSkipped(t *testing.T) {
	const topic = "overtaken"
	src, c := sharedSource(t), startTarget(t, harness.Options{Nodes: 1})
	src.createTopic(topic, 1)
	src.write(topic, 0, 10)
	c.createMirror("old", src, "--topics", topic, "--keep")
	c.awaitCopied("old", src, topic)
	copied := c.formatted(topic)
	c.run("mirror", "pause", "old")
	src.write(topic, 0, 30)
	src.trim(topic, 0, 25)
	c.run("mirror", "resume", "old")
	require.Contains(t, c.awaitFault(topic, "gap", 1), "10")

	out, err := c.tryRun("mirror", "promote", "old")
	require.Error(t, err)
	require.Contains(t, out, "gap")
	require.Contains(t, c.run("mirror", "resume", "old", "--skip"), "10 to 24")
	c.awaitCopied("old", src, topic)
	require.Equal(t, slices.Concat(copied, src.formatted(topic)), c.formatted(topic))
	require.Contains(t, c.run("cluster", "events"), "Mirror old stopped copying 1 topic with the fault gap.")
	require.Regexp(t, `skip=true.* Previously: overtaken had the state gap and the end offsets 10\b`, c.run("cluster", "events"))
}

func TestCompactedTopicThatLagsBecomesStale(t *testing.T) {
	const lagging, idle = "stale-lagging", "stale-idle"
	src, c := sharedSource(t), startTarget(t, harness.Options{Nodes: 1})
	for _, topic := range []string{lagging, idle} {
		src.createTopic(topic, 1, "cleanup.policy=compact", "delete.retention.ms=61000")
		src.write(topic, 0, 10)
	}
	c.createMirror("old", src, "--topics", "stale-.*")
	c.awaitCopied("old", src, lagging, idle)
	c.run("mirror", "pause", "old")
	src.produce(&kgo.Record{Topic: lagging, Key: []byte("deleted")})
	require.Contains(t, c.awaitFault(lagging, "stale", 1), "delete.retention.ms")

	res, err := c.mirrors().ResumeMirror(t.Context(), &streamhousev1.ResumeMirrorRequest{Name: "old"})
	require.NoError(t, err)
	require.Len(t, res.GetNotices(), 1)
	c.requireStillCopied(src, idle)
	require.Equal(t, []int64{10}, c.ends(lagging))
	c.run("mirror", "resume", "old", "--skip")
	c.requireStillCopied(src, lagging)
}

func TestTopicsAreOrphanedWhenTheirOriginIsGone(t *testing.T) {
	src, brokers := startSource(t, kafka.Options{})
	c := startTarget(t, harness.Options{Nodes: 1})
	copied := map[string][]string{"deleted": nil, "recreated": nil, "kept": nil}
	for topic := range copied {
		src.createTopic(topic, 1)
		src.write(topic, 0, 10)
		copied[topic] = src.formatted(topic)
	}
	c.createMirror("old", src, "--topics", ".*")
	c.awaitCopied("old", src, "deleted", "recreated", "kept")
	c.awaitStatus("old", "Kafka's default configs need no attention", func(status *streamhousev1.GetMirrorResponse) error {
		if notices := status.GetNotices(); len(notices) > 0 {
			return fmt.Errorf("got the notices %v", notices)
		}
		return nil
	})

	deleted, err := src.admin.DeleteTopics(t.Context(), "deleted", "recreated")
	require.NoError(t, errors.Join(err, deleted.Error()))
	src = connect(t, brokers.Addrs)
	src.createTopic("recreated", 2)
	src.write("recreated", 0, 20)
	require.Contains(t, c.awaitFault("deleted", "orphaned", 2), "deleted")
	c.awaitFault("recreated", "orphaned", 2)
	out, err := c.tryRun("mirror", "reset", "old", "--topics", ".*", "--yes")
	require.Error(t, err)
	require.Contains(t, out, "nothing was reset")
	for topic, want := range copied {
		require.Equal(t, want, c.formatted(topic))
	}
	c.run("mirror", "reset", "old", "--topics", "recreated", "--yes")
	c.side = connect(t, c.addrs)
	c.requireStillCopied(src, "recreated")

	brokers.Replace()
	src = connect(t, brokers.Addrs)
	src.createTopic("kept", 1)
	src.createTopic("foreign", 1)
	src.write("kept", 0, 20)
	require.Contains(t, c.awaitFault("kept", "orphaned", 3), "another cluster")
	require.Equal(t, copied["kept"], c.formatted("kept"))
	require.Nil(t, topicStatus(c.status("old"), "foreign"))
	c.promote("old", "--force", "--yes")
	c.write("kept", 0, 1)
	require.Len(t, c.read("kept")[0], 11)
}

func TestOversizedBatchStopsOnlyItsTopic(t *testing.T) {
	const large, small = "size-large", "size-small"
	src, c := sharedSource(t), newTarget(t, harness.Options{Nodes: 1})
	node := c.Nodes[0]
	node.SetFlag("max-record-bytes", "1MiB")
	node.SetFlag("max-request-bytes", "2MiB")
	c.start()
	src.createTopic(large, 1, "max.message.bytes=8000000")
	src.createTopic(small, 1)
	src.write(large, 0, 7)
	producer := src.newClient(kgo.ProducerBatchMaxBytes(4<<20), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, src.produceWith(producer, &kgo.Record{Topic: large, Value: make([]byte, 3<<20)}))
	c.createMirror("old", src, "--topics", "size-.*")
	message := c.awaitFault(large, "bad_batch", 1)
	require.Contains(t, message, "offset 7")
	require.Contains(t, message, "the limit of 2097152")
	c.requireStillCopied(src, small)

	node.Stop()
	node.SetFlag("max-request-bytes", "16MiB")
	c.start()
	c.run("mirror", "resume", "old")
	c.requireStillCopied(src, large)
}
