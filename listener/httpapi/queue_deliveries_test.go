package httpapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/schema"
)

// receive locks exactly n records of the queue q for the worker w.
func (f *fixture) receive(query string, n int) []Delivery {
	f.t.Helper()
	body := f.marshal(ReceiveRequest{MaxRecords: int32(n), WaitMs: 20_000, Worker: "w"})
	deliveries := call[Deliveries](f, http.MethodPost, "/queues/q/receive?"+query, body).Deliveries
	require.Len(f.t, deliveries, n)
	return deliveries
}

func (f *fixture) settle(settlements ...Settlement) []SettleResult {
	f.t.Helper()
	return call[SettleResults](f, http.MethodPost, "/queues/q/settle", f.marshal(map[string]any{"settlements": settlements})).Results
}

func TestEachSettlementHasItsOwnResult(t *testing.T) {
	f := newQueueFixture(t, "a", "b", "c")
	d := f.receive("", 3)
	require.JSONEq(t, `{"deliveries":[]}`, f.do(http.MethodPost, "/queues/q/receive", "").body)
	require.Empty(t, f.settle([]Settlement{}...), "a script may settle the empty result of a poll")
	accept, renew := Settlement{Receipt: d[0].Receipt, Action: "accept"}, Settlement{Receipt: d[2].Receipt, Action: "renew"}
	require.Equal(t, []SettleResult{{}, {}, {LockDurationMs: 3_600_000}}, f.settle(accept, Settlement{d[1].Receipt, "release", new(int64(600_000))}, renew))
	results := f.settle(accept, Settlement{Receipt: d[1].Receipt, Action: "accept"}, renew)
	require.Equal(t, "ALREADY_SETTLED", results[0].Error.Reason)
	require.Equal(t, "LOCK_LOST", results[1].Error.Reason)
	require.Nil(t, results[2].Error)
	require.Equal(t, QueueCounts{Locked: 1, Delayed: 1}, f.queue().Counts)

	first := call[UnsettledList](f, http.MethodGet, "/queues/q/unsettled?limit=1", "")
	require.Equal(t, "delayed", first.Records[0].State)
	require.Greater(t, first.Records[0].DueMs, d[1].TimestampMs+500_000)
	for _, query := range []string{"cursor=" + first.NextCursor, "state=locked"} {
		records := call[UnsettledList](f, http.MethodGet, "/queues/q/unsettled?"+query, "").Records
		require.Equal(t, []UnsettledRecord{{Topic: "t", Offset: 2, State: "locked", DeliveryCount: 1, Holder: "w", DueMs: records[0].DueMs}}, records)
	}
	require.Empty(t, call[UnsettledList](f, http.MethodGet, "/queues/q/unsettled?topic=t&partition=1", "").Records)
}

func TestDeliveriesAreEncodedLikeOtherRecords(t *testing.T) {
	f := newQueueFixture(t)
	id := f.addVersion("t-value", NewSchema{Schema: paymentV1}).SchemaID
	f.writeBinary(
		map[string]any{"key_base64": []byte{0xff}, "value_base64": schema.Frame(id, avroLong(7))},
		map[string]any{"key": "odd", "value_base64": schema.Frame(99, nil)},
		map[string]any{"value": "", "headers": []Header{{Key: "null"}, {Key: "empty", Value: new("")}, {Key: "binary", ValueBase64: []byte{0xff}}}},
		map[string]any{},
	)
	const query = "decode=true&key_format=int"
	want := call[RecordPage](f, http.MethodGet, recordsPath+"?"+query, "").Records
	require.NotEmpty(t, want[1].ValueDecoded.Error)
	for i, d := range f.receive(query, 4) {
		require.Equal(t, Delivery{Topic: "t", Record: want[i], DeliveryCount: 1, Receipt: d.Receipt, LockDurationMs: 3_600_000}, d)
	}
}

func TestRecordsBeyondTheDecodingLimitAreStillDelivered(t *testing.T) {
	f := newQueueFixture(t)
	id := f.addVersion("t-value", NewSchema{Schema: strings.Replace(paymentV1, `"id"`, `"`+strings.Repeat("x", 100<<10)+`"`, 1)}).SchemaID
	value := schema.Frame(id, avroLong(1000))
	f.writeBinary(slices.Repeat([]map[string]any{{"value_base64": value}}, 90)...)
	d := f.receive("decode=true", 90)
	require.Empty(t, d[80].ValueDecoded.Error)
	require.Contains(t, d[89].ValueDecoded.Error, "request fewer records")
	require.Equal(t, value, d[89].ValueBase64)
}

// brokenConnection buffers a response, and then fails to send it.
type brokenConnection struct{ discardedResponse }

func (brokenConnection) FlushError() error { return io.ErrClosedPipe }

func TestUnsentRecordsAreReleased(t *testing.T) {
	f := newQueueFixture(t, "a")
	target := f.http.URL + basePath + "/queues/q/receive"
	f.server.ServeHTTP(brokenConnection{}, httptest.NewRequestWithContext(t.Context(), http.MethodPost, target, strings.NewReader(`{"wait_ms":20000}`)))
	require.Equal(t, QueueCounts{Ready: 1}, f.queue().Counts)
	require.EqualValues(t, 2, f.receive("", 1)[0].DeliveryCount)
	awaitBytes(t, f.backend.Responses, 0)
}

func TestIsolatedDeliveryIsMarkedAndCanBeSkipped(t *testing.T) {
	f := newSubjectsFixture(t)
	f.writeBinary(map[string]any{"value": "a"})
	configs := map[string]string{"share.delivery.count.limit": "3", "share.record.lock.duration.ms": "1000", "share.retry.backoff.ms": "0"}
	call[noContent](f, http.MethodPost, "/queues", f.marshal(NewQueue{Name: "q", Topics: []string{"t"}, Configs: configs}))
	require.False(t, f.receive("", 1)[0].Suspect)
	for _, skip := range []string{"skip_suspect", "skip_isolated"} { // The lock expires during the wait.
		require.JSONEq(t, `{"deliveries":[]}`, f.do(http.MethodPost, "/queues/q/receive", `{"wait_ms":1500,"`+skip+`":true}`).body)
		d := f.receive("", 1)[0]
		require.Equal(t, []bool{true, skip == "skip_isolated"}, []bool{d.Suspect, d.Isolated})
	}
}
