package grpcserver

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// A request's deadline is shortened by a margin, so that its error still reaches the caller in time.
	// maxDeadlineMargin is the largest such margin.
	maxDeadlineMargin = 250 * time.Millisecond
	// deadlineMarginDivisor limits that margin to a fraction of the remaining time.
	deadlineMarginDivisor = 10
	// pollGrace is the time that a long poll without a deadline has left after its wait, to read the records.
	pollGrace = 5 * time.Second
)

// minCountedResponseBytes is the size from which a response counts toward the in-flight limit until the client reads
// it. It must exceed gRPC's pooling threshold, because gRPC never returns a smaller buffer to its pool.
const minCountedResponseBytes = 32 << 10

// Auth knows the client of the request in a context. *auth.Authorizer implements it. Its methods are safe for
// concurrent use, and wait for nothing but the log.
type Auth interface {
	// Redact removes from an error the details that the client may not see. It is called after the error has been logged.
	Redact(ctx context.Context, err error) error
	// RequestAttrs returns the log attributes that name the request and its client.
	RequestAttrs(ctx context.Context, topic, group string) []slog.Attr
	// ReportError counts a failed request for its client, and logs it at the given level or above.
	ReportError(ctx context.Context, log *slog.Logger, level slog.Level, err error, topic, group string, details func() []slog.Attr)
}

// Config configures a Guard.
type Config struct {
	// Name is the logger's name, and Callers is the value of the callers label in the metrics.
	Name, Callers string
	// MaxInflightBytes limits the total size of requests in flight. The same limit applies separately to what decoding
	// them allocates, and to unread responses. The default is 64 MiB.
	MaxInflightBytes int64
	// MaxRequestBytes limits the size of a request or a stream message.
	MaxRequestBytes int
	// Deadline is the timeout of unary RPCs whose caller set no deadline. A long poll gets more if its wait needs it.
	Deadline time.Duration
	// LargeResponses lists the methods whose responses count toward the in-flight limit until the client has read them.
	LargeResponses map[string]bool
	// Auth is nil if the callers are nodes.
	Auth Auth
	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

const defaultMaxInflightBytes = 64 << 20

// Guard provides a server's interceptors. They recover from panics, limit request sizes and bytes in flight, set
// deadlines and log requests.
type Guard struct {
	cfg     Config
	codec   *codec
	decoded *inflight.Limiter
	log     requestLog
	serving atomic.Int64 // active RPCs, plus the active requests of produce streams

	// Requests and Responses limit the bytes in flight in each direction.
	Requests, Responses *inflight.Limiter
}

// NewGuard returns the guard of a server, and registers its metrics.
func NewGuard(cfg Config) *Guard {
	if cfg.MaxInflightBytes <= 0 {
		cfg.MaxInflightBytes = defaultMaxInflightBytes
	}
	log := cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	g := &Guard{
		cfg: cfg, codec: newCodec(), log: newRequestLog(log.With("logger", cfg.Name)), decoded: inflight.NewSoftLimiter(cfg.MaxInflightBytes),
		Requests: inflight.NewLimiter(cfg.MaxInflightBytes), Responses: inflight.NewLimiter(cfg.MaxInflightBytes),
	}
	g.log.auth = cfg.Auth
	g.register(cfg.Registerer)
	return g
}

// register registers the gauges of bytes in flight.
func (g *Guard) register(reg prometheus.Registerer) {
	f := promauto.With(reg)
	gauge := func(name, help string, labels prometheus.Labels, value func() int64) {
		f.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help, ConstLabels: labels}, func() float64 { return float64(value()) })
	}
	callers := prometheus.Labels{"callers": g.cfg.Callers}
	gauge("streamhouse_inflight_request_bytes", "Bytes of requests currently in flight, including requests that are still being received.", callers, g.Requests.Bytes)
	gauge("streamhouse_inflight_request_limit_bytes", "Limit on the bytes of requests in flight, above which requests are rejected.", callers, g.Requests.MaxBytes)
	gauge("streamhouse_inflight_decoded_bytes", "Memory reserved for decoded requests, in bytes.", callers, g.decoded.Bytes)
	if len(g.cfg.LargeResponses) > 0 {
		gauge("streamhouse_inflight_answer_bytes", "Bytes of responses that clients have requested but not yet read. The limit is the same as for requests.", nil, g.Responses.Bytes)
	}
}

// Codec returns the server option that installs the guard's codec. The server requires it.
func (g *Guard) Codec() grpc.ServerOption { return grpc.ForceServerCodecV2(g.codec) }

// Service wraps a service so that a unary request's buffer is also released if the RPC fails before the interceptors
// run. That happens when gRPC has decoded the request but then fails to read the end of the stream, for example because
// the client canceled. Every service whose requests contain messages or lists must be wrapped.
func (g *Guard) Service(d grpc.ServiceDesc) *grpc.ServiceDesc {
	d.Methods = slices.Clone(d.Methods)
	for i := range d.Methods {
		handle := d.Methods[i].Handler
		d.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			return handle(srv, ctx, func(req any) error {
				err := dec(req)
				if err != nil {
					g.codec.release(req)
					g.ReportFailure(ctx, "", err)
				}
				return err
			}, interceptor)
		}
	}
	return &d
}

// ReportFailure counts and logs a client's request that fails outside the interceptors, such as a request on a stream.
// topic may be empty.
func (g *Guard) ReportFailure(ctx context.Context, topic string, err error) {
	if g.cfg.Auth != nil {
		g.log.reportFailure(ctx, topic, "", nil, err)
	}
}

// Logger returns the request logger.
func (g *Guard) Logger() *slog.Logger { return g.log.log }

// Idle reports whether no caller is waiting for a response. Produce streams and health watches may still be open,
// because they last as long as their clients want.
func (g *Guard) Idle() bool { return g.serving.Load() == 0 }

// idleStreams lists the streams that can be open without a request being served.
var idleStreams = map[string]bool{
	streamhousev1.StreamHouseService_ProduceStream_FullMethodName: true, // Admit counts its requests individually
	healthpb.Health_Watch_FullMethodName:                          true,
}

// Unary is a grpc.UnaryServerInterceptor.
func (g *Guard) Unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (res any, err error) {
	g.serving.Add(1)
	defer g.serving.Add(-1)
	started := g.log.start(ctx)
	defer func() {
		g.log.finish(ctx, info.FullMethod, started, req, res, err)
		err = g.status(ctx, err)
	}()
	var held reservation
	defer func() { g.release(req, held) }()
	defer RecoverPanic(&err)
	if held, err = g.admit(ctx, req, true); err != nil {
		return nil, err
	}
	ctx, cancel := g.withDeadline(ctx, req)
	defer cancel()
	if !g.cfg.LargeResponses[info.FullMethod] {
		return handler(ctx, req)
	}
	ctx, response := g.Responses.WithResponse(ctx)
	defer response.End()
	if res, err = handler(ctx, req); err != nil {
		return nil, err
	}
	return res, g.CountResponse(response, res.(proto.Message))
}

// Stream is a grpc.StreamServerInterceptor. The handler of a produce stream must call Admit for each message.
func (g *Guard) Stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) (err error) {
	if !idleStreams[info.FullMethod] {
		g.serving.Add(1)
		defer g.serving.Add(-1)
	}
	started := g.log.start(ss.Context())
	if info.FullMethod != streamhousev1.StreamHouseService_ProduceStream_FullMethodName {
		ss = admittingStream{ss, g}
	}
	single := &singleRequest{ServerStream: ss}
	if !info.IsClientStream && g.cfg.Auth != nil {
		ss = single
	}
	defer func() {
		logged := err
		if e := reason.Of(err); e != nil && e.Reason == reason.DeadlineExceeded && !e.Outage && ss.Context().Err() != nil {
			logged = context.Canceled // A deadline is one way for a client to close its stream.
		}
		g.log.finish(ss.Context(), info.FullMethod, started, single.req, nil, logged)
		err = g.status(ss.Context(), err)
	}()
	defer RecoverPanic(&err)
	return handler(srv, ss)
}

// singleRequest keeps the request of a stream that has only one, for the log.
type singleRequest struct {
	grpc.ServerStream

	req any
}

// RecvMsg implements grpc.ServerStream.
func (s *singleRequest) RecvMsg(m any) error {
	s.req = m
	return s.ServerStream.RecvMsg(m)
}

// status converts an error to a gRPC status, concealing what the caller in ctx may not see.
func (g *Guard) status(ctx context.Context, err error) error {
	if g.cfg.Auth != nil && nativeStatus(err) == nil {
		err = g.cfg.Auth.Redact(ctx, err)
	}
	return ToStatus(err)
}

// CountResponse counts a response with records toward the in-flight limit until the client has read it. It fails if the
// limit leaves no capacity for the response.
func (g *Guard) CountResponse(response *inflight.Response, res proto.Message) error {
	n := proto.Size(res)
	if n < minCountedResponseBytes {
		response.End()
		return nil
	}
	t, err := response.Send(n)
	if err != nil {
		return err
	}
	g.codec.responses.Store(res, t)
	return nil
}

// RecoverPanic turns a panic into an error. It must be deferred.
func RecoverPanic(err *error) {
	if r := recover(); r != nil {
		*err = &reason.Error{
			Reason:  reason.Internal,
			Message: "internal error while handling the request; see the node's log for details",
			Cause:   fmt.Errorf("panic: %v\n%s", r, debug.Stack()), // logged, but not sent to the client
		}
	}
}

// withDeadline applies the default deadline to an RPC that has none, and otherwise calls BeforeDeadline.
func (g *Guard) withDeadline(ctx context.Context, req any) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return BeforeDeadline(ctx)
	}
	timeout := g.cfg.Deadline
	if poll, ok := req.(interface{ GetMaxWait() *durationpb.Duration }); ok {
		timeout = max(timeout, poll.GetMaxWait().AsDuration()+pollGrace) // The handler rejects a wait that is too long.
	}
	return context.WithTimeout(ctx, timeout)
}

// BeforeDeadline returns a context that expires slightly before ctx, so that the response, including the outcome of a
// write, still reaches the caller.
func BeforeDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return ctx, func() {}
	}
	margin := min(maxDeadlineMargin, time.Until(deadline)/deadlineMarginDivisor)
	return context.WithDeadline(ctx, deadline.Add(-margin))
}
