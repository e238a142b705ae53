package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// A topic with keys, headers, null values and binary data is copied through a pipe.
func TestCopyTopic(t *testing.T) {
	s := newShell(t, "t", "copy")
	for _, r := range []client.Record{
		{Key: []byte("k"), Value: []byte("two\nlines")},
		{Key: []byte{0xff, 0}, Value: nil},
		{Value: []byte{}, Headers: []client.Header{{Key: "a", Value: []byte("b")}, {Key: "a"}}},
	} {
		s.write("t", r)
	}
	s.ok(s.ok("", "consume", "t", "-o", "json"), "produce", "copy", "--input", "json")
	copied := strings.ReplaceAll(s.ok("", "consume", "copy", "-o", "json"), `"topic":"copy"`, `"topic":"t"`)
	require.Equal(t, s.ok("", "consume", "t", "-o", "json"), copied)
	r := s.run("{}\n[]\n", "produce", "copy", "--input", "json")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "line 2 is not a record")
}

func TestProduceHeadersAndWhole(t *testing.T) {
	s := newShell(t, "t")
	s.ok("{\n  1\n}\n", "produce", "t", "--input", "whole", "-H", "type=json", "-H", "empty=")
	out := s.ok("", "consume", "t", "-o", "json")
	require.Contains(t, out, `"value":"{\n  1\n}\n"`)
	require.Contains(t, out, `"headers":[{"key":"type","value":"json"},{"key":"empty","value":""}]`)
	s.ok("a\tb\n", "produce", "t", "--key-separator", `\t`)
	require.Contains(t, s.ok("", "consume", "t", "--from", "1", "-o", "json"), `"key":"a","value":"b"`)
}

func TestProduceRejectsAmbiguousFlags(t *testing.T) {
	s := newShell(t)
	for _, args := range [][]string{
		{"produce", "t", "--file", "a", "--file", "b"},
		{"produce", "t", "-H", "x"},
		{"produce", "t", "--input", "xml"},
		{"produce", "t", "--input", "json", "--key", "k"},
	} {
		require.Equal(t, exitUsage, s.run("", args...).code, args)
	}
}

// Byte order marks and CRs are preserved, with a warning.
func TestEncodingWarnings(t *testing.T) {
	s := newShell(t, "t")
	for in, want := range map[string]string{"\ufeffa\n": "byte order mark", "\xff\xfe\x00\n": "iconv", "a\r\n": "CR", "a\n": ""} {
		r := s.run(in, "produce", "t")
		require.Equal(t, exitOK, r.code)
		if want == "" {
			require.NotContains(t, r.stderr, "remove it")
		} else {
			require.Contains(t, r.stderr, want)
		}
	}
}

func TestProduceDoesNotSplitUTF16IntoLines(t *testing.T) {
	s := newShell(t, "t")
	const text = "\xff\xfea\x00\n\x00"
	r := s.run(text, "produce", "t")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "iconv")
	s.ok(text, "produce", "t", "--input", "whole")
	require.Equal(t, []string{text}, s.cluster.Values("t", 0))
}

// Commands that a new user is likely to try work, and a typo gets a suggestion.
func TestNewUserCommands(t *testing.T) {
	s := newShell(t)
	require.Contains(t, s.ok("", "--version"), "streamhouse ")
	require.Equal(t, s.ok("", "--version"), s.ok("", "-v"))
	require.Equal(t, s.ok("", "consume", "--help"), s.ok("", "help", "consume"))
	require.Equal(t, s.ok("", "--help"), s.ok("", "help"))
	require.Contains(t, s.run("", "consum", "t").stderr, "did you mean consume?")
	require.Equal(t, s.ok("", "topic", "list"), s.ok("", "topics", "ls"))
}

func TestProduceJSONSkipsBOMAndBlankLines(t *testing.T) {
	s := newShell(t, "t")
	r := s.run("\ufeff{\"value\":\"a\"}\r\n\r\n \n{\"value\":\"b\"}\r\n\r\n", "produce", "t", "--input", "json")
	require.Equal(t, exitOK, r.code, r.stderr)
	require.NotContains(t, r.stderr, "is kept in", "neither the byte order mark nor a CR is stored")
	r = s.run("{\"value\":\"c\"}\n\n{\"key\":\"k\",\"text\":\"d\"}\n{\"value\":\"e\"}\n", "produce", "t", "--input", "json")
	require.Equal(t, exitFailed, r.code)
	require.Regexp(t, `line 3 .*unknown field "text"`, r.stderr)
	require.Contains(t, r.stderr, "the lines before line 3 were written")
	require.Equal(t, []string{"a", "b", "c"}, s.cluster.Values("t", 0))
}
