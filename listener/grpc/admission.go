package grpc

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/connlimit"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// Every RPC can make the node buffer up to streamWindowBytes before its handler runs. Callers whose credentials have
// not been accepted may therefore have only a few concurrent RPCs.
const (
	// maxUndecided limits the RPCs whose admission is waiting for the metadata leader.
	maxUndecided = 32
	// maxUnauthenticated limits the concurrent health checks from callers without credentials.
	maxUnauthenticated = 32
)

var errTooManyUnadmitted = reason.Sentinel(reason.NoLeader, "too many requests are waiting for this node to load their permissions; retry later")

// slots limits the concurrent RPCs of one kind. A single host may use half of the slots.
type slots struct{ connlimit.Limiter }

func newSlots(n int) *slots { return &slots{connlimit.Limiter{Total: n, PerHost: n / 2}} }

// acquire takes a slot until the RPC ends or release is called.
func (s *slots) acquire(ctx context.Context) (release func(), err error) {
	from, _ := peer.FromContext(ctx) // every RPC has a peer
	if release, err = s.Admit(from.Addr); err != nil {
		return nil, errTooManyUnadmitted
	}
	context.AfterFunc(ctx, release)
	return release, nil
}

// admission rejects callers before their requests are read. The tap handle makes the decision, but must not block the
// connection. If an RPC has to wait, the tap handle attaches a ticket to its context instead.
type admission struct {
	auth                       *auth.Authorizer
	guard                      *grpcserver.Guard
	undecided, unauthenticated *slots
}

// ticket holds the admission steps that the tap handle leaves to the RPC's own goroutine.
type ticket struct {
	// releaseSlot releases the slot of an undecided RPC. It is nil if the RPC is already admitted.
	releaseSlot func()
	// delay is how long the caller's quotas throttle the RPC.
	delay time.Duration
	// cancel ends a produce stream, which could otherwise wait for its client indefinitely.
	cancel context.CancelFunc
}

type ticketKey struct{}

// callerOf identifies the caller of a new RPC from its connection and headers.
func callerOf(ctx context.Context, info *tap.Info) (caller auth.Caller) {
	if c := inflight.Conn(ctx); c != nil {
		caller = auth.CallerOf(c)
	}
	if header := info.Header["authorization"]; len(header) > 0 {
		caller = caller.WithHeader(header[0])
	}
	return caller
}

func (a *admission) tap(ctx context.Context, caller auth.Caller, info *tap.Info) (context.Context, error) {
	decided, err := a.auth.TryAdmit(ctx)
	if decided {
		a.count(ctx, err)
	}
	if err != nil {
		return ctx, err
	}
	var t ticket
	switch {
	case !decided:
		t.releaseSlot, err = a.undecided.acquire(ctx)
	case auth.Methods[info.FullMethodName].AllowAnonymous && a.auth.MustAuthenticate(caller):
		_, err = a.unauthenticated.acquire(ctx)
	default:
		t.delay, err = a.auth.Throttle(ctx)
	}
	if err != nil {
		return ctx, err
	}
	if info.FullMethodName == streamhousev1.StreamHouseService_ProduceStream_FullMethodName {
		ctx, t.cancel = context.WithCancel(ctx)
	}
	if decided && t.delay == 0 && t.cancel == nil {
		return ctx, nil
	}
	return context.WithValue(ctx, ticketKey{}, t), nil
}

// await blocks until an RPC may be served, or returns the status that rejects it.
func (a *admission) await(ctx context.Context) (ticket, error) {
	t, ok := ctx.Value(ticketKey{}).(ticket)
	if !ok {
		return t, nil
	}
	ctx, cancel := grpcserver.BeforeDeadline(ctx)
	defer cancel()
	var err error
	if t.releaseSlot != nil {
		err = a.auth.Admit(ctx)
		a.count(ctx, err)
		if t.releaseSlot(); err == nil {
			t.delay, err = a.auth.Throttle(ctx)
		}
	}
	if err == nil {
		err = a.auth.Wait(ctx, t.delay)
	}
	if err != nil {
		a.guard.ReportFailure(ctx, "", err)
	}
	return t, grpcserver.ToStatus(err)
}

// service wraps a service so that its unary RPCs complete their admission before the request is read. An interceptor
// would run too late for that.
func (a *admission) service(d grpc.ServiceDesc) *grpc.ServiceDesc {
	d.Methods = slices.Clone(d.Methods)
	for i := range d.Methods {
		handle := d.Methods[i].Handler
		d.Methods[i].Handler = func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			if _, err := a.await(ctx); err != nil {
				return nil, err
			}
			return handle(srv, ctx, dec, interceptor)
		}
	}
	return &d
}

// stream is a grpc.StreamServerInterceptor. If the caller of a produce stream is no longer admitted, the stream ends
// with CANCELLED. A denial would wrongly imply that the stream's unacknowledged writes were not stored.
func (a *admission) stream(srv any, ss grpc.ServerStream, _ *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	t, err := a.await(ss.Context())
	if err != nil {
		return err
	}
	if t.cancel != nil {
		defer auth.Watch(ss.Context(), a.auth.Admit, func(error) { t.cancel() })()
	}
	return handler(srv, ss)
}

// tap returns a tap handle that rejects an RPC before its request is read, if the in-flight limit is reached or the
// caller is not admitted.
func (c *errorCounter) tap(g *grpcserver.Guard, admit *admission) tap.ServerInHandle {
	return func(ctx context.Context, info *tap.Info) (context.Context, error) {
		caller := callerOf(ctx, info)
		ctx = withCall(ctx, caller, info)
		var err error
		switch {
		case g.Requests.Full() && producerMethods[info.FullMethodName]:
			err = grpcserver.ErrRequestLimit
		case g.Responses.Full() && readMethods[info.FullMethodName]:
			err = inflight.ErrResponseLimit
		default:
			if ctx, err = admit.tap(ctx, caller, info); err != nil {
				return ctx, c.reject(ctx, admit, info, err)
			}
			inflight.MarkAccepted(ctx)
			if !admit.auth.TrustsTraceContext(ctx) {
				return ctx, nil
			}
			return tracing.ExtractContext(ctx, info)
		}
		if !admit.auth.MustAuthenticate(caller) { // do not slow down reads from the connection, because only reading frees capacity
			inflight.MarkAccepted(ctx)
		}
		return ctx, c.reject(ctx, admit, info, err)
	}
}

// reject counts and logs an RPC that the tap handle rejects, and returns its status.
func (c *errorCounter) reject(ctx context.Context, admit *admission, info *tap.Info, err error) error {
	admit.count(ctx, err)
	admit.guard.ReportFailure(ctx, "", err)
	c.count(info.FullMethodName, nil, err)
	return grpcserver.ToStatus(err)
}
