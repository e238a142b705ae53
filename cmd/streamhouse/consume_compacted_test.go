package main

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
)

// newUpdatedShell returns a shell for a compacted topic with the keys a, b and c. Before the first read after each lookup
// of the end offsets, it writes the next of the given keys again, and compacts the topic.
func newUpdatedShell(t *testing.T, keys ...string) *shell {
	t.Helper()
	s := newShell(t)
	s.ok("", "topic", "create", "t", "--config", "cleanup.policy=compact,delete")
	s.ok("a:a\nb:b\nc:c\n", "produce", "t", "--key-separator", ":")
	var due atomic.Bool
	var mu sync.Mutex
	t.Cleanup(func() { // A read can outlive its command, and its write must finish before the node stops.
		mu.Lock()
		defer mu.Unlock()
		keys = nil
	})
	s.node.Before = func(method string) error {
		switch method {
		case "ListEnds":
			due.Store(true)
		case "Consume":
			mu.Lock()
			defer mu.Unlock()
			if due.Swap(false) && len(keys) > 0 {
				s.write("t", client.Record{Key: []byte(keys[0]), Value: []byte(strings.ToUpper(keys[0]))})
				s.cluster.Compact("t", 0)
				keys = keys[1:]
			}
		}
		return nil
	}
	return s
}

func TestDumpHasTheKeysThatAreUpdatedMeanwhile(t *testing.T) {
	for keys, want := range map[string]string{"a": "b c A", "b": "a c B", "c": "a b C", "b b b": "a c B", "new": "a b c"} {
		for _, flags := range []string{"", "--group g", "--group g --partition 0", "--uncommitted"} {
			out := newUpdatedShell(t, strings.Fields(keys)...).ok("", strings.Fields("consume t "+flags)...)
			require.Equal(t, strings.Fields(want), strings.Fields(out), "updated %s; flags %s", keys, flags)
		}
	}
}

func TestDumpSaysIfItMayLackKeys(t *testing.T) {
	r := newUpdatedShell(t, slices.Repeat([]string{"c"}, 50)...).run("", "consume", "t")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stderr, "written faster than they are read")

	s := newUpdatedShell(t, "b")
	s.ok("", "consume", "t")
	require.Equal(t, "a\nc\n", s.ok("", "consume", "t", "--until", "3"))
	r = s.run("", "consume", "t", "--until", "3", "--export")
	require.Equal(t, exitFailed, r.code)
	require.Equal(t, []bool{true, true}, moreOf(t, r.stdout))
	require.Contains(t, r.stderr, "may lack the keys")
}
