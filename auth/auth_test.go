package auth

import (
	"bytes"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// fixture is a cluster that enforces ACLs and allows alice to write to topic "t".
type fixture struct {
	*Authorizer
	*brokertest.Metadata

	t        *testing.T
	starting bool
	log      bytes.Buffer
}

func (f *fixture) CaughtUp() bool { return !f.starting }

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{t: t, Metadata: brokertest.NewMetadata(t)}
	f.Authorizer = New(Config{Metadata: f, Audit: slog.New(slog.NewTextHandler(&f.log, nil))})
	f.FinishUpgrade(t)
	first, err := ParseFirstAdmin("root: with:colons ")
	require.NoError(t, err)
	require.NoError(t, f.Admin().Bootstrap(t.Context(), first))
	require.NoError(t, f.Admin().CreateUser(f.root(), "alice", false))
	_, err = f.Admin().ChangeACLs(f.root(), nil, []access.ACL{{User: "alice", Type: access.Topics, Name: "t", Operation: access.Write}})
	require.NoError(t, err)
	require.NoError(t, f.Admin().SetMode(f.root(), access.Enforce))
	f.log.Reset()
	return f
}

func certificateCaller(name string) Caller {
	return Caller{certificate: &x509.Certificate{Subject: pkix.Name{CommonName: name}}}
}

func (f *fixture) as(c Caller) context.Context {
	return WithCall(f.t.Context(), c, servicePrefix+"Produce")
}

func (f *fixture) root() context.Context { return f.as(certificateCaller("root")) }

func (f *fixture) write(c Caller) reason.Reason {
	if err := f.Authorize(f.as(c), access.Write, access.Topic("t")); err != nil {
		return reason.Of(err).Reason
	}
	return reason.None
}

func (f *fixture) bearer(lifetime time.Duration) Caller {
	token, _, err := f.Admin().CreateToken(f.root(), "alice", "", lifetime.Milliseconds())
	require.NoError(f.t, err)
	return Caller{}.WithHeader("bearer " + token)
}

func TestCredentials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		token := f.bearer(time.Hour)
		require.Equal(t, reason.None, f.write(token))
		forged := Caller{}.WithHeader("Bearer sht_" + token.token.id + "_guess")
		for _, c := range []Caller{{}, forged, certificateCaller(""), certificateCaller("*"), certificateCaller(socketUser), certificateCaller("root").WithHeader("Bearer ")} {
			require.Equal(t, reason.Unauthenticated, f.write(c))
		}
		require.NoError(t, pause.For(t.Context(), time.Hour))
		require.Equal(t, reason.Unauthenticated, f.write(token))
		require.Error(t, f.Admit(WithCall(t.Context(), certificateCaller("alice"), "an unlisted method")))
	})
}

func TestNonEnforcingModes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		require.NoError(t, f.Admin().CreateUser(f.root(), "gone", false))
		require.NoError(t, f.Admin().AlterUser(f.root(), "gone", nil, new(true)))
		for _, mode := range []access.Mode{access.Off, access.Observe} {
			require.NoError(t, f.Admin().SetMode(f.root(), mode))
			for required, want := range map[bool]reason.Reason{false: reason.None, true: reason.Unauthenticated} {
				f.cfg.RequireCredentials = required
				require.Equal(t, want, f.write(Caller{}))
				require.Equal(t, want, f.write(Caller{}.WithHeader("Bearer of-a-proxy")))
				require.Equal(t, want, f.write(certificateCaller("gone")))
				require.Equal(t, reason.None, f.write(certificateCaller("Billing Service")))
				require.Equal(t, reason.None, f.write(certificateCaller("bob")))
				require.Equal(t, reason.None, f.write(f.bearer(0)))
			}
			require.Equal(t, mode == access.Observe, strings.Contains(f.log.String(), `"would deny" user=bob`))
			require.ErrorContains(t, f.Admin().CreateUser(f.as(certificateCaller("bob")), "bob", true), "does not have alter permission")
			require.Error(t, f.AuthorizeDebug(f.as(certificateCaller("bob"))))
		}
	})
}

func TestNodeOnTheNetworkRejectsACLsThatWouldHaveNoEffect(t *testing.T) {
	f := newFixture(t)
	f.cfg.OnNetwork = true
	existing := f.state().ACLs()
	deny := []access.ACL{{User: "bob", Type: access.Topics, Name: "t", Operation: access.All, Deny: true}}
	require.NoError(t, f.Admin().SetMode(f.root(), access.Off))
	_, err := f.Admin().ChangeACLs(f.root(), nil, deny)
	require.ErrorContains(t, err, "cluster security observe")
	f.addACLs(existing...)
	removed, err := f.Admin().ChangeACLs(f.root(), existing, nil)
	require.NoError(t, err)
	require.Equal(t, 1, removed)
	require.NoError(t, f.Admin().SetMode(f.root(), access.Observe))
	f.addACLs(deny...)
}

func TestLaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.Lag = true
		token := f.bearer(0)
		f.Down = context.DeadlineExceeded
		require.Equal(t, reason.NoLeader, f.write(token), "a lagging node without a leader cannot deny the request")
		require.Equal(t, reason.None, f.write(certificateCaller("alice")), "allowing a request needs no leader")
		f.Down = nil
		require.Equal(t, reason.None, f.write(token))

		require.NoError(t, f.Admin().SetMode(f.root(), access.Off))
		require.NoError(t, f.Admin().SetMode(f.root(), access.Enforce))
		require.Equal(t, access.Off, f.Mode())
		f.starting = true
		require.Equal(t, reason.Unauthenticated, f.write(Caller{}), "metadata from before startup must not be trusted")
	})
}

func TestDenialsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		start := time.Now()
		for range 51 {
			f.write(certificateCaller("bob"))
		}
		require.Equal(t, 50*refreshInterval, time.Since(start))
		ctx, barriers := f.as(certificateCaller("bob")), f.Barriers
		for i := range 2 * maxAuditLines {
			require.Error(t, f.Authorize(ctx, access.Read, access.Topic(fmt.Sprint(i))))
		}
		require.Equal(t, barriers+1, f.Barriers)
		f.audit.flush(ctx)
		require.Equal(t, maxAuditLines+2, strings.Count(f.log.String(), "\n"))
		require.Contains(t, f.log.String(), `on topic t" count=50`)
		require.Contains(t, f.log.String(), "count=1001")
	})
}

func TestWatchDetectsDisabledUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		watchErr := make(chan error)
		defer Watch(f.as(f.bearer(0)), f.Admit, func(err error) { watchErr <- err })()
		require.NoError(t, pause.For(t.Context(), time.Minute+time.Millisecond))
		require.NoError(t, f.Admin().AlterUser(f.root(), "alice", nil, new(true)))
		start := time.Now()
		require.ErrorContains(t, <-watchErr, "alice is disabled")
		require.Less(t, time.Since(start), time.Second)
	})
}

func TestChangesNeedAWritableAuditLog(t *testing.T) {
	f := newFixture(t)
	blocked := func() error { return io.ErrClosedPipe }
	f.audit.outputErr = blocked
	for _, op := range []access.Operation{access.Delete, access.Alter, access.AlterConfigs} {
		require.ErrorContains(t, f.Authorize(f.root(), op, access.Topic("t")), "closed pipe")
		require.NoError(t, f.Authorize(WithDryRun(f.root(), true), op, access.Topic("t")))
		require.NoError(t, f.Authorize(f.as(SocketCaller()), op, access.Topic("t")))
	}
	require.ErrorIs(t, f.AuditChange(f.root(), f.CheckAudit(f.root()), "a change"), errAuditBlocked)
	require.Empty(t, f.log.String(), "retries must not fill the buffer")
	require.Equal(t, reason.None, f.write(certificateCaller("alice")))

	f.audit.outputErr = nil
	require.NoError(t, f.Admin().SetMode(f.root(), access.Off))
	f.audit.outputErr = blocked
	require.NoError(t, f.CheckAudit(f.root()))
	require.ErrorIs(t, f.Admin().CreateUser(f.root(), "bob", false), errAuditBlocked, "changes to users are audited in every mode")
}
