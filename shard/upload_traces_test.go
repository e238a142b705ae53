package shard

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/trace"
)

func spanContext(id byte, flags trace.TraceFlags) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{id}, SpanID: trace.SpanID{id}, TraceFlags: flags})
}

// The links of a failed upload move to the next upload, ahead of newer links and within the limit.
func TestWaitingTraces(t *testing.T) {
	var w waitingTraces
	ids := func() (out []byte) {
		for _, l := range w.take() {
			id := l.SpanContext.TraceID()
			out = append(out, id[0])
		}
		return out
	}
	w.add(spanContext(1, trace.FlagsSampled))
	w.add(spanContext(2, 0)) // not sampled
	failedLinks := w.take()
	require.Len(t, failedLinks, 1)
	w.add(spanContext(3, trace.FlagsSampled))
	w.putBack(failedLinks)
	require.Equal(t, []byte{1, 3}, ids())
	require.Empty(t, ids())

	for i := range byte(maxWaitingTraces) {
		w.add(spanContext(10+i, trace.FlagsSampled))
	}
	w.putBack(failedLinks)
	kept := ids()
	require.Len(t, kept, maxWaitingTraces)
	require.Equal(t, []byte{1, 10}, kept[:2])
	w.putBack(nil)
	require.Empty(t, ids())
}
