package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// queueVariables matches the parts of the output that differ between runs.
var queueVariables = regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z|streamhouse-cli-\d+@[^\s"]*|\b\d{13}\b`)

func TestQueueCommands(t *testing.T) {
	s := newShell(t, "jobs", "other")
	s.ok("", "topic", "create", "dead", "--config", "errors.deadletterqueue.group.enable=true")
	s.ok("later\n", "produce", "jobs", "--delay", "1d")
	s.ok("a:1\na:2\nb:3\nc:4\nd:\x1b[2J\n", "produce", "jobs", "--key-separator", ":")
	var transcript strings.Builder
	run := func(lines ...string) {
		for _, line := range lines {
			r := s.run("", strings.Fields(line)...)
			require.Equal(t, exitOK, r.code, r.stderr)
			fmt.Fprintf(&transcript, "$ %s\n%s", line, queueVariables.ReplaceAllLiteralString(r.stdout, "<varies from run to run>"))
			for notice := range strings.Lines(strings.TrimPrefix(r.stderr, s.clusterLine())) {
				transcript.WriteString("stderr: " + notice)
			}
		}
	}
	run("queue list -o json",
		"queue create q --topic jobs --lock 1h --max-deliveries 2 --backoff 10m --max-backoff 1h --delays --order-by-key --dead-letter-topic dead",
		"queue create q --topic jobs --if-missing -o json", "queue create new --topic jobs,other --from latest",
		"queue receive q -o json", "queue receive q -n 1 -- false", "queue receive q --reject -o value",
		"queue list", "queue describe q", "queue describe q -o json", "queue unsettled q", "queue unsettled q --state delayed -n 1 -o json",
		"queue receive q -n 9 --accept", "queue receive q --wait 0s")
	s.cluster.AdvanceQueues(10 * time.Minute)
	run("queue receive q --release", "consume dead", "queue redrive q", "queue redrive q -o json", "queue receive q -n 1 -o json -- true",
		"queue reset q --to end", "queue reset q --topic jobs -p 0 --to 4 --execute -o json",
		"queue alter q --order-by-key=false --unset-config share.retry.backoff.ms --add-topic other", "queue describe q",
		"queue alter q --remove-topic other", "queue delete new", "queue list -o json")
	golden(t, "queue.txt", transcript.String())
}

func TestQueueErrors(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "queue", "create", "q", "--topic", "t")
	s.requireFailures(map[string]string{
		"queue create x":           "usage: --topic is required",
		"queue create q --topic t": `queue "q" already exists (QUEUE_EXISTS)`,
		"queue create x --from 1h": `usage: invalid argument "1h" for "--from" flag: must be earliest or latest`,
		"queue alter q":            "usage: nothing to change; set a config, or add or remove a topic",
		"queue alter q --delays --config share.delay.enable=false": "usage: --delays and --config share.delay.enable are mutually exclusive",
		"queue reset q":                    "usage: --to is required",
		"queue reset q --to -3":            "to: must be the beginning, the end, an offset or a time (INVALID_FIELD)",
		"queue reset q --to end -p 0":      "usage: --partition requires --topic",
		"queue unsettled q --state lost":   `state: "lost" must be ready, locked, delayed, blocked or dead (INVALID_FIELD)`,
		"queue receive q --":               "usage: missing COMMAND after --",
		"queue receive q -n 0":             "usage: --max 0: must be 1 or more",
		"queue receive q --concurrency 2":  "usage: --concurrency requires COMMAND",
		"queue receive q --accept -- true": "usage: --accept cannot be combined with COMMAND, whose exit code settles each record",
		"queue receive q -- no-such-tool":  `exec: "no-such-tool": executable file not found in $PATH`,
		"queue receive x -- true":          `queue "x" does not exist (GROUP_NOT_FOUND)`,
		"group describe q":                 `"q" is a queue, not a consumer group; use "streamhouse queue describe" (WRONG_GROUP_TYPE)`,
		"group delete q":                   `"q" is a queue, not a consumer group; use "streamhouse queue delete" (WRONG_GROUP_TYPE)`,
		"produce t --delay 1s --idempotency-key k": "usage: --delay cannot be combined with --idempotency-key, " +
			"because each run would write another due time; use --header streamhouse-deliver-at=MILLISECONDS",
	})
}

func TestQueueCopiesRecordsToLettersUnlessToldOtherwise(t *testing.T) {
	const name = "errors.deadletterqueue.copy.record.enable"
	s := newShell(t, "t")
	s.ok("", "topic", "create", "dead", "--config", "errors.deadletterqueue.group.enable=true")
	s.ok("", "queue", "create", "true", "--topic", "t")
	s.ok("", "queue", "alter", "true", "--unset-config", name) // as if a Kafka consumer had created the queue
	s.ok("", "queue", "create", "false", "--topic", "t", "--dead-letter-topic", "dead", "--config", name+"=false")
	for _, want := range []string{"true", "false"} {
		s.ok("", "queue", "alter", want, "--dead-letter-topic", "dead")
		require.Regexp(t, name+" +"+want, s.ok("", "queue", "describe", want))
	}
}

func TestQueueRejectsUnusableValues(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "queue", "create", "q", "--topic", "t")
	for line, want := range map[string]string{
		"create r --topic t --lock 2h":  "to 3600000",
		"alter q --max-deliveries 5000": "to 1000",
	} {
		r := s.run("", strings.Fields("queue "+line)...)
		require.NotEqual(t, exitOK, r.code, r.stderr)
		require.Contains(t, r.stderr, want)
	}
}

func TestQueueExplainsAStoredUnusableValue(t *testing.T) {
	const note = "so 1000 applies"
	q := client.Queue{Configs: []client.QueueConfig{{Name: "share.delivery.count.limit", Value: "1000", IsSet: true, Note: note}}}
	var out strings.Builder
	require.NoError(t, (&app{stdout: output.Pipe{W: &out}, stderr: &out}).writeQueue(q))
	require.Contains(t, out.String(), note)
	require.Equal(t, map[string]string{"share.delivery.count.limit": note}, newQueueJSON(q).ConfigNotes)
}

func TestQueueRejectsAnUnusableStart(t *testing.T) {
	s := newShell(t, "t")
	r := s.run("", "queue", "create", "q", "--topic", "t", "--config", "share.auto.offset.reset=Earliest")
	require.NotEqual(t, exitOK, r.code)
	require.Contains(t, r.stderr, `invalid share.auto.offset.reset "Earliest"`)
}

func TestQueueJobGetsItsRecord(t *testing.T) {
	s := newShell(t, "t")
	s.ok("k:one\n\x00:two\n", "produce", "t", "--key-separator", ":")
	s.ok("", "queue", "create", "q", "--topic", "t")
	r := s.run("", "queue", "receive", "q", "-n", "2", "-o", "value", "--",
		"sh", "-c", `echo "$QUEUE_TOPIC $QUEUE_PARTITION $QUEUE_OFFSET $QUEUE_DELIVERY_COUNT [$QUEUE_KEY] $(cat)"`)
	require.Equal(t, result{exitOK, "accepted\naccepted\n", "t 0 0 1 [k] one\nt 0 1 1 [] two\n"}, r)
}

func TestQueueJobFinishesAfterInterrupt(t *testing.T) {
	s := newShell(t, "t")
	s.ok("1\n2\n", "produce", "t")
	s.ok("", "queue", "create", "q", "--topic", "t")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.node.Before = func(method string) error {
		if method == "Receive" {
			cancel()
		}
		return nil
	}
	require.Equal(t, result{exitOK, "accepted\n", s.clusterLine() + "1\n"}, runWith(ctx, "queue", "receive", "q", "-o", "value", "--", "cat"))
}

func TestQueueJobThatCannotStartStopsTheWork(t *testing.T) {
	s := newShell(t, "t")
	s.ok("1\n2\n", "produce", "t")
	s.ok("", "queue", "create", "q", "--topic", "t")
	script := filepath.Join(t.TempDir(), "job")
	require.NoError(t, os.WriteFile(script, []byte("#!/no/such/shell\n"), 0o700))
	r := s.run("", "queue", "receive", "q", "-o", "value", "--", script)
	require.Equal(t, exitFailed, r.code)
	require.Equal(t, "released\n", r.stdout)
}

func TestQueueDescribeShowsProblemsAndEscapesNames(t *testing.T) {
	const text = "a\x1b[2J\nb"
	first, second := client.TopicPartition{Topic: "t"}, client.TopicPartition{Topic: "t", Partition: 1}
	var out strings.Builder
	require.NoError(t, (&app{stdout: output.Pipe{W: &out}}).writeQueue(client.Queue{
		QueueSummary: client.QueueSummary{Name: text, Counts: client.QueueCounts{Ready: 1, Dead: 1}, DeadLetterTopic: "dead"},
		Members:      []client.QueueMember{{ID: text, ClientID: text, Epoch: 2, Assigned: []client.TopicPartition{first, second}}},
		Partitions: []client.QueuePartition{
			{TopicPartition: first, StartOffset: 7, Unavailable: true},
			{TopicPartition: second, EndOffset: 2, Counts: client.QueueCounts{Ready: 1, Dead: 1}, OldestDueAge: time.Hour, Full: true, DeadLetterError: text},
		},
	}))
	require.NotContains(t, out.String(), "\x1b")
	golden(t, "queue-problems.txt", out.String())
}

func TestCanceledJobLeavesNoChildren(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	require.NoError(t, syscall.Mkfifo(fifo, 0o600))
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	const script = `(trap '' TERM; exec >"$0" 2>&1; sleep 30; echo survived) & wait`
	r, done := &jobRunner{app: &app{stderr: io.Discard}, command: []string{"sh", "-c", script, fifo}, stop: cancel}, make(chan error, 1)
	go func() { done <- r.run(ctx, client.Delivery{}) }()
	child, err := os.Open(fifo) // Open returns once the child ignores SIGTERM.
	require.NoError(t, err)
	cancel(client.ErrLockLost)
	require.ErrorIs(t, <-done, client.ErrLockLost)
	out, err := io.ReadAll(child)
	require.NoError(t, err)
	require.NoError(t, child.Close())
	require.Empty(t, string(out))
}
