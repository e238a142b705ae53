package kafka

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// failure is the error for which a request is counted and logged. The zero value means success.
type failure struct {
	auth.Failure

	code      int16
	partition int32 // -1 if the error is not about a partition
}

// codeReasons holds the reason of each code that has only one, or that the audit log covers.
var codeReasons = map[int16]reason.Reason{
	codeTopicAuthorization: reason.PermissionDenied, codeGroupAuthorization: reason.PermissionDenied,
	codeClusterAuthorization: reason.PermissionDenied, codeTransactionalIDAuthorization: reason.PermissionDenied,
	codeSASLFailed: reason.Unauthenticated, codeUnknownTopicID: reason.TopicNotFound, codeTopicExists: reason.TopicExists,
	codeOffsetOutOfRange: reason.OffsetOutOfRange, codeProducerFenced: reason.ProducerFenced, codeInvalidProducerEpoch: reason.ProducerFenced,
	codeInvalidTxnState: reason.InvalidTransactionState, codeUnknownMember: reason.UnknownMember, codeGroupNotEmpty: reason.GroupNotEmpty,
	codeFencedMemberEpoch: reason.FencedMemberEpoch, codeUnreleasedInstance: reason.InstanceIDInUse, codeGroupFull: reason.GroupFull,
	codeGroupNotFound: reason.GroupNotFound, codeUnknown: reason.Internal,
}

// kindOf classifies an error code in the response to this request.
func (c *requestContext) kindOf(code int16) auth.FailureKind {
	switch code {
	case codeNotLeader, codeLeaderNotAvailable, codeReplicaNotAvailable, codeNotCoordinator, codeCoordinatorLoading,
		codeCoordinatorNotAvailable, codeNotController, codeFencedLeaderEpoch, codeUnknownLeaderEpoch, codeOffsetNotAvailable,
		codeRebalanceInProgress, codeMemberIDRequired, codeStaleMemberEpoch, codeConcurrentTransactions, codeUnstableOffsetCommit,
		codeOperationNotAttempted, codeFetchSessionNotFound, codeInvalidSessionEpoch, codeFetchSessionTopicID, codeShareSessionNotFound,
		codeInvalidShareSessionEpoch, codeTopicExists, codeElectionNotNeeded, codeNoReassignmentInProgress:
		return auth.Routine
	case codeUnknownTopicOrPartition, codeUnknownTopicID, codeResourceNotFound, codeTransactionalIDNotFound, codeUnknownMember,
		codeIllegalGeneration, codeFencedMemberEpoch:
		if !c.rules.OnDataPath() { // The client checks whether something exists, or learns that it must rejoin.
			return auth.Routine
		}
	case codeGroupNotFound:
		if _, member := memberGroup(c.req); !member {
			return auth.Routine
		}
	case codeUnsupportedVersion:
		if c.req.Key() == kmsg.ApiVersions.Int16() {
			return auth.Routine
		}
	case codeUnknown, codeRequestTimedOut, codeStorageError, codeNotEnoughReplicas, codePreferredLeaderNotAvailable,
		codeEligibleLeadersNotAvailable, codeShareSessionLimit:
		return auth.Outage
	}
	return auth.Rejection
}

// explain gives the log the error behind a code. A handler needs it only if its response lacks the message or the
// reason. partition may be -1.
func (c *requestContext) explain(ctx context.Context, code int16, err error, topic string, partition int32) {
	if err == nil || code == 0 {
		return
	}
	f := failure{auth.FailureOf(ctx, err, topic, ""), code, partition}
	hasReason := reason.Of(err).Reason != reason.Internal
	if !hasReason && code != codeUnknown {
		f.Reason = codeName(code)
	}
	// The reason tells an outage from a redirect where both have one code. Otherwise the code says what the client sees.
	if kind := c.kindOf(code); !hasReason || kind == auth.Routine && f.Kind == auth.Rejection {
		f.Kind = kind
	}
	if f.Kind > c.explained.Kind {
		c.explained = f
	}
}

// explainID is like explain for a topic id that could not be resolved.
func (c *requestContext) explainID(ctx context.Context, code int16, id [16]byte) {
	c.explain(ctx, code, reason.New(codeReasons[code], "%s", kerr.TypedErrorForCode(code).Description), c.topicName("", id), -1)
}

func codeName(code int16) string { return kerr.TypedErrorForCode(code).Message }

// failureOf returns the worst error of a request.
func (c *requestContext) failureOf(res kmsg.Response) failure {
	if _, ok := res.(*kmsg.ProduceResponse); ok { // The handler explains every error, so the hottest path needs no search.
		return c.explained
	}
	e := worstError(res, func(code int16) int { return int(c.kindOf(code)) })
	if e.code == 0 {
		return failure{}
	}
	f := failure{auth.Failure{Kind: c.kindOf(e.code), Reason: codeName(e.code), Topic: e.topic, Group: e.group}, e.code, e.partition}
	if c.explained.code == e.code || c.explained.Kind > f.Kind {
		return c.explained
	}
	if why, ok := codeReasons[e.code]; ok {
		f.Reason = why.String()
	}
	f.Message = cmp.Or(e.message, kerr.TypedErrorForCode(e.code).Description)
	f.Topic = c.topicName(e.topic, e.topicID)
	return f
}

// topicName returns the name of a topic that a message identifies by its name or by its id.
func (c *requestContext) topicName(name string, id [16]byte) string {
	if name == "" && id != [16]byte{} {
		if t, ok := c.broker.View().TopicByUUID(id); ok {
			return t.Name
		}
	}
	return name
}

// begin counts a request, and starts to measure it if the log needs that. It checks the level for each request, because
// an administrator can change it while the node runs.
func (c *requestContext) begin(ctx context.Context) {
	c.count(ctx)
	if c.log.Enabled(ctx, slog.LevelDebug) {
		c.started = time.Now()
	}
}

// reportUnanswered counts and logs a request that closes its connection instead of getting a response.
func (c *conn) reportUnanswered(ctx context.Context, err error) {
	if _, ok := errors.AsType[*badFrameError](err); ok { // serve logs it
		auth.CountFailure(ctx, auth.Failure{Kind: auth.Rejection, Reason: codeName(codeInvalidRequest)})
		return
	}
	f := auth.FailureOf(ctx, err, "", "")
	f.Kind = auth.Routine // The client reconnects and retries.
	c.server.auth.ReportFailure(ctx, c.server.log, slog.LevelDebug, f, nil)
}

// report counts and logs the outcome of a request. Only the node with the client's connection calls it, so a forwarded
// request appears once. ctx is the request's context, which may be done.
func (c *requestContext) report(ctx context.Context, res kmsg.Response) {
	f := c.failureOf(res)
	group, member := memberGroup(c.req)
	if member && f.Kind <= auth.Routine {
		auth.ClientRow(ctx).UseGroup(group)
	}
	if f.Kind <= auth.Routine {
		c.nameTopics(ctx)
	}
	if f.code == 0 {
		if !c.started.IsZero() {
			c.logSuccess(ctx, res, group)
		}
		return
	}
	if f.Group = cmp.Or(f.Group, group); f.Group == "" {
		f.Group = soughtGroup(c.req)
	}
	level := slog.LevelDebug
	switch {
	case f.code == codeUnknown:
		level = slog.LevelError
	case f.Kind == auth.Outage && c.kindOf(f.code) == auth.Outage:
		level = slog.LevelWarn
	}
	c.auth.ReportFailure(ctx, c.log, level, f.Failure, func() []slog.Attr {
		attrs := []slog.Attr{slog.String("code", codeName(f.code)), slog.Int("api_version", int(c.version))}
		if f.partition >= 0 {
			attrs = append(attrs, slog.Int("partition", int(f.partition)))
		}
		return attrs
	})
}

// logSuccess logs a request at the debug level. A write or a read is shown with its first partition that has records.
func (c *requestContext) logSuccess(ctx context.Context, res kmsg.Response, group string) {
	var topic string
	var details []slog.Attr
	switch r := c.req.(type) {
	case *kmsg.ProduceRequest:
		if len(r.Topics) > 0 && len(r.Topics[0].Partitions) > 0 {
			p := &r.Topics[0].Partitions[0]
			topic, details = r.Topics[0].Topic, []slog.Attr{slog.Int("partition", int(p.Partition)), slog.Int("records", record.CountRecords(p.Records))}
			if out, ok := res.(*kmsg.ProduceResponse); ok {
				details = append(details, slog.Int64("base_offset", out.Topics[0].Partitions[0].BaseOffset))
			}
		}
	case *kmsg.FetchRequest:
		if p := c.fetched; p != nil {
			topic = p.Topic
			details = []slog.Attr{slog.Int("partition", int(p.Partition)), slog.Int64("offset", p.Offset), slog.Int("records", p.Records.Records)}
		}
	}
	details = append(details, slog.Int("api_version", int(c.version)), slog.Duration("took", time.Since(c.started)))
	c.log.LogAttrs(ctx, slog.LevelDebug, "request", append(c.auth.RequestAttrs(ctx, topic, group), details...)...)
}

// memberGroup returns the group of a request that a consumer sends as a member, or with which it commits offsets.
func memberGroup(req kmsg.Request) (name string, ok bool) {
	switch r := req.(type) {
	case *kmsg.JoinGroupRequest:
		return r.Group, true
	case *kmsg.SyncGroupRequest:
		return r.Group, true
	case *kmsg.TxnOffsetCommitRequest:
		return r.Group, true
	case *kmsg.ShareGroupHeartbeatRequest:
		return r.GroupID, true
	case *kmsg.ShareFetchRequest:
		return stringOrEmpty(r.GroupID), true
	case *kmsg.ShareAcknowledgeRequest:
		return stringOrEmpty(r.GroupID), true
	case *kmsg.OffsetFetchRequest: // Monitoring tools send it for every group.
		return "", false
	default:
		return forwardedGroup(req)
	}
}

// soughtGroup returns the first group whose coordinator a request looks for. That is where a consumer without
// permission for its group fails.
func soughtGroup(req kmsg.Request) string {
	r, ok := req.(*kmsg.FindCoordinatorRequest)
	switch {
	case !ok || r.CoordinatorType != groupKey:
		return ""
	case len(r.CoordinatorKeys) > 0:
		return r.CoordinatorKeys[0]
	default:
		return r.CoordinatorKey
	}
}
