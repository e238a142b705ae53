package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxAuditLines limits the distinct denials that are logged between two flushes. Further denials are only counted.
const maxAuditLines = 1000

// audit writes the audit log. The first occurrence of a denial is logged immediately. Repeats are logged as one line
// with a count at the next flush.
type audit struct {
	log, changes *slog.Logger
	outputErr    func() error // may be nil
	series       changeSeries

	mu      sync.Mutex
	repeats map[auditLine]repeats // guarded by mu
	dropped int                   // denials omitted because of maxAuditLines; guarded by mu
}

// auditLine identifies a denial. It omits the client id, because an application may have a new one for each request.
type auditLine struct{ decision, user, host, method, operation, resource, acl, cause string }

// repeats holds the repeats of a denial since the last flush.
type repeats struct {
	count    int
	clientID string // that of the latest repeat
}

func newAudit(cfg Config) *audit {
	log := cmp.Or(cfg.Audit, slog.New(slog.DiscardHandler))
	return &audit{
		log: log.With("logger", "audit"), changes: cmp.Or(cfg.AuditChanges, log).With("logger", "audit"),
		outputErr: cfg.AuditErr, repeats: make(map[auditLine]repeats),
	}
}

var errAuditBlocked = errors.New("the node rejects changes because it cannot write its audit log")

type dryRunKey struct{}

// WithDryRun records whether a request only validates a change. Such a request passes CheckAudit.
func WithDryRun(ctx context.Context, dryRun bool) context.Context {
	return context.WithValue(ctx, dryRunKey{}, dryRun)
}

// checkWritable returns an error if the line about a change could not be written now. The admin socket is exempt, so
// that an operator can still repair the cluster.
func (a *audit) checkWritable(ctx context.Context) error {
	if dryRun, _ := ctx.Value(dryRunKey{}).(bool); dryRun || a.outputErr == nil || callOf(ctx).socket {
		return nil
	}
	if err := a.outputErr(); err != nil {
		return &reason.Error{Reason: reason.LogFull, Message: fmt.Sprintf("%v: %v", errAuditBlocked, err), Cause: errAuditBlocked}
	}
	return nil
}

func (a *audit) logDenial(ctx context.Context, c *call, d *denial) {
	l := auditLine{decision: "denied", user: d.user, host: c.host, method: fmt.Sprintf("%.128s", c.method), cause: d.err.Error()}
	if !d.enforced {
		l.decision = "would deny"
	}
	if d.op != "" {
		l.operation, l.resource = string(d.op), d.resource.String()
	}
	if d.acl != nil {
		l.acl = d.acl.String()
	}
	if clientID := clip(c.client.ID, maxClientIDBytes); a.shouldLog(&l, clientID) {
		a.write(ctx, &l, clientID, 1)
	}
}

// shouldLog reports whether a line should be logged now. If not, it counts the line for the next flush.
func (a *audit) shouldLog(l *auditLine, clientID string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch r, seen := a.repeats[*l]; {
	case seen:
		a.repeats[*l] = repeats{r.count + 1, clientID}
	case len(a.repeats) >= maxAuditLines:
		a.dropped++
	default:
		a.repeats[*l] = repeats{}
		return true
	}
	return false
}

func (a *audit) write(ctx context.Context, l *auditLine, clientID string, count int) {
	attrs := []any{
		"decision", l.decision, "user", l.user, "host", l.host, "method", l.method,
		"operation", l.operation, "resource", l.resource, "acl", l.acl, "cause", l.cause, "count", count,
	}
	if clientID != "" {
		attrs = append(attrs, "client_id", clientID)
	}
	a.log.WarnContext(ctx, "access", attrs...)
}

func (a *audit) flush(ctx context.Context) {
	a.mu.Lock()
	all, dropped := a.repeats, a.dropped
	a.repeats, a.dropped = make(map[auditLine]repeats), 0
	for l, r := range all {
		if r.count > 0 { // the denial is still recurring, so keep logging it once per flush
			a.repeats[l] = repeats{}
		}
	}
	a.mu.Unlock()
	for l, r := range all {
		if r.count > 0 {
			a.write(ctx, &l, r.clientID, r.count)
		}
	}
	if dropped > 0 {
		a.log.WarnContext(ctx, "too many distinct denials; omitted some from the audit log", "count", dropped)
	}
}

// AuditHandshake audits a rejected TLS handshake.
func (a *Authorizer) AuditHandshake(ctx context.Context, port string, from net.Addr, cause string) {
	c := &call{Caller: NewCaller(from, false, nil), method: "tls/" + port}
	a.audit.logDenial(ctx, c, &denial{err: unauthenticated("%s", cause), user: access.Anonymous, enforced: true})
}

// CheckAudit returns an error if AuditChange could not record a change now. The caller must then not make the change.
func (a *Authorizer) CheckAudit(ctx context.Context) error {
	if a.Mode() == access.Off {
		return nil
	}
	return a.audit.checkWritable(ctx)
}

// AuditChange audits a change to topics, groups or nodes, unless the security mode is off. err is the result of the
// change, and is returned unchanged.
func (a *Authorizer) AuditChange(ctx context.Context, err error, format string, args ...any) error {
	if s := a.state(); s.Mode() != access.Off && !errors.Is(err, errAuditBlocked) {
		a.auditChange(ctx, s, err, fmt.Sprintf(format, args...))
	}
	return err
}

// auditChange logs a change even if it failed, because its outcome may be unknown. The caller's user name is looked up
// in s, so s must still contain the caller's credentials even if the change deleted them.
func (a *Authorizer) auditChange(ctx context.Context, s *access.State, err error, change string) {
	a.audit.writeChange(ctx, newChangeLine(ctx, s, err, change))
}

// changeLine is the audit log's line about a change.
type changeLine struct {
	actor

	change, previous string
	err              error
	unknown          bool // the outcome of a destructive change is unknown
	count            int  // the number of changes in a summary, or 0
	part             int  // the number of the line, if the previous value needs several
	// optional is set if CheckAudit does not guard the change. Its request must then not wait for the output either.
	optional bool
}

func newChangeLine(ctx context.Context, s *access.State, err error, change string) changeLine {
	if err != nil {
		callOf(ctx).failureAudited.Store(true)
	}
	return changeLine{actor: actorOf(ctx, s), change: fmt.Sprintf("%.2048s", change), err: err}
}

func (a *audit) writeChange(ctx context.Context, l changeLine) {
	attrs := []any{"user", l.user, "host", l.host, "method", l.method, "change", l.change}
	if l.clientID != "" {
		attrs = append(attrs, "client_id", l.clientID)
	}
	if l.previous != "" {
		attrs = append(attrs, "previous", l.previous)
	}
	if l.part > 1 {
		attrs = append(attrs, "previous_part", l.part)
	}
	if l.count > 0 {
		attrs = append(attrs, "count", l.count)
	}
	if l.unknown {
		attrs = append(attrs, "outcome", "unknown")
	}
	if l.err != nil {
		attrs = append(attrs, "error", l.err)
	}
	log := a.changes
	if l.optional {
		log = a.log
	}
	log.InfoContext(ctx, "change", attrs...)
}

// writeSummaries logs the summaries of repeated changes that are due at now.
func (a *audit) writeSummaries(ctx context.Context, now time.Time) {
	for _, l := range a.series.take(now) {
		a.writeChange(ctx, l)
	}
}
