package main

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func TestTopicCommands(t *testing.T) {
	s := newShell(t)
	require.Equal(t, "NAME  PARTITIONS  CREATED                   CONFIG\nb     1           2026-01-01T00:00:00.000Z  -\n", s.ok("", "topic", "create", "b"))
	require.Equal(t, "a\n", s.ok("", "topic", "create", "a", "--partitions", "3", "--config", "retention.ms=1000", "--config", "retention.bytes=5", "-o", "value"))
	require.Equal(t, "a\nb\n", s.ok("", "topic", "list", "-o", "value"))
	s.ok(strings.Repeat("x", 1536), "produce", "b")
	golden(t, "topic-list.txt", s.ok("", "topic", "list"))
	golden(t, "topic-list.json", s.ok("", "topic", "list", "-o", "json"))
	golden(t, "topic-describe.txt", s.ok("", "topic", "describe", "a"))
	golden(t, "topic-describe.json", s.ok("", "topic", "describe", "a", "-o", "json"))

	out := s.ok("", "topic", "alter", "a", "--config", "retention.ms=7", "--unset-config", "retention.bytes", "--partitions", "4")
	require.Contains(t, out, "a     4           2026-01-01T00:00:00.000Z  retention.ms=7\n")
	require.Equal(t, "DELETED\na\n", s.ok("", "topic", "delete", "a"))
	require.Equal(t, "[]\n", func() string { s.ok("", "topic", "delete", "b"); return s.ok("", "topic", "list", "-o", "json") }())
}

func TestLowerRetentionNeedsExecute(t *testing.T) {
	s := newShell(t, "t")
	s.ok("record", "produce", "t")
	s.ok("", "topic", "alter", "t", "--config", "retention.ms=-1")
	for _, flags := range []string{"--config retention.ms=90", "--unset-config retention.ms", "--config cleanup.policy=compact"} {
		r := s.runLine("", "topic alter t "+flags)
		require.Equal(t, exitFailed, r.code, flags)
		require.Contains(t, r.stderr, "nothing was changed; add --execute")
	}
	require.Contains(t, s.ok("", "topic", "list"), " retention.ms=-1 ")
	require.Contains(t, s.ok("", "topic", "alter", "t", "--config", "retention.ms=90", "--execute"), " retention.ms=90\n")
}

func TestTopicErrors(t *testing.T) {
	s := newShell(t, "a")
	s.requireFailures(map[string]string{
		"topic create a":                `topic "a" exists (TOPIC_EXISTS)`,
		"topic create b --config x":     `usage: --config "x": must be KEY=VALUE`,
		"topic create b --partitions 0": "partitions must be 1 to 100000 (INVALID_FIELD)",
		"topic describe b":              `topic "b" does not exist (TOPIC_NOT_FOUND)`,
		"topic delete b":                `topic "b" does not exist (TOPIC_NOT_FOUND)`,
		"topic alter a":                 "usage: nothing to change; specify --config, --unset-config, --partitions or --enable-compaction",
	})
}

// Scripts that set up a cluster may run twice.
func TestTopicCreateIfMissing(t *testing.T) {
	s := newShell(t)
	for range 2 {
		require.Equal(t, "t\n", s.ok("", "topic", "create", "t", "--partitions", "2", "--if-missing", "-o", "value"))
	}
	require.Contains(t, s.run("", "topic", "create", "t", "--if-missing").stderr, "topic t already exists and was not changed")
}

func TestDescribeExplainsUnusableValues(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "a", "--config", "min.cleanable.dirty.ratio=7")
	for _, format := range []string{"table", "json"} {
		require.Contains(t, s.ok("", "topic", "describe", "a", "-o", format), "so 0.5 applies")
	}
}

func TestCompactionOutput(t *testing.T) {
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	topic := client.Topic{Name: "prices", Partitions: []client.Partition{
		{Number: 0, Compaction: &client.Compaction{
			State: "below_ratio", Explanation: "dirty 12% of 50% (min.cleanable.dirty.ratio)", CompactedEndOffset: 9000, DirtyRatio: 0.125,
			LastPass: now.Add(-90 * time.Minute), TombstonesEndOffset: 8000, TombstonesUntil: now.Add(5 * time.Hour),
		}},
		{Number: 1, Compaction: &client.Compaction{State: "clean", Explanation: "no uploaded records"}},
	}}
	var out bytes.Buffer
	a := &app{stdout: output.Pipe{W: &out}}
	require.NoError(t, a.writeCompaction(topic, now))
	golden(t, "topic-compaction.txt", out.String())

	topic.CompactionHeld = true
	require.NoError(t, a.writeCompaction(topic, now))
	require.Contains(t, out.String(), "run: streamhouse topic alter prices --enable-compaction\n")
}

func TestClusterCommands(t *testing.T) {
	s := newShell(t)
	golden(t, "cluster-status.txt", s.ok("", "cluster", "status"))
	golden(t, "cluster-status.json", s.ok("", "cluster", "status", "-o", "json"))
	require.Equal(t, "n1\nn2\n", s.ok("", "cluster", "status", "-o", "value"))

	require.Equal(t, result{exitOK, "", "started drain of n2; follow its progress with streamhouse cluster status\n"}, s.run("", "cluster", "drain", "n2"))
	require.Equal(t, result{exitOK, "", "n2 is active again\n"}, s.run("", "cluster", "undrain", "n2"))
	require.Equal(t, result{exitOK, "", "drain of n2 is done\n"}, s.run("", "cluster", "drain", "n2", "--wait"))
	require.Equal(t, result{exitOK, "", s.clusterLine() + "decommission of n2 is done\n"},
		s.run("", "cluster", "decommission", "n2", "--wait"))
	require.Equal(t, result{exitOK, "", "shard 0 is led by n1\n"}, s.run("", "cluster", "transfer-leader", "0", "n1"))

	r := s.run("", "cluster", "drain", "n1", "--wait", "--timeout", "2s")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "timed out waiting for the drain of n1, which continues in the background: the node still has 1 replica")
	s.requireFailures(map[string]string{
		"cluster drain n9":                 `node "n9" does not exist (NODE_NOT_FOUND)`,
		"cluster transfer-leader 7 n1":     "there is no shard 7 (SHARD_NOT_FOUND)",
		"cluster transfer-leader -- -1 n1": `usage: SHARD "-1": must be a number`,
	})
}
