package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var destructiveLines = []string{
	"topic delete t", "topic alter t --config retention.ms=1", "topic trim t --before end --execute",
	"topic delete t --permanent --yes", "topic undelete t --replace --execute",
	"group delete g", "group reset g --topic t --to end", "group undo g", "txn abort x",
	"queue delete q", "queue reset q --to end", "queue alter q --remove-topic t", "queue redrive q --skip-undeliverable",
	"schema delete s", "schema delete s --permanent --yes",
	"user delete u", "user alter u --disabled", "user password u", "token delete 1", "acl remove --user u --operation read --topic t",
	"cluster decommission n9", "cluster decommission --above 3 --wait", "cluster shrink --to n9 --yes",
	"cluster finish-upgrade", "cluster security off",
	"mirror delete m", "mirror delete m --delete-topics --yes", "mirror reset m --topics t --dry-run", "mirror resume m --skip",
	"mirror promote m", "mirror promote m --force --yes", "mirror alter m --topics t --delete-topics --yes",
}

// The line precedes the request, so it also appears if the resource does not exist in that cluster.
func TestDestructiveCommandsNameTheCluster(t *testing.T) {
	s := newMirrorShell(t)
	want := "using cluster prod at " + s.flags[1] + "\n"
	s.ok("", "topic", "create", "t")
	deleted := result{exitOK, "t\n", want + "deleted topic t permanently; it cannot be restored\n"}
	require.Equal(t, deleted, s.run("", "topic", "delete", "t", "-o", "value"))
	for _, line := range destructiveLines {
		r := s.run("", strings.Fields(line+" --timeout 10s")...)
		require.True(t, strings.HasPrefix(r.stderr, want), "%s: %s", line, r.stderr)
		require.Equal(t, 1, strings.Count(r.stderr, want), line)
		require.NotContains(t, r.stdout, "prod", line)
	}
	require.Empty(t, s.run("", "topic", "list").stderr)
	require.Empty(t, s.run("", "cluster", "security").stderr)
}

func TestDestructiveCommandsRejectAProfileThatTheEnvironmentOverrides(t *testing.T) {
	s := newShell(t, "t")
	withProfiles(t, "profiles: {staging: {addr: '127.0.0.1:1'}, same: {addr: '"+s.node.Addr()+"'}}")
	calls := s.cluster.Calls()
	for _, line := range destructiveLines {
		r := runLine(t, line+" --profile staging")
		require.Equal(t, exitUsage, r.code, line)
		require.Contains(t, r.stderr, "--profile staging conflicts with $STREAMHOUSE_ADDR", line)
	}
	require.Equal(t, calls, s.cluster.Calls())
	s.ok("", "topic", "delete", "t", "--profile", "same")
}
