package main

// These tests give the commands input that would make them act on something else than the user meant.

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSelectorsRejectEmptyAndSecondValues(t *testing.T) {
	for line, want := range map[string]string{
		"group reset g --topic a --topic b --to end": "cannot be repeated", "consume t -p 0 -p 1": "cannot be repeated",
		"queue reset q --topic= --to end": "must not be empty", "consume t --group=": "must not be empty", "consume t --from=": "must not be empty",
	} {
		r := runLine(t, line)
		require.Equal(t, exitUsage, r.code, line)
		require.Contains(t, r.stderr, want, line)
	}
}

func TestDeletionDoesNotFollowAnAlias(t *testing.T) {
	s := newRegistryShell(t)
	s.register("orders-value", orderV1)
	s.schema("config nick --alias orders-value")
	s.fails(exitFailed, "delete nick", `"nick" is an alias of subject "orders-value"`)
	require.Equal(t, "1", s.schema("delete :.:orders-value -o value"))
	s.fails(exitFailed, "delete nick --permanent --yes", "is an alias")
}

func TestRemovalOfAMissingACLFailsIfAWiderOneRemains(t *testing.T) {
	s := newRegistryShell(t)
	for wide, code := range map[string]int{"all --topic t": exitFailed, "write --topic t*": exitFailed, "write --topic u*": exitOK} {
		s.okLines("acl add --new --user u --operation read --topic t", "acl add --new --user u --operation "+wide)
		r := s.run("", strings.Fields("acl remove --user u --operation read,write --topic t")...)
		require.Equal(t, code, r.code, r.stderr)
		require.Equal(t, code == exitFailed, strings.Contains(r.stderr, "user u keeps the ACL"), r.stderr)
		s.okLines("acl remove --user u --operation " + wide)
	}
}

func TestDeletedOffsetsAreNamed(t *testing.T) {
	s := newShell(t, "t")
	s.ok("a\nb\nc\n", "produce", "t")
	s.cluster.Trim("t", 0, 2)
	require.Contains(t, s.run("", strings.Fields("group reset g --topic t --to 0")...).stderr, "misses 2 offsets")
	require.Contains(t, s.run("", "consume", "t", "--from", "1").stderr, "add --partial")
}

func TestExportIsNotStoredAsLinesByMistake(t *testing.T) {
	s := newShell(t, "source", "copy")
	s.ok("a\nb\n", "produce", "source")
	export := s.ok("", "consume", "source", "--export")
	require.Contains(t, s.run(export, "produce", "copy").stderr, "add --import")
	s.ok(export, "produce", "copy", "--input", "lines")
	require.Equal(t, export, s.ok("", "consume", "copy"))
}

func TestByteOrderMarkIsNotPartOfAKey(t *testing.T) {
	s := newShell(t, "t")
	s.ok("\ufeffa:1\na:2\n", "produce", "t", "--key-separator", ":")
	require.Equal(t, 2, strings.Count(s.ok("", "consume", "t", "-o", "json"), `"key":"a"`))
}

func TestCopiedJobDoesNotRunEarly(t *testing.T) {
	s := newShell(t, "t")
	s.okLines("queue create eager --topic t --delays=false")
	job := func(wait time.Duration) string {
		return fmt.Sprintf(`{"value":"v","headers":[{"key":"streamhouse-deliver-at","value":"%d"}]}`+"\n", time.Now().Add(wait).UnixMilli())
	}
	input, file := job(-time.Hour)+job(time.Hour), filepath.Join(t.TempDir(), "jobs")
	require.NoError(t, os.WriteFile(file, []byte(input), 0o600))
	for written, source := range []string{file, "-"} {
		r := s.run(input, "produce", "t", "--input", "json", "--file", source)
		require.Equal(t, exitFailed, r.code, r.stderr)
		require.Contains(t, r.stderr, "queue eager ignores due times")
		require.Equal(t, strings.Repeat("v\n", written), s.ok("", "consume", "t"))
	}
}

func TestImportOfACustomPartitionerNeedsTheSameCount(t *testing.T) {
	s := newShell(t)
	var input strings.Builder
	for i := range 30 {
		fmt.Fprintf(&input, `{"key":"k%d","value":"v","partition":%d}`+"\n", i, i%3)
	}
	require.Contains(t, s.run(input.String(), "produce", "t", "--import", "--create", "5").stderr, "--repartition")
	s.ok(input.String(), "produce", "t", "--import", "--create", "3")
}
