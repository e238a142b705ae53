package main

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func TestQueueDescribeExplainsDropsAndWaits(t *testing.T) {
	drops := client.QueueDrops{Failed: 1, Deleted: 2, Compacted: 3, Skipped: 4, Last: time.UnixMilli(1e12).UTC()}
	counts := client.QueueCounts{Ready: 9, Blocked: 500}
	q := client.Queue{
		QueueSummary: client.QueueSummary{Name: "q", Counts: counts, Dropped: drops, UnusableDueTimes: 5, DeletedTopics: []string{"gone"}},
		Partitions: []client.QueuePartition{{
			TopicPartition: client.TopicPartition{Topic: "t"}, EndOffset: 9, Counts: counts, Dropped: drops, UnusableDueTimes: 5, BehindTransaction: 500, Unexamined: 6,
		}},
	}
	var out strings.Builder
	a := &app{stdout: output.Pipe{W: &out}, stderr: &out}
	require.NoError(t, a.writeQueue(q))
	a.logQueueProblems(q.QueueSummary)
	require.NoError(t, json.NewEncoder(&out).Encode(newQueueJSON(q)))
	golden(t, "queue-drops.txt", out.String())
}

func TestProduceRejectsItsOwnDueTimesThatWillNotHold(t *testing.T) {
	s := newShell(t, "plain")
	s.ok("", "topic", "create", "t", "--config", "queue.retention.ms=864000000")
	s.ok("", "queue", "create", "delays", "--topic", "t")
	s.ok("", "queue", "create", "eager", "--topic", "plain", "--delays=false")
	for line, want := range map[string]string{
		"t --delay 9d":                          "",
		"t -H streamhouse-deliver-at=978307200": "",
		"plain":                                 "",
		"t --delay 11d":                         "raise the topic config queue.retention.ms",
		"t -H streamhouse-deliver-at=soon":      `cannot use the due time "soon"; streamhouse-deliver-at must be an RFC 3339 time`,
		"plain -H streamhouse-deliver-at=0":     "",
		"plain -H streamhouse-deliver-at=" + time.Now().Add(time.Hour).UTC().Format(time.RFC3339): "queue eager ignores due times",
	} {
		r := s.run("a\nb\n", strings.Fields("produce "+line)...)
		require.Equal(t, want != "", r.code == exitFailed, r.stderr)
		require.Equal(t, want != "", strings.Contains(r.stderr, "nothing was written"), r.stderr)
		require.Contains(t, r.stderr, want)
		require.NotContains(t, r.stderr, "warning")
	}
	const copied = `{"headers":[{"key":"streamhouse-deliver-at","value":"soon"}]}` + "\n"
	r := s.run(copied+copied, "produce", "t", "--input", "json")
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Equal(t, 1, strings.Count(r.stderr, "warning: queues cannot use"))
}

func TestProduceWritesNoDelayedRecordThatAQueueWouldRunNow(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "queue", "create", "eager", "--topic", "t", "--delays=false")
	r := s.run("a\n", "produce", "t", "--delay", "1h")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "queue eager ignores due times")
	s.node.Before = func(method string) error {
		if method == "ListQueues" {
			return errors.New("broken")
		}
		return nil
	}
	require.Equal(t, exitFailed, s.run("a\n", "produce", "t", "--delay", "1h", "--timeout", "1s").code)
	require.Empty(t, s.ok("", "consume", "t"))
}

func TestQueueWarnsOfACompactedTopic(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "topic", "create", "latest", "--config", "cleanup.policy=compact")
	require.Contains(t, s.run("", "queue", "create", "a", "--topic", "latest").stderr, "topic latest is compacted")
	require.NotContains(t, s.run("", "queue", "create", "b", "--topic", "t").stderr, "warning")
	require.Contains(t, s.run("", "queue", "alter", "b", "--add-topic", "latest").stderr, "topic latest is compacted")
}

func TestQueueLimitOnUnsettledRecordsHasAFlag(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "queue", "create", "q", "--topic", "t", "--max-unsettled", "500000")
	require.Regexp(t, "share.partition.max.unsettled.records +500000", s.ok("", "queue", "describe", "q"))
}

func TestRedriveFailsIfAJobIsGone(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "topic", "create", "dead", "--config", "errors.deadletterqueue.group.enable=true")
	s.ok("", "queue", "create", "q", "--topic", "t", "--dead-letter-topic", "dead", "--config", "errors.deadletterqueue.copy.record.enable=false")
	s.ok("1\n2\n", "produce", "t")
	s.ok("", "queue", "receive", "q", "-n", "2", "--reject")
	s.ok("", "queue", "describe", "q") // This request stores the letters.
	s.cluster.Trim("t", 0, 1)
	r := s.run("", "queue", "redrive", "q")
	require.Equal(t, exitFailed, r.code)
	require.Regexp(t, `COPIED\n1 +0 +1 +0\n`, r.stdout)
	require.Contains(t, r.stderr, "1 job cannot be delivered")

	s.ok("", "queue", "receive", "q", "-n", "1", "--reject")
	s.ok("", "queue", "describe", "q")
	s.cluster.Trim("t", 0, 2)
	require.Contains(t, s.run("", "queue", "redrive", "q", "--skip-undeliverable").stderr, "1 job cannot be delivered")
}

func TestRedriveReportsCopiesAndSkipsOnRequest(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "topic", "create", "latest", "--config", "cleanup.policy=compact")
	s.ok("", "topic", "create", "dead", "--config", "errors.deadletterqueue.group.enable=true")
	s.ok("", "queue", "create", "q", "--topic", "t,latest", "--dead-letter-topic", "dead")
	for _, topic := range []string{"t", "latest"} {
		s.ok("1\n", "produce", topic, "--key", "k")
		s.ok("", "queue", "receive", "q", "-n", "1", "--reject")
		s.cluster.Trim(topic, 0, 1)
	}
	r := s.run("", "queue", "redrive", "q")
	require.Equal(t, exitFailed, r.code)
	require.Regexp(t, `(?s)copied 1 job .* consumer groups see.*is compacted`, r.stderr)
	r = s.run("", "queue", "redrive", "q", "--strict")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "is compacted")
	require.Regexp(t, `COPIED\n0 +1 +0 +0\n`, s.ok("", "queue", "redrive", "q", "--skip-undeliverable"))
	s.ok("", "queue", "redrive", "q")
}

func TestSecondDeliveryOfACrashedJobIsIsolatedIfItIsTheLast(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "queue", "create", "q", "--topic", "t", "--max-deliveries", "2", "--backoff", "0")
	s.ok("1\n2\n", "produce", "t")
	for _, want := range []int{2, 1} {
		res, err := s.node.Receive(t.Context(), &streamhousev1.ReceiveRequest{Queue: "q", MaxRecords: 2})
		require.NoError(t, err)
		require.Len(t, res.GetDeliveries(), want)
		s.cluster.AdvanceQueues(time.Minute)
	}
}

func TestListCountsStoredLettersAsDead(t *testing.T) {
	dead := func(q client.QueueSummary) any { return queueSummaryCells(q)[4] }
	require.EqualValues(t, 21, dead(client.QueueSummary{DeadLetterTopic: "d", DeadLetters: new(int64(20)), Counts: client.QueueCounts{Dead: 1}}))
	require.Equal(t, any(output.Unknown), dead(client.QueueSummary{DeadLetterTopic: "d"}))
	require.EqualValues(t, 0, dead(client.QueueSummary{}))
}
