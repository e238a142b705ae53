package admin

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/events"
)

// auditTrail is the audit log and the events of a fixture.
type auditTrail struct {
	t   *testing.T
	f   *fixture
	log strings.Builder
}

func (f *fixture) recordAudit(t *testing.T) *auditTrail {
	t.Helper()
	a := &auditTrail{t: t, f: f}
	f.cfg.Events = new(events.Log)
	f.auth = auth.New(auth.Config{Metadata: f.Meta, Audit: slog.New(slog.NewTextHandler(&a.log, nil)), Events: f.cfg.Events})
	return a
}

func (a *auditTrail) messages(ctx context.Context) (messages []string) {
	res, err := a.f.ListClusterEvents(ctx, &streamhousev1.ListClusterEventsRequest{})
	require.NoError(a.t, err)
	for _, e := range res.GetEvents() {
		messages = append(messages, e.GetMessage())
	}
	return messages
}

// requireOne checks that a request without security has left one line, and that the newest event matches a pattern.
func (a *auditTrail) requireOne(err error, pattern string) (line string) {
	a.t.Helper()
	require.NoError(a.t, err)
	line = a.log.String()
	a.log.Reset()
	require.Equal(a.t, 1, strings.Count(line, "\n"), line)
	require.Contains(a.t, line, " previous=")
	require.Regexp(a.t, pattern, a.messages(a.t.Context())[0])
	return line
}

// requireNone checks that a request without security has succeeded and left no line.
func (a *auditTrail) requireNone(err error) {
	a.t.Helper()
	require.NoError(a.t, err)
	require.Empty(a.t, a.log.String())
}

func TestDestructiveTopicChangesAreAuditedWithoutSecurity(t *testing.T) {
	f, _ := newThreeBatchFixture(t)
	f.Meta.FinishUpgrade(t)
	a, ctx := f.recordAudit(t), t.Context()
	alter := func(o TopicOptions, key, value string) error {
		return f.AlterTopics(ctx, []TopicChange{{Name: "t", Set: map[string]string{key: value}, Confirm: true}}, o)[0].Err
	}
	a.requireOne(errorOf(f.DeleteRecords(ctx, "t", 0, 3, time.Minute)), `partition 0, below offset 3. Previously: log start offset 0\.`)
	a.requireNone(errorOf(f.DeleteRecords(ctx, "t", 0, 3, time.Minute)))
	trim := &streamhousev1.TrimTopicRequest{Name: "t", BeforeOffsets: map[int32]int64{0: 6}}
	a.requireOne(errorOf(f.TrimTopic(ctx, trim)), `below offset 6. Previously: log start offset 3\.`)

	a.requireNone(alter(TopicOptions{}, fsm.ConfigRetentionMs, "-1"))
	a.requireNone(alter(TopicOptions{ValidateOnly: true}, fsm.ConfigRetentionMs, "5000"))
	a.requireOne(alter(TopicOptions{}, fsm.ConfigRetentionMs, "5000"), `alter topic t: set retention.ms=5000\. Previously: retention.ms=-1\.`)
	a.requireNone(alter(TopicOptions{}, fsm.ConfigRetentionMs, "5000"))
	a.requireOne(alter(TopicOptions{}, fsm.ConfigCleanupPolicy, "compact,delete"), `Previously: cleanup.policy=delete\.`)
	a.requireNone(alter(TopicOptions{}, fsm.ConfigDeletionProtection, "true"))
	refs := []locate.TopicRef{{Name: new("t")}}
	require.Error(t, f.DeleteTopics(ctx, refs)[0].Err)
	a.requireOne(alter(TopicOptions{}, fsm.ConfigDeletionProtection, "false"), `Previously: deletion.protection.enable=true\.`)

	line := a.requireOne(f.DeleteTopics(ctx, refs)[0].Err, `delete topic t\b.* Previously: id [-0-9a-f]{36}, partitions 1, uploaded bytes 0\.$`)
	require.Contains(t, line, "retention.ms=5000")
	require.Len(t, a.messages(ctx), 6)

	f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{Mode: "enforce", AddAcls: []*metav1.Acl{
		{User: "*", Host: "*", ResourceType: "cluster", Name: "kafka-cluster", Operation: "describe"},
		{User: "reader", Host: "*", ResourceType: "topic", Name: "t", Operation: "describe"},
	}}))
	require.Empty(t, a.messages(auth.WithCall(ctx, auth.ForwardedCaller("stranger", "127.0.0.1"), "test")))
	require.Len(t, a.messages(auth.WithCall(ctx, auth.ForwardedCaller("reader", "127.0.0.1"), "test")), 3, "all but the configs")
}

func TestLoweredRetentionIsAuditedOnALaggingNode(t *testing.T) {
	f := newFixture(t)
	f.Meta.CreateTopic(t, "t", 1, map[string]string{fsm.ConfigRetentionMs: "1000"})
	a := f.recordAudit(t)
	f.Meta.Lag = true
	f.Meta.MustApply(t, fsm.NewCommand(&metav1.AlterTopic{Name: "t", SetConfig: map[string]string{fsm.ConfigRetentionMs: "9000"}}))
	change := TopicChange{Name: "t", Set: map[string]string{fsm.ConfigRetentionMs: "5000"}}
	a.requireOne(f.AlterTopics(t.Context(), []TopicChange{change}, TopicOptions{})[0].Err, `Previously: retention.ms=9000\.`)
}

func TestDestructiveQueueChangesAreAuditedWithoutSecurity(t *testing.T) {
	withQueues(t, func(t *testing.T, f *queueFixture) { //nolint:thelper // The function is the test itself.
		a, ctx := f.recordAudit(t), t.Context()
		a.requireNone(f.create("q", nil, "jobs"))
		a.requireNone(f.alter(&streamhousev1.AlterQueueRequest{RemoveTopics: []string{"letters"}}))
		dryRun := toLatest()
		dryRun.DryRun = true
		a.requireNone(errorOf(f.ResetQueue(ctx, dryRun)))
		a.requireOne(errorOf(f.ResetQueue(ctx, toLatest())), `reset queue "q" to jobs/0=3 jobs/1=3. Previously: start offsets jobs/0=0 jobs/1=0\.`)

		offsets := func() []ShareTopic { return []ShareTopic{{Name: "jobs", Partitions: []ShareOffset{{Offset: 1}}}} }
		a.requireNone(f.AlterShareOffsets(ctx, "new", offsets()))
		a.requireOne(f.AlterShareOffsets(ctx, "q", offsets()), `to jobs/0=1. Previously: start offsets jobs/0=3\.`)
		a.requireOne(f.DeleteShareOffsets(ctx, "new", []ShareTopic{{Name: "jobs"}}), `remove topics .* start offsets jobs/0=1 jobs/1=`)
		a.requireOne(f.DeleteShareGroup(ctx, "new"), `delete queue "new". Previously: no topics\.`)
		line := a.requireOne(f.remove(), `delete queue "q". Previously: start offsets jobs/0=1 jobs/1=3\.$`)
		require.Contains(t, line, "read_committed")

		f.Meta.MustApply(t, fsm.NewCommand(&metav1.ChangeAccess{Mode: "enforce", AddAcls: []*metav1.Acl{
			{User: "u", Host: "*", ResourceType: "cluster", Name: "kafka-cluster", Operation: "describe"},
			{User: "u", Host: "*", ResourceType: "group", Name: "*", Operation: "describe"},
		}}))
		require.Len(t, a.messages(auth.WithCall(ctx, auth.ForwardedCaller("u", "127.0.0.1"), "test")), 1, "the others name a topic")
	})
}

func TestForcedMirrorChangesAreAuditedWithoutSecurity(t *testing.T) {
	f := newFixture(t)
	f.Meta.FinishUpgrade(t)
	a, ctx := f.recordAudit(t), t.Context()
	change := func(c *metav1.ChangeMirror) {
		c.Name, c.Id = "old", "1"
		f.Meta.MustApply(t, fsm.NewCommand(c))
	}
	spec := &metav1.MirrorSpec{Source: []string{"source.test:9092"}, Topics: []string{".*"}, IntervalMs: 1000}
	change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_Create_{Create: &metav1.ChangeMirror_Create{Spec: spec}}})
	for _, name := range []string{"orders", "payroll"} {
		add := &metav1.ChangeMirror_AddTopic{Name: name, Uuid: fmt.Appendf(nil, "%16s", name), Partitions: 2}
		change(&metav1.ChangeMirror{Change: &metav1.ChangeMirror_AddTopic_{AddTopic: add}})
	}
	a.requireNone(errorOf(f.ResumeMirror(ctx, &streamhousev1.ResumeMirrorRequest{Name: "old", Skip: true})))
	a.requireNone(errorOf(f.PauseMirror(ctx, &streamhousev1.PauseMirrorRequest{Name: "old", Topics: []string{"payroll"}})))
	force := &streamhousev1.PromoteMirrorRequest{Name: "old", Topics: []string{"orders"}, Force: true, DryRun: true}
	a.requireNone(errorOf(f.PromoteMirror(ctx, force)))
	force.DryRun = false
	a.requireOne(errorOf(f.PromoteMirror(ctx, force)), `force=true.* Previously: orders had the state mirroring and the end offsets 0 0; source`)
	a.requireNone(errorOf(f.PromoteMirror(ctx, force)))
	require.Error(t, errorOf(f.DeleteMirror(ctx, &streamhousev1.DeleteMirrorRequest{Name: "old"})))
	a.requireOne(errorOf(f.DeleteMirror(ctx, &streamhousev1.DeleteMirrorRequest{Name: "old", DeleteTopics: true})),
		`delete mirror "old".* Previously: payroll had the state paused .*; source source.test:9092`)
}
