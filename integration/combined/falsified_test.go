package combined_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/integration/simulation/history"
)

// validHistory has everything that the check must tolerate: a failed write that is stored and one that is not, an
// acknowledgement without an offset, a commit with an unknown outcome, a compacted record, a repeated read, and a
// queue that delivers out of order.
const validHistory = `send writer w#1 events 0 k a
ack writer w#1 0
send writer w#2 events 0 k b
ack writer w#2 -1
send writer w#3 events 0 k c
fail writer w#3 timeout
send writer w#4 events 0 k d
fail writer w#4 timeout
send writer w#5 table 0 x old
ack writer w#5 0
send writer w#6 table 0 x -
ack writer w#6 1
begin transactor
send transactor t#1 events 0 k e
ack transactor t#1 3
committing transactor
aborted transactor
begin transactor
send transactor t#2 table 1 y f
send transactor t#3 table 2 z g
committing transactor
begin transactor
send transactor t#4 table 1 u h
committing transactor
committed transactor
begin transactor
send transactor t#5 events 1 k i
begin relay
send relay r#1 relayed 0 k w#1
aborted relay
begin relay
send relay r#2 relayed 0 k w#1
send relay r#3 relayed 0 k w#2
send relay r#4 relayed 0 k w#3
committing relay
committed relay
read reader w#1 events 0 k a 0
read reader w#2 events 0 k b 1
read reader w#2 events 0 k b 1
read reader w#3 events 0 k c 2
read reader w#5 table 0 x old 0
read reader w#6 table 0 x - 1
read reader t#2 table 1 y f 0
read reader t#3 table 2 z g 0
read reader t#4 table 1 u h 2
read worker w#3 events 0 k c 2
read worker w#1 events 0 k a 0
read worker w#2 events 0 k b 1
read worker w#3 events 0 k c 2
accepted worker w#3
read log w#1 events 0 k a 0
read log w#2 events 0 k b 1
read log w#3 events 0 k c 2
read log w#6 table 0 x - 1
read log t#2 table 1 y f 0
read log t#3 table 2 z g 0
read log t#4 table 1 u h 2
`

func parseHistory(t *testing.T, text string) *journal {
	t.Helper()
	j := newJournal()
	for _, name := range []string{"writer", "transactor", "relay", "reader"} {
		j.addClient(name, roles[name])
	}
	j.addClient("worker", role{reads: []string{eventsTopic}, queued: true})
	j.addClient("log", role{reads: []string{eventsTopic, tableTopic}})
	addLines(t, j, text)
	return j
}

func addLines(t *testing.T, j *journal, text string) {
	t.Helper()
	for line := range strings.Lines(text) {
		require.NoError(t, j.add(line), line)
	}
}

func TestCheckAcceptsValidHistory(t *testing.T) {
	c := check(parseHistory(t, validHistory))
	require.Empty(t, c.violations)
	require.Equal(t, map[string]int{"log": 1}, c.compacted)
}

func TestCheckDetectsFalsifiedHistories(t *testing.T) {
	for _, tt := range []struct {
		name, pattern, replacement string
		want                       history.Kind
	}{
		{"an acknowledged record is missing", `read \w+ w#1 .*\n`, "", history.Lost},
		{"a record that was acknowledged without an offset is missing", `read \w+ w#2 .*\n`, "", history.Lost},
		{"the log lacks a record that only a reader has confirmed", `read log w#3 .*\n`, "", history.Lost},
		{"a reader skips a record", `read reader w#2 .*\n`, "", history.Lost},
		{"a committed transaction is missing", `read \w+ t#4 .*\n`, "", history.Lost},
		{"compaction removes the only value of a key", `read log t#2 .*\n`, "", history.Lost},
		{"a deleted value returns", `read log w#6 .*`, "read log w#5 table 0 x old 0", history.Stale},
		{"a record is stored twice", `\z`, "read log w#1 events 0 k a 9", history.Duplicated},
		{"a record is not at its acknowledged offset", `ack writer w#6 1`, "ack writer w#6 7", history.Duplicated},
		{"an offset is acknowledged twice", `ack transactor t#1 3`, "ack transactor t#1 0", history.Changed},
		{"a producer's records are swapped", `(send writer w#1 .*\n.*\n)(.*\n.*\n)`, "$2$1", history.Reordered},
		{"a reader gets records out of order", `(read reader w#1 .*\n)(.*\n)`, "$2$1", history.Reordered},
		{"the log repeats an offset", `read log w#1 .*\n`, "$0$0", history.Reordered},
		{"a record was never written", `\z`, "read log w#9 events 0 k a 9", history.Phantom},
		{"a value is corrupt", `read log w#1 events 0 k a`, "${0}x", history.Phantom},
		{"a record is in another partition", `read log w#1 events 0`, "read log w#1 events 2", history.Phantom},
		{"an aborted record is visible", `\z`, "read reader t#1 events 0 k e 3", history.AbortedRead},
		{"an open transaction is visible", `\z`, "read log t#5 events 1 k i 0", history.AbortedRead},
		{"half of a transaction is visible", `read \w+ t#3 .*\n`, "", history.Torn},
		{"a queue skips a record", `read worker w#2 .*\n`, "", history.Lost},
		{"a queue delivers an accepted record", `\z`, "read worker w#3 events 0 k c 2\naccepted worker w#3", history.Duplicated},
		{"a queue delivers an aborted record", `\z`, "read worker t#1 events 0 k e 3", history.AbortedRead},
		{"a relay skips an input", `send relay r#3 .*\n`, "", history.Skipped},
		{"a relay repeats an input", `aborted relay`, "committed relay", history.Duplicated},
		{"a relay copies an aborted input", `committing relay`, "send relay r#5 relayed 0 k t#1\n$0", history.AbortedRead},
	} {
		t.Run(tt.name, func(t *testing.T) {
			falsified := regexp.MustCompile(tt.pattern).ReplaceAllString(validHistory, tt.replacement)
			violations := check(parseHistory(t, falsified)).violations
			require.NotEmpty(t, violations)
			for _, v := range violations {
				require.Equal(t, tt.want, v.Kind, v.String())
			}
		})
	}
}

func TestProgressDetectsStalledClients(t *testing.T) {
	const (
		before = "send writer w#1 events 2 k a\nack writer w#1 0\nsend writer w#2 events 1 k b\nread log w#1 events 2 k a 0\n"
		after  = "ack writer w#2 0\nsend writer w#3 events 0 k c\nack writer w#3 0\n" +
			"begin transactor\nsend transactor t#1 events 0 k d\nack transactor t#1 1\ncommitted transactor\n" +
			"read reader w#3 events 0 k c 0\nread reader w#1 events 2 k a 0\nread relay w#1 events 2 k a 0\nread worker w#1 events 2 k a 0\n"
	)
	progressWithout := func(line string) error {
		j := parseHistory(t, before)
		m := j.mark()
		addLines(t, j, strings.Replace(after, line, "", 1))
		return j.checkProgress(m)
	}
	require.NoError(t, progressWithout(""))
	for line, want := range map[string]string{
		"ack writer w#2 0\n":               "writer has no result for w#2 in events/1",
		"ack writer w#3 0\n":               "writer has completed no new write",
		"committed transactor\n":           "transactor has completed no new write",
		"read reader w#1 events 2 k a 0\n": "reader is at offset 0 of 1 in events/2",
		"read relay w#1 events 2 k a 0\n":  "relay is at offset 0 of 1 in events/2",
	} {
		require.EqualError(t, progressWithout(line), want)
	}
}

func TestJournalRejectsMalformedLines(t *testing.T) {
	for _, line := range []string{
		"", "done stranger", "sent writer", "ack writer w#9 1", "ack writer w#1 x", "send writer w#1 events 0 k a", "committed writer", "read log w#1 events 0",
	} {
		require.Error(t, parseHistory(t, validHistory).add(line), line)
	}
}
