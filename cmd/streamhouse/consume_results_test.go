package main

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/schema"
)

// writeAt writes the values a, b, c and so on with the given timestamps.
func (s *shell) writeAt(topic string, times ...time.Time) {
	s.t.Helper()
	for i, at := range times {
		s.write(topic, client.Record{Value: []byte{byte('a' + i)}, Timestamp: at})
	}
}

// moreOf returns the field more of each line of an export.
func moreOf(t *testing.T, export string) (more []bool) {
	t.Helper()
	for line := range strings.Lines(export) {
		var fields struct{ More *bool }
		require.NoError(t, json.Unmarshal([]byte(line), &fields), line)
		require.NotNil(t, fields.More, line)
		more = append(more, *fields.More)
	}
	return more
}

func TestTimeRangeHasItsRecordsWhereverTheyAre(t *testing.T) {
	s := newShell(t, "t")
	day := func(n int) time.Time { return time.Date(2025, 1, n, 12, 0, 0, 0, time.UTC) }
	s.writeAt("t", day(9000), day(3), day(1), day(5), day(7), day(4))
	for args, want := range map[string]string{
		"--from 2025-01-03T12:00:00Z --until 2025-01-05T12:00:00Z": "b f",
		"--from 2025-01-03T12:00:00Z":                              "a b d e f",
		"--from 2025-01-03T12:00:00Z --follow --max 3":             "a b d",
		"--from 2025-01-03T12:00:00Z --until 4":                    "a b d",
		"--from 2 --until 2025-01-05T12:00:00Z":                    "c f",
		"--until 2025-01-05T12:00:00Z --max 2 --exhaustive":        "b c",
		"--from 2025-01-03T12:00:00Z --group g":                    "a b c d e f",
	} {
		require.Equal(t, strings.Fields(want), strings.Fields(s.ok("", strings.Fields("consume t "+args)...)), args)
	}
}

func TestConsumeRejectsARangeThatItCannotRead(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\nc\n", "produce", "t")
	for _, args := range []string{"2h 4h", "2 1", "-1 -2", "now 1h", "1 beginning", "2026-01-02 2026-01-01"} {
		from, until, _ := strings.Cut(args, " ")
		r := s.run("", "consume", "t", "--from", from, "--until", until)
		require.Equal(t, exitUsage, r.code, args)
		require.Contains(t, r.stderr, "--until "+until+" is before --from "+from)
	}
	require.Contains(t, s.run("", "consume", "t", "--from", "2", "--until", "-2").stderr, "--from 2 is after --until -2, which is offset 1")
	require.Contains(t, s.run("", "consume", "t", "--from", "-1", "--until", "1").stderr, "--from -1 is after --until 1")
	require.Contains(t, s.run("", "consume", "t", "--group", "g", "--until", "1h").stderr, "omit --group")
}

func TestPartialStartsAfterADeletedOffset(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\nc\n", "produce", "t")
	s.cluster.Trim("t", 0, 2)
	require.Equal(t, exitFailed, s.run("", "consume", "t", "--from", "1").code)
	require.Equal(t, "c\n", s.ok("", "consume", "t", "--from", "1", "--partial"))
}

func TestFromDoesNotMakeAGroupSkipRecords(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "2")
	s.fill(2, 5)
	s.ok("", "consume", "t", "--group", "g", "--partition", "0", "--max", "2")
	for _, args := range []string{
		"--from -2", "--from end --follow", "--from 2999-01-01", "--partition 0 --from 3", "--partition 1 --from -1",
		"--from -3", // Only partition 1, which has no offset yet, would skip records.
	} {
		r := s.run("", strings.Fields("consume t --group g "+args)...)
		require.Equal(t, exitFailed, r.code, args)
		require.Contains(t, r.stderr, "streamhouse group reset g --topic t", args)
		require.Empty(t, r.stdout, args)
		require.Equal(t, []int64{2, -1}, []int64{s.cluster.Offset("g", "t", 0), s.cluster.Offset("g", "t", 1)}, args)
	}
	require.Equal(t, "0/1\n", s.ok("", "consume", "t", "--group", "g", "--partition", "0", "--from", "1", "--max", "1"))
	require.Len(t, strings.Fields(s.ok("", "consume", "t", "--group", "fresh", "--from", "-2")), 4, "a new group may start anywhere")

	s.cluster.Trim("t", 0, 4)
	require.Len(t, strings.Fields(s.ok("", "consume", "t", "--group", "g", "--from", "beginning")), 6, "deleted records are not skipped")
}

// A member can get a partition long after its start, when --from end would either skip records or repeat them.
func TestMemberResumesWhereAnotherHasReadSinceItsStart(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\n", "produce", "t")
	s.ok("", "consume", "t", "--group", "g")
	var once sync.Once
	s.node.Before = func(method string) error {
		if method == "GroupHeartbeat" {
			once.Do(func() {
				s.ok("b\nc\n", "produce", "t")
				s.ok("", "consume", "t", "--group", "g", "--partition", "0", "--max", "1")
			})
		}
		return nil
	}
	require.Equal(t, "c\n", s.ok("", "consume", "t", "--group", "g", "--from", "end", "--follow", "--max", "1"))
}

func TestOnlyTheLastLineOfAnExportEndsIt(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "150")
	require.JSONEq(t, `{"topic":"t","topic_partitions":150,"export_records":0,"more":false}`, s.ok("", "consume", "t", "--export"))
	s.fill(70, 2) // The last of the consumers finds no record.
	for args, lines := range map[string]int{"": 140, "--max 3": 3, "--follow --max 3": 3, "--partition 1": 2, "--group g": 140} {
		want := append(slices.Repeat([]bool{true}, lines-1), false)
		require.Equal(t, want, moreOf(t, s.ok("", strings.Fields("consume t --export "+args)...)), args)
	}
	require.EqualValues(t, 2, s.cluster.Offset("g", "t", 69))
}

func TestFailedExportHasNoEnd(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\n", "produce", "t")
	out, stop := s.background("consume", "t", "--export", "--follow")
	s.eventually("both records are exported", func() bool { return strings.Count(out.String(), "\n") == 2 })
	require.Equal(t, []bool{true, true}, moreOf(t, stop().stdout))

	s.write("t", client.Record{Value: schema.Frame(1, nil)}) // The node has no registry.
	r := s.run("", "consume", "t", "--export", "--decode", "--partial")
	require.Equal(t, exitFailed, r.code)
	require.Equal(t, []bool{true, true}, moreOf(t, r.stdout))
}

func TestUndecodableRecordFailsAfterAllArePrinted(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\n", "produce", "t")
	r := s.run("", "consume", "t", "--decode")
	require.Equal(t, exitFailed, r.code)
	require.Equal(t, 2, strings.Count(r.stdout, "value_error"))
	require.Contains(t, r.stderr, "2 records could not be decoded")
	require.Equal(t, r.stdout, s.ok("", "consume", "t", "--decode", "--partial"))
	require.Equal(t, []bool{true, true}, moreOf(t, s.run("", "consume", "t", "--decode", "--export").stdout))
}

func TestReceiveFailsIfAClosedStdoutKeepsItFromSettling(t *testing.T) {
	s := newShell(t, "t")
	s.ok("", "queue", "create", "q", "--topic", "t")
	s.ok("a\n", "produce", "t")
	var stderr strings.Builder
	require.Equal(t, exitFailed, run(t.Context(), strings.Fields("queue receive q --accept"), strings.NewReader(""), new(closingPipe), &stderr))
	require.Contains(t, stderr.String(), "so 1 record could not be settled")
}
