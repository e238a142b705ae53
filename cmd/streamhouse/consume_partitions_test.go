package main

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// fill imports the given number of records into each partition of the topic t, and returns their values in order.
func (s *shell) fill(partitions, records int) string {
	s.t.Helper()
	var input, values strings.Builder
	count := strings.Count(s.ok("", "topic", "describe", "t", "-o", "json"), `"log_end_offset"`)
	for p := range partitions {
		for i := range records {
			fmt.Fprintf(&input, `{"partition":%d,"key":"k","value":"%[1]d/%d","topic_partitions":%d}`+"\n", p, i, count)
			fmt.Fprintf(&values, "%d/%d\n", p, i)
		}
	}
	s.ok(input.String(), "produce", "t", "--import")
	return values.String()
}

// countCalls runs a command line, and returns its stdout and the number of its requests by method.
func (s *shell) countCalls(line string) (string, map[string]int) {
	s.t.Helper()
	before := len(s.cluster.Calls())
	out, counts := s.ok("", strings.Fields(line)...), make(map[string]int)
	for _, method := range s.cluster.Calls()[before:] {
		counts[method]++
	}
	return out, counts
}

func TestConsumeFollowsManyPartitions(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "1025")
	s.ok("a\n", "produce", "t", "--partition", "0")
	s.ok("b\n", "produce", "t", "--partition", "1024")
	require.ElementsMatch(t, []string{"a", "b"}, strings.Fields(s.ok("", "consume", "t", "--follow", "--max", "2")))
}

func TestConsumeFollowsAddedPartitions(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("a\n", "produce", "t", "--create", "1")
		out, stop := s.background("consume", "t", "--follow")
		s.eventually("the first partition is read", func() bool { return out.String() == "a\n" })
		s.ok("", "topic", "alter", "t", "--partitions", "3")
		s.ok("b\n", "produce", "t", "--partition", "2")
		s.eventually("the new partition is read from its start", func() bool { return strings.Contains(out.String(), "b") })
		require.Equal(t, result{exitOK, "a\nb\n", "topic t now has 3 partitions; reading the new ones too\n"}, stop())
	})
}

func TestConsumeKeepsTheOrderOfPartitions(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "150")
	want := s.fill(70, 5) // The topic needs several consumers, and each partition several fetches.
	require.Equal(t, want, s.ok("", "consume", "t"))
	require.Equal(t, strings.Fields(want)[:327], strings.Fields(s.ok("", "consume", "t", "--max", "327")))
}

func TestMemberFindsAllStartOffsetsTogether(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "30")
	want := s.fill(30, 1)
	out, calls := s.countCalls("consume t --group g --from beginning")
	require.ElementsMatch(t, strings.Fields(want), strings.Fields(out))
	require.Equal(t, 1, calls["ListOffsets"])
}

// The consumer starts a partition at its first record if the command has not positioned it.
func TestMemberPrintsNothingIfTheSearchForItsStartFails(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("old\n", "produce", "t", "--create", "1")
		var searches atomic.Int32
		s.node.Before = func(method string) error {
			if method == "ListOffsets" && searches.Add(1) == 1 {
				return clienttest.Error(codes.DataLoss, streamhousev1.ErrorReason_ERROR_REASON_CORRUPT_DATA, "a segment is corrupt", nil)
			}
			return nil
		}
		res := s.run("", "consume", "t", "--group", "g", "--from", "0s", "--follow")
		require.Contains(t, res.stderr, "a segment is corrupt")
		require.Empty(t, res.stdout)
		require.EqualValues(t, -1, s.cluster.Offset("g", "t", 0))
	})
}

func TestMemberChecksAllCompactedPartitionsTogether(t *testing.T) {
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--partitions", "30", "--config", "cleanup.policy=compact,delete")
	s.fill(30, 2)
	for p := range 30 {
		s.cluster.Compact("t", p)
	}
	out, calls := s.countCalls("consume t --group g")
	require.Len(t, strings.Fields(out), 30)
	require.Equal(t, 2, calls["ListEnds"], "one request before the first round, and one after it")
}
