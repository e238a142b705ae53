package main

import (
	"context"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPromptsNameTheCluster(t *testing.T) {
	s := newRegistryShell(t)
	for _, line := range []string{"schema delete s --permanent", "cluster shrink --to n1"} {
		tty, keyboard := openTerminal(t)
		_, err := keyboard.WriteString("no\n")
		require.NoError(t, err)
		var stdout, stderr strings.Builder
		require.Equal(t, exitFailed, s.execute(t.Context(), strings.Fields(line), tty, &stdout, &stderr))
		require.Contains(t, stderr.String(), "from cluster prod at "+s.flags[1]+":\nstreamhouse: nothing was ")
	}
}

// A second client could reach another cluster than the one that the prompt has named.
func TestPromptAndChangeShareAConnection(t *testing.T) {
	s := newRegistryShell(t)
	for _, line := range []string{"schema delete s --permanent", "cluster shrink --to n9"} {
		var dials atomic.Int32
		s.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			dials.Add(1)
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
		tty, keyboard := openTerminal(t)
		_, err := keyboard.WriteString("yes\n")
		require.NoError(t, err)
		var stdout, stderr strings.Builder
		s.execute(t.Context(), strings.Fields(line), tty, &stdout, &stderr)
		require.Contains(t, stderr.String(), "_NOT_FOUND")
		require.EqualValues(t, 1, dials.Load(), line)
	}
}

// promptWatcher is a stderr that calls answer when a prompt appears.
type promptWatcher struct {
	strings.Builder

	answer func()
}

func (w *promptWatcher) Write(p []byte) (int, error) {
	if strings.Contains(string(p), "Type yes") {
		w.answer()
	}
	return w.Builder.Write(p)
}

func TestPermanentDeletionAppliesOnlyToTheTopicOfItsPrompt(t *testing.T) {
	const live, trashed = "delete topic t (abababac, 1 partition) permanently", "delete the deleted topic t (abababab, 2 partitions, deleted "
	for _, c := range []struct {
		flags, prompt, answer string
		meanwhile             []string
		code                  int
		values, trash         string
	}{
		{prompt: "the trash has 1 topic with the name", code: exitFailed, values: "new\n", trash: firstTopicID},
		{prompt: live, answer: "no", code: exitFailed, values: "new\n"},
		{prompt: live, answer: "yes", meanwhile: []string{"delete t", "create t"}},
		{flags: "--id ABAB", prompt: trashed, answer: "yes", values: "new\n"},
		{
			flags: "--id abab", prompt: trashed, answer: "yes", meanwhile: []string{"undelete t --replace --execute"},
			code: exitFailed, values: "old\n", trash: secondTopicID,
		},
		{flags: "--id ffff", prompt: "--id ffff matches 0 deleted topics", code: exitFailed, values: "new\n", trash: firstTopicID},
	} {
		s := newShell(t)
		if s.replaceTopic(); c.prompt == live {
			require.Equal(t, exitOK, s.topic("delete t --permanent --yes --id "+firstTopicID).code)
		}
		tty, keyboard := openTerminal(t)
		stderr := &promptWatcher{answer: func() {
			for _, line := range c.meanwhile {
				require.Equal(t, exitOK, s.topic(line).code)
			}
			_, err := keyboard.WriteString(c.answer + "\n")
			require.NoError(t, err)
		}}
		code := s.execute(t.Context(), strings.Fields("topic delete t --permanent "+c.flags), tty, new(strings.Builder), stderr)
		require.Equal(t, c.code, code, stderr.String())
		require.Contains(t, stderr.String(), c.prompt)
		require.Equal(t, c.values, s.values("t"))
		require.Equal(t, c.trash, regexp.MustCompile(`ababab\w\w`).FindString(s.topic("list --deleted").stdout))
	}
}

func TestDeletionPromptNamesTheRecentUsers(t *testing.T) {
	const older = "older"
	for response, want := range map[string]string{
		strings.ReplaceAll(exampleClients, "orders", "t"): `Topic t was written by checkout-\* \(user shop, \w+ ago\) and export \(user test, .*\.
Topic t was read by checkout-\* \(user shop, \w+ ago\) and export \(user batch, .*\.`,
		hostileClient + `missing_nodes: "n2"`: `Topic t was read by "a\\x1b\[2J\\nforged .*\nOther clients may use it too: the clients of node n2 .*`,
		`restarted_nodes: "n1"`:               `It is unknown who uses topic t: node n1 started .*`,
		`clients {name: "a" user: "u" topics {name: "t" last_predecessor_use_ms: 1}}`: `An earlier topic named t was used by a .*`,
		`clients {name: "a" user: "u" topics {name: "t" last_request_ms: 1}}`:         `Topic t was named in requests by a .*`,
		"":    `No writer or reader of topic t is known from the last 7d\.`,
		older: `It is unknown who uses topic t: the node runs a version that does not count clients.*`,
	} {
		s := newShell(t, "t")
		if response != older {
			s.serveClients(response)
		}
		tty, keyboard := openTerminal(t)
		_, err := keyboard.WriteString("yes\n")
		require.NoError(t, err)
		var stdout, stderr strings.Builder
		require.Equal(t, exitOK, s.execute(t.Context(), strings.Fields("topic delete t --permanent"), tty, &stdout, &stderr))
		require.Regexp(t, "\n"+want+"\nIts records cannot be restored", stderr.String())
	}
}
