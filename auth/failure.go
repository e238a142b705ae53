package auth

import (
	"context"
	"log/slog"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxLoggedNameBytes limits a name in the log, because a client can send one as large as a request. No valid topic or
// group name is longer. maxLoggedMessageBytes limits an error message.
const (
	maxLoggedNameBytes    = 249
	maxLoggedMessageBytes = 1024
)

// FailureKind says who has to act on a failed request. A request with several failures is reported with the highest
// one.
type FailureKind int

const (
	// Routine is a normal step of a protocol, such as a redirect, or the result of a check whether a topic exists.
	Routine FailureKind = iota + 1
	// Outage is a failure of the cluster.
	Outage
	// Rejection is a failure that the client has caused.
	Rejection
)

// Failure describes a failed request in the terms that all protocols share.
type Failure struct {
	Kind FailureKind
	// Reason is the name of a reason.Reason, or of a Kafka error that has none.
	Reason, Message string
	// Topic and Group may be empty.
	Topic, Group string
	// Expected marks a rejection that a correct client meets too. It counts as an error, but not toward a finding.
	Expected bool

	field string // the invalid field of the request, or empty
	cause error  // may be nil
}

// FailureOf describes the error of the request in ctx.
func FailureOf(ctx context.Context, err error, topic, group string) Failure {
	e := reason.Of(err)
	f := Failure{
		Kind: Rejection, Reason: e.Reason.String(), Message: e.Message, Topic: topic, Group: group, field: e.Metadata["field"], cause: e.Cause,
	}
	switch e.Reason {
	case reason.NotLeader, reason.Moved, reason.ShuttingDown, reason.ConcurrentTransactions, reason.GroupMirrored, reason.DuplicateSequence,
		reason.AlreadySettled, reason.StaleCommit, reason.TopicExists, reason.QueueExists, reason.UserExists, reason.MirrorExists:
		f.Kind = Routine
	case reason.FencedMemberEpoch: // A commit has crossed the heartbeat that raised the epoch, and the client repeats it.
		f.Kind = Routine
	case reason.ConfirmationRequired: // This is how the command and the console preview a change.
		f.Kind = Routine
	case reason.Canceled:
		if f.Kind = Routine; e.Outage {
			f.Kind = Outage
		}
	case reason.TopicNotFound, reason.PartitionNotFound, reason.GroupNotFound, reason.SchemaNotFound, reason.TransactionNotFound,
		reason.UserNotFound, reason.MirrorNotFound, reason.NothingToUndo, reason.UnknownMember:
		if !callOf(ctx).rules.OnDataPath() { // The client checks whether something exists, or learns that it must rejoin.
			f.Kind = Routine
		}
	case reason.NoLeader, reason.ShardNotFound, reason.ReplicaNotReady, reason.OutcomeUnknown, reason.DeadlineExceeded, reason.LogFull,
		reason.DiskFull, reason.ObjectStoreUnavailable, reason.CorruptData, reason.CoordinatorFull, reason.TooManyTransactions,
		reason.TopicPromoting, reason.MirrorSourceFailed, reason.Internal, reason.None:
		f.Kind = Outage
	case reason.TooManyInflightBytes:
		if f.Expected = e.Metadata["quota"] != ""; !f.Expected { // The throttled time shows a quota.
			f.Kind = Outage
		}
	case reason.OffsetConflict: // Of several conditional writers, all but one lose each round.
		f.Expected = true
	default:
	}
	return f
}

// CountFailure counts a failed request for its client, unless the failure is routine.
func CountFailure(ctx context.Context, f Failure) {
	if f.Kind != Routine {
		c, fault := callOf(ctx), f.Kind == Rejection && !f.Expected
		// Many clients are denied when they log in or look up a topic, and so never get to write or read.
		denied := f.Reason == reason.PermissionDenied.String() || f.Reason == reason.Unauthenticated.String()
		c.row.CountFailure(clients.Failure{
			Reason: f.Reason, Field: f.field, Topic: f.Topic, Group: f.Group, Fault: fault,
			Blocks: fault && (c.rules.OnDataPath() || denied), Write: c.rules.Quota == access.ProduceBytes,
			Unread: c.rules.OnDataPath() && f.Topic == "" && f.Group == "",
		})
	}
}

// ReportFailure counts a failed request for its client, and logs it. A listener calls it once for each such request.
//
// level is the level that the listener gives the failure. A rejection is logged at the info level or above, and at a
// limited rate, unless the audit log has it already. details returns the fields that are specific to the protocol, and
// may be nil.
func (a *Authorizer) ReportFailure(ctx context.Context, log *slog.Logger, level slog.Level, f Failure, details func() []slog.Attr) {
	CountFailure(ctx, f)
	c := callOf(ctx)
	limited := f.Kind == Rejection && !c.audited(f.Reason)
	if limited {
		level = max(level, slog.LevelInfo)
	}
	if !log.Enabled(ctx, level) {
		return
	}
	attrs := a.RequestAttrs(ctx, f.Topic, f.Group)
	attrs = append(attrs, slog.String("reason", f.Reason), slog.String("error", clip(f.Message, maxLoggedMessageBytes)))
	if details != nil {
		attrs = append(attrs, details()...)
	}
	if f.cause != nil && f.cause.Error() != f.Message {
		cause := f.cause.Error()
		if f.Kind == Rejection { // The cause of an internal error may be a stack trace, which must stay whole.
			cause = clip(cause, maxLoggedMessageBytes)
		}
		attrs = append(attrs, slog.String("cause", cause))
	}
	line := rejectionLine{log, level, attrs}
	switch {
	case !limited:
		log.LogAttrs(ctx, level, "request failed", line.attrs...)
	case log.Enabled(ctx, slog.LevelDebug), a.rejections.add(c.row, f.Reason, line): // The debug level shows every request.
		line.write(ctx, 0)
	}
}

// audited reports whether the audit log has the request's failure. It lacks the denials that no ACL has decided, such
// as that of an unknown HTTP host name.
func (c *call) audited(why string) bool {
	return c.failureAudited.Load() || why == reason.Unauthenticated.String() ||
		why == reason.PermissionDenied.String() && c.denialAudited.Load()
}

// ReportError is ReportFailure for the result of FailureOf.
func (a *Authorizer) ReportError(
	ctx context.Context, log *slog.Logger, level slog.Level, err error, topic, group string, details func() []slog.Attr,
) {
	a.ReportFailure(ctx, log, level, FailureOf(ctx, err, topic, group), details)
}

// RequestAttrs returns the fields with which the request log of every protocol names a request and its client. topic
// and group may be empty.
func (a *Authorizer) RequestAttrs(ctx context.Context, topic, group string) []slog.Attr {
	c := callOf(ctx)
	attrs := append(make([]slog.Attr, 0, 16), slog.String("method", clip(c.method, maxLoggedNameBytes)))
	for _, attr := range []slog.Attr{
		slog.String("client_id", c.client.ID), slog.String("software", c.client.Software), slog.String("user", a.userOf(&c.Caller)),
		slog.String("host", c.host), slog.String("topic", topic), slog.String("group", group),
	} {
		if value := attr.Value.String(); value != "" {
			attrs = append(attrs, slog.String(attr.Key, clip(value, maxLoggedNameBytes)))
		}
	}
	return attrs
}
