package main

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// sampleLines has a command line for each command that connects to a cluster. It has the command's largest effect, but
// lacks the flag that confirms a loss.
var sampleLines = []string{
	"acl add --user u --operation read --topic t", "acl list", "acl remove --user u --operation read --topic t",
	"bench consume none", "bench e2e none", "bench produce none", "client describe c", "client list",
	"cluster balance off", "cluster balance on", "cluster balance plan", "cluster balance plan-only",
	"cluster cordon n1", "cluster decommission n9", "cluster drain n9", "cluster events", "cluster finish-upgrade", "cluster hold-upgrade",
	"cluster security off", "cluster shards 2", "cluster shrink --cancel", "cluster status", "cluster storage",
	"cluster transfer-leader 0 n1", "cluster uncordon n1", "cluster undrain n1", "consume none --group g",
	"group delete g", "group describe g", "group list", "group reset g --topic t --to end", "group undo g",
	"mirror alter old --topics t", "mirror create m --source 127.0.0.1:1 --topics t", "mirror delete old", "mirror list", "mirror pause old",
	"mirror promote old", "mirror reset old --topics t --dry-run", "mirror resume old", "mirror status old", "mirror verify old",
	"partition cancel 1", "partition move t --to-shard 0", "partition moves", "partition pin t", "partition unpin t", "produce none",
	"queue alter q --remove-topic t", "queue create r --topic t", "queue delete q", "queue describe q", "queue list", "queue receive none",
	"queue redrive q", "queue reset q --to end", "queue unsettled q", "quota list", "quota set --user u --requests 1",
	"schema check s -", "schema config s --reset", "schema delete s", "schema get s", "schema import $REGISTRY", "schema list",
	"schema mode s --reset", "schema register s -", "token create u", "token delete 1", "token list",
	"topic alter t --config retention.ms=1", "topic create v", "topic delete t", "topic describe t", "topic list", "topic trim t --before end",
	"topic undelete t --dry-run", "txn abort x", "txn describe x", "txn list",
	"user alter u --disabled", "user create v", "user delete u", "user list", "user password u",
}

// readingMethod matches the RPCs that change nothing.
var readingMethod = regexp.MustCompile(`^(Get|List|Describe|Check|Verify|Plan|Lookup)`)

func pathOf(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "streamhouse ") }

func findCommand(t *testing.T, line string) *cobra.Command {
	t.Helper()
	cmd, _, err := (&app{}).rootCommand().Find(strings.Fields(line))
	require.NoError(t, err)
	return cmd
}

func TestEveryCommandHasARule(t *testing.T) {
	var paths, sampled []string
	for _, line := range sampleLines {
		sampled = append(sampled, pathOf(findCommand(t, line)))
	}
	for _, cmd := range everyCommand() {
		path, has := pathOf(cmd), func(flag string) bool { return cmd.Flags().Lookup(flag) != nil }
		if cmd.HasSubCommands() && !has("addr") { // It only groups other commands.
			continue
		}
		paths = append(paths, path)
		r := rules[path]
		require.True(t, r.confirm == "" || has(r.confirm), "%s lacks the flag that confirms a loss", path)
		require.True(t, r.confirm != "" || !has("execute") && !has("yes"), "the row of %s lacks its confirmation", path)
		require.Equal(t, r.partial != "", has("partial"), "the row of %s must register --partial", path)
		if has("addr") && path != "health" && !strings.HasPrefix(path, "profile ") {
			require.Contains(t, sampled, path, "add a sample line")
		}
	}
	require.ElementsMatch(t, slices.Collect(maps.Keys(rules)), paths)
}

func TestCommandWithoutARuleDoesNotRun(t *testing.T) {
	a := newApp(nil, nil, nil)
	run := a.runE(func(context.Context, *cobra.Command, []string) error { panic("the command ran") })
	require.ErrorContains(t, run(&cobra.Command{Use: "frobnicate"}, nil), "no row in the table of rules")
}

// The node rejects every change, so all commands see the same state.
func TestCommandsHaveTheEffectOfTheirRule(t *testing.T) {
	s := newMirrorShell(t)
	s.okLines("topic create t", "user create u")
	var (
		mu      sync.Mutex
		changed []string
	)
	s.before.Store(new(func(method string) error {
		if readingMethod.MatchString(method) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		changed = append(changed, method)
		return status.Error(codes.PermissionDenied, "denied")
	}))
	want := "using cluster prod at " + s.flags[1] + "\n"
	for _, line := range sampleLines {
		r := s.run(`"string"`, strings.Fields(withRegistry(t, line)+" --timeout 10s")...)
		require.NotEqual(t, exitUsage, r.code, "%s: %s", line, r.stderr)
		row, _ := ruleOf(findCommand(t, line))
		require.Equal(t, row.effect == destroys, strings.Count(r.stderr, want) == 1, "%s: %s", line, r.stderr)
		mu.Lock()
		if row.effect == reads {
			require.Empty(t, changed, line)
		}
		changed = nil
		mu.Unlock()
	}
}

// withRegistry puts the address of a source that has nothing into a sample line.
func withRegistry(t *testing.T, line string) string {
	t.Helper()
	if !strings.Contains(line, "$REGISTRY") {
		return line
	}
	source := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(source.Close)
	return strings.Replace(line, "$REGISTRY", source.URL, 1)
}

func TestEveryCommandUsesTheClusterThatTheUserMeant(t *testing.T) {
	leftover, staging := newShell(t), newShell(t)
	staging.node.Before = func(string) error { return status.Error(codes.PermissionDenied, "denied") }
	t.Setenv(envAddr, leftover.node.Addr())
	withProfiles(t, "profiles: {staging: {addr: '"+staging.node.Addr()+"'}}")
	for _, line := range sampleLines {
		args := strings.Fields(withRegistry(t, line) + " --timeout 2s")
		var stderr bytes.Buffer
		t.Setenv(envProfile, "staging")
		require.Equal(t, exitUsage, run(t.Context(), args, strings.NewReader(`"string"`), io.Discard, &stderr), line)
		require.Contains(t, stderr.String(), "unset one of them", line)

		stderr.Reset()
		t.Setenv(envProfile, "")
		code := run(t.Context(), append(args, "--profile", "staging"), strings.NewReader(`"string"`), io.Discard, &stderr)
		require.Equal(t, exitFailed, code, "%s: %s", line, &stderr)
		row, _ := ruleOf(findCommand(t, line))
		require.Equal(t, row.effect != reads, strings.Contains(stderr.String(), staging.node.Addr()+" (profile staging)\n"), "%s: %s", line, &stderr)
	}
	require.Empty(t, leftover.cluster.Calls())
}

func TestIncompleteResultIsPrintedAndFails(t *testing.T) {
	s := newShell(t, "t")
	s.node.Before = func(method string) error {
		if method == "ListEnds" {
			return status.Error(codes.Internal, "broken")
		}
		return nil
	}
	r := s.run("", "topic", "describe", "t")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stdout, "Topic t, ")
	require.Regexp(t, `^streamhouse: the result is incomplete: .*broken.*; add --partial to accept that\n$`, r.stderr)
	r = s.run("", "topic", "describe", "t", "--partial")
	require.Equal(t, exitOK, r.code)
	require.Regexp(t, `^the result is incomplete: .*broken.*\n$`, r.stderr)
}

func TestDeletionWithoutAnUndeleteWindowNeedsAConfirmation(t *testing.T) {
	s := newRegistryShell(t)
	s.okLines("topic create t")
	r := s.run("", "topic", "delete", "t")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "topic t could not be restored; nothing was changed; add --yes")
	require.Contains(t, s.run("", "topic", "delete", "t", "--yes").stderr, "deleted topic t permanently")
}
