package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// exchange is one request and its response.
type exchange struct {
	s     *Server
	route *route
	w     http.ResponseWriter
	r     *http.Request
	conn  *http.ResponseController

	readDeadline, writeDeadline deadline

	peer    auth.Caller // the client as its connection identifies it
	caller  auth.Caller // peer with the request's token or session
	session *session    // nil unless the caller is identified by a session cookie
	// loginErr is the error of a failed HTTP Basic login.
	loginErr error

	body     []byte
	bodyRead bool
	request  *inflight.Transfer // nil unless the body counts toward the in-flight limit
	response *inflight.Response // nil before the server has started
	events   *eventStream       // nil unless the route streams
	admitted bool
	status   int // 0 until the response header is written
}

type exchangeKey struct{}

func newExchange(s *Server, rt *route, w http.ResponseWriter, r *http.Request) *exchange {
	x := &exchange{s: s, route: rt, w: w, r: r, conn: http.NewResponseController(w)}
	x.readDeadline.set, x.writeDeadline.set = x.conn.SetReadDeadline, x.conn.SetWriteDeadline
	return x
}

// exchangeOf returns the exchange of a handler's context.
func exchangeOf(ctx context.Context) *exchange { return ctx.Value(exchangeKey{}).(*exchange) }

// serve identifies the caller, runs the request, and reports its outcome.
func (x *exchange) serve(ctx context.Context, handler func(context.Context) error) {
	defer x.writeDeadline.detach()
	started := time.Now()
	x.identify(ctx)
	ctx = auth.WithCall(context.WithValue(ctx, exchangeKey{}, x), x.caller, x.route.method())
	auth.SetClient(ctx, auth.ClientFromHeaders(clients.HTTP, x.r.Header.Get(streamhousev1.ClientIDHeader), x.r.UserAgent()), nil)
	ctx, span := x.startSpan(ctx)
	err := x.run(ctx, handler)
	if err != nil {
		x.s.auth.CountRequest(ctx, err) // It may have failed before its admission.
		x.countFailure(err)
		x.writeError(x.s.auth.Redact(ctx, err))
	}
	x.observe(ctx, span, time.Since(started), err)
}

// identify determines the caller. A token takes precedence over a session, and a session over a certificate. A cookie
// without a valid session is ignored, so that it cannot lock a user out.
func (x *exchange) identify(ctx context.Context) {
	x.peer = RequestCaller(x.s.cfg.CallerOf(x.r), x.r)
	if x.caller = x.peer.WithHeader(x.r.Header.Get("Authorization")); x.caller != x.peer {
		return
	}
	if x.route.registry {
		x.loginErr = x.logInBasic(ctx)
		return
	}
	if x.session = x.s.sessions.find(x.sessionID()); x.session != nil {
		x.caller = x.peer.WithCredentials(x.session.credentials)
	}
}

// run admits the request, reads its body, and calls the handler within the node's limits.
func (x *exchange) run(ctx context.Context, handler func(context.Context) error) (err error) {
	defer grpcserver.RecoverPanic(&err)
	if err := x.checkBrowser(); err != nil {
		return err
	}
	if err := x.s.enter(); err != nil {
		return err
	}
	defer x.s.serving.Done()
	if err := x.admit(ctx); err != nil {
		return err
	}
	release, err := x.limitUnauthenticated()
	if err != nil {
		return err
	}
	defer release()
	x.admitted = true
	defer x.releaseBody()
	if err := x.readBody(); err != nil {
		return err
	}
	if !x.route.streams {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, routing.DefaultDeadline)
		defer cancel()
	}
	if !x.route.WhileStarting {
		memory := x.s.backend.Responses
		if x.route.ReturnsRecords {
			memory = x.s.browser.Memory()
		}
		var reserving context.Context
		reserving, x.response = memory.WithResponse(ctx)
		defer x.response.End()
		if x.route.ReturnsRecords {
			ctx = reserving
		}
	}
	return handler(ctx)
}

// admit rejects a request before its body is read, or delays it while the caller is over a quota.
func (x *exchange) admit(ctx context.Context) error {
	s := x.s
	switch {
	case x.route.streams && x.r.Method == http.MethodHead: // net/http routes HEAD like GET, but the handler would never end
		x.w.Header().Set("Allow", http.MethodGet)
		return withStatus(http.StatusMethodNotAllowed, reason.Invalid("method", "a stream requires GET"))
	case !x.route.WhileStarting && !s.started.Load():
		return s.errStarting()
	case x.route.ReturnsRecords && s.backend.Responses.Full():
		return inflight.ErrResponseLimit
	case x.loginErr != nil:
		return x.loginErr
	}
	if err := x.authenticate(ctx); err != nil {
		if x.hasIgnoredAuthorization() && reason.Of(err).Reason == reason.Unauthenticated {
			if x.route.registry {
				return errNotBasicOrBearer
			}
			return errNotBearer
		}
		return err
	}
	s.auth.CountRequest(ctx, nil)
	delay, err := s.auth.Throttle(ctx)
	if err != nil {
		return err
	}
	return s.auth.Wait(ctx, delay)
}

var errNotBearer = reason.Sentinel(reason.Unauthenticated, `the Authorization header must have the form "Bearer TOKEN"; basic authentication is not supported`)

// hasIgnoredAuthorization reports whether the request has an Authorization header that did not identify the caller.
// That alone is no error, because the header may be meant for a proxy.
func (x *exchange) hasIgnoredAuthorization() bool {
	return x.caller == x.peer && x.r.Header.Get("Authorization") != ""
}

// errStarting returns the error for a request that arrives before Start.
func (s *Server) errStarting() error {
	if dependency := s.cfg.WaitingFor(); dependency != "" {
		return reason.New(reason.NoLeader, "node %s is starting: waiting for %s", s.cfg.NodeID, dependency)
	}
	return reason.New(reason.NoLeader, "node %s is starting", s.cfg.NodeID)
}

// countFailure counts a failed produce or consume request. Like the gRPC listener, it omits the topic of a request that
// was not admitted, because the caller may be unauthorized. A client that closes its stream is not a failure,
// unless the stream was waiting for an outage to end.
func (x *exchange) countFailure(err error) {
	if !x.s.started.Load() || x.route.streams && !reason.IsOutage(err) && (x.r.Context().Err() != nil || errors.Is(err, errClientGone)) {
		return
	}
	var topic, queue string
	if x.admitted {
		topic, queue = x.r.PathValue("topic"), x.r.PathValue("queue")
	}
	switch auth.Methods[x.route.method()].Quota {
	case access.ProduceBytes:
		x.s.broker.CountProduceError(topic, err)
	case access.ConsumeBytes:
		x.s.broker.CountConsumeError(topic, queue, err)
	default:
	}
}
