package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

func TestMirrorAlterDeletesOnlyWithConsent(t *testing.T) {
	s := newMirrorShell(t)
	for line, want := range map[string]string{
		"":                                      "nothing to change",
		"--exclude-topics logs":                 "--delete-topics",
		"--exclude-topics logs --delete-topics": "--yes",
		"--accept-removals":                     "--yes",
		"--topics (?!logs).*":                   "--exclude-topics",
		"--unset color":                         "must be one of",
		"--keep --unset keep":                   "cannot be combined",
		"--map-common-names":                    "--map-common-names: requires acls",
		"--map-principal User:CN=shop":          "PRINCIPAL=USER",
		"--map-principal User:CN=shop,O=x":      "PRINCIPAL=USER",
	} {
		r := s.mirror("alter old " + line)
		require.NotEqual(t, exitOK, r.code, line)
		require.Contains(t, r.stderr, want)
	}
	require.Regexp(t, `"deleted_topics": \[\s*"logs"`, s.mirror("alter old --exclude-topics logs --delete-topics --dry-run -o json").stdout)
	require.Equal(t, "mirroring mirroring", s.mirrorStates())
	require.Regexp(t, `\nlogs +delete\n`, s.mirror("alter old --exclude-topics logs --delete-topics --yes").stdout)
	require.Equal(t, "mirroring", s.mirrorStates())
}

func TestMirrorAlterNamesOnlyTheGivenFields(t *testing.T) {
	t.Parallel()
	s := newMirrorScript(t, &streamhousev1.AlterMirrorResponse{})
	r := s.mirror("alter old --max-bytes-per-second 0 --unset groups --allow-takeover a,b " +
		"--map-principal User:CN=shop,O=Example=shop --map-principal CN=a=b")
	require.Equal(t, exitOK, r.code, r.stderr)
	s.requireRequest(0, `name: "old" fields: ["allow_takeover", "groups", "max_bytes_per_second", "principals"]
		spec {interval_ms: 2000 allow_takeover: ["a", "b"]
		principals {key: "User:CN=shop,O=Example" value: "shop"} principals {key: "CN=a" value: "b"}}`)
}

func TestMirrorIsNotCreatedByANodeThatIgnoresExclusions(t *testing.T) {
	t.Parallel()
	s := newMirrorScript(t, fromText(t, &streamhousev1.CreateMirrorResponse{}, exampleMirror))
	require.Contains(t, s.mirror("create old --source k:1 --topics * --exclude-topics logs --new").stderr, "upgrade all nodes")
	s.requireRequest(0, `name: "old" dry_run: true spec {source: "k:1" topics: ".*" exclude_topics: "logs" interval_ms: 2000}`)
}
