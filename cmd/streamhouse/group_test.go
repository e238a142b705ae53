package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// background runs a command line until stop is called. stop returns its result.
func (s *shell) background(args ...string) (out *lockedBuffer, stop func() result) {
	ctx, cancel := context.WithCancel(s.t.Context())
	out = new(lockedBuffer)
	var stderr lockedBuffer
	done := make(chan int, 1)
	go func() { done <- s.execute(ctx, args, strings.NewReader(""), out, &stderr) }()
	return out, func() result {
		cancel()
		code := <-done
		return result{code, out.String(), stderr.String()}
	}
}

func (s *shell) eventually(what string, fn func() bool) {
	s.t.Helper()
	require.Eventually(s.t, fn, 10*time.Second, 5*time.Millisecond, what)
}

// Two members share the partitions. When one leaves, the other takes over its partitions without duplicates.
func TestConsumeMembersSharePartitions(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "4")
	for p := range 4 {
		s.ok(fmt.Sprintf("a%d\n", p), "produce", "t", "--partition", fmt.Sprint(p))
	}
	first, stopFirst := s.background("consume", "t", "--group", "g", "--follow")
	s.eventually("all records are read", func() bool { return strings.Count(first.String(), "\n") == 4 })
	second, stopSecond := s.background("consume", "t", "--group", "g", "--follow")
	s.eventually("both are members", func() bool { return len(s.cluster.Members("g")) == 2 })
	s.eventually("both members consume records", func() bool {
		for p := range 4 {
			s.ok("b\n", "produce", "t", "--partition", fmt.Sprint(p))
		}
		return strings.Contains(first.String(), "b\n") && strings.Contains(second.String(), "b\n")
	})
	r := stopFirst()
	require.Equal(t, exitOK, r.code, r.stderr)
	for p := range 4 { // reading these final records implies that all earlier ones were read
		s.ok("c\n", "produce", "t", "--partition", fmt.Sprint(p))
	}
	s.eventually("the second member owns all partitions", func() bool { return strings.Count(second.String(), "c\n") == 4 })
	r = stopSecond()
	require.Equal(t, exitOK, r.code, r.stderr)
	require.Empty(t, s.cluster.Members("g"))
	total := 0
	for p := range 4 {
		n := len(s.cluster.Values("t", p))
		require.EqualValues(t, n, s.cluster.Offset("g", "t", p))
		total += n
	}
	require.Equal(t, total, strings.Count(first.String()+second.String(), "\n"), "each record must be consumed once")
}

// Without --follow, a member stops at the end offsets that the topic had when the command started.
func TestConsumeMemberStopsAtEndOffsets(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "3")
	require.Empty(t, s.ok("", "consume", "t", "--group", "g"), "empty partitions are at their ends")
	s.ok("a\nb\nc\n", "produce", "t", "--partition", "1")
	require.Equal(t, "a\nb\nc\n", s.ok("", "consume", "t", "--group", "g"))
	require.Equal(t, "c\n", s.ok("", "consume", "t", "--group", "g", "--from", "2026-01-01T00:00:00Z", "--partition", "1", "--max", "3")[4:])
	require.Equal(t, "a\nb\nc\n", s.ok("", "consume", "t", "--group", "g", "--from", "beginning"), "--from overrides the committed offsets")
	require.Empty(t, s.ok("", "consume", "t", "--group", "g", "--from", "end"))
	require.Empty(t, s.cluster.Members("g"))
	require.EqualValues(t, 3, s.cluster.Offset("g", "t", 1))
}

func TestConsumeMemberWithoutPartitions(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("", "topic", "create", "t")
		s.ok("a\n", "produce", "t")
		out, stop := s.background("consume", "t", "--group", "g", "--follow")
		s.eventually("the record is consumed", func() bool { return out.String() == "a\n" })
		r := s.run("", "consume", "t", "--group", "g", "--timeout", "3s")
		if r.code == exitOK {
			require.Empty(t, r.stdout, "member order is random, so this member may have taken over the partition")
		} else {
			require.Equal(t, exitFailed, r.code)
			require.Contains(t, r.stderr, "other members own all partitions of t; stop some of them, or use --follow to stand by")
		}
		require.Equal(t, exitOK, stop().code)
	})
}

// An expired member rejoins and resumes from the committed offset.
func TestConsumeExpiredMemberRejoins(t *testing.T) {
	s := newShell(t, "t")
	out, stop := s.background("consume", "t", "--group", "g", "--follow")
	for _, line := range []string{"a\n", "b\n", "c\n"} {
		s.ok(line, "produce", "t")
		s.eventually("the record is consumed", func() bool { return strings.HasSuffix(out.String(), line) })
		s.cluster.Expire("g")
		s.eventually("the member rejoins", func() bool { return len(s.cluster.Members("g")) == 1 })
	}
	r := stop()
	require.Contains(t, r.stderr, "lost consumer group membership: no such member (UNKNOWN_MEMBER)")
}

// fullDisk is a stdout on a full disk.
type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) {
	return 0, &os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.ENOSPC}
}

// closingPipe is a stdout that its reader closes after a number of bytes.
type closingPipe struct{ capacity atomic.Int64 }

func (l *closingPipe) Write(p []byte) (int, error) {
	if l.capacity.Add(-int64(len(p))) < 0 {
		return 0, &os.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.EPIPE}
	}
	return len(p), nil
}

// A reader that exits early, such as head, causes a failure only if --group is set. Only the records that the reader
// received are committed.
func TestStdoutIsClosed(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\n", "produce", "t")
	for _, args := range []string{"consume t", "topic list", "topic list -o json", "--help", "version"} {
		var stderr strings.Builder
		require.Equal(t, exitOK, run(t.Context(), strings.Fields(args), strings.NewReader(""), new(closingPipe), &stderr), args)
		require.Empty(t, stderr.String())
	}
	for _, args := range []string{"consume t --group g", "consume t --group h --partition 0 --follow"} {
		var stderr strings.Builder
		require.Equal(t, exitFailed, run(t.Context(), strings.Fields(args), strings.NewReader(""), new(closingPipe), &stderr), args)
		require.Contains(t, stderr.String(), "committed")
	}
	require.EqualValues(t, -1, s.cluster.Offset("g", "t", 0))
	require.EqualValues(t, -1, s.cluster.Offset("h", "t", 0))

	pipe, done := new(closingPipe), make(chan int, 1)
	pipe.capacity.Store(4)
	go func() {
		done <- run(t.Context(), []string{"consume", "t", "--group", "g", "--follow"}, strings.NewReader(""), pipe, io.Discard)
	}()
	s.eventually("the first write was accepted", func() bool { return pipe.capacity.Load() == 0 })
	s.ok("c\nd\n", "produce", "t")
	require.Equal(t, exitFailed, <-done)
	require.EqualValues(t, 2, s.cluster.Offset("g", "t", 0), "the first write was accepted")
}

func TestStdoutFails(t *testing.T) {
	var stderr strings.Builder
	require.Equal(t, exitFailed, run(t.Context(), []string{"version"}, strings.NewReader(""), fullDisk{}, &stderr))
	require.Contains(t, stderr.String(), "no space left on device")
}

func TestGroupCommands(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "2")
	s.ok("a\nb\nc\n", "produce", "t", "--partition", "1")
	s.ok("", "consume", "t", "--group", "g", "--max", "1")
	require.Equal(t, "g\n", s.ok("", "group", "list", "-o", "value"))
	require.Contains(t, s.ok("", "group", "list"), "g      empty  0        2\n")
	text := s.ok("", "group", "describe", "g")
	require.Contains(t, text, "Group g is empty in epoch ")
	require.Regexp(t, `(?m)^t      1          1          3    2    -       \d+$`, text)

	var g groupJSON
	require.NoError(t, json.Unmarshal([]byte(s.ok("", "group", "describe", "g", "-o", "json")), &g))
	require.Equal(t, new(int64(2)), g.Lag)

	r := s.run("", "group", "reset", "g", "--topic", "t", "--to", "-1")
	require.Equal(t, s.clusterLine()+"nothing was changed; add --execute to apply this plan\n", r.stderr)
	require.Contains(t, r.stdout, "t      0          -     0\nt      1          1     2\n")
	require.EqualValues(t, 1, s.cluster.Offset("g", "t", 1))
	r = s.run("", "group", "reset", "g", "--topic", "t", "--partition", "1", "--to", "2", "--execute")
	require.Contains(t, r.stdout, "t      1          1     2\n")
	require.NotContains(t, r.stdout, "t      0 ")
	require.EqualValues(t, 2, s.cluster.Offset("g", "t", 1))
	require.Equal(t, s.clusterLine()+"streamhouse: topic t has no partition 2; valid partitions are 0 to 1\n",
		s.run("", "group", "reset", "g", "--topic", "t", "--partition", "2", "--to", "2", "--execute").stderr)
	s.ok("", "group", "reset", "g", "--topic", "t", "--to", "end", "--execute")
	require.EqualValues(t, 3, s.cluster.Offset("g", "t", 1))
	require.Equal(t, "DELETED\ng\n", s.ok("", "group", "delete", "g"))
	require.Equal(t, "[]\n", s.ok("", "group", "list", "-o", "json"))
	s.requireFailures(map[string]string{
		"group describe g":                       `group "g" does not exist (GROUP_NOT_FOUND)`,
		"group reset g --topic t":                "usage: --topic and --to are required",
		"group reset g --topic u --to end --new": `topic "u" does not exist (TOPIC_NOT_FOUND)`,
		"group reset g --topic t --to then":      `usage: --to "then" must be beginning, end, an offset, -10 for the last ten records, a time such as 2026-01-31 or 2026-01-31T12:00:00Z, or a duration such as 1h for an hour ago`,
	})
}

func TestLagOfAPartitionWithoutACommitIsUnknown(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "2")
	s.ok("a\nb\nc\n", "produce", "t", "--partition", "1")
	s.ok("", "consume", "t", "--group", "g", "--max", "1")
	s.ok("d\ne\n", "produce", "t", "--partition", "0")
	text := s.ok("", "group", "describe", "g")
	require.Contains(t, text, ", lag unknown (2 to 4; no commit in 1 partition), ")
	require.Regexp(t, `(?m)^t +0 +- +2 +unknown +- +-$`, text)

	var g groupJSON
	require.NoError(t, json.Unmarshal([]byte(s.ok("", "group", "describe", "g", "-o", "json")), &g))
	require.Nil(t, g.Lag)
	require.Nil(t, g.LagSeconds)
	require.Equal(t, []*int64{nil, new(int64(2))}, []*int64{g.Partitions[0].Lag, g.Partitions[1].Lag})
	require.EqualValues(t, 4, g.MaxLag)
}

func TestGroupDescribeShowsLagInSeconds(t *testing.T) {
	known := client.GroupPartition{Lag: 7, LagTime: new(90400 * time.Millisecond)}
	g := newGroupJSON(client.Group{Partitions: []client.GroupPartition{known, {LagTime: new(time.Duration(0))}}})
	require.InDelta(t, 90.4, *g.LagSeconds, 0.001)
	require.Equal(t, "90", lagSecondsText(g.Partitions[0].LagSeconds))
	require.Equal(t, "0", lagSecondsText(g.Partitions[1].LagSeconds))

	g = newGroupJSON(client.Group{Partitions: []client.GroupPartition{known, {Lag: 3}}})
	require.Nil(t, g.LagSeconds, "an older release does not report the age")
	require.Equal(t, "-", lagSecondsText(g.Partitions[1].LagSeconds))
}

// While a group has members, only they can commit.
func TestGroupWithMembers(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\n", "produce", "t")
	out, stop := s.background("consume", "t", "--group", "g", "--follow")
	s.eventually("the record is consumed", func() bool { return out.String() == "a\n" })
	text := s.ok("", "group", "describe", "g")
	require.Contains(t, text, "streamhouse-cli")
	require.Contains(t, text, "t 0")
	for _, line := range []string{"group reset g --topic t --to end --execute", "group delete g", "consume t --group g --partition 0 --from beginning"} {
		r := s.run("", strings.Fields(line)...)
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, "the group has members (GROUP_NOT_EMPTY)")
	}
	require.Equal(t, exitOK, stop().code)
}

// Every record is delivered once and in order, whichever requests fail.
func TestRecordsSurviveFaults(t *testing.T) {
	s := newShell(t)
	other := s.cluster.Start(t)
	t.Setenv("STREAMHOUSE_ADDR", s.node.Addr()+","+other.Addr())
	s.ok("", "topic", "create", "t", "--partitions", "2")
	for i, n := range []*clienttest.Node{s.node, other} {
		var calls, appends atomic.Int32
		n.Before = func(method string) error {
			if method != "write" && method != "Consume" {
				return nil
			}
			switch calls.Add(1) % 19 {
			case 1 + int32(i):
				return clienttest.Break()
			case 3 + int32(i):
				if method == "write" {
					return clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_NO_LEADER, "no leader")
				}
				return errNoLeader
			default:
				return nil
			}
		}
		n.Appended = func() error {
			if appends.Add(1)%3 == 0 {
				return clienttest.StreamError(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN, "outcome unknown")
			}
			return nil
		}
	}
	text := strings.Repeat("0123456789\n", 20_000)
	s.ok(text, "produce", "t", "--partition", "0")
	require.Equal(t, text, s.ok("", "consume", "t"))
	require.Equal(t, text, s.ok("", "consume", "t", "--group", "g"))
}

// With --follow, a closed stdout is detected even if no records arrive.
func TestFollowDetectsClosedStdout(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\n", "produce", "t")
	for args, code := range map[string]int{"consume t --follow": exitOK, "consume t --follow --group g": exitFailed} {
		reader, writer, err := os.Pipe()
		require.NoError(t, err)
		done := make(chan int, 1)
		go func() { done <- run(t.Context(), strings.Fields(args), strings.NewReader(""), writer, io.Discard) }()
		line := make([]byte, 2)
		_, err = io.ReadFull(reader, line)
		require.NoError(t, err)
		require.NoError(t, reader.Close())
		require.Equal(t, code, <-done)
		require.NoError(t, writer.Close())
	}
	require.EqualValues(t, -1, s.cluster.Offset("g", "t", 0), "the reader may have failed on this record")
	require.Empty(t, s.cluster.Members("g"))
}

func TestGroupNamesWithControlCharactersAreQuoted(t *testing.T) {
	require.Equal(t, `Zürich "east"`, groupNameText(`Zürich "east"`))
	require.Equal(t, `"old\nbilling\x1b[2J"`, groupNameText("old\nbilling\x1b[2J"))
}
