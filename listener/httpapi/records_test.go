package httpapi

import (
	"bufio"
	"net/http"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const recordsPath = "/topics/t/records"

func newRecordsFixture(t *testing.T, options ...func(*backendConfig)) *fixture {
	t.Helper()
	f := newFixture(t, options...)
	f.Meta.CreateTopic(t, "t", 4, nil)
	return f
}

func TestRecordsKeepTheirContent(t *testing.T) {
	f := newRecordsFixture(t)
	f.header.Set("Content-Type", "application/x-ndjson; charset=utf-8")
	written := f.do(http.MethodPost, recordsPath, "\ufeff"+`{"partition":1,"timestamp_ms":1,"key":"","value":"größe <b>"}`+"\r\n\r\n"+
		`{"partition":0,"timestamp_ms":2,"key_base64":"/w==","headers":[{"key":"h"},{"key":"h","value_base64":"gA=="}]}`+"\n"+
		`{"partition":1,"timestamp_ms":3,"value_base64":"dGV4dA=="}`)
	require.JSONEq(t, `{"records":[{"partition":1,"offset":"0"},{"partition":0,"offset":"0"},{"partition":1,"offset":"1"}]}`, written.body)

	for path, want := range map[string]string{
		"1/records/0":                   `{"partition":1,"offset":"0","timestamp_ms":1,"key":"","value":"größe <b>","headers":[],"size_bytes":11}`,
		"1/records/0?max_value_bytes=3": `{"partition":1,"offset":"0","timestamp_ms":1,"key":"","value":"gr","headers":[],"size_bytes":11,"truncated":true}`,
		"1/records/1":                   `{"partition":1,"offset":"1","timestamp_ms":3,"value":"text","headers":[],"size_bytes":4}`,
		"0/records/0":                   `{"partition":0,"offset":"0","timestamp_ms":2,"key_base64":"/w==","headers":[{"key":"h"},{"key":"h","value_base64":"gA=="}],"size_bytes":4}`,
	} {
		require.JSONEq(t, want, f.do(http.MethodGet, "/topics/t/partitions/"+path, "").body)
	}
	e := f.do(http.MethodGet, "/topics/t/partitions/1/records/9007199254740993", "").requireError(http.StatusNotFound, "OFFSET_OUT_OF_RANGE")
	require.Contains(t, e.Message, "9007199254740993")

	var times []int64
	for page := (RecordPage{More: true}); page.More; {
		page = call[RecordPage](f, http.MethodGet, recordsPath+"?from=end&limit=2&cursor="+page.NextCursor, "")
		for _, r := range page.Records {
			times = append(times, r.TimestampMs)
		}
	}
	require.Equal(t, []int64{3, 2, 1}, times)
	require.Len(t, call[RecordPage](f, http.MethodGet, recordsPath+"?partition=1&offset=1", "").Records, 1)
	require.Len(t, call[RecordPage](f, http.MethodGet, recordsPath+"?timestamp_ms=2", "").Records, 2)
	for _, query := range []string{"?partition=-1", "?partition=0&offset=-1", "?offset=0", "?cursor=x", "?limit=0", "?wait_ms=25001"} {
		f.do(http.MethodGet, recordsPath+query, "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	}
}

func TestProduceChoosesPartitionsByKey(t *testing.T) {
	f := newRecordsFixture(t)
	got := call[WrittenRecords](f, http.MethodPost, recordsPath+"?acks=durable", `{"records":[{"key":"a"},{"key":"d"},{"key":"a"}]}`)
	a, d := record.PartitionForKey([]byte("a"), 4), record.PartitionForKey([]byte("d"), 4)
	require.Equal(t, []WrittenRecord{{a, 0}, {d, 0}, {a, 1}}, got.Records)
	require.Equal(t, []bool{true}, f.Shards[a%2].Durable)
}

func TestInvalidRecordStopsWholeRequest(t *testing.T) {
	f := newRecordsFixture(t)
	f.Meta.CreateTopic(t, "small", 1, map[string]string{fsm.ConfigMaxMessageBytes: "1024"})
	e := f.do(http.MethodPost, "/topics/small/records", `{"records":[{},{"value":"`+strings.Repeat("x", 1025)+`"}]}`).
		requireError(http.StatusRequestEntityTooLarge, "RECORD_TOO_LARGE")
	require.Equal(t, "1", e.Metadata["index"])
	f.do(http.MethodPost, recordsPath, `{"records":[{},{"partition":4}]}`).requireError(http.StatusNotFound, "PARTITION_NOT_FOUND")
	e = f.do(http.MethodPost, recordsPath, `{"records":[{},{"payload":"a"}]}`).requireError(http.StatusBadRequest, "INVALID_FIELD")
	require.Equal(t, "records[1]", e.Metadata["field"])
	require.Empty(t, append(f.Shards[0].Appends, f.Shards[1].Appends...))
}

func TestPartialWriteListsItsRecords(t *testing.T) {
	f := newRecordsFixture(t)
	topic, _ := f.Meta.View().Topic("t")
	f.Shards[0].RejectReasons[topic.PartitionIDs[2]] = reason.LogFull
	f.Shards[1].AppendResults = []func() error{func() error { return shard.ErrUnknownOutcome }}
	e := f.do(http.MethodPost, recordsPath, `{"records":[{"partition":0},{"partition":0},{"partition":1},{"partition":2},{"partition":0}]}`).
		requireError(http.StatusServiceUnavailable, "OUTCOME_UNKNOWN")
	require.Equal(t, "0-1,4", e.Metadata["written_records"])
	require.Equal(t, "2", e.Metadata["unknown_records"])
}

func TestTinyRecordsCountAtTheirDecodedSize(t *testing.T) {
	f := newRecordsFixture(t)
	body := `{"records":[{}` + strings.Repeat(",{}", 9999) + "]}"
	used := int(f.backend.Requests.MaxBytes()) - 10*len(body)
	require.NoError(t, f.backend.Requests.Acquire(t.Context(), used))
	f.do(http.MethodPost, recordsPath, body).requireError(http.StatusTooManyRequests, "TOO_MANY_INFLIGHT_BYTES")
	f.backend.Requests.Release(used)
	require.Len(t, call[WrittenRecords](f, http.MethodPost, recordsPath, body).Records, 10_000)
}

// recordEvent is a server-sent event of a tail or a search.
type recordEvent struct{ name, id, data string }

// recordEvents opens a stream, and returns a function that reads its next event other than progress.
func (f *fixture) recordEvents(path string) (next func() recordEvent) {
	f.t.Helper()
	res := f.open(http.MethodGet, path, "") //nolint:bodyclose // open closes it
	require.Equal(f.t, http.StatusOK, res.StatusCode)
	lines := bufio.NewScanner(res.Body)
	return func() recordEvent {
		fields := map[string]string{}
		for fields["data"] == "" || fields["event"] == "progress" {
			require.True(f.t, lines.Scan(), "the stream has ended")
			name, value, _ := strings.Cut(lines.Text(), ": ")
			if fields[name] = value; name == "event" {
				delete(fields, "data")
			}
		}
		return recordEvent{fields["event"], fields["id"], fields["data"]}
	}
}

func TestTailResumesFromLastEventID(t *testing.T) {
	f := newRecordsFixture(t)
	write := func(value string) {
		call[WrittenRecords](f, http.MethodPost, recordsPath, `{"records":[{"key":"other"},{"key":"k","value":"`+value+`"}]}`)
	}
	write("before")
	next := f.recordEvents("/topics/t/tail?key=k")
	require.Equal(t, "open", next().name)
	write("first")
	first := next()
	require.Contains(t, first.data, `"value":"first"`)
	require.NotContains(t, first.data, "before")
	write("second")

	f.header.Set("Last-Event-ID", first.id)
	next = f.recordEvents("/topics/t/tail?key=k")
	require.Equal(t, recordEvent{"open", first.id, "{}"}, next())
	var event RecordsEvent
	require.NoError(t, decodeJSON([]byte(next().data), &event))
	require.Len(t, event.Records, 1)
	require.Equal(t, "second", *event.Records[0].Value)
}

func TestSearchEvents(t *testing.T) {
	f := newRecordsFixture(t)
	call[WrittenRecords](f, http.MethodPost, recordsPath,
		`{"records":[{"key_base64":"/w==","value":"Needle"},{"value":"hay","headers":[{"key":"h","value":"a=b"}]},{"value":"hay"}]}`)
	for query, want := range map[string]string{"text=nEEd": "Needle", "key_base64=%2Fw%3D%3D&from=end": "Needle", "header=h%3Da%3Db": "hay", "header=h": "hay"} {
		next := f.recordEvents("/topics/t/search?" + query)
		require.Contains(t, next().data, `"value":"`+want+`"`)
		var done SearchDone
		require.NoError(t, decodeJSON([]byte(next().data), &done))
		require.Positive(t, done.ScannedBytes)
		progress := SearchProgress{ScannedRecords: 3, ScannedBytes: done.ScannedBytes, TotalRecords: 3, ExaminedRecords: 3, Matches: 1}
		require.Equal(t, SearchDone{SearchProgress: progress, Reason: "end"}, done)
	}
	next := f.recordEvents("/topics/t/search?text=hay&limit=1")
	require.Equal(t, "records", next().name)
	require.Contains(t, next().data, `"reason":"limit"`)
	f.do(http.MethodGet, "/topics/none/search", "").requireError(http.StatusNotFound, "TOPIC_NOT_FOUND")
}

func TestSearchResumesAtItsCursor(t *testing.T) {
	f := newRecordsFixture(t)
	call[WrittenRecords](f, http.MethodPost, recordsPath, `{"records":[{"partition":3,"timestamp_ms":1,"value":"a1"},
		{"partition":0,"timestamp_ms":3,"value":"a3"},{"partition":1,"timestamp_ms":2,"value":"a2"},{"timestamp_ms":2,"value":"b"}]}`)
	next := f.recordEvents("/topics/t/search?text=a&from=end&limit=1")
	first, last := next(), next()
	require.Contains(t, first.data, `"value":"a3"`)
	var done SearchDone
	require.NoError(t, decodeJSON([]byte(last.data), &done))
	require.Equal(t, last.id, done.NextCursor)

	require.Contains(t, f.recordEvents("/topics/t/search?text=a&limit=1&cursor="+first.id)().data, `"value":"a2"`)
	body := `{"cursor":"` + done.NextCursor + `"}`
	require.Regexp(t, `(?s)"value":"a2".*"value":"a1".*"matches":2,"reason":"end"}`, f.do(http.MethodPost, "/topics/t/search/next?text=a", body).body)
	f.do(http.MethodPost, "/topics/t/search/next?text=b", body).requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.header.Set("Last-Event-ID", first.id)
	require.Contains(t, f.recordEvents("/topics/t/search?text=a&from=end&limit=1")().data, `"value":"a2"`)
}

func TestExhaustiveReachesThePosition(t *testing.T) {
	require.True(t, PositionParams{Exhaustive: true}.position().Exhaustive)
}

func TestTimeRangeIgnoresStrayRecords(t *testing.T) {
	f := newRecordsFixture(t)
	call[WrittenRecords](f, http.MethodPost, recordsPath, `{"records":[{"partition":0,"timestamp_ms":9000,"value":"stray"},
		{"partition":0,"timestamp_ms":1,"value":"old"},{"partition":0,"timestamp_ms":2,"value":"wanted"},{"partition":0,"timestamp_ms":3,"value":"new"}]}`)
	for _, from := range []string{"start", "end"} {
		query := "?since_ms=2&until_ms=3&from=" + from
		page := call[RecordPage](f, http.MethodGet, recordsPath+query, "")
		require.Len(t, page.Records, 1)
		require.Equal(t, "wanted", *page.Records[0].Value)
		require.Regexp(t, `(?s)"value":"wanted".*"examined_records":1,"matches":1,"reason":"end"`, f.do(http.MethodGet, "/topics/t/search"+query, "").body)
	}
	f.do(http.MethodGet, recordsPath+"?since_ms=3&until_ms=2", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
	f.do(http.MethodGet, "/topics/t/search?since_ms=3&until_ms=2", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
}

func TestRecordRoutesCountInCoreMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	f := newRecordsFixture(t, func(c *backendConfig) { c.Metrics = broker.NewMetrics(reg) })
	call[WrittenRecords](f, http.MethodPost, recordsPath, `{"records":[{"value":"a"},{"value":"b"},{"value":"c"}]}`)
	call[RecordPage](f, http.MethodGet, recordsPath+"?limit=2", "")
	f.do(http.MethodGet, "/topics/t/search?text=c", "")
	f.do(http.MethodPost, recordsPath, `{"records":[{"value":1}]}`)
	f.do(http.MethodGet, recordsPath+"?partition=0&offset=9", "")
	f.do(http.MethodGet, "/topics/t/tail?partition=9", "")

	families, err := reg.Gather()
	require.NoError(t, err)
	got := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			name := family.GetName()
			for _, label := range m.GetLabel() {
				name = strings.TrimSpace(name + " " + label.GetValue())
			}
			if v := m.GetCounter().GetValue(); v > 0 {
				got[name] = v
			}
		}
	}
	require.Equal(t, map[string]float64{
		"streamhouse_consumer_records_total t":             3,
		"streamhouse_producer_errors_total invalid t":      1,
		"streamhouse_consumer_errors_total out_of_range t": 1,
		"streamhouse_consumer_errors_total not_found t":    1,
	}, got)
}
