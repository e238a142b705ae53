package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

const events = `{"ImportPath":"broken","Action":"build-output","Output":"broken.go:1: syntax error\n"}
{"Action":"output","Package":"p","Test":"TestPasses/case","Output":"log of a passing test\n"}
{"Action":"output","Package":"p","Test":"TestFails/case","Output":"log of a failing test\n"}
{"Action":"output","Package":"p","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"pass","Package":"p","Test":"TestPasses/case","Elapsed":1.5}
{"Action":"pass","Package":"p","Test":"TestPasses","Elapsed":0}
{"Action":"fail","Package":"p","Test":"TestFails/case","Elapsed":2}
{"Action":"fail","Package":"p","Test":"TestFails","Elapsed":2.25}
not JSON
{"Action":"output","Package":"p","Output":"FAIL\tp\t9s\n"}
{"Action":"fail","Package":"p","Elapsed":9}
`

func TestOnlyTheOutputOfPassingTestsIsOmitted(t *testing.T) {
	var out, times strings.Builder
	require.NoError(t, convert(strings.NewReader(events), &out, &times, false))
	require.Equal(t, "broken.go:1: syntax error\nnot JSON\nlog of a failing test\npanic: test timed out\nFAIL\tp\t9s\n", out.String())
	require.Equal(t, "1.50 p TestPasses\n2.25 p TestFails\n", times.String())
}

func TestPanicOfPassedTestIsKept(t *testing.T) {
	const events = `{"Action":"output","Package":"p","Test":"TestPasses","Output":"panic: test timed out\n"}
{"Action":"output","Package":"p","Test":"TestPasses","Output":"goroutine 1\n"}
{"Action":"pass","Package":"p","Test":"TestPasses"}
{"Action":"fail","Package":"p"}
`
	var out, times strings.Builder
	require.NoError(t, convert(strings.NewReader(events), &out, &times, false))
	require.Equal(t, "panic: test timed out\ngoroutine 1\n", out.String())
}

func TestVerboseOutputIsComplete(t *testing.T) {
	var out, times strings.Builder
	require.NoError(t, convert(strings.NewReader(events), &out, &times, true))
	require.Contains(t, out.String(), "log of a passing test\n")
	require.Equal(t, "1.50 p TestPasses\n2.25 p TestFails\n", times.String())
}

func TestFailureOfTheCommandIsReturned(t *testing.T) {
	times := t.TempDir() + "/times"
	require.NoError(t, run([]string{times, "true"}))
	require.ErrorContains(t, run([]string{times, "false"}), "exit status 1")
}
