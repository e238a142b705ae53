package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func TestSoftwareIsTheFirstProductOfTheUserAgent(t *testing.T) {
	const webkit = "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) "
	for userAgent, want := range map[string]string{
		"":                                    "",
		"curl/8.5.0":                          "curl 8.5.0",
		"streamhouse-go/0.6.0 grpc-go/1.85.0": "streamhouse-go 0.6.0",
		"grpc-python/1.62.0 grpc-c/39.0.0 (linux; chttp2)":                       "grpc-python 1.62.0",
		"Mozilla/5.0 (X11; Linux x86_64; rv:128.0) Gecko/20100101 Firefox/128.0": "Firefox",
		webkit + "Chrome/130.0.0.0 Safari/537.36":                                "Chrome",
		webkit + "Chrome/130.0.0.0 Safari/537.36 Edg/130.0.0.0":                  "Edge",
		webkit + "Version/17.0 Safari/605.1.15":                                  "Safari",
	} {
		require.Equal(t, want, softwareOf(userAgent))
	}
	require.Equal(t, "100%", ClientFromHeaders(clients.HTTP, "100%", "").ID)
}

func checkHeaders(t *testing.T, id, userAgent string) {
	t.Helper()
	client := ClientFromHeaders(clients.GRPC, url.PathEscape(id), userAgent)
	require.Equal(t, id, client.ID)
	require.LessOrEqual(t, len(client.Software), len(userAgent))
}

func TestEveryClientIDSurvivesItsHeader(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	for n := range 250 {
		b := make([]byte, n)
		_, _ = random.Read(b)
		checkHeaders(t, string(b), string(b))
	}
}

func FuzzClientFromHeaders(f *testing.F) {
	f.Add("a%20b\xff", "Mozilla/5.0 Firefox/1")
	f.Fuzz(checkHeaders)
}

// rejectionFixture logs the failures of alice's clients at the default level.
type rejectionFixture struct {
	*fixture

	requests bytes.Buffer
}

func newRejectionFixture(t *testing.T) *rejectionFixture {
	t.Helper()
	f := &rejectionFixture{fixture: newFixture(t)}
	f.cfg.Clients = clients.New(clients.Config{})
	return f
}

func TestConnectionCachesItsClientUntilTheIDOrTheUserChanges(t *testing.T) {
	f := newRejectionFixture(t)
	var cache atomic.Value
	for _, c := range []struct {
		user, id string
		resolved bool
	}{{"alice", "a", true}, {"alice", "a", false}, {"alice", "b", true}, {"bob", "b", true}, {"bob", "b", false}} {
		ctx := f.as(certificateCaller(c.user))
		SetClientHeaders(ctx, &cache, clients.GRPC, c.id, "lib/1")
		require.Equal(t, c.resolved, f.CountRequest(ctx, nil), c)
		key := ClientRow(ctx).Key()
		require.Equal(t, []string{c.user, c.id, "lib 1"}, []string{key.User, key.Name, key.Software})
	}
}

// fail sends a write that fails with the result of run.
func (f *rejectionFixture) fail(host, id, topic string, run func(ctx context.Context) error) {
	caller := certificateCaller("alice")
	caller.host = host
	ctx := f.as(caller)
	SetClient(ctx, Client{Protocol: clients.GRPC, ID: id}, nil)
	f.CountRequest(ctx, nil)
	f.ReportError(ctx, slog.New(slog.NewTextHandler(&f.requests, nil)), slog.LevelDebug, run(ctx), topic, "", nil)
}

func (f *rejectionFixture) reject(host, id, topic string, why reason.Reason) {
	f.fail(host, id, topic, func(context.Context) error { return reason.New(why, "no") })
}

// lines returns the lines that were logged since the last call.
func (f *rejectionFixture) lines() []string {
	defer f.requests.Reset()
	return slices.Collect(strings.Lines(f.requests.String()))
}

func TestNoisyClientNeitherFloodsTheLogNorHidesAnother(t *testing.T) {
	f := newRejectionFixture(t)
	for i := range 1000 {
		f.reject("h", fmt.Sprint("noisy-", i), fmt.Sprint("t", i), reason.InvalidRecord)
	}
	f.reject("h", "quiet", "t", reason.InvalidRecord)
	lines := f.lines()
	require.Len(t, lines, 2)
	require.Contains(t, lines[1], `level=INFO msg="request failed" method=`+servicePrefix+
		`Produce client_id=quiet user=alice host=h topic=t reason=INVALID_RECORD error=no suppressed=0`)

	f.rejections.flush(t.Context())
	lines = f.lines()
	require.Len(t, lines, 1)
	require.Contains(t, lines[0], "client_id=noisy-999 user=alice host=h topic=t999 reason=INVALID_RECORD error=no suppressed=998")

	f.reject("h", "noisy-1", "t", reason.InvalidRecord)
	require.Empty(t, f.lines(), "a series that continues gets one line for each flush")
	f.rejections.flush(t.Context())
	f.rejections.flush(t.Context())
	require.Len(t, f.lines(), 1)
	require.Empty(t, f.rejections.all)
	require.EqualValues(t, 1001, brokertest.ListClients(f.Clients())["noisy-*@alice"].GetTotals().GetErrors())
}

func TestRejectionLogIsLimited(t *testing.T) {
	f := newRejectionFixture(t)
	for _, why := range []reason.Reason{
		reason.InvalidField, reason.InvalidRecord, reason.CorruptBatch, reason.RecordTooLarge, reason.TopicNotFound, reason.ProducerFenced,
	} {
		f.reject("h", strings.Repeat("\x1b\n", 16<<10), strings.Repeat("t", 32<<10), why)
	}
	lines := f.lines()
	require.Len(t, lines, maxRejectionReasons)
	require.Less(t, len(lines[0]), 2000)
	require.NotContains(t, lines[0], "\x1b")

	for i := range maxRejectedClients + 9 {
		f.reject(fmt.Sprint("h", i), "c", "t", reason.InvalidRecord)
	}
	require.Len(t, f.lines(), maxRejectedClients-1)
	f.rejections.flush(t.Context())
	require.Contains(t, f.requests.String(), `omitted some from the log" count=10`)
}

func TestCauseIsLoggedIfItAddsToTheMessage(t *testing.T) {
	f, long := newRejectionFixture(t), errors.New(strings.Repeat("x", 32<<10))
	line := func(err error) string {
		f.fail("h", "c", "t", func(context.Context) error { return err })
		return f.lines()[0]
	}
	require.NotContains(t, line(reason.Sentinel(reason.CorruptBatch, "no")), "cause=")
	require.Regexp(t, `cause=x{1000}x{24}\[\.\.\.\]`, line(&reason.Error{Reason: reason.InvalidField, Message: "no", Cause: long}))

	panicked := &reason.Error{Reason: reason.Internal, Message: "see the log", Cause: long}
	f.ReportError(f.root(), slog.New(slog.NewTextHandler(&f.requests, nil)), slog.LevelError, panicked, "", "", nil)
	require.Contains(t, f.requests.String(), "cause="+long.Error())
}

func TestRunLogsTheSuppressedRejections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRejectionFixture(t)
		for range 3 {
			f.reject("h", "c", "t", reason.InvalidRecord)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*rejectionInterval)
		defer cancel()
		require.NoError(t, f.Run(ctx))
		require.Contains(t, f.requests.String(), "suppressed=1")
		require.Empty(t, f.rejections.all, "only a periodic flush can have ended the series")
	})
}

func TestAuditedFailuresAreNotLoggedTwice(t *testing.T) {
	f := newRejectionFixture(t)
	f.fail("h", "export", "secret", func(ctx context.Context) error { return f.Authorize(ctx, access.Write, access.Topic("secret")) })
	require.Regexp(t, `msg=access .*user=alice .*secret.* client_id=export`, f.log.String())
	f.fail("h", "export", "", func(ctx context.Context) error { // Admission rejects a retry before its topic is read.
		return f.Authorize(ctx, access.Write, access.Topic("secret"))
	})
	require.Equal(t, "secret", brokertest.ListClients(f.Clients())["export@alice"].GetLastError().GetTopic())

	f.fail("h", "export", "t", func(ctx context.Context) error { return f.AuditChange(ctx, reason.Invalid("config", "no"), "alter t") })
	require.Contains(t, f.log.String(), "config: no")
	require.Empty(t, f.lines())

	f.reject("h", "browser", "", reason.PermissionDenied)
	require.Len(t, f.lines(), 1, "the audit log lacks a denial that no ACL has decided")
}

func TestNewClientIDsDoNotMultiplyADenial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRejectionFixture(t)
		for i := range 20 {
			f.fail("h", fmt.Sprint("producer-", i), "secret", func(ctx context.Context) error {
				return f.Authorize(ctx, access.Write, access.Topic("secret"))
			})
		}
		f.audit.flush(t.Context())
		require.Equal(t, 2, strings.Count(f.log.String(), "msg=access"))
		require.Contains(t, f.log.String(), "count=19 client_id=producer-19")
	})
}

func TestOnlyRejectionsAreTheClientsFault(t *testing.T) {
	write, describe := WithCall(t.Context(), Caller{}, servicePrefix+"Produce"), WithCall(t.Context(), Caller{}, servicePrefix+"GetTopic")
	kind := func(ctx context.Context, err error) FailureKind { return FailureOf(ctx, err, "", "").Kind }
	require.Equal(t, Rejection, kind(write, reason.New(reason.TopicNotFound, "")))
	require.Equal(t, Routine, kind(describe, reason.New(reason.TopicNotFound, "")))
	require.Equal(t, Routine, kind(write, reason.New(reason.NotLeader, "")))
	require.Equal(t, Routine, kind(write, context.Canceled))
	require.Equal(t, Outage, kind(write, reason.Outage(context.Canceled)))
	require.Equal(t, Outage, kind(write, reason.New(reason.NoLeader, "")))
	require.Equal(t, Outage, kind(write, errors.New("a bug")))
	require.Equal(t, Outage, kind(write, reason.New(reason.TooManyInflightBytes, "")))
	require.Equal(t, Rejection, kind(write, quotaExceeded(access.Quota{Kind: access.Requests}, time.Second)))
}

func TestLostConditionalWriteIsNotAFault(t *testing.T) {
	f := newRejectionFixture(t)
	f.reject("h", "c", "t", reason.InvalidRecord)
	f.reject("h", "c", "t", reason.OffsetConflict)
	c := brokertest.ListClients(f.Clients())["c@alice"]
	require.EqualValues(t, 2, c.GetTotals().GetErrors())
	require.Equal(t, "INVALID_RECORD", c.GetLastError().GetReason(), "only a fault replaces a recent fault")
}

func TestRejectedCredentialsCountByHostAlone(t *testing.T) {
	f := newRejectionFixture(t)
	ctx := f.as(Caller{host: "h"}.WithHeader("Bearer wrong"))
	SetClient(ctx, Client{Protocol: clients.HTTP, ID: "claimed"}, nil)
	f.CountRequest(ctx, f.Admit(ctx))
	f.CountRequest(WithCall(t.Context(), Caller{host: "probe"}, "/grpc.health.v1.Health/Check"), nil)
	all := brokertest.ListClients(f.Clients())
	require.Len(t, all, 1)
	require.Equal(t, []string{"h"}, all[clients.FailedLogins+"@"].GetHosts())
}

func TestThrottledTimeIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newRejectionFixture(t)
		require.NoError(t, f.Admin().SetQuotas(f.root(), []access.Quota{{User: "alice", Kind: access.ProduceBytes, PerSecond: 100}}))
		ctx := f.as(certificateCaller("alice"))
		SetClient(ctx, Client{ID: "c"}, nil)
		f.CountRequest(ctx, nil)
		f.Charge(ctx, access.ProduceBytes, 400) // The burst covers one second.
		require.NoError(t, f.Wait(ctx, f.Delay(ctx)))
		f.Charge(ctx, access.ProduceBytes, 200)
		require.NoError(t, f.WaitForQuota(ctx, access.ProduceBytes, 0))
		require.EqualValues(t, 5000, brokertest.ListClients(f.Clients())["c@alice"].GetTotals().GetThrottledMs())
	})
}
