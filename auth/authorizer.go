package auth

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// refreshInterval limits how often denied callers can make this node query the metadata leader.
	refreshInterval = 100 * time.Millisecond
	refreshTimeout  = 5 * time.Second
	// refreshValidity is how long a successful refresh is reused within one request or stream.
	refreshValidity = time.Second
	// refreshBackoff is how long a request or stream waits before it retries a failed refresh. The backoff is long
	// because every attempt also delays the writes on the stream that are allowed.
	refreshBackoff = 30 * time.Second
	// watchInterval is how often Watch rechecks a stream.
	watchInterval = 400 * time.Millisecond
)

// Metadata is this node's replica of the metadata. It must be safe for concurrent use.
type Metadata interface {
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// CaughtUp reports whether View includes everything that was committed before this node started.
	CaughtUp() bool
	// Barrier waits until View includes everything that was committed before the call. It returns an error if ctx is
	// done first.
	Barrier(ctx context.Context) error
	// Propose commits a command and waits until View includes it.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Config configures an Authorizer. Metadata must be set.
type Config struct {
	Metadata Metadata
	// RequireCredentials rejects callers without valid credentials even if the cluster does not enforce ACLs.
	RequireCredentials bool
	// OnNetwork rejects new ACLs while the mode is off, because an operator would believe that they protect the node.
	OnNetwork bool
	OIDC      OIDC
	// Audit receives the audit log. It must neither sample lines nor block indefinitely.
	Audit *slog.Logger
	// AuditChanges replaces Audit for the lines about changes, which must not be dropped. It may be nil.
	AuditChanges *slog.Logger
	// AuditErr returns why the audit log cannot be written, or nil. It must not block, and may be nil.
	AuditErr func() error
	// Events receives the destructive changes, and NodeID names this node in them. Both are optional.
	Events     *events.Log
	NodeID     string
	Registerer prometheus.Registerer
	// Clients counts what each client does. It may be nil.
	Clients *clients.Table
}

// Authorizer authorizes the requests of one node's clients. It is safe for concurrent use.
type Authorizer struct {
	cfg         Config
	audit       *audit
	issuer      *issuer
	metrics     *metrics
	debts       debts
	rejections  rejectionLog
	basicLogins basicLogins
	hashingSlot chan struct{} // semaphore that limits password hashing to one CPU
	fakeSaltKey []byte        // key for deriving fake salts for users that do not exist

	mu        sync.Mutex
	refreshAt time.Time // time of the next scheduled refresh, or of the last one if none is scheduled; guarded by mu
}

// New returns an Authorizer. It starts no goroutines.
func New(cfg Config) *Authorizer {
	a := &Authorizer{
		cfg: cfg, audit: newAudit(cfg), debts: debts{all: make(map[debtor]debt)},
		hashingSlot: make(chan struct{}, 1), fakeSaltKey: randomBytes(32), issuer: newIssuer(cfg.OIDC),
		basicLogins: basicLogins{secret: randomBytes(32), all: make(map[basicKey]Credentials)},
	}
	a.metrics = newMetrics(cfg.Registerer, a.Mode)
	return a
}

// Run periodically flushes the audit log and the log of rejections, and drops the quota state of idle users. It returns
// nil when ctx is done.
func (a *Authorizer) Run(ctx context.Context) error {
	defer a.audit.flush(ctx)
	defer func() { a.audit.writeSummaries(ctx, time.Now().Add(summaryInterval)) }()
	defer a.rejections.flush(ctx)
	for seconds := time.Second; pause.For(ctx, pause.Aligned(time.Second)) == nil; seconds += time.Second {
		if seconds%rejectionInterval == 0 {
			a.rejections.flush(ctx)
		}
		a.audit.flush(ctx)
		a.audit.writeSummaries(ctx, time.Now())
		a.debts.sweep()
	}
	return nil
}

// Clients returns the table of this node's clients. It may be nil, which counts nothing.
func (a *Authorizer) Clients() *clients.Table { return a.cfg.Clients }

func (a *Authorizer) state() *access.State { return a.cfg.Metadata.View().Access() }

// Mode returns the cluster's security mode according to this node's metadata.
func (a *Authorizer) Mode() access.Mode { return a.state().Mode() }

// accessCheck describes the permission to check. If op is empty, only the credentials are checked.
type accessCheck struct {
	op       access.Operation
	resource access.Resource
	// strict enforces the check in every mode, once an administrator exists.
	strict bool
}

// denial describes a failed accessCheck.
type denial struct {
	accessCheck

	err  error
	user string
	acl  *access.ACL // the ACL that denied access, or nil if no ACL allowed it
	// enforced is false if the request is served anyway.
	enforced bool
}

// decide evaluates a check against this node's metadata. It returns nil if access is allowed.
func (a *Authorizer) decide(c *call, check accessCheck) *denial {
	s := a.state()
	enforced := s.Mode() == access.Enforce || check.strict && s.HasAdmin()
	needsCredentials := a.cfg.RequireCredentials && s.Mode() != access.Enforce && !c.unnamedCertificate() && !c.forwarded
	checked := enforced || s.Mode() == access.Observe
	if !checked && !needsCredentials {
		return nil
	}
	p, err := c.principal(s)
	if c.anonymous() && (needsCredentials || !s.AdmitsAnonymous(c.host)) {
		err = errNoCredentials
		if c.proxyCertificate {
			err = errProxyCertificate
		}
	}
	if err != nil {
		return &denial{accessCheck: check, err: err, user: p.User, enforced: enforced || needsCredentials}
	}
	if !checked || p.Admin || check.op == "" {
		return nil
	}
	allowed, acl := s.Decide(p.User, c.host, check.op, check.resource)
	if allowed {
		return nil
	}
	return &denial{accessCheck: check, user: p.User, acl: acl, enforced: enforced}
}

var errNoCredentials = reason.Sentinel(reason.Unauthenticated, "the request has no credentials; use a client certificate, a token or SASL")

var errProxyCertificate = reason.Sentinel(reason.Unauthenticated,
	"a proxy has forwarded the request, so the client certificate does not identify its caller; send a token, or sign in")

// rejects reports whether the request must be rejected. The receiver may be nil.
func (d *denial) rejects() bool { return d != nil && d.enforced }

// reportDenial counts and audits a denial, and returns its error if it is enforced.
func (a *Authorizer) reportDenial(ctx context.Context, c *call, d *denial) error {
	if d == nil {
		return nil
	}
	if d.err == nil {
		d.err = reason.New(reason.PermissionDenied, "user %s does not have %s permission on %s", d.user, d.op, d.resource).
			With("user", d.user).With("operation", string(d.op)).With("resource_type", string(d.resource.Type))
	}
	a.metrics.countDenial(d)
	a.audit.logDenial(ctx, c, d)
	if !d.enforced {
		return nil
	}
	c.denialAudited.Store(true)
	return d.err
}

// Authorize returns nil if the caller may perform op on r. Denials are audited. Authorize may wait for the metadata
// leader. It includes CheckAudit for Delete, Alter and AlterConfigs, but not for Create, because the resource may exist.
func (a *Authorizer) Authorize(ctx context.Context, op access.Operation, r access.Resource) error {
	err := a.authorize(ctx, accessCheck{op: op, resource: r})
	if err == nil && (op == access.Delete || op == access.Alter || op == access.AlterConfigs) {
		return a.CheckAudit(ctx)
	}
	return err
}

// AuthorizeDebug authorizes access to the debug endpoints, such as profiles. Once an administrator exists, these
// endpoints require permission to alter the cluster, regardless of the security mode.
func (a *Authorizer) AuthorizeDebug(ctx context.Context) error {
	return a.authorize(ctx, accessCheck{op: access.Alter, resource: access.Cluster, strict: true})
}

func (a *Authorizer) authorize(ctx context.Context, check accessCheck) error {
	c := callOf(ctx)
	return a.decideFresh(ctx, c, func() *denial { return a.decide(c, check) })
}

// decideFresh calls decide with sufficiently recent metadata. Before it denies a caller that has credentials, it
// refreshes the metadata and decides again.
func (a *Authorizer) decideFresh(ctx context.Context, c *call, decide func() *denial) error {
	if err := a.issuer.check(ctx, c.token); err != nil {
		return err
	}
	if a.mustCatchUp(c) {
		if err := a.barrier(ctx, refreshTimeout); err != nil {
			return err
		}
	}
	d := decide()
	if d.rejects() && !c.anonymous() {
		if err := a.refresh(ctx, c); err != nil {
			_ = a.reportDenial(ctx, c, d) // audit the denial, but return the retryable error
			return err
		}
		d = decide()
	}
	return a.reportDenial(ctx, c, d)
}

// mustCatchUp reports whether this node must catch up with the metadata leader before it allows a request. Right after
// startup, the node's metadata may be too old to include any ACLs.
func (a *Authorizer) mustCatchUp(c *call) bool {
	if a.cfg.Metadata.CaughtUp() || c.socket {
		return false
	}
	return !c.rules.Diagnostic || c.method == HTTPDebug && a.cfg.RequireCredentials
}

func (a *Authorizer) barrier(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := a.cfg.Metadata.Barrier(ctx); err != nil {
		return &reason.Error{Reason: reason.NoLeader, Message: "cannot authorize the request because the metadata leader is unreachable", Cause: err}
	}
	return nil
}

// refresh waits until this node has applied all metadata that was committed before the request arrived. It reuses a
// recent result from the same request or stream.
func (a *Authorizer) refresh(ctx context.Context, c *call) error {
	if last := c.lastRefresh.Load(); last != nil && time.Now().Before(last.until) {
		return last.err
	}
	if err := pause.For(ctx, a.untilRefresh()); err != nil {
		return err
	}
	if err := a.barrier(ctx, refreshTimeout); err != nil {
		c.lastRefresh.Store(&refreshResult{time.Now().Add(refreshBackoff), err})
		return err
	}
	c.lastRefresh.Store(&refreshResult{until: time.Now().Add(refreshValidity)})
	return nil
}

// untilRefresh returns the delay until the next refresh. Callers in the same interval wake up together, so that they
// share one barrier.
func (a *Authorizer) untilRefresh() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if since := now.Sub(a.refreshAt); since >= 0 {
		a.refreshAt = now.Add(max(refreshInterval-since, 0))
	}
	return a.refreshAt.Sub(now)
}

// Allows reports whether the caller may perform op on r. Unlike Authorize, it neither blocks nor audits, so it is
// suitable for filtering a list.
func (a *Authorizer) Allows(ctx context.Context, op access.Operation, r access.Resource) bool {
	return !a.decide(callOf(ctx), accessCheck{op: op, resource: r}).rejects()
}
