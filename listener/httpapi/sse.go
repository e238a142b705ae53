package httpapi

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/danielgtaylor/huma/v2"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

const (
	// keepAliveInterval is how often a stream sends a comment, so that proxies do not close it while it is idle.
	keepAliveInterval = 15 * time.Second
	// lastEventTimeout is how long the client of an interrupted stream has to read the reason.
	lastEventTimeout = time.Second
)

// handleStream registers a route that sends server-sent events. events maps the name of each event to a value whose
// type documents its data.
//
// If the handler fails before its first event, the client gets an ordinary error response. A later error is sent as an
// event named error. The handler's context has no deadline. It is canceled when the client disconnects, its credentials
// are revoked, or the node stops.
func handleStream[I any](s *Server, r route, events map[string]any, handler func(context.Context, *I, *eventStream) error) {
	r.streams = true
	types := map[string]any{"error": Error{}}
	maps.Copy(types, events)
	schema := &huma.Schema{}
	for _, name := range slices.Sorted(maps.Keys(types)) {
		schema.OneOf = append(schema.OneOf, &huma.Schema{
			Type: huma.TypeObject, Required: []string{"event", "data"},
			Properties: map[string]*huma.Schema{
				"event": {Type: huma.TypeString, Enum: []any{name}},
				"id":    {Type: huma.TypeString},
				// The data of an event is text. OpenAPI tools expect these keywords to describe the JSON in it.
				"data": {Type: huma.TypeString, Extensions: map[string]any{
					"contentMediaType": mediaJSON, "contentSchema": s.schemaOf(reflect.TypeOf(types[name])),
				}},
			},
		})
	}
	response := &huma.Response{
		Description: "A stream of server-sent events. The schema describes one event, whose data is JSON.",
		Content:     map[string]*huma.MediaType{mediaEvents: {Schema: schema}},
	}
	register(s, r, response, func(ctx context.Context, x *exchange, in *I) error {
		x.events = &eventStream{x: x}
		return x.events.run(ctx, func(ctx context.Context) error { return handler(ctx, in, x.events) })
	})
}

// eventStream sends server-sent events to one client.
type eventStream struct {
	x  *exchange
	mu sync.Mutex // serializes the handler's events and the keep-alive comments
}

// run calls the handler, and ends it early if the stream may not continue.
func (e *eventStream) run(ctx context.Context, handler func(context.Context) error) error {
	s := e.x.s
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel(nil)
	interrupt := func(err error) {
		cancel(err)
		e.x.writeDeadline.cutOff(lastEventTimeout) // the handler may be blocked on a client that does not read
	}
	s.metrics.streams.Inc()
	defer s.metrics.streams.Dec()
	defer context.AfterFunc(s.stopping, func() { interrupt(errShuttingDown) })() //nolint:contextcheck // the server's lifetime is independent of the request
	defer auth.Watch(ctx, e.checkCaller, interrupt)()
	wg.Go(func() {
		for pause.For(ctx, keepAliveInterval) == nil {
			if err := e.keepAlive(); err != nil {
				cancel(err)
			}
		}
	})
	err := handler(ctx)
	return cmp.Or(context.Cause(ctx), err)
}

var errSessionEnded = reason.Sentinel(reason.Unauthenticated, "the session has ended; sign in again")

// checkCaller returns an error if the caller could no longer open the stream.
func (e *eventStream) checkCaller(ctx context.Context) error {
	if x := e.x; x.session != nil && x.s.sessions.get(x.session.key) == nil {
		return errSessionEnded
	}
	return e.x.s.auth.Admit(ctx)
}

// send sends one event, and blocks while the client is not reading. It releases the memory that the broker has reserved
// for the event's records. It must not be called concurrently.
func (e *eventStream) send(name string, data any) error {
	text, err := encodeJSON(data)
	if err != nil {
		return err
	}
	release, err := e.x.countResponse(len(text))
	if err != nil {
		return err
	}
	defer release()
	return e.write(name, text)
}

// sendWithID is like send, but gives the event an id, which a client sends as Last-Event-ID when it reconnects.
func (e *eventStream) sendWithID(name, id string, data any) error {
	return e.send(name+"\nid: "+id, data)
}

func (e *eventStream) write(name string, data []byte) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.x.status == 0 {
		e.x.w.Header().Set("Content-Type", mediaEvents)
		e.x.w.Header().Set("X-Accel-Buffering", "no") // nginx would otherwise hold events back
		e.x.writeHeader(http.StatusOK)
	}
	return e.flushLocked([]byte("event: "+name+"\ndata: "), data, []byte("\n\n"))
}

func (e *eventStream) keepAlive() error {
	if !e.mu.TryLock() { // an event is being written, so the stream is not idle
		return nil
	}
	defer e.mu.Unlock()
	if e.x.status == 0 {
		return nil
	}
	return e.flushLocked([]byte(":\n\n"))
}

var errClientGone = reason.Sentinel(reason.Canceled, "the client has disconnected or stopped reading")

func (e *eventStream) flushLocked(parts ...[]byte) error {
	for _, part := range parts {
		if e.x.write(part) != nil {
			return errClientGone
		}
	}
	if e.x.conn.Flush() != nil {
		return errClientGone
	}
	return nil
}
