package grpcserver

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// The bytes in flight and their limit are exported as gauges.
func TestInflightBytesAreExported(t *testing.T) {
	reg := prometheus.NewRegistry()
	g := NewGuard(Config{Callers: "clients", MaxInflightBytes: 100, LargeResponses: map[string]bool{"/m": true}, Registerer: reg})
	requests, responses := g.Requests, g.Responses
	require.True(t, requests.Admit(t.Context(), 60))
	require.False(t, requests.Admit(t.Context(), 60))
	ctx, response := responses.WithResponse(t.Context())
	require.NoError(t, inflight.Reserve(ctx, 70))
	require.NoError(t, g.decoded.Acquire(ctx, 80))
	const text = `
# HELP streamhouse_inflight_answer_bytes Bytes of responses that clients have requested but not yet read. The limit is the same as for requests.
# TYPE streamhouse_inflight_answer_bytes gauge
streamhouse_inflight_answer_bytes %d
# HELP streamhouse_inflight_decoded_bytes Memory reserved for decoded requests, in bytes.
# TYPE streamhouse_inflight_decoded_bytes gauge
streamhouse_inflight_decoded_bytes{callers="clients"} %d
# HELP streamhouse_inflight_request_bytes Bytes of requests currently in flight, including requests that are still being received.
# TYPE streamhouse_inflight_request_bytes gauge
streamhouse_inflight_request_bytes{callers="clients"} %d
# HELP streamhouse_inflight_request_limit_bytes Limit on the bytes of requests in flight, above which requests are rejected.
# TYPE streamhouse_inflight_request_limit_bytes gauge
streamhouse_inflight_request_limit_bytes{callers="clients"} 100
`
	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(fmt.Sprintf(text, 70, 80, 60))))
	requests.Release(60)
	g.decoded.Release(80)
	response.End()
	require.NoError(t, testutil.GatherAndCompare(reg, strings.NewReader(fmt.Sprintf(text, 0, 0, 0))))
}

func TestWithDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(Config{Deadline: 30 * time.Second})
		ctx, cancel := g.withDeadline(t.Context(), nil)
		defer cancel()
		deadline, ok := ctx.Deadline()
		require.True(t, ok)
		require.WithinDuration(t, time.Now().Add(30*time.Second), deadline, 5*time.Second)
		for _, d := range []time.Duration{time.Second, time.Minute} {
			outer, cancelOuter := context.WithTimeout(t.Context(), d)
			inner, cancelInner := g.withDeadline(outer, nil)
			a, _ := outer.Deadline()
			b, _ := inner.Deadline()
			require.InDelta(t, float64(min(d/deadlineMarginDivisor, maxDeadlineMargin)), float64(a.Sub(b)), float64(20*time.Millisecond))
			cancelInner()
			cancelOuter()
		}
	})
}

func TestRequestLogFollowsLevelChanges(t *testing.T) {
	logs, level := &bytes.Buffer{}, new(slog.LevelVar)
	l := newRequestLog(slog.New(slog.NewTextHandler(logs, &slog.HandlerOptions{Level: level})))
	l.finish(t.Context(), "/before", l.start(t.Context()), nil, nil, nil)
	require.Empty(t, logs.String())
	level.Set(slog.LevelDebug)
	l.finish(t.Context(), "/after", l.start(t.Context()), nil, nil, nil)
	require.Contains(t, logs.String(), "method=/after")
}

func TestRequestLog(t *testing.T) {
	logs := &bytes.Buffer{}
	c := newRequestLog(slog.New(slog.NewTextHandler(logs, &slog.HandlerOptions{Level: slog.LevelDebug})))
	logLine := func(req, res any, err error) string {
		logs.Reset()
		c.finish(t.Context(), "/m", c.start(t.Context()), req, res, err)
		return logs.String()
	}
	line := logLine(&streamhousev1.ProduceBatchRequest{Topic: "orders", Partition: new(int32(3))},
		&streamhousev1.ProduceBatchResponse{Batches: []*streamhousev1.WrittenBatch{{BaseOffset: 7, Records: 2}, {Records: 3}}}, nil)
	require.Regexp(t, `level=DEBUG msg=request method=/m topic=orders partition=3 base_offset=7 records=5 took=\d`, line)
	line = logLine(&streamhousev1.ConsumeRequest{Topic: "orders", Group: "g", Offset: 9}, &streamhousev1.ConsumeResponse{NextOffset: 9}, nil)
	require.Contains(t, line, "topic=orders group=g partition=0 offset=9 records=0 next_offset=9")
	line = logLine(&nodev1.AppendRequest{Shard: 4, Batches: []*nodev1.PartitionBatch{{Topic: "orders"}}}, nil, nil)
	require.Contains(t, line, "shard=4 topic=orders batches=1")

	long := strings.Repeat("x", 1<<20)
	line = logLine(&streamhousev1.ConsumeRequest{Topic: long, Group: long}, nil, reason.Invalid("topic", "too long"))
	require.Less(t, len(line), 1<<10, "long names are truncated")
	require.Contains(t, logLine(&nodev1.AppendRequest{Batches: []*nodev1.PartitionBatch{{Topic: long}}}, nil, nil), "… batches=1")

	line = logLine(nil, nil, &reason.Error{Reason: reason.NoLeader, Cause: errTest})
	require.Contains(t, line, "level=WARN")
	require.Contains(t, line, `reason=NO_LEADER cause="test error"`)
	require.Contains(t, logLine(nil, nil, reason.Invalid("f", "bad")), "level=DEBUG", "a client error")
	require.Contains(t, logLine(nil, nil, errTest), "level=ERROR", "a node error")
}
