package harness

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// ProxyFault selects S3 requests and describes how a Proxy makes them fail.
type ProxyFault struct {
	// Methods lists the methods to match. If it is empty, all methods match.
	Methods []string
	// Key selects the requests whose path contains this string. If it is empty, all paths match.
	Key string
	// From selects the requests of one node, which must have its own host. If it is nil, all senders match.
	From *Node
	// Times is the number of requests to affect. Zero means no limit.
	Times int
	// Delay is applied first. If none of the following fields is set, the request is then forwarded.
	Delay time.Duration
	// Status is returned as an S3 error without forwarding the request.
	Status int
	// Page is the status of a web page that is returned without forwarding the request, as by a gateway that is under
	// maintenance. A redirect leads to a page with the status 200 on the same proxy.
	Page int
	// Truncate forwards the request and returns only the first half of the response body. The Content-Length header
	// matches that half, so HTTP itself reports no error.
	Truncate bool
	// Drop closes the connection without forwarding the request.
	Drop bool
	// Hang blocks the request until the fault is removed or the client disconnects, and then closes the connection
	// without forwarding the request.
	Hang bool
	// DropResponse forwards the request and then closes the connection without responding. The request succeeds, but
	// the client does not learn the outcome.
	DropResponse bool
	// Hold reads the whole request, sends no response, and forwards the request when the fault is removed. This
	// simulates a request that is delayed in the network and may arrive after its client has exited.
	Hold bool
}

// Request is a request that the proxy received.
type Request struct {
	Method, Key string
	// Status is the response status. It is 0 if the response is pending or the connection was closed without one.
	Status int
	// Received is when the request's headers arrived, and Answered when the response's were sent.
	Received, Answered time.Time
}

// Proxy is a reverse proxy for an S3 server that counts requests, injects failures, and can make the server appear as
// slow as a distant store. It is safe for concurrent use.
type Proxy struct {
	addr    string
	backend *httputil.ReverseProxy

	speed                            atomic.Pointer[StoreSpeed]
	forwarded, gets, downloadedBytes atomic.Int64

	mu       sync.Mutex
	faults   []*activeFault // guarded by mu
	requests []Request      // guarded by mu
	held     []string       // guarded by mu; paths of held requests
}

type activeFault struct {
	ProxyFault
	remaining int // guarded by Proxy.mu; remaining matches, or -1 for no limit
	removed   chan struct{}
}

// StartProxy starts a proxy for the server at backend. It stops when the test ends.
func StartProxy(tb testing.TB, backend string) *Proxy {
	tb.Helper()
	return startProxyAt(tb, FreeAddr(tb), backend)
}

func startProxyAt(tb testing.TB, addr, backend string) *Proxy {
	tb.Helper()
	p := &Proxy{}
	p.SetSpeed(InstantStore())
	// With the default of two idle connections, parallel requests would open a connection each.
	transport := &http.Transport{MaxIdleConnsPerHost: 256}
	p.backend = &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: backend})
			r.Out.Host = r.In.Host // The request signature covers the Host header.
		},
		Transport:  transport,
		BufferPool: &copyBuffers,
		ErrorLog:   log.New(io.Discard, "", 0),
	}
	var lc net.ListenConfig
	l, err := lc.Listen(tb.Context(), "tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	p.addr = l.Addr().String()
	srv := &http.Server{Handler: p, ReadHeaderTimeout: time.Minute, ErrorLog: log.New(io.Discard, "", 0)}
	serveErr := make(chan error, 1)
	go func() { serveErr <- srv.Serve(l) }()
	tb.Cleanup(func() {
		p.Heal()
		_ = srv.Close()
		transport.CloseIdleConnections()
		if err := <-serveErr; !errors.Is(err, http.ErrServerClosed) {
			tb.Errorf("S3 proxy: %v", err)
		}
	})
	return p
}

// Addr returns the proxy's host and port.
func (p *Proxy) Addr() string { return p.addr }

// Inject activates a fault and returns a function that removes it.
func (p *Proxy) Inject(f ProxyFault) (remove func()) {
	a := &activeFault{ProxyFault: f, remaining: f.Times, removed: make(chan struct{})}
	if f.Times == 0 {
		a.remaining = -1
	}
	p.mu.Lock()
	p.faults = append(p.faults, a)
	p.mu.Unlock()
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if i := slices.Index(p.faults, a); i >= 0 {
			p.faults = slices.Delete(p.faults, i, i+1)
			close(a.removed)
		}
	})
}

// Down simulates an outage by closing every connection without a response, until up is called.
func (p *Proxy) Down() (up func()) { return p.Inject(ProxyFault{Drop: true}) }

// Heal removes all faults.
func (p *Proxy) Heal() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.faults {
		close(a.removed)
	}
	p.faults = nil
}

// Requests returns the requests received so far.
func (p *Proxy) Requests() []Request {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.requests)
}

// Count returns the number of requests with the given method whose path contains key. Bucket listings have the method
// LIST.
func (p *Proxy) Count(method, key string) int {
	n := 0
	for _, r := range p.Requests() {
		if r.Method == method && strings.Contains(r.Key, key) {
			n++
		}
	}
	return n
}

// Held returns the paths of all requests that a Hold fault has delayed, including those that have since been forwarded.
func (p *Proxy) Held() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.held)
}

// holdAndForward buffers a request and forwards it once the fault is removed.
func (p *Proxy) holdAndForward(r *http.Request, removed <-chan struct{}) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // The client died before it had sent the whole request.
	}
	p.mu.Lock()
	p.held = append(p.held, r.URL.Path)
	p.mu.Unlock()
	<-removed
	r = r.Clone(context.WithoutCancel(r.Context()))
	r.Body = io.NopCloser(bytes.NewReader(body))
	p.backend.ServeHTTP(httptest.NewRecorder(), r)
}

// ServeHTTP applies the first matching fault to a request, or forwards the request if none matches.
func (p *Proxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == maintenancePath {
		servePage(w, r, http.StatusOK)
		return
	}
	rec := p.track(w, r)
	f := p.match(r)
	if f == nil {
		p.forward(rec, r)
		return
	}
	if f.Delay > 0 && !wait(r.Context(), f.removed, f.Delay) {
		panic(http.ErrAbortHandler)
	}
	switch {
	case f.Hang:
		wait(r.Context(), f.removed, time.Hour)
		panic(http.ErrAbortHandler)
	case f.Drop:
		panic(http.ErrAbortHandler)
	case f.Hold:
		p.holdAndForward(r, f.removed)
		panic(http.ErrAbortHandler)
	case f.DropResponse:
		p.backend.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case f.Page != 0:
		servePage(rec, r, f.Page)
	case f.Truncate:
		p.forwardTruncated(rec, r)
	case f.Status != 0:
		rec.Header().Set("Content-Type", "application/xml")
		rec.Header().Set("X-Amz-Request-Id", "injected")
		rec.WriteHeader(f.Status)
		if r.Method != http.MethodHead {
			_, _ = io.WriteString(rec, `<?xml version="1.0" encoding="UTF-8"?><Error><Code>`+errorCode(f.Status)+
				`</Code><Message>injected by the test</Message></Error>`)
		}
	default:
		p.forward(rec, r)
	}
}

// track adds a request to p.requests and returns a writer that records the response status there.
func (p *Proxy) track(w http.ResponseWriter, r *http.Request) *statusRecorder {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := len(p.requests)
	p.requests = append(p.requests, Request{Method: operation(r), Key: r.URL.Path, Received: time.Now()})
	return &statusRecorder{ResponseWriter: w, onStatus: func(status int) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.requests[i].Status, p.requests[i].Answered = status, time.Now()
	}}
}

func (p *Proxy) match(r *http.Request) *activeFault {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.faults {
		if len(f.Methods) > 0 && !slices.Contains(f.Methods, operation(r)) {
			continue
		}
		if !strings.Contains(r.URL.Path, f.Key) || f.remaining == 0 {
			continue
		}
		if f.From != nil && !strings.HasPrefix(r.RemoteAddr, f.From.host()+":") {
			continue
		}
		if f.remaining > 0 {
			f.remaining--
		}
		return f
	}
	return nil
}

// operation returns the HTTP method of a request, or LIST for a bucket listing.
func operation(r *http.Request) string {
	if r.Method == http.MethodGet && r.URL.Query().Has("list-type") {
		return "LIST"
	}
	return r.Method
}

func errorCode(status int) string {
	switch status {
	case http.StatusServiceUnavailable:
		return "SlowDown"
	case http.StatusForbidden:
		return "AccessDenied"
	case http.StatusNotFound:
		return "NoSuchKey"
	default:
		return "InternalError"
	}
}

// wait blocks until d has elapsed or removed is closed. It returns false if ctx is done first.
func wait(ctx context.Context, removed <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-removed:
		return true
	case <-ctx.Done():
		return false
	}
}

// statusRecorder passes the status of a response to onStatus before sending it.
type statusRecorder struct {
	http.ResponseWriter
	onStatus func(status int)
}

// WriteHeader implements http.ResponseWriter.
func (s *statusRecorder) WriteHeader(status int) {
	s.onStatus(status)
	s.ResponseWriter.WriteHeader(status)
}

// Unwrap returns the underlying writer for http.ResponseController.
func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }
