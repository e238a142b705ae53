package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// newUndoShell returns a shell whose group g is at offset 2 of 4 in topic t, and at offset 1 of 4 in topic u.
func newUndoShell(t *testing.T) *shell {
	t.Helper()
	s := newShell(t, "t", "u")
	for topic, count := range map[string]string{"t": "2", "u": "1"} {
		s.ok("a\nb\nc\nd\n", "produce", topic)
		s.ok("", "consume", topic, "--group", "g", "--max", count)
	}
	return s
}

func (s *shell) runLine(stdin, line string) result { return s.run(stdin, strings.Fields(line)...) }

func (s *shell) requireOffsets(group string, inT, inU int64) {
	s.t.Helper()
	require.Equal(s.t, []int64{inT, inU}, []int64{s.cluster.Offset(group, "t", 0), s.cluster.Offset(group, "u", 0)})
}

func TestGroupUndo(t *testing.T) {
	s := newUndoShell(t)
	const hint = `"streamhouse group undo g" can revert the `
	require.Contains(t, s.runLine("", "group undo g --execute").stderr, "NOTHING_TO_UNDO")
	require.Contains(t, s.runLine("", "group reset g --topic t --to end --execute").stderr, hint+"reset at ")
	require.NotContains(t, s.runLine("", "group reset g --topic t --to end --execute").stderr, hint, "nothing has changed")
	require.Contains(t, s.runLine("", "group describe g").stderr, hint+"reset at ")
	require.Contains(t, s.runLine("", "group describe g -o json").stdout, `"action": "reset"`)
	require.Contains(t, s.runLine("", "group delete g").stderr, hint+"deletion of the group at ")

	r := s.runLine("", "group undo g")
	require.Equal(t, "TOPIC  PARTITION  FROM  TO\nt      0          -     4\nu      0          -     1\n", r.stdout)
	require.Regexp(t, "would undo the deletion of the group at .*\n--id 1 would also undo the reset at .*\nnothing was changed", r.stderr)
	s.requireOffsets("g", -1, -1)

	s.ok("", "topic", "trim", "t", "--before", "3", "--execute")
	r = s.runLine("", "group undo g --id 1 --execute -o json")
	require.Contains(t, r.stderr, "retention has passed offset 2 in partition 0 of topic t, so the group continues at 3")
	require.Regexp(t, `(?s)"id": 1,\s+"executed": true.*"from": null,\s+"to": 3,\s+"saved": 2`, r.stdout)
	s.requireOffsets("g", 3, 1)
}

func TestGroupResetFromFile(t *testing.T) {
	s := newUndoShell(t)
	for text, want := range map[string]string{
		"t,0,0\nu,0,x": `--from-file -: line 2: the offset is "x"`,
		"t,0,0\nu,0,5": `line 2: offset 5 is beyond the end of partition 0 of topic "u", which is 4`,
		"t,0,0\nu,1,0": `line 2: topic "u" has no partition 1`,
		"t,0,0\nv,0,0": `line 2: list offsets of v: `,
	} {
		r := s.runLine(text, "group reset g --from-file - --execute")
		require.Equal(t, exitFailed, r.code)
		require.Contains(t, r.stderr, want)
	}
	backup := filepath.Join(t.TempDir(), "g.json")
	require.NoError(t, os.WriteFile(backup, []byte(s.ok("", "group", "describe", "g", "-o", "json")), 0o600))
	plan := s.ok("t,0,4\nu,0,3\n", "group", "reset", "g", "--from-file", "-", "-o", "json")
	s.requireOffsets("g", 2, 1)
	s.ok(plan, "group", "reset", "g", "--from-file", "-", "--execute")
	s.requireOffsets("g", 4, 3)

	s.ok("", "topic", "trim", "u", "--before", "2", "--execute")
	require.Contains(t, s.run("", "group", "reset", "g", "--from-file", backup, "--execute").stderr, "retention has passed offset 1 ")
	s.requireOffsets("g", 2, 2)
	s.ok("", "group", "undo", "g", "--execute")
	s.requireOffsets("g", 4, 3)
}

func TestGroupResetFromGroup(t *testing.T) {
	s := newUndoShell(t)
	s.ok("", "group", "reset", "all", "--from-group", "g", "--execute")
	s.requireOffsets("all", 2, 1)
	s.ok("", "group", "reset", "part", "--from-group", "g", "--topic", "u", "--execute")
	s.requireOffsets("part", -1, 1)
	for line, want := range map[string]string{
		"--from-group h":               `group "h" does not exist`,
		"--from-group part --topic t":  `--from-group has no offsets for the selected partitions of topic "t"`,
		"--from-group g --to end":      "use only one of --to, --from-file and --from-group",
		"--from-group g --partition 0": "--partition requires --topic",
	} {
		r := s.runLine("", "group reset x --execute "+line)
		require.NotEqual(t, exitOK, r.code)
		require.Contains(t, r.stderr, want)
	}
}

func TestGroupResetOnAnOlderNode(t *testing.T) {
	s := newUndoShell(t)
	s.node.Before = func(method string) error {
		if method == "ResetOffsets" || method == "PlanGroupUndo" {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		return nil
	}
	require.Contains(t, s.runLine("t,0,0\nu,0,0", "group reset g --from-file - --execute").stderr, "only one topic at a time")
	require.Contains(t, s.runLine("", "group undo g").stderr, "cannot undo changes to offsets")
	r := s.runLine("", "group reset g --topic t --to end --execute")
	require.Equal(t, s.clusterLine()+"reset 1 offset of group g\n", r.stderr)
	s.requireOffsets("g", 4, 1)
}
