package main

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/consume"
)

var errNoLeader = clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader", nil)

func TestConsumePositions(t *testing.T) {
	s := newShell(t, "t")
	s.writeAt("t", slices.Repeat([]time.Time{time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)}, 5)...)
	for args, want := range map[string]string{
		"":                                "a b c d e",
		"--from beginning":                "a b c d e",
		"--from end":                      "",
		"--from 3":                        "d e",
		"--from -2":                       "d e",
		"--from 1 --until 3":              "b c",
		"--until -1":                      "a b c d",
		"--from 5":                        "",
		"--from 2026-01-01T00:00:00Z":     "a b c d e",
		"--from 2026-01-01T00:00:01Z":     "",
		"--max 2":                         "a b",
		"--from 1 --max 3":                "b c d",
		"--max 5 --follow":                "a b c d e",
		"--partition 0 --from 4 -o value": "e",
	} {
		got := s.ok("", append([]string{"consume", "t"}, strings.Fields(args)...)...)
		require.Equal(t, want, strings.Join(strings.Fields(got), " "), args)
	}
}

func TestConsumeCompactedTopic(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a:0\nb:1\nc:2\nc:3\nc:4\nd:5\n", "produce", "t", "--key-separator", ":")
	s.ok(`{"key":"a"}`+"\n"+`{"key":"e","value":""}`+"\n", "produce", "t", "--input", "json")
	s.cluster.Compact("t", 0)
	for args, want := range map[string]string{
		"":                   "1\n4\n5\n\n\n",
		"--max 2":            "1\n4\n",
		"--until 3":          "1\n",
		"--from 2 --until 4": "",
		"--from 2 --max 1":   "4\n",
		"--group g":          "1\n4\n5\n\n\n",
	} {
		require.Equal(t, want, s.ok("", append([]string{"consume", "t"}, strings.Fields(args)...)...), args)
	}
	require.EqualValues(t, 8, s.cluster.Offset("g", "t", 0))
	out := s.ok("", "consume", "t", "-o", "json")
	require.Contains(t, out, `"key":"a","value":null,`, "a tombstone")
	require.Contains(t, out, `"key":"e","value":"",`, "an empty value")
}

func TestConsumeSeveralPartitions(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "3")
	for p, text := range []string{"a\nb\n", "", "c\nd\ne\n"} {
		s.ok(text, "produce", "t", "--partition", string(rune('0'+p)))
	}
	require.Equal(t, "a\nb\nc\nd\ne\n", s.ok("", "consume", "t"), "partitions are read one after another")
	require.Equal(t, "a\nb\nc\n", s.ok("", "consume", "t", "--max", "3"))
	require.Equal(t, "c\nd\ne\n", s.ok("", "consume", "t", "--partition", "2"))
	require.Len(t, strings.Fields(s.ok("", "consume", "t", "--follow", "--max", "5")), 5)
}

func TestConsumeFormats(t *testing.T) {
	s := newShell(t, "t")
	for _, r := range []client.Record{{Value: []byte("a<b")}, {Value: []byte("\xff\x01")}, {Value: []byte{}}, {Key: []byte("k"), Value: []byte("v")}} {
		s.write("t", r)
	}
	golden(t, "consume.json", s.ok("", "consume", "t", "-o", "json"))
	golden(t, "consume.txt", s.ok("", "consume", "t", "-o", "table"))
}

func TestConsumeGroup(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\nc\nd\n", "produce", "t")
	require.Equal(t, "a\nb\n", s.ok("", "consume", "t", "--group", "g", "--max", "2"))
	require.EqualValues(t, 2, s.cluster.Offset("g", "t", 0))
	require.Equal(t, "c\nd\n", s.ok("", "consume", "t", "--group", "g"))
	require.EqualValues(t, 4, s.cluster.Offset("g", "t", 0))
	require.Empty(t, s.ok("", "consume", "t", "--group", "g"))
	require.Equal(t, "b\n", s.ok("", "consume", "t", "--group", "g", "--from", "1", "--max", "1"), "--from overrides the committed offset")

	s.cluster.Trim("t", 0, 3)
	r := s.run("", "consume", "t", "--group", "g")
	require.Equal(t, exitFailed, r.code)
	require.Equal(t, "d\n", r.stdout)
	require.Contains(t, r.stderr, "the result is incomplete: it lacks 1 deleted record; add --partial to accept that\n")
	require.EqualValues(t, 4, s.cluster.Offset("g", "t", 0))
	require.Contains(t, r.stderr, "partition 0: records 2 to 2 were deleted; resuming at 3\n")
}

func TestConsumeErrors(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "2")
	s.requireFailures(map[string]string{
		"consume u":                                 `topic "u" does not exist (TOPIC_NOT_FOUND)`,
		"consume t --from then":                     `usage: --from "then" must be beginning, end, an offset, -10 for the last ten records, a time such as 2026-01-31 or 2026-01-31T12:00:00Z, or a duration such as 1h for an hour ago`,
		"consume t --from 1":                        "--from 1: an offset requires --partition, because topic t has 2 partitions",
		"consume t --partition 2":                   "topic t has no partition 2; valid partitions are 0 to 1",
		"consume t --from 9 --partition 1":          "--from 9: partition 1 ends at 0",
		"consume t --max 0":                         "usage: --max 0: must be 1 or more",
		"consume t --from 9 --partition 1 --follow": "offset 9 is out of range (OFFSET_OUT_OF_RANGE)",
	})
}

// Without a leader the end offset is unknown, but the records available on the node are still printed.
func TestConsumeWithoutLeader(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("", "topic", "create", "t")
		s.ok("a\nb\n", "produce", "t")
		s.node.Before = func(method string) error {
			if method == "ListEnds" {
				return errNoLeader
			}
			return nil
		}
		for flags, want := range map[string]result{
			"":           {exitFailed, "a\nb\n", "no leader has confirmed the end: no leader (NO_LEADER); add --partial"},
			"--partial":  {exitOK, "a\nb\n", "the result is incomplete"},
			"--max 1":    {exitOK, "a\n", ""},
			"--until 1":  {exitOK, "a\n", ""},
			"--until 3":  {exitFailed, "a\nb\n", "--partial"},
			"--until -1": {exitFailed, "", "NO_LEADER"},
		} {
			r := s.run("", strings.Fields("consume t --timeout 6s "+flags)...)
			require.Equal(t, want.code, r.code, "%s: %s", flags, r.stderr)
			require.Equal(t, want.stdout, r.stdout, flags)
			require.Contains(t, r.stderr, want.stderr, flags)
		}
		for _, flags := range []string{"", "--partial"} {
			require.Equal(t, []bool{true, true}, moreOf(t, s.run("", strings.Fields("consume t --export --timeout 6s "+flags)...).stdout))
		}
	})
}

// The command prints the records of a surviving node. It then fails and reports why it could not read the other
// records.
func TestConsumeFromSurvivingNode(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("", "topic", "create", "t", "--partitions", "3")
		s.ok("a\nb\n", "produce", "t", "--partition", "0")
		s.ok("c\n", "produce", "t", "--partition", "2")
		var reads atomic.Int32
		s.node.Before = func(method string) error {
			if method == "ListEnds" || (method == "Consume" && reads.Add(1) > 1) {
				return errNoLeader
			}
			return nil
		}
		r := s.run("", "consume", "t", "--timeout", "6s")
		require.Equal(t, exitFailed, r.code)
		require.Equal(t, "a\nb\n", r.stdout)
		require.Contains(t, r.stderr, "failed to read 2 partitions, starting with partition 1: no leader (NO_LEADER);")
	})
}

// An unreadable partition does not prevent the others from being read.
func TestConsumeSkipsUnreadablePartition(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("", "topic", "create", "t", "--partitions", "3")
		s.ok("a\n", "produce", "t", "--partition", "0")
		s.ok("c\n", "produce", "t", "--partition", "2")
		var first atomic.Pointer[time.Time] // time of the first read
		s.node.Before = func(method string) error {
			now := time.Now()
			if method == "Consume" {
				first.CompareAndSwap(nil, &now)
			}
			if method == "ListEnds" || method == "Consume" && now.Sub(*first.Load()) < consume.MinIdleTimeout+2*time.Second {
				return errNoLeader
			}
			return nil
		}
		r := s.run("", "consume", "t", "--timeout", "6s")
		require.Equal(t, exitFailed, r.code)
		require.Equal(t, "c\n", r.stdout)
		require.Regexp(t, `; (partition 0|failed to read 2 partitions, starting with partition 0): no leader \(NO_LEADER\);`, r.stderr)
	})
}

// The command times out if the leader is lost after reading has started.
func TestConsumeTimesOut(t *testing.T) {
	for _, args := range []string{"consume t --timeout 4s", "consume t --timeout 4s --follow", "consume t --timeout 4s --group g"} {
		t.Run(args, func(t *testing.T) {
			s := newParallelShell(t)
			s.ok("", "topic", "create", "t")
			s.ok("a\n", "produce", "t")
			var lost atomic.Bool
			s.node.Before = func(method string) error {
				if method == "Consume" {
					lost.Store(true)
				}
				if lost.Load() && (method == "Consume" || method == "ListEnds") {
					return errNoLeader
				}
				return nil
			}
			r := s.run("", strings.Fields(args)...)
			require.Equal(t, exitFailed, r.code)
			require.Contains(t, r.stderr, "no response for 4s: no leader (NO_LEADER)\n")
		})
	}
}

// lockedBuffer is a buffer that is safe for concurrent use.
type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func TestConsumeFollowsUntilInterrupted(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "2")
	out, stop := s.background("consume", "t", "--follow", "--group", "g")
	want := ""
	for _, line := range []string{"a\n", "b\n"} {
		s.ok(line, "produce", "t", "--partition", "1")
		want += line
		s.eventually("the record is consumed", func() bool { return out.String() == want })
	}
	note := s.clusterLine() + "note: group \"g\" does not exist\n"
	require.Equal(t, result{exitOK, want, note + "group g: reading partitions 0-1 of t\n"}, stop())
	require.EqualValues(t, 2, s.cluster.Offset("g", "t", 1), "the offset must be committed on exit")
}
