package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestProduceWithExpectedOffset(t *testing.T) {
	s := newShell(t, "t")
	produce := func(stdin, flags string) result {
		return s.run(stdin, strings.Fields("produce t --partition 0 --expected-offset "+flags)...)
	}
	many := strings.Repeat("first\nsecond\n", 20_000) // more than the reader's buffer
	for range 2 {
		r := produce(many, "0 --idempotency-key one")
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Contains(t, r.stderr, "partition 0: offsets 0 to 39999")
	}
	r := produce("late\n", "0")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "1 record was not acknowledged and not written")
	require.Contains(t, r.stderr, "the log end offset of t/0 is 40000 (OFFSET_CONFLICT)")
	require.Contains(t, produce("k:v\nno separator\n", "40000 --key-separator :").stderr, "nothing was written: line 2")
	require.Equal(t, many, s.ok("", "consume", "t"))

	s.requireFailures(map[string]string{
		"produce t --expected-offset 0":                "usage: --expected-offset requires --partition",
		"produce t --partition 0 --expected-offset -1": "usage: --expected-offset -1: must be 0 or more",
		"produce t --idempotency-key k":                "usage: --idempotency-key requires --expected-offset",
		"produce t --partition 0 --expected-offset 0":  "nothing was written: the input is empty; a conditional write needs at least one record",
	})
}
