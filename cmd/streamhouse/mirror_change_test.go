package main

import (
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client/clienttest"
	"github.com/streamhouse/streamhouse/fsm"
)

// newMirrorShell returns a shell for a real broker whose mirror old has the topics logs and orders. Nothing connects to its
// source.
func newMirrorShell(t *testing.T) *registryShell {
	t.Helper()
	s := newRegistryShell(t)
	changes := []*metav1.ChangeMirror{{Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{
		Spec: &metav1.MirrorSpec{Source: []string{s.flags[1]}, Topics: []string{".*"}, IntervalMs: 2000},
	}}}}
	for _, name := range []string{"logs", "orders"} {
		id := uuid.New()
		changes = append(changes, &metav1.ChangeMirror{Change: &metav1.ChangeMirror_AddTopic_{AddTopic: &metav1.ChangeMirror_AddTopic{
			Name: name, Uuid: id[:], Partitions: 2,
		}}})
	}
	for _, c := range changes {
		c.Name, c.Id, c.TimeMs = "old", "id", 1
		_, err := s.meta.Propose(t.Context(), fsm.NewCommand(c))
		require.NoError(t, err)
	}
	return s
}

func (s *shell) mirror(line string) result {
	s.t.Helper()
	return s.run("", strings.Fields("mirror "+line)...)
}

func (s *registryShell) mirrorStates() string {
	var states []string
	view := s.meta.View()
	for t := range view.MirrorTopics("old") {
		states = append(states, view.MirrorState(t))
	}
	return strings.Join(states, " ")
}

func TestMirrorChangesAndTheirDryRuns(t *testing.T) {
	s := newMirrorShell(t)
	for _, step := range []struct{ line, stdout, states string }{
		{"pause old --topics ord*", `\norders +paused +2\n$`, "mirroring paused"},
		{"pause old -o value", `^logs\norders\n$`, "paused paused"},
		{"resume old -o json", `"state": "mirroring"`, "mirroring mirroring"},
		{"promote old --topics logs --force --yes", `\nlogs +1 +0 +- +unknown\n`, "promoted mirroring"},
		{"delete old --delete-topics --yes", `\nmirror +old\ntopic +orders\n$`, ""},
	} {
		before := s.mirrorStates()
		r := s.mirror(strings.TrimSuffix(step.line, " --yes") + " --dry-run")
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Contains(t, r.stderr, "nothing was changed", step.line)
		require.Equal(t, before, s.mirrorStates(), step.line)
		r = s.mirror(step.line)
		require.Equal(t, exitOK, r.code, r.stderr)
		require.Regexp(t, step.stdout, r.stdout, step.line)
		require.Equal(t, step.states, s.mirrorStates(), step.line)
	}
	require.Equal(t, "logs\npad\n", s.ok("", "topic", "list", "-o", "value"))
	require.Equal(t, "[]\n", s.ok("", "mirror", "list", "-o", "json"))
}

func TestInvalidMirrorCommandsChangeNothing(t *testing.T) {
	s := newMirrorShell(t)
	create := "create new --source " + s.flags[1]
	for code, lines := range map[int]map[string]string{
		exitUsage: {
			"create new --topics a":               "--source is required",
			create:                                "--topics is required",
			create + " --topics a --cluster-acls": "requires --acls",
			create + " --topics a --interval 0":   "--interval 0s",
			create + " --topics a --interval 1us": "--interval: ",
			"reset old --yes":                     "--topics is required",
			"reset old --topics logs":             "confirm it with --yes",
			"promote old --force":                 "confirm it with --yes",
			"delete old --delete-topics":          "confirm it with --yes",
			"promote old --force --yes --topics=": "must not be empty",
			"promote old --timeout 1s":            "--timeout: ",
			"pause old --topics (":                "missing closing )",
			"verify old --concurrency 0":          "must be between 1 and 64",
		},
		exitFailed: {"status new": "MIRROR_NOT_FOUND", "status new --watch": "MIRROR_NOT_FOUND", "delete old": "--delete-topics"},
	} {
		for line, message := range lines {
			r := s.mirror(line)
			require.Equal(t, code, r.code, "%s: %s", line, r.stderr)
			require.Contains(t, r.stderr, message, line)
		}
	}
	require.Equal(t, "mirroring mirroring", s.mirrorStates())
}

func TestTopicCommandsNameTheMirror(t *testing.T) {
	s := newMirrorShell(t)
	require.Equal(t, exitOK, s.mirror("promote old --topics logs --force --yes").code)
	require.Regexp(t, `MIRROR +SIZE\nlogs .* - +0 B\norders .* old +0 B\n`, s.ok("", "topic", "list"))
	require.Contains(t, s.ok("", "topic", "describe", "orders", "--partial"), "\nMirror old copies this topic")
	require.Contains(t, s.ok("", "topic", "describe", "orders", "--partial", "-o", "json"), `"mirror": "old"`)
	require.NotContains(t, s.ok("", "topic", "describe", "logs", "--partial"), "Mirror")
}

func TestMirrorChangesNameTheSource(t *testing.T) {
	s := newMirrorShell(t)
	for _, line := range []string{"pause old", "resume old", "alter old --interval 1s", "promote old --force", "delete old --dry-run"} {
		require.Contains(t, s.mirror(line).stderr, "mirror old copies to this cluster from "+s.flags[1]+" (cluster ", line)
	}
}

func TestSkipOfOffsetsThatTheSourceMayHaveNeedsConfirmation(t *testing.T) {
	t.Parallel()
	topic := func(state string) any {
		return fromText(t, &streamhousev1.ResumeMirrorResponse{}, `topics {name: "t" state: "`+state+`"}`)
	}
	s := newMirrorScript(t, topic("mirroring"), topic("mirroring"), topic("gap"), topic("mirroring"))
	r := s.mirror("resume old --topics t --skip")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "--yes")
	s.requireRequest(0, `name: "old" topics: "t" skip: true dry_run: true`)
	require.Equal(t, exitOK, s.mirror("resume old --topics t --skip --yes").code)
	require.Equal(t, exitOK, s.mirror("resume old --topics t --skip").code, "the records of a gap are already lost")
}

func TestMirrorOfAMisspelledTopicNeedsNew(t *testing.T) {
	t.Parallel()
	const typo = `notices {kind: "typo" name: "ordres" message: "did you mean orders?"}`
	for line, response := range map[string]any{
		"create old --source k:1 --topics ordres": fromText(t, &streamhousev1.CreateMirrorResponse{}, typo),
		"alter old --topics ordres":               fromText(t, &streamhousev1.AlterMirrorResponse{}, typo),
	} {
		s := newMirrorScript(t, response, response)
		r := s.mirror(line)
		require.Equal(t, exitFailed, r.code, line)
		require.Regexp(t, `did you mean orders.*--new`, r.stderr)
		require.True(t, s.requests[0].(interface{ GetDryRun() bool }).GetDryRun())
		require.Equal(t, exitOK, s.mirror(line+" --new").code, line)
	}
}

func TestPromotionFailsIfItCannotRuleOutNewTopics(t *testing.T) {
	t.Parallel()
	denied := clienttest.Error(codes.Unauthenticated, streamhousev1.ErrorReason_ERROR_REASON_UNAUTHENTICATED, "expired", nil)
	r := newMirrorScript(t, fromText(t, &streamhousev1.PromoteMirrorResponse{}, `topics {name: "t" state: "promoting"}`),
		statusResponse(t, `topics {name: "t" state: "promoted"}`), denied).mirror("promote old")
	require.Equal(t, exitFailed, r.code)
	require.Contains(t, r.stdout, "promoted")
	require.Contains(t, r.stderr, "others may have appeared")
}
