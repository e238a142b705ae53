package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// newTrimShell returns a shell whose topic t has five, three and no records in its partitions.
func newTrimShell(t *testing.T) *shell {
	t.Helper()
	s := newShell(t)
	s.ok("a\nb\nc\nd\ne\n", "produce", "t", "--create", "3", "-p", "0")
	s.ok("f\ng\nh\n", "produce", "t", "-p", "1")
	return s
}

func TestTrimReachesLettersWhoseOriginalsHaveExpired(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\n", "produce", "t")
	s.ok("", "queue", "create", "q", "--topic", "t")
	s.ok("", "queue", "receive", "q", "-n", "1", "--reject")
	s.cluster.Trim("t", 0, 1)
	for position, trims := range map[string]bool{"-1": false, "2020-01-01": true, "end": true} {
		earlier := len(s.cluster.Calls())
		require.Contains(t, s.run("", "topic", "trim", "t", "--before", position, "--execute").stderr, "erases the dead letters in __dead.t")
		require.Equal(t, trims, slices.Contains(s.cluster.Calls()[earlier:], "TrimTopic"), position)
	}
}

func TestTrimPreviewsUnlessExecuted(t *testing.T) {
	s := newTrimShell(t)
	s.ok("x\n", "produce", "other", "--create", "1")
	s.ok("t,0,1\nt,1,1\nt,2,0\n", "group", "reset", "slow", "--from-file", "-", "--execute")
	s.ok("", "group", "reset", "done", "--topic", "t", "--to", "end", "--execute")
	s.ok("", "group", "reset", "elsewhere", "--topic", "other", "--to", "0", "--execute")
	s.ok("", "queue", "create", "jobs", "--topic", "t", "--from", "beginning")
	r := s.run("", "topic", "trim", "t", "--before", "-1")
	require.Equal(t, s.clusterLine()+"nothing was changed; add --execute to delete 6 records of topic t\n", r.stderr)
	golden(t, "topic-trim.txt", r.stdout)
	golden(t, "topic-trim.json", s.ok("", "topic", "trim", "t", "--before", "-1", "-o", "json"))
	require.NotContains(t, s.cluster.Calls(), "TrimTopic")

	for _, step := range []struct{ flags, said, left string }{
		{"--before 1 -p 0-1", "deleted 2 records", "b c d e g h"},
		{"--before 3 -p 0", "deleted 2 records", "d e g h"},
		{"--before 2 -p 0", "no records before", "d e g h"},
		{"--before 2020-01-01", "no records before", "d e g h"},
		{"--before 2030-01-01 -p 1 -p 2", "deleted 2 records", "d e"},
		{"--before end", "deleted 2 records", ""},
	} {
		require.Contains(t, s.run("", strings.Fields("topic trim t --execute "+step.flags)...).stderr, step.said)
		require.Equal(t, step.left, strings.Join(strings.Fields(s.ok("", "consume", "t")), " "), step.flags)
	}
}

func TestTrimErrors(t *testing.T) {
	s := newTrimShell(t)
	for flags, want := range map[string]string{
		"t":                 "--before is required",
		"t --before soon":   `--before "soon" must be`,
		"t --before 1 -p x": `--partition: PARTITION "x": must be a number`,
		"t --before 1 -p 3": "topic t has no partition 3",
		"t --before 4":      "--before 4: partition 1 ends at offset 3",
		"t --before Latest": "use --before end to delete all records",
		"t --before newest": "use --before end to delete all records",
		"u --before end":    "TOPIC_NOT_FOUND",
	} {
		r := s.run("", strings.Fields("topic trim --execute "+flags)...)
		require.NotEqual(t, exitOK, r.code, flags)
		require.Contains(t, r.stderr, want)
	}
	require.NotContains(t, s.cluster.Calls(), "TrimTopic")
}

func TestTrimSaysWhatItDoesNotKnow(t *testing.T) {
	for _, c := range []struct {
		method string
		err    error
		code   int
		want   string
	}{
		{"ListGroups", status.Error(codes.DataLoss, "lost"), exitOK, `"unread_complete": false`},
		{"TrimTopic", status.Error(codes.Unimplemented, "unknown method"), exitFailed, "cannot trim topics; upgrade all nodes"},
		{
			"TrimTopic", clienttest.Error(codes.Unavailable, streamhousev1.ErrorReason_ERROR_REASON_OUTCOME_UNKNOWN, "lost", nil),
			exitFailed, "some records may be deleted",
		},
		{
			"TrimTopic", clienttest.Error(codes.FailedPrecondition, streamhousev1.ErrorReason_ERROR_REASON_FEATURE_LEVEL_TOO_LOW, "old", nil),
			exitFailed, "some records may be deleted",
		},
		{"TrimTopic", status.Error(codes.PermissionDenied, "denied"), exitFailed, "denied"},
	} {
		s := newTrimShell(t)
		s.node.Before = func(method string) error {
			if method == c.method {
				return c.err
			}
			return nil
		}
		r := s.run("", "topic", "trim", "t", "--before", "end", "--execute", "-o", "json")
		require.Equal(t, c.code, r.code, r.stderr)
		require.Contains(t, r.stdout+r.stderr, c.want)
		require.Equal(t, strings.Contains(c.want, "may be deleted"), strings.Contains(r.stderr, "may be deleted"), r.stderr)
	}
}

func TestTrimWarnsOfACompactedTopic(t *testing.T) {
	s := newTrimShell(t)
	s.ok("", "topic", "alter", "t", "--config", "cleanup.policy=compact", "--execute")
	require.Contains(t, s.run("", "topic", "trim", "t", "--before", "end").stderr, "warning: topic t is compacted")
}

func TestTrimBeforeNowIsATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at, err := newApp(nil, nil, io.Discard).parseTrimPosition(" Now")
		require.NoError(t, err)
		require.Equal(t, client.AtTime(time.Now()), at)
	})
}

func TestTrimSparesARecreatedTopic(t *testing.T) {
	s := newShell(t, "t")
	s.ok("old\n", "produce", "t")
	s.node.Before = func(method string) error {
		if method == "TrimTopic" {
			s.run("", "topic", "delete", "t")
			s.run("new\n", "produce", "t", "--create", "1")
		}
		return nil
	}
	require.Contains(t, s.run("", "topic", "trim", "t", "--before", "end", "--execute").stderr, "(TOPIC_NOT_FOUND)\n")
	require.Equal(t, []string{"new"}, s.cluster.Values("t", 0))
}

// fixedSecurity is a security service that always gives the same response.
type fixedSecurity struct {
	streamhousev1.UnimplementedSecurityServiceServer
	response *streamhousev1.GetSecurityResponse
}

func (f fixedSecurity) GetSecurity(context.Context, *streamhousev1.GetSecurityRequest) (*streamhousev1.GetSecurityResponse, error) {
	return f.response, nil
}

func TestTrimSaysThatACLsMayHideGroups(t *testing.T) {
	s := newTrimShell(t)
	for security, complete := range map[*streamhousev1.GetSecurityResponse]bool{
		{Mode: "enforce", User: "bob"}: false, {Mode: "enforce", User: "bob", Admin: true}: true, {Mode: "observe", User: "bob"}: true,
	} {
		l, server := bufconn.Listen(1<<20), grpc.NewServer()
		streamhousev1.RegisterStreamHouseServiceServer(server, s.node)
		streamhousev1.RegisterSecurityServiceServer(server, fixedSecurity{response: security})
		go func() { _ = server.Serve(l) }() // returns after Stop
		t.Cleanup(server.Stop)
		s.dial = func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) }
		r := s.run("", "topic", "trim", "t", "--before", "end", "-o", "json")
		require.Contains(t, r.stdout, fmt.Sprintf(`"unread_complete": %t`, complete), r.stderr)
		require.Equal(t, !complete, strings.Contains(r.stderr, "user bob is not an administrator"), r.stderr)
	}
}
