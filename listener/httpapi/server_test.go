package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// conditionTimeout limits every wait for a condition.
const conditionTimeout = 20 * time.Second

// mayAlterCluster is the ACL that the routes of newEchoFixture require, because they are missing from auth.Methods.
var mayAlterCluster = access.ACL{User: "alice", Type: access.Clusters, Operation: access.Alter}

type echo struct {
	Text   string  `json:"text"`
	Offset *Offset `json:"offset,omitzero"`
}

type echoInput struct {
	Offset Optional[Offset] `query:"offset"`
	Body   echo
}

type repeatInput struct {
	Bytes int `query:"bytes"`
}

// newEchoFixture returns an unstarted fixture with additional routes that exercise the server without the broker.
func newEchoFixture(t *testing.T, cfg Config) *fixture {
	t.Helper()
	f := newUnstartedFixture(t, cfg)
	handle(f.server, route{ID: "Echo", Method: http.MethodPost, Path: "/echo"}, func(_ context.Context, in *echoInput) (*echo, error) {
		if in.Offset.IsSet {
			in.Body.Offset = &in.Offset.Value
		}
		return &in.Body, nil
	})
	handle(f.server, route{ID: "Raw", Method: http.MethodPost, Path: "/raw", RawBody: map[string]any{mediaJSON: echo{}}},
		func(ctx context.Context, _ *noInput) (*echo, error) {
			body, _ := rawBody(ctx)
			return &echo{Text: string(body)}, ctx.Err()
		})
	handle(f.server, route{ID: "Repeat", Method: http.MethodGet, Path: "/repeat"}, func(_ context.Context, in *repeatInput) (*echo, error) {
		return &echo{Text: strings.Repeat("x", in.Bytes)}, nil // panics if the count is negative
	})
	handleStream(f.server, route{ID: "Idle", Method: http.MethodGet, Path: "/idle"}, map[string]any{"echo": echo{}},
		func(ctx context.Context, in *repeatInput, e *eventStream) error {
			if err := e.send("echo", echo{Text: strings.Repeat("x", in.Bytes)}); err != nil {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		})
	return f
}

// rawClient sends requests byte by byte on one connection.
type rawClient struct {
	t *testing.T
	net.Conn
	reader *bufio.Reader
}

// dialAndSend opens a connection and sends the header of a request.
func (f *fixture) dialAndSend(method, path string, headers ...string) *rawClient {
	f.t.Helper()
	conn, err := net.Dial("tcp", f.http.Listener.Addr().String())
	require.NoError(f.t, err)
	f.t.Cleanup(func() { _ = conn.Close() })
	require.NoError(f.t, conn.SetDeadline(time.Now().Add(conditionTimeout)))
	c := &rawClient{f.t, conn, bufio.NewReader(conn)}
	c.send(strings.Join(append([]string{method + " " + basePath + path + " HTTP/1.1", "Host: localhost"}, headers...), "\r\n") + "\r\n\r\n")
	return c
}

func (c *rawClient) send(text string) {
	c.t.Helper()
	_, err := io.WriteString(c, text)
	require.NoError(c.t, err)
}

func (c *rawClient) receive() reply {
	c.t.Helper()
	res, err := http.ReadResponse(c.reader, nil)
	require.NoError(c.t, err)
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	require.NoError(c.t, err)
	return reply{c.t, res.StatusCode, res.Header, string(body)}
}

func awaitBytes(t *testing.T, l *inflight.Limiter, want int64) {
	t.Helper()
	require.Eventually(t, func() bool { return l.Bytes() == want }, conditionTimeout, time.Millisecond)
}

func TestInputIsDecodedStrictly(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.start()
	for _, c := range []struct{ query, body, want string }{
		{"", `{"text":"a","extra":1}`, "extra"},
		{"", `{"Text":"a"}`, "Text"},
		{"", `{"text":"a","text":"b"}`, "duplicate"},
		{"", "{\"text\":\"\xff\"}", "UTF-8"},
		{"", `{"text":"a"} {}`, "invalid JSON"},
		{"", `{"text":1}`, "text: expected string"},
		{"", `{}`, "text"},
		{"", ``, "required"},
		{"", `{"text":"","offset":-1}`, "offset"},
		{"", `{"text":"","offset":1.5}`, "offset"},
		{"", `{"text":"","offset":{}}`, "offset"},
		{"", `{"text":"","offset":"9223372036854775808"}`, "offset"},
		{"?offset=-1", `{"text":""}`, "offset"},
		{"?offset=x", `{"text":""}`, "offset"},
		{"?offset=1&offset=2", `{"text":""}`, "2 times"},
		{"?ofset=1", `{"text":""}`, "ofset: unknown"},
		{"?offset=%zz", `{"text":""}`, "query"},
	} {
		got := f.do(http.MethodPost, "/echo"+c.query, c.body).requireError(http.StatusBadRequest, "INVALID_FIELD")
		assert.Contains(t, got.Message, c.want, "%s %s", c.query, c.body)
	}
	f.do(http.MethodDelete, "/session", `{"all":true}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.header.Set("Content-Encoding", "gzip")
	f.do(http.MethodPost, "/echo", "x").requireError(http.StatusUnsupportedMediaType, "INVALID_FIELD")
}

func TestOffsetsStayExact(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.start()
	const want = `{"text":"","offset":"9007199254740993"}` + "\n"
	require.Equal(t, want, f.do(http.MethodPost, "/echo", want).body)                                    //nolint:testifylint // JSONEq would round numbers
	require.Equal(t, want, f.do(http.MethodPost, "/echo", `{"text":"","offset":9007199254740993}`).body) //nolint:testifylint // as above
	require.Equal(t, want, f.do(http.MethodPost, "/echo?offset=9007199254740993", `{"text":""}`).body)   //nolint:testifylint // as above
}

func TestFormContentTypeAndByteOrderMarkAreAccepted(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.start()
	f.header.Set("Content-Type", "application/x-www-form-urlencoded")
	require.Equal(t, "a+b&c", call[echo](f, http.MethodPost, "/echo", "\uFEFF"+`{"text":"a+b&c"}`).Text)
	require.Equal(t, "raw", call[echo](f, http.MethodPost, "/raw", "\uFEFFraw").Text)
}

func TestUnknownRoutesGetJSONErrors(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.start()
	for _, path := range []string{"", "/nothing", "/users/", "//users", "/users/../acls"} {
		f.do(http.MethodGet, path, "").requireError(http.StatusNotFound, "INVALID_FIELD")
	}
	r := f.do(http.MethodOptions, "/users", "")
	r.requireError(http.StatusMethodNotAllowed, "INVALID_FIELD")
	require.Equal(t, "GET, POST", r.header.Get("Allow"))
	require.Equal(t, "no-store", r.header.Get("Cache-Control"))
	require.Equal(t, "nosniff", r.header.Get("X-Content-Type-Options"))
	require.Contains(t, r.header.Get("Content-Security-Policy"), "default-src 'none'")
	require.Equal(t, http.StatusMethodNotAllowed, f.do(http.MethodHead, "/idle", "").status)
}

func TestOnlyInternalFailuresHaveStatus500(t *testing.T) {
	for r := reason.InvalidField; r <= reason.OffsetConflict; r++ {
		internal := r == reason.Internal || r == reason.CorruptData
		assert.Equal(t, internal, statusOf(reason.New(r, "")) == http.StatusInternalServerError, r.String())
	}
}

func TestStartingNodeSaysWhatItWaitsFor(t *testing.T) {
	f := newUnstartedFixture(t, Config{})
	f.http.Start()
	e := f.do(http.MethodGet, "/users", "").requireError(http.StatusServiceUnavailable, "NO_LEADER")
	require.Equal(t, "node n1 is starting: waiting for the other nodes", e.Message)
	require.Equal(t, "n1", call[Session](f, http.MethodGet, "/session", "").NodeID)
	f.server.Start(f.backend)
	call[UserList](f, http.MethodGet, "/users", "")
}

func TestRequestsAreRejectedBeforeTheirBodyIsSent(t *testing.T) {
	f := newEchoFixture(t, Config{MaxRequestBytes: 2 << 20})
	f.start()
	for path, limit := range map[string]int{"/raw": 2 << 20, "/echo": maxJSONBodyBytes, "/session": maxSmallBodyBytes} {
		length := fmt.Sprint("Content-Length: ", limit+1)
		f.dialAndSend(http.MethodPost, path, length).receive().requireError(http.StatusRequestEntityTooLarge, "REQUEST_TOO_LARGE")
		f.dialAndSend(http.MethodPost, path, length, "Expect: 100-continue").receive().requireError(http.StatusRequestEntityTooLarge, "REQUEST_TOO_LARGE")
	}
	f.enforce("alice")
	r := f.dialAndSend(http.MethodPost, "/raw", "Content-Length: 10").receive()
	r.requireError(http.StatusUnauthorized, "UNAUTHENTICATED")
	require.Equal(t, "Bearer", r.header.Get("WWW-Authenticate"))
}

func TestChunkedBodyIsLimited(t *testing.T) {
	const limit = 5*firstChunkedBytes + 1
	f := newEchoFixture(t, Config{MaxRequestBytes: limit})
	f.start()
	body := strings.Repeat("0123456", limit)[:limit]
	c := f.dialAndSend(http.MethodPost, "/raw", "Transfer-Encoding: chunked")
	c.send(fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", limit, body))
	require.JSONEq(t, `{"text":"`+body+`"}`, c.receive().body)

	c = f.dialAndSend(http.MethodPost, "/raw", "Transfer-Encoding: chunked")
	c.send(fmt.Sprintf("%x\r\n%sx\r\n", limit+1, body)) // the body never ends
	c.receive().requireError(http.StatusRequestEntityTooLarge, "REQUEST_TOO_LARGE")
	awaitBytes(t, f.backend.Requests, 0)
}

func TestBodiesCountTowardTheInflightLimit(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.backend.Requests = inflight.NewLimiter(1000)
	f.start()
	c := f.dialAndSend(http.MethodPost, "/raw", "Content-Length: 999")
	awaitBytes(t, f.backend.Requests, 999)
	r := f.do(http.MethodPost, "/raw", "ab")
	r.requireError(http.StatusTooManyRequests, "TOO_MANY_INFLIGHT_BYTES")
	require.Equal(t, "1", r.header.Get("Retry-After"))

	require.NoError(t, c.Close())
	awaitBytes(t, f.backend.Requests, 0)
	call[echo](f, http.MethodPost, "/raw", "ab")
}

func TestUnreadResponsesCountTowardTheInflightLimit(t *testing.T) {
	const size = 8 << 20 // more than the socket buffers hold
	f := newEchoFixture(t, Config{})
	f.backend.Responses = inflight.NewLimiter(size)
	f.start()
	c := f.dialAndSend(http.MethodGet, fmt.Sprint("/repeat?bytes=", size))
	awaitBytes(t, f.backend.Responses, int64(size+len(`{"text":""}`)))
	large := fmt.Sprint("/repeat?bytes=", minCountedBytes)
	f.do(http.MethodGet, large, "").requireError(http.StatusTooManyRequests, "TOO_MANY_INFLIGHT_BYTES")
	call[echo](f, http.MethodGet, "/repeat?bytes=1", "")

	require.NoError(t, c.Close())
	awaitBytes(t, f.backend.Responses, 0)
	call[echo](f, http.MethodGet, large, "")
}

func TestReadTimeoutBreaksNeitherUploadsNorStreams(t *testing.T) {
	const readTimeout = 100 * time.Millisecond
	f := newEchoFixture(t, Config{})
	f.http.Config.ReadHeaderTimeout, f.http.Config.ReadTimeout = conditionTimeout, readTimeout
	f.start()
	stream := f.open(http.MethodGet, "/idle", "") //nolint:bodyclose // open closes it
	c := f.dialAndSend(http.MethodPost, "/raw", "Content-Length: 4")
	c.send("sl")
	<-time.After(3 * readTimeout) // the pause is the scenario
	c.send("ow")
	require.JSONEq(t, `{"text":"slow"}`, c.receive().body)
	require.InDelta(t, 1, testutil.ToFloat64(f.server.metrics.streams), 0)
	f.server.Stop(t.Context())
	requireLastEvent(t, stream, "SHUTTING_DOWN")
	require.Zero(t, testutil.ToFloat64(f.server.metrics.streams))
	f.do(http.MethodGet, "/users", "").requireError(http.StatusServiceUnavailable, "SHUTTING_DOWN")
}

// requireLastEvent reads a stream from /idle, which must end with an error.
func requireLastEvent(t *testing.T, stream *http.Response, reason string) {
	t.Helper()
	text, err := io.ReadAll(stream.Body)
	require.NoError(t, err)
	require.Equal(t, mediaEvents, stream.Header.Get("Content-Type"))
	require.Regexp(t, `^event: echo\ndata: {"text":""}\n\n(:\n\n)*event: error\ndata: {"error":{"reason":"`+reason+`".*}\n\n$`, string(text))
}

func TestStopEndsAStreamThatIsNotRead(t *testing.T) {
	t.Parallel()
	f := newEchoFixture(t, Config{})
	f.start()
	f.dialAndSend(http.MethodGet, fmt.Sprint("/idle?bytes=", 8<<20))
	require.Eventually(t, func() bool { return f.backend.Responses.Bytes() > 0 }, conditionTimeout, time.Millisecond)
	ctx, cancel := context.WithTimeout(t.Context(), conditionTimeout)
	defer cancel()
	f.server.Stop(ctx)
	require.Zero(t, f.backend.Responses.Bytes())
}

func TestStreamEndsWhenItsPermissionIsRevoked(t *testing.T) {
	t.Parallel()
	f := newEchoFixture(t, Config{})
	f.start()
	f.enforce("alice", mayAlterCluster)
	stream := f.open(http.MethodGet, "/idle", "") //nolint:bodyclose // open closes it
	_, err := f.auth.Admin().ChangeACLs(f.asSocket(), []access.ACL{mayAlterCluster}, nil)
	require.NoError(t, err)
	requireLastEvent(t, stream, "PERMISSION_DENIED")
}

func TestRequestQuotaApplies(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.start()
	f.enforce("alice", mayAlterCluster)
	require.NoError(t, f.auth.Admin().SetQuotas(f.asSocket(), []access.Quota{{User: "alice", Kind: access.Requests, PerSecond: 0.01}}))
	f.do(http.MethodGet, "/repeat", "") // the first request may be served on credit
	e := f.do(http.MethodGet, "/repeat", "").requireError(http.StatusTooManyRequests, "TOO_MANY_INFLIGHT_BYTES")
	require.Equal(t, "requests", e.Metadata["quota"])
}

func TestLargeResponsesAreCompressed(t *testing.T) {
	f := newEchoFixture(t, Config{})
	f.start()
	path := fmt.Sprint("/repeat?bytes=", minGzipBytes)
	require.True(t, f.open(http.MethodGet, path, "").Uncompressed) //nolint:bodyclose // open closes it
	require.Len(t, call[echo](f, http.MethodGet, path, "").Text, minGzipBytes)
	require.Empty(t, f.dialAndSend(http.MethodGet, path).receive().header.Get("Content-Encoding"))
}

// lockedText collects a log.
type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestPanicIsLoggedAndRedacted(t *testing.T) {
	var log lockedText
	f := newEchoFixture(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	f.start()
	f.enforce("alice", mayAlterCluster, access.ACL{User: "alice", Type: access.Clusters, Operation: access.Describe, Deny: true})
	e := f.do(http.MethodGet, "/repeat?bytes=-1", "").requireError(http.StatusInternalServerError, "INTERNAL")
	require.Equal(t, "the node failed to handle the request", e.Message)
	f.http.Close() // waits for the handler
	require.Regexp(t, `level=ERROR msg="request failed".*negative Repeat count`, log.String())
}

func TestFailuresCountAsProducerAndConsumerErrors(t *testing.T) {
	reg := prometheus.NewRegistry()
	f := newFixture(t, func(c *backendConfig) { c.Metrics = broker.NewMetrics(reg) })
	f.Meta.CreateTopic(t, "t", 1, nil)
	f.do(http.MethodPost, "/topics/t/records", "{").requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.do(http.MethodGet, "/topics/t/records?limit=x", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	text, err := testutil.CollectAndFormat(reg, expfmt.TypeTextPlain, "streamhouse_producer_errors_total", "streamhouse_consumer_errors_total")
	require.NoError(t, err)
	require.Contains(t, string(text), `streamhouse_producer_errors_total{error_type="invalid",topic="t"} 1`)
	require.Contains(t, string(text), `streamhouse_consumer_errors_total{consumer_group="",error_type="invalid",topic="t"} 1`)
}

func TestRequestsAreCountedAndTraced(t *testing.T) {
	const traceID = "0af7651916cd43dd8448eb211c80319c"
	reg, spans := prometheus.NewRegistry(), tracetest.NewSpanRecorder()
	f := newEchoFixture(t, Config{Registerer: reg, TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))})
	f.start()
	f.header.Set("Traceparent", "00-"+traceID+"-b7ad6b7169203331-01")
	f.do(http.MethodGet, "/repeat", "")
	f.do(http.MethodGet, "/repeat?bytes=x", "")
	f.do(http.MethodGet, "/secret-name", "")
	f.http.Close() // waits for the handlers
	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(`
# HELP streamhouse_http_requests_total Total number of completed requests to the HTTP API, by operation and status code.
# TYPE streamhouse_http_requests_total counter
streamhouse_http_requests_total{code="200",operation="Repeat"} 1
streamhouse_http_requests_total{code="400",operation="Repeat"} 1
streamhouse_http_requests_total{code="404",operation="unknown"} 1
`), "streamhouse_http_requests_total"))
	require.Len(t, spans.Ended(), 2)
	require.Equal(t, "GET /api/v1/repeat", spans.Ended()[0].Name())
	require.Equal(t, traceID, spans.Ended()[0].SpanContext().TraceID().String())
}

func TestStreamThatEndsAtShutdownIsNoWarning(t *testing.T) {
	var log lockedText
	f := newEchoFixture(t, Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	f.start()
	stream := f.open(http.MethodGet, "/idle", "") //nolint:bodyclose // open closes it
	f.server.Stop(t.Context())
	requireLastEvent(t, stream, "SHUTTING_DOWN")
	require.Empty(t, log.String())
}
