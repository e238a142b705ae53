package grpcserver

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// requestLog logs RPCs. Failures of this node are logged as errors, and temporary cluster problems as warnings. The
// slog handler samples them if they become frequent. auth decides about the mistakes of clients. All other RPCs are
// logged at debug level.
type requestLog struct {
	log  *slog.Logger
	auth Auth // nil if the callers are nodes
}

func newRequestLog(log *slog.Logger) requestLog {
	return requestLog{log: log}
}

// start returns the current time, or the zero time if successful RPCs are not logged. It checks the level for each RPC,
// because an administrator can change it while the node runs.
func (l *requestLog) start(ctx context.Context) time.Time {
	if !l.log.Enabled(ctx, slog.LevelDebug) {
		return time.Time{}
	}
	return time.Now()
}

// finish logs a completed RPC. req and res may be nil.
func (l *requestLog) finish(ctx context.Context, method string, started time.Time, req, res any, err error) {
	switch {
	case err != nil && l.auth == nil:
		l.logFailure(ctx, method, req, err)
	case err != nil:
		topic, group := subjectOf(req)
		l.reportFailure(ctx, topic, group, req, err)
	case !started.IsZero():
		attrs := slices.Concat(l.subjectAttrs(ctx, method, req), requestAttrs(req), responseAttrs(res))
		l.log.LogAttrs(ctx, slog.LevelDebug, "request", append(attrs, slog.Duration("took", time.Since(started)))...)
	}
}

// reportFailure counts and logs the failed request of a client.
func (l *requestLog) reportFailure(ctx context.Context, topic, group string, req any, err error) {
	code := CodeOf(reason.Of(err).Reason)
	level := LevelOf(code)
	if st := nativeStatus(err); st != nil {
		code, level, err = st.Code(), slog.LevelDebug, FromNativeStatus(st)
	}
	e := reason.Of(err)
	if e.Reason == reason.NotLeader || e.Reason == reason.Moved {
		level = slog.LevelDebug
	}
	l.auth.ReportError(ctx, l.log, level, e, cmp.Or(e.Metadata["topic"], topic), group, func() []slog.Attr {
		return append(requestAttrs(req), slog.String("code", code.String()))
	})
}

// logFailure logs the failed request of another node.
func (l *requestLog) logFailure(ctx context.Context, method string, req any, err error) {
	st, _ := status.FromError(ToStatus(err))
	level := LevelOf(st.Code())
	if why := reason.Of(err).Reason; why == reason.NotLeader || why == reason.Moved {
		level = slog.LevelDebug // the forwarding node retries with the new leader or shard
	}
	if r, ok := req.(*nodev1.LockRecordsRequest); ok && r.GetReadTimeoutMs() == 0 && reason.Of(err).Reason == reason.ObjectStoreUnavailable {
		level = slog.LevelDebug // the caller has asked not to wait for the object store
	}
	if !l.log.Enabled(ctx, level) {
		return
	}
	attrs := append(l.subjectAttrs(ctx, method, req), slog.String("code", st.Code().String()), slog.String("error", st.Message()))
	if e, ok := errors.AsType[*reason.Error](err); ok {
		attrs = append(attrs, slog.String("reason", ReasonName(e.Reason)))
		if e.Cause != nil {
			attrs = append(attrs, slog.String("cause", e.Cause.Error()))
		}
	}
	l.log.LogAttrs(ctx, level, "request failed", append(attrs, requestAttrs(req)...)...)
}

// subjectOf returns the topic and the consumer group or queue that a request names. Either may be empty.
func subjectOf(req any) (topic, group string) { return TopicOf(req), GroupOf(req) }

// TopicOf returns the topic that a request names, or an empty string.
func TopicOf(req any) (topic string) {
	switch r := req.(type) {
	case interface{ GetTopic() string }:
		topic = r.GetTopic()
	case *streamhousev1.CreateTopicRequest, *streamhousev1.GetTopicRequest, *streamhousev1.AlterTopicRequest,
		*streamhousev1.DeleteTopicRequest, *streamhousev1.TrimTopicRequest, *streamhousev1.UndeleteTopicRequest:
		topic = r.(interface{ GetName() string }).GetName()
	case *streamhousev1.CommitTransactionRequest:
		if len(r.GetWrites()) > 0 {
			topic = r.GetWrites()[0].GetTopic()
		}
	}
	return topic
}

// GroupOf returns the consumer group or the queue that a request names, or an empty string.
func GroupOf(req any) string {
	switch r := req.(type) {
	case interface{ GetGroup() string }:
		return r.GetGroup()
	case interface{ GetQueue() string }:
		return r.GetQueue()
	default:
		return ""
	}
}

// subjectAttrs returns the log attributes that say who has sent a request, and what it is about.
func (l *requestLog) subjectAttrs(ctx context.Context, method string, req any) []slog.Attr {
	topic, group := subjectOf(req)
	if l.auth != nil {
		return l.auth.RequestAttrs(ctx, topic, group)
	}
	attrs := []slog.Attr{slog.String("method", method)}
	if topic != "" {
		attrs = append(attrs, slog.String("topic", TruncateName(topic)))
	}
	if group != "" {
		attrs = append(attrs, slog.String("group", TruncateName(group)))
	}
	return attrs
}

// requestAttrs returns a request's other log attributes, such as its partition.
func requestAttrs(req any) []slog.Attr {
	var attrs []slog.Attr
	if r, ok := req.(interface{ GetPartition() int32 }); ok {
		attrs = append(attrs, slog.Int("partition", int(r.GetPartition())))
	}
	if r, ok := req.(interface{ GetOffset() int64 }); ok {
		attrs = append(attrs, slog.Int64("offset", r.GetOffset()))
	}
	if r, ok := req.(interface{ GetShard() uint32 }); ok {
		attrs = append(attrs, slog.Uint64("shard", uint64(r.GetShard())))
	}
	if r, ok := req.(*nodev1.AppendRequest); ok && len(r.GetBatches()) > 0 {
		attrs = append(attrs, slog.String("topic", TruncateName(r.GetBatches()[0].GetTopic())), slog.Int("batches", len(r.GetBatches())))
	}
	return attrs
}

// maxNameBytes is the maximum length of a valid topic or group name.
const maxNameBytes = 249

// TruncateName shortens a name for the log, because a client can send a name as large as a request.
func TruncateName(name string) string {
	if len(name) <= maxNameBytes {
		return name
	}
	return name[:maxNameBytes] + "…"
}

// responseAttrs returns a response's log attributes.
func responseAttrs(res any) []slog.Attr {
	switch r := res.(type) {
	case *streamhousev1.ProduceResponse:
		return []slog.Attr{slog.Int64("offset", r.GetOffset()), slog.Int("records", 1)}
	case interface {
		GetBatches() []*streamhousev1.WrittenBatch
	}:
		records := 0
		for _, b := range r.GetBatches() {
			records += int(b.GetRecords())
		}
		if records == 0 {
			return nil
		}
		return []slog.Attr{slog.Int64("base_offset", r.GetBatches()[0].GetBaseOffset()), slog.Int("records", records)}
	case *streamhousev1.ConsumeResponse:
		return []slog.Attr{slog.Int("records", len(r.GetRecords())), slog.Int64("next_offset", r.GetNextOffset())}
	default:
		return nil
	}
}

// LevelOf returns the level at which a request that failed with a code is logged.
func LevelOf(code codes.Code) slog.Level {
	switch code {
	case codes.Internal, codes.DataLoss, codes.Unknown:
		return slog.LevelError
	case codes.Unavailable, codes.ResourceExhausted:
		return slog.LevelWarn
	default:
		return slog.LevelDebug
	}
}
