package httpapi

import (
	"context"
	"net/http"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// exchange is one request and its response.
type exchange struct {
	s     *Server
	route *route
	w     http.ResponseWriter
	r     *http.Request
	conn  *http.ResponseController

	caller   auth.Caller
	body     []byte
	response *inflight.Response // nil before the server has started
	events   *eventStream       // nil unless the route streams
	status   int                // 0 until the response header is written
}

type exchangeKey struct{}

func newExchange(s *Server, rt *route, w http.ResponseWriter, r *http.Request) *exchange {
	return &exchange{s: s, route: rt, w: w, r: r, conn: http.NewResponseController(w)}
}

// exchangeOf returns the exchange of a handler's context.
func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// rawBody returns the body of a route with RawBody, without a byte order mark, and its Content-Type header.
func rawBody(ctx context.Context) (body []byte, contentType string) {
	x := exchangeOf(ctx)
	return x.body, x.r.Header.Get("Content-Type")
}

func (x *exchange) serve(ctx context.Context, hasBody bool, handler func(context.Context) error) {
	x.caller = x.s.cfg.CallerOf(x.r).WithHeader(x.r.Header.Get("Authorization"))
	ctx = auth.WithCall(context.WithValue(ctx, exchangeKey{}, x), x.caller, x.route.method())
	if err := x.run(ctx, hasBody, handler); err != nil {
		x.writeError(x.s.auth.Redact(ctx, err))
	}
}

func (x *exchange) run(ctx context.Context, hasBody bool, handler func(context.Context) error) (err error) {
	if err := x.s.enter(); err != nil {
		return err
	}
	defer x.s.serving.Done()
	if !x.s.started.Load() && !x.route.WhileStarting {
		return reason.New(reason.NoLeader, "node %s is starting", x.s.cfg.NodeID)
	}
	if err := x.s.auth.Admit(ctx); err != nil {
		return err
	}
	if hasBody {
		release, err := x.readBody()
		defer release()
		if err != nil {
			return err
		}
	}
	if !x.route.streams {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, routing.DefaultDeadline)
		defer cancel()
	}
	if x.s.started.Load() {
		var reserving context.Context
		reserving, x.response = x.s.backend.Responses.WithResponse(ctx)
		defer x.response.End()
		if x.route.ReturnsRecords {
			ctx = reserving
		}
	}
	return handler(ctx)
}
