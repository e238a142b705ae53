package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// requireLoss requires a command line to describe a loss and to change nothing, until it has --execute.
func (s *shell) requireLoss(line, loss string) {
	s.t.Helper()
	before := s.ok("", "queue", "describe", "q", "-o", "value") + s.ok("", "queue", "list", "-o", "json")
	r := s.run("", strings.Fields(line)...)
	require.Equal(s.t, exitFailed, r.code, r.stderr)
	require.Contains(s.t, r.stderr, loss+"; nothing was changed; add --execute")
	require.Equal(s.t, before, s.ok("", "queue", "describe", "q", "-o", "value")+s.ok("", "queue", "list", "-o", "json"))
	r = s.run("", strings.Fields(line+" --execute")...)
	require.Equal(s.t, exitOK, r.code, r.stderr)
	require.Contains(s.t, r.stderr, loss+"\n")
}

func newQueueOfTwoTopics(t *testing.T) *shell {
	t.Helper()
	s := newShell(t, "t", "u")
	s.okLines("queue create q --topic t,u")
	s.ok("1\n2\n", "produce", "t")
	s.ok("1\n", "produce", "u")
	return s
}

func TestLosingJobsNeedsAConfirmation(t *testing.T) {
	s := newQueueOfTwoTopics(t)
	s.requireLoss("queue alter q --config share.backlog.retain.enable=false", "lets retention delete up to 3 unsettled records")
	s.requireLoss("queue alter q --remove-topic u", "drops 1 unsettled record")
	s.requireLoss("queue delete q", "drops 2 unsettled records")
}

func TestLosingLettersNeedsAConfirmation(t *testing.T) {
	s := newQueueOfTwoTopics(t)
	s.okLines("queue receive q -n 3 --reject")
	s.requireLoss("queue alter q --unset-config errors.deadletterqueue.retain.enable", "no longer keeps up to 3 dead letters for a redrive")
	s.requireLoss("queue alter q --remove-topic u", "no longer keeps up to 3 dead letters for a redrive")
	s.requireLoss("queue delete q", "no longer keeps 2 dead letters for a redrive")
}

func TestFinishedQueueNeedsNoConfirmation(t *testing.T) {
	s := newQueueOfTwoTopics(t)
	s.okLines("queue receive q -n 3 --accept", "queue alter q --remove-topic u --config share.backlog.retain.enable=false", "queue delete q")
}

func TestQueueWithHiddenTopicsIsNotEmpty(t *testing.T) {
	s := newRegistryShell(t)
	s.okLines("topic create t", "queue create q --topic t", "acl add --user ANONYMOUS --operation all --group q", "user create root --admin")
	_, err := s.meta.Propose(t.Context(), fsm.NewCommand(&metav1.ChangeAccess{Mode: "enforce"}))
	require.NoError(t, err)
	for line, want := range map[string]string{
		"queue list": "add --partial", "queue describe q -o json": "add --partial",
		"queue delete q": "add --execute", "queue alter q --remove-topic t": "add --execute",
	} {
		r := s.run("", strings.Fields(line)...)
		require.Equal(t, exitFailed, r.code, line)
		require.Regexp(t, "topics that you may not describe.*"+want, r.stderr, line)
	}
	require.NotContains(t, s.ok("", "queue", "list", "--partial"), " 0 ")
}

func TestListOfUnsettledRecordsIsCutOnlyOnRequest(t *testing.T) {
	s := newShell(t, "t")
	s.okLines("queue create q --topic t")
	s.ok(strings.Repeat("job\n", 101), "produce", "t")
	s.okLines("queue receive q -n 101 --release")
	r := s.run("", "queue", "unsettled", "q", "-o", "value")
	require.Equal(t, exitFailed, r.code, r.stderr)
	require.Equal(t, 100, strings.Count(r.stdout, "\n"))
	s.okLines("queue unsettled q --max 100", "queue unsettled q --partial")
}
