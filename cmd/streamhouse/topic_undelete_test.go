package main

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/client/clienttest"
)

// The fake cluster numbers the UUIDs of topics by the deletions before their creation.
const (
	firstTopicID  = "abababab"
	secondTopicID = "abababac"
	anyShortTime  = `\w{3} \d+ \d\d:\d\d \S+`
)

func (s *shell) topic(line string) result {
	s.t.Helper()
	return s.run("", strings.Fields("topic "+line)...)
}

// replaceTopic deletes the topic t, which has the record "old", and creates another with the record "new".
func (s *shell) replaceTopic() {
	s.t.Helper()
	s.ok("old\n", "produce", "t", "--create", "2", "--partition", "0")
	s.ok("", "topic", "delete", "t")
	s.ok("new\n", "produce", "t", "--create", "1")
}

func (s *shell) values(topic string) string {
	s.t.Helper()
	return s.ok("", "consume", topic, "--from", "beginning")
}

func TestUndeleteRestoresRecordsOffsetsAndQueues(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\n", "produce", "t")
	for _, group := range []string{"billing", "audit"} {
		s.ok("", "group", "reset", group, "--topic", "t", "--to", "1", "--execute")
	}
	s.ok("", "queue", "create", "mail", "--topic", "t")
	const hint = `"streamhouse topic undelete t --id abababab" restores it until `
	require.Regexp(t, `\ndeleted topic t; `+hint+anyShortTime+`\n$`, s.topic("delete t").stderr)
	require.Regexp(t, `^TOPIC +ID +DELETED +BY +PARTITIONS +SIZE +EXPIRES\nt +abababab +`+anyShortTime+` +anonymous +1 +2 B +in \w+\n$`,
		s.topic("list --deleted").stdout)
	require.Contains(t, s.topic("describe t").stderr, hint)

	const restored = " t (abababab): 1 partition, 2 B, groups audit and billing, queue mail\n" +
		"jobs that were accepted shortly before the deletion may run again\n"
	require.Equal(t, "would restore"+restored, s.topic("undelete t --dry-run").stdout)
	require.Equal(t, "restored"+restored, s.topic("undelete t").stdout)
	require.Equal(t, "b\n", s.ok("", "consume", "t", "--group", "billing", "--max", "1"))
	require.Contains(t, s.ok("", "queue", "receive", "mail", "--max", "1"), "a")
	require.Equal(t, result{exitOK, "[]\n", "the trash is empty; a deleted topic stays there for 1h\n"}, s.topic("list --deleted -o json"))
}

func TestUndeleteReplacesATopicOnlyWithExecute(t *testing.T) {
	s := newShell(t)
	s.replaceTopic()
	require.Contains(t, s.topic("undelete t").stderr, "TOPIC_EXISTS")
	r := s.topic("undelete t --replace")
	require.Equal(t, exitOK, r.code)
	require.Regexp(t, `^would restore t \(abababab\): 2 partitions, 3 B\n`+
		`would delete the current t \(1 partition, 1 offset\), which stays restorable until `+anyShortTime+`\n$`, r.stdout)
	require.Contains(t, r.stderr, "nothing was changed; add --id abababab --execute\n")
	require.Equal(t, "new\n", s.values("t"))

	require.Contains(t, s.topic("undelete t --replace --id abababab --execute").stdout, "\ndeleted the previous t ")
	require.Equal(t, exitFailed, s.topic("undelete t --replace --id abababab --execute").code, "a repetition must not swap them back")
	require.Equal(t, "old\n", s.values("t"))
	require.Contains(t, s.topic("undelete t --as interim --config retention.ms=-1").stdout, "restored t (abababac) as interim: ")
	require.Equal(t, "new\n", s.values("interim"))
	require.Contains(t, s.topic("describe interim").stdout, "retention.ms=-1")
}

func TestJSONOfTheTrash(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("", "topic", "create", "t", "--config", "retention.ms=-1")
		golden(t, "topic-delete.json", s.topic("delete t -o json").stdout)
		golden(t, "topic-list-deleted.json", s.topic("list --deleted -o json").stdout)
		s.ok("", "topic", "create", "t")
		golden(t, "topic-undelete.json", s.topic("undelete t --replace -o json").stdout)
	})
}

// expiringNode reports that retention deletes records of a restored topic, unless the restore changes a config.
type expiringNode struct{ *clienttest.Node }

func (n expiringNode) UndeleteTopic(
	ctx context.Context, r *streamhousev1.UndeleteTopicRequest,
) (*streamhousev1.UndeleteTopicResponse, error) {
	res, err := n.Node.UndeleteTopic(ctx, r)
	if err == nil && len(r.GetSetConfig()) == 0 {
		res.ExpiringOffsets, res.Topic.DeletedMs = 18400, time.Now().Add(-time.Hour).UnixMilli()
	}
	return res, err
}

func TestUndeleteStopsBeforeRetentionDeletesRecords(t *testing.T) {
	s := newShell(t, "t")
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := grpc.NewServer()
	streamhousev1.RegisterStreamHouseServiceServer(server, expiringNode{s.node})
	go func() { _ = server.Serve(l) }()
	t.Cleanup(server.Stop)
	s.flags = []string{"--addr", l.Addr().String()}

	const deletes = "\nretention now deletes 18400 offsets\n$"
	s.ok("", "topic", "delete", "t")
	require.Regexp(t, deletes, s.topic("undelete t").stdout, "every topic that has reached its retention loses a few records")

	for flags, want := range map[string]string{"--execute": deletes, "--config retention.ms=-1": "0 B\n$"} {
		s.ok("", "topic", "alter", "t", "--config", "retention.ms=1", "--execute")
		s.ok("", "topic", "delete", "t")
		r := s.topic("undelete t")
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stdout, "retention would then delete 18400 offsets; add --config retention.ms=... to keep them\n")
		require.Contains(t, r.stderr, "nothing was restored")
		require.Empty(t, s.topic("list -o value").stdout)
		require.Regexp(t, want, s.topic("undelete t "+flags).stdout)
		require.Equal(t, "t\n", s.topic("list -o value").stdout)
	}
}

func TestReplaceWithAnUnknownOutcomeIsNotRepeated(t *testing.T) {
	s := newShell(t)
	s.node.Before = func(method string) error {
		if method != "UndeleteTopic" {
			return nil
		}
		return status.Error(codes.Unavailable, "connection lost")
	}
	s.replaceTopic()
	r := s.topic("undelete t --replace --execute")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "a second restore would undo the first")
	require.Equal(t, 1, strings.Count(strings.Join(s.cluster.Calls(), " "), "UndeleteTopic"))
}

func TestPermanentDeletionSelectsOneTopic(t *testing.T) {
	s := newShell(t)
	s.replaceTopic()
	require.Contains(t, s.topic("delete t --permanent --yes").stderr, "the trash has that name too")
	require.Contains(t, s.topic("delete t --permanent --yes --id "+secondTopicID).stderr, "TOPIC_NOT_FOUND", "--id spares a live topic")
	require.Contains(t, s.topic("delete t --permanent --yes --id "+firstTopicID).stderr, "deleted topic t permanently")
	require.Equal(t, "new\n", s.values("t"))
	require.Contains(t, s.topic("delete t --permanent --yes -o json").stdout, `"permanent": true`)
	require.Empty(t, s.topic("list --deleted -o value").stdout)
}

func TestBadInputForTheTrash(t *testing.T) {
	s := newShell(t, "orders", "ledger")
	s.ok("", "topic", "delete", "orders")
	s.ok("", "topic", "alter", "ledger", "--config", "deletion.protection.enable=true")
	s.ok("a\n", "produce", "ledger")
	for line, want := range map[string]result{
		"delete orders --permanent":             {code: exitUsage, stderr: "confirm it with --yes"},
		"delete orders --id abab":               {code: exitUsage, stderr: "requires --permanent"},
		"delete ledger --permanent --yes --id=": {code: exitUsage, stderr: "at least the first four digits"},
		"undelete orders --id aba":              {code: exitUsage, stderr: "at least the first four digits"},
		"undelete orders --id orders":           {code: exitUsage, stderr: "at least the first four digits"},
		"undelete orders --as=":                 {code: exitUsage, stderr: "--as must not be empty"},
		"undelete orders --config x":            {code: exitUsage, stderr: "KEY=VALUE"},
		"undelete orders --dry-run --execute":   {code: exitUsage, stderr: "dry-run"},
		"undelete ordres":                       {code: exitFailed, stderr: "did you mean orders?"},
		"undelete orders --as ledger --replace": {code: exitFailed, stderr: "TOPIC_PROTECTED"},
		"delete ledger --permanent --yes":       {code: exitFailed, stderr: "TOPIC_PROTECTED"},
		"trim ledger --before end":              {code: exitOK, stderr: "topic ledger is protected"},
		"trim ledger --before end --execute":    {code: exitFailed, stderr: "(TOPIC_PROTECTED)\n"},
	} {
		r := s.topic(line)
		require.Equal(t, want.code, r.code, line)
		require.Contains(t, r.stderr, want.stderr, line)
	}
	require.Equal(t, "orders\n", s.topic("list --deleted -o value").stdout)
}

func TestTopicLeavesTheTrashAfterItsWindow(t *testing.T) {
	testVirtual(t, func(t *testing.T, s *shell) {
		s.ok("", "topic", "create", "t")
		s.ok("", "topic", "delete", "t")
		<-time.After(time.Hour)
		require.Contains(t, s.topic("undelete t").stderr, "TOPIC_NOT_FOUND")
		s.cluster.SetUndeleteWindow(0)
		require.Contains(t, s.topic("list --deleted").stderr, "deletions are permanent")
	})
}

func TestRestoreIsDescribedWithinLimits(t *testing.T) {
	r := client.RestoredTopic{
		Name: "t", From: client.DeletedTopic{Name: "t", Partitions: 1, Config: map[string]string{"retention.bytes": "1"}},
		Groups: strings.Split("a\n,b,c,d,e,f,g,h,i,j,k,l", ","), GroupsIncomplete: true, Replaced: &client.ReplacedTopic{Partitions: 2},
		ExpiringOffsets: 1, MissingSubjects: []string{"t-value"},
	}
	require.Equal(t, []string{
		`would restore t (00000000): 1 partition, size unknown, groups "a\n", b, c, d, e, f, g, h, i, j and 2 more`,
		"some consumer groups could not be checked; their offsets return too",
		"would delete the current t (2 partitions, offsets unknown), permanently",
		"retention would then delete 1 offset; add --config retention.ms=... --config retention.bytes=... to keep them",
		"schema validation lacks the subject t-value; register the schemas before you write",
	}, describeRestore(r, false))
}
