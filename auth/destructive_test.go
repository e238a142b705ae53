package auth

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// newEventFixture returns a fixture in the given mode, with an empty log and no events.
func newEventFixture(t *testing.T, mode access.Mode) *fixture {
	t.Helper()
	f := newFixture(t)
	require.NoError(t, f.Admin().SetMode(f.root(), mode))
	f.cfg.Events, f.cfg.NodeID = new(events.Log), "n1"
	f.log.Reset()
	return f
}

func (f *fixture) kafkaClient(id string) context.Context {
	ctx := WithCall(f.t.Context(), NewCaller(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 7)}, false, nil), Kafka+"DeleteTopics")
	SetClient(ctx, Client{Protocol: clients.Kafka, ID: id}, nil)
	return ctx
}

func (f *fixture) lines() int { return strings.Count(f.log.String(), "\n") }

func (f *fixture) lastEvent() events.Event {
	all := f.cfg.Events.Events()
	require.NotEmpty(f.t, all)
	return all[len(all)-1]
}

var topicT = Destructive{Resource: access.Topic("t"), Previous: "partitions 3", Detail: ", config a=b"}

func TestDestructiveChangeHasOneLineAndOneEventInEveryMode(t *testing.T) {
	for _, mode := range []access.Mode{access.Off, access.Observe, access.Enforce} {
		f := newEventFixture(t, mode)
		require.NoError(t, f.AuditDestructive(f.kafkaClient("terraform"), nil, topicT, "delete topic %s", "t"))
		require.Equal(t, 1, f.lines())
		require.Contains(t, f.log.String(), `msg=change logger=audit user=ANONYMOUS host=10.0.0.7 method=kafka/DeleteTopics `+
			`change="delete topic t" client_id=terraform previous="partitions 3, config a=b"`+"\n")
		require.Len(t, f.cfg.Events.Events(), 1)
		require.Equal(t, `An anonymous caller at 10.0.0.7 (client "terraform") made a change: delete topic t. `+
			`Previously: partitions 3. Node n1 served the request.`, f.lastEvent().Message)
	}
}

func TestFailedDestructiveChange(t *testing.T) {
	for mode, lines := range map[access.Mode]int{access.Off: 0, access.Enforce: 1} {
		f := newEventFixture(t, mode)
		rejected := reason.New(reason.TopicNotFound, "no such topic")
		require.Equal(t, rejected, f.AuditDestructive(f.root(), rejected, topicT, "delete topic t"))
		require.Equal(t, lines, f.lines())
		require.NotContains(t, f.log.String(), "previous")
		require.Empty(t, f.cfg.Events.Events())

		unknown := reason.New(reason.OutcomeUnknown, "lost 10.1.1.1")
		require.Equal(t, unknown, f.AuditDestructive(f.root(), unknown, topicT, "delete topic t"))
		require.Contains(t, f.log.String(), `outcome=unknown error="lost 10.1.1.1"`)
		require.Equal(t, events.Warning, f.lastEvent().Severity)
		require.Contains(t, f.lastEvent().Message, "User root requested a change whose outcome is unknown")
		require.NotContains(t, f.lastEvent().Message, "10.1.1.1")
	}
}

func TestBlockedLogDoesNotHoldUpDestructiveChangesWithoutSecurity(t *testing.T) {
	f := newEventFixture(t, access.Off)
	var paced strings.Builder
	f.audit.changes, f.audit.outputErr = slog.New(slog.NewTextHandler(&paced, nil)), func() error { return io.ErrClosedPipe }
	require.NoError(t, f.Authorize(f.root(), access.Delete, access.Topic("t")))
	require.NoError(t, f.AuditDestructive(f.root(), nil, topicT, "delete topic t"))
	require.Equal(t, 1, f.lines())
	require.Empty(t, paced.String(), "this logger makes its callers wait")
}

func TestClientsTextIsShortAndPrintable(t *testing.T) {
	f := newEventFixture(t, access.Off)
	var offsets []string
	for i := range 5000 {
		offsets = append(offsets, fmt.Sprintf("t/%d=123456", i))
	}
	text := "\x1b[2J\n\u202e\xff"
	ctx := f.kafkaClient(strings.Repeat(text, 1000))
	d := Destructive{Resource: access.Group(text), Previous: strings.Join(offsets, " ")}
	require.NoError(t, f.AuditDestructive(ctx, nil, d, "delete group %s", strings.Repeat(text, 1000)))
	for _, s := range []string{f.lastEvent().Message, f.CallerName(ctx)} {
		require.False(t, strings.ContainsFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }), s)
	}
	require.True(t, strings.HasSuffix(f.lastEvent().Message, "=123456 [...]. Node n1 served the request."), f.lastEvent().Message)
	require.Contains(t, f.log.String(), "t/500=123456 ")
	require.Contains(t, f.log.String(), `=123456 [...]"`)
	for line := range strings.Lines(f.log.String()) {
		require.Less(t, len(line), 2*maxLoggedPreviousBytes)
	}
}

func TestLongPreviousValueContinuesOnFurtherLines(t *testing.T) {
	f := newEventFixture(t, access.Off)
	var offsets, logged []string
	for i := range 5000 {
		offsets = append(offsets, fmt.Sprintf("t/%d=123456", i))
	}
	d := Destructive{Resource: access.Group("g"), Previous: strings.Join(offsets, " ")}
	require.NoError(t, f.AuditDestructive(f.root(), nil, d, "delete group g"))
	for line := range strings.Lines(f.log.String()) {
		_, value, _ := strings.Cut(line, `previous="`)
		value, _, _ = strings.Cut(value, `"`)
		logged = append(logged, strings.Fields(strings.TrimSuffix(value, "[...]"))...)
	}
	require.Equal(t, offsets, logged)
	require.Contains(t, f.log.String(), " previous_part=2\n")
	require.Len(t, f.cfg.Events.Events(), 1)

	f.log.Reset()
	d.Previous = strings.Repeat(d.Previous, 10)
	require.NoError(t, f.AuditDestructive(f.root(), nil, d, "delete group g"))
	require.Equal(t, maxLoggedParts, f.lines())
}

func TestCallerName(t *testing.T) {
	f := newEventFixture(t, access.Off)
	require.Equal(t, "root", f.CallerName(f.root()))
	require.Equal(t, "(admin socket)", f.CallerName(f.as(SocketCaller())))
	require.Equal(t, "root at 10.0.0.7", f.CallerName(f.kafkaClient("root")))
	require.Equal(t, "anonymous at 10.0.0.7", f.CallerName(f.kafkaClient("")))
}

func (f *fixture) trim(ctx context.Context, topic string, from int) {
	d := Destructive{Resource: access.Topic(topic), Previous: fmt.Sprint("start ", from), Series: "0", Kind: events.KindTrim}
	require.NoError(f.t, f.AuditDestructive(ctx, nil, d, "trim to %d", from+1))
}

func TestRepeatedChangesAreSummarized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newEventFixture(t, access.Off)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- f.Run(ctx) }()
		streams := f.kafkaClient("streams")
		for i := range 100 {
			f.trim(streams, "t", i)
		}
		require.Equal(t, seriesBurst, f.lines())
		require.Len(t, f.cfg.Events.Events(), 2)
		require.Contains(t, f.lastEvent().Message, "trim to 100. Previously: start 99.")
		require.Contains(t, f.lastEvent().Message, "latest of 100 such events")

		f.trim(f.root(), "t", 100)
		require.Equal(t, seriesBurst+1, f.lines(), "another caller has its own series")
		require.Len(t, f.cfg.Events.Events(), 3)

		require.NoError(t, pause.For(ctx, summaryInterval+2*time.Second))
		synctest.Wait()
		require.Contains(t, f.log.String(), `change="trim to 100" client_id=streams previous="start 3" count=97`)
		require.Len(t, f.audit.series.all, 1, "an idle series is forgotten")

		f.log.Reset()
		f.trim(streams, "t", 101)
		require.Zero(t, f.lines())
		stop()
		require.NoError(t, <-done)
		require.Contains(t, f.log.String(), `previous="start 101" count=1`, "a shutdown writes the open summaries")
	})
}

func TestFloodOfTrimsIsBoundedAndEvictsNoDeletion(t *testing.T) {
	f := newEventFixture(t, access.Off)
	ctx := f.root()
	require.NoError(t, f.AuditDestructive(ctx, nil, topicT, "delete topic t"))
	f.trim(ctx, strings.Repeat("x", maxSummaryBytes+1), 0)
	require.Empty(t, f.audit.series.all)
	for i := range maxSeries + 10 {
		f.trim(ctx, fmt.Sprint("topic", i), 0)
	}
	for i := range 1000 {
		require.NoError(t, f.AuditDestructive(ctx, nil, Destructive{Resource: access.Group(strconv.Itoa(i))}, "delete a group"))
	}
	require.Len(t, f.audit.series.all, maxSeries)
	require.Equal(t, 2+maxSeries+10+1000, f.lines(), "no change is omitted")
	require.Contains(t, f.cfg.Events.Events()[0].Message, "delete topic t")
}

func TestEventsNeedPermissionsOnAllTheirResources(t *testing.T) {
	f := newEventFixture(t, access.Enforce)
	_, err := f.Admin().ChangeACLs(f.root(), nil, []access.ACL{{User: "alice", Type: access.Groups, Name: "g", Operation: access.Read}})
	require.NoError(t, err)
	many := make([]string, maxEventTopics+1)
	for i := range many {
		many[i] = fmt.Sprint("t", i)
	}
	for i, c := range []struct {
		change  Destructive
		visible bool
	}{
		{topicT, true},
		{Destructive{Resource: access.Topic("t"), ShowsConfigs: true}, false},
		{Destructive{Resource: access.Topic("other")}, false},
		{Destructive{Resource: access.Subject("t")}, false},
		{Destructive{Resource: access.Group("g"), Topics: []string{"t", "t"}}, true},
		{Destructive{Resource: access.Group("g"), Topics: []string{"t", "other"}}, false},
		{Destructive{Resource: access.Group("g"), Topics: many}, false},
		{Destructive{security: true}, false},
	} {
		require.Equal(t, c.visible, f.MayDescribe(f.as(certificateCaller("alice")), c.change.resources()), "case %d", i)
		require.True(t, f.MayDescribe(f.root(), c.change.resources()), "case %d", i)
	}
	require.NoError(t, f.Admin().SetMode(f.root(), access.Off))
	require.True(t, f.MayDescribe(f.kafkaClient(""), topicT.resources()))
	require.False(t, f.MayDescribe(f.kafkaClient(""), Destructive{security: true}.resources()), "users are protected in every mode")
}

func TestRemovalsOfUsersAndACLsHaveEventsWithoutSecrets(t *testing.T) {
	f := newEventFixture(t, access.Off)
	m, acl := f.Admin(), access.ACL{User: "alice", Type: access.Topics, Name: "t", Operation: access.Write}
	require.NoError(t, m.SetPassword(f.root(), "alice", "correct horse"))
	require.NoError(t, m.SetQuotas(f.root(), []access.Quota{{User: "alice", Kind: access.ProduceBytes, PerSecond: 5000}}))
	secret, _, err := m.CreateToken(f.root(), "alice", "ci", 0)
	require.NoError(t, err)
	_, err = m.ChangeACLs(f.root(), []access.ACL{acl}, []access.ACL{acl})
	require.NoError(t, err)
	require.Empty(t, f.cfg.Events.Events())
	f.log.Reset()

	require.NoError(t, m.DeleteToken(f.root(), secret))
	require.Contains(t, f.lastEvent().Message, `Previously: user alice, label "ci".`)
	for range 2 {
		_, err = m.ChangeACLs(f.root(), []access.ACL{acl}, nil)
		require.NoError(t, err)
	}
	require.Regexp(t, `User root made a change: remove ACL .*alice`, f.lastEvent().Message)
	require.NoError(t, m.DeleteUser(f.root(), "alice"))
	require.Regexp(t, `delete user alice. Previously: passwords SCRAM[^,]*, quotas .*=5000`,
		f.lastEvent().Message)
	require.Equal(t, 3, f.lines())
	require.Len(t, f.cfg.Events.Events(), 3)
	for _, s := range []string{secret, "horse"} {
		require.NotContains(t, fmt.Sprint(f.log.String(), f.cfg.Events.Events()), s)
	}
}
