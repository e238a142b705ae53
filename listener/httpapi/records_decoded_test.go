package httpapi

import (
	"bufio"
	"context"
	"encoding/binary"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/listener/httpapi/browse"
	"github.com/streamhouse/streamhouse/schema"
)

// avroLong returns the Avro encoding of a long, which is also that of paymentV1.
func avroLong(n int64) []byte { return binary.AppendVarint(nil, n) }

// writeBinary writes records to partition 0 of the topic t.
func (f *fixture) writeBinary(records ...map[string]any) {
	f.t.Helper()
	for _, r := range records {
		r["partition"] = 0
	}
	call[WrittenRecords](f, http.MethodPost, recordsPath, f.marshal(map[string]any{"records": records}))
}

func TestRecordsAreDecodedOnRequest(t *testing.T) {
	f := newSubjectsFixture(t)
	f.addVersion("another", NewSchema{Schema: paymentV1})
	value, key := f.addVersion("t-value", NewSchema{Schema: paymentV1}).SchemaID, f.addVersion("names", NewSchema{Schema: `"string"`}).SchemaID
	guid := uuid.MustParse(call[VersionDetails](f, http.MethodGet, ofSubject("/subjects/versions", "t-value"), "").GUID)
	f.writeBinary(
		map[string]any{"key_base64": schema.Frame(key, []byte("\x06ada")), "value_base64": schema.Frame(value, avroLong(1<<53+1))},
		map[string]any{"value_base64": avroLong(7), "headers": []Header{{Key: schema.ValueHeader, ValueBase64: append([]byte{1}, guid[:]...)}}},
		map[string]any{"value_base64": schema.Frame(value, []byte{0x80})},
		map[string]any{"value_base64": schema.Frame(99, nil)},
		map[string]any{"key_base64": binary.BigEndian.AppendUint64(nil, 5), "value": "text"},
	)
	require.NotContains(t, f.do(http.MethodGet, recordsPath, "").body, "decoded")

	records := call[RecordPage](f, http.MethodGet, recordsPath+"?decode=true", "").Records
	payment := func(json string) *DecodedField {
		return &DecodedField{SchemaID: value, Type: "AVRO", Subject: "t-value", Version: 1, JSON: json}
	}
	require.Equal(t, &DecodedField{SchemaID: key, Type: "AVRO", Subject: "names", Version: 1, JSON: `"ada"`}, records[0].KeyDecoded)
	require.Equal(t, payment(`{"id":9007199254740993}`), records[0].ValueDecoded)
	require.Equal(t, schema.Frame(value, avroLong(1<<53+1)), records[0].ValueBase64)
	require.Equal(t, payment(`{"id":7}`), records[1].ValueDecoded)
	require.NotEmpty(t, records[2].ValueDecoded.Error)
	require.Empty(t, records[2].ValueDecoded.JSON)
	require.Equal(t, &DecodedField{SchemaID: 99, Error: "schema 99 not found"}, records[3].ValueDecoded)
	require.Nil(t, records[4].KeyDecoded)
	require.Nil(t, records[4].ValueDecoded)

	short := call[Record](f, http.MethodGet, "/topics/t/partitions/0/records/0?decode=true&max_value_bytes=16", "")
	require.Equal(t, payment(`{"id":9007199254`), short.ValueDecoded)
	require.True(t, short.Truncated)

	for _, filter := range []string{"text=" + url.QueryEscape(`"ID":9007199254740993`), "key=ada", "key=%22ada%22", "key=ada&text=740993&from=end"} {
		require.Contains(t, f.do(http.MethodGet, "/topics/t/search?"+filter, "").body, `"matches":0,"reason"`, filter)
		found := f.do(http.MethodGet, "/topics/t/search?decode=true&"+filter, "").body
		require.Contains(t, found, `"matches":1,"reason"`, filter)
		require.Contains(t, found, `9007199254740993`, filter)
	}

	f.enforce("alice", access.ACL{User: "alice", Operation: access.Read, Type: access.Topics, Name: "t"})
	limited := call[Record](f, http.MethodGet, "/topics/t/partitions/0/records/0?decode=true", "")
	require.Equal(t, records[0].ValueDecoded, limited.ValueDecoded)
	require.Equal(t, &DecodedField{SchemaID: key, Error: "reading schema 2 requires the read permission on one of its subjects"}, limited.KeyDecoded)
	require.Contains(t, f.do(http.MethodGet, "/topics/t/search?decode=true&key=ada", "").body, `"matches":0,"reason"`)
}

// barrierCounter counts the barriers of a registry.
type barrierCounter struct {
	registry.Metadata

	barriers atomic.Int64
}

func (c *barrierCounter) Barrier(ctx context.Context) error {
	c.barriers.Add(1)
	return c.Metadata.Barrier(ctx)
}

func TestUnknownSchemaIDsCostOneBarrierForEachRequest(t *testing.T) {
	var counter barrierCounter
	f := newSubjectsFixture(t, func(m registry.Metadata) registry.Metadata { counter.Metadata = m; return &counter })
	var records []map[string]any
	for id := range int32(50) {
		records = append(records, map[string]any{"value_base64": schema.Frame(id+1, nil)})
	}
	f.writeBinary(records...)
	require.Len(t, call[RecordPage](f, http.MethodGet, recordsPath+"?decode=true", "").Records, len(records))
	require.EqualValues(t, 1, counter.barriers.Load())
}

func TestTailDecodesWithSchemaThatIsRegisteredLater(t *testing.T) {
	f := newSubjectsFixture(t)
	events := bufio.NewScanner(f.open(http.MethodGet, "/topics/t/tail?decode=true", "").Body) //nolint:bodyclose // open closes it
	next := func() string {
		f.writeBinary(map[string]any{"value_base64": schema.Frame(1, avroLong(7))})
		for events.Scan() && !strings.Contains(events.Text(), "value_decoded") {
			require.NotEqual(t, "event: error", events.Text())
		}
		return events.Text()
	}
	require.Contains(t, next(), "schema 1 not found")
	f.addVersion("t-value", NewSchema{Schema: paymentV1})
	require.Contains(t, next(), `"json":"{\"id\":7}"`)
}

func TestDecodedOutputCountsTowardThePageSize(t *testing.T) {
	f := newSubjectsFixture(t)
	const items = 600
	field := strings.Repeat("f", 1000)
	id := f.addVersion("t-value", NewSchema{Schema: `{"type":"array","items":{"type":"record","name":"R","fields":[{"name":"` + field + `","type":"int"}]}}`}).SchemaID
	array := func(n int) map[string]any {
		return map[string]any{"value_base64": schema.Frame(id, append(avroLong(int64(n)), make([]byte, n+1)...))}
	}
	f.writeBinary(array(items), array(items), array(items), array(items), array(5*items))
	page := call[RecordPage](f, http.MethodGet, recordsPath+"?decode=true", "")
	require.Len(t, page.Records, browse.MaxPageBytes/(items*len(field)))
	require.True(t, page.More)
	require.Contains(t, call[Record](f, http.MethodGet, "/topics/t/partitions/0/records/4?decode=true", "").ValueDecoded.Error, "exceed the limit")
}

func TestRecordsAreEncodedOnRequest(t *testing.T) {
	f := newSubjectsFixture(t)
	id := f.addVersion("payments", NewSchema{Schema: paymentV1}).SchemaID
	f.addVersion("names", NewSchema{Type: "PROTOBUF", Schema: `syntax = "proto3"; message A {} message B { string name = 1; }`})
	const body = `{"records":[{"partition":0,"key":"{\"name\":\"ada\"}","value":"{\"id\":9007199254740993}"},{"partition":0}]}`
	for query, want := range map[string]string{
		"?key_subject=payments":                   "records[0].key",
		"?value_version=1":                        "value_subject",
		"?value_subject=payments&value_message=B": "value_message",
	} {
		require.Contains(t, f.do(http.MethodPost, recordsPath+query, body).requireError(http.StatusBadRequest, "INVALID_FIELD").Message, want)
	}
	require.Equal(t, http.StatusNotFound, f.do(http.MethodPost, recordsPath+"?value_subject=payments&value_version=2", body).status)
	call[WrittenRecords](f, http.MethodPost, recordsPath+"?value_subject=payments&key_subject=names&key_message=B", body)

	records := call[RecordPage](f, http.MethodGet, recordsPath+"?decode=true", "").Records
	require.Len(t, records, 2)
	require.Equal(t, schema.Frame(id, avroLong(1<<53+1)), records[0].ValueBase64)
	require.JSONEq(t, `{"name":"ada"}`, records[0].KeyDecoded.JSON)
	require.Zero(t, records[1].SizeBytes, "a tombstone stays null")
	require.Contains(t, f.do(http.MethodGet, "/topics/t/search?decode=true&field=id=9007199254740993", "").body, `"matches":1,"reason"`)

	f.enforce("alice", access.ACL{User: "alice", Operation: access.Write, Type: access.Topics, Name: "t"})
	f.do(http.MethodPost, recordsPath+"?value_subject=payments", body).requireError(http.StatusForbidden, "PERMISSION_DENIED")
}

func TestAvroBytesSelectsTheEncodingOfADecimal(t *testing.T) {
	f := newSubjectsFixture(t)
	id := f.addVersion("price", NewSchema{Schema: `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`}).SchemaID
	for _, query := range []string{"&avro_bytes=prefixed", ""} {
		call[WrittenRecords](f, http.MethodPost, recordsPath+"?key_subject=price&value_subject=price"+query, `{"records":[{"partition":0,"key":"5.12","value":"5.12"}]}`)
	}
	read := func(query string) []Record {
		return call[RecordPage](f, http.MethodGet, recordsPath+"?decode=true"+query, "").Records
	}
	price := func(json string) *DecodedField {
		return &DecodedField{SchemaID: id, Type: "AVRO", Subject: "price", Version: 1, JSON: json}
	}
	records := read("")
	require.Equal(t, price("2626.56"), records[0].ValueDecoded)
	require.Equal(t, records[0].ValueDecoded, records[0].KeyDecoded)
	require.Equal(t, price("5.12"), records[1].ValueDecoded)
	require.Equal(t, price("5.12"), records[1].KeyDecoded)

	records = read("&avro_bytes=prefixed")
	require.Equal(t, price("5.12"), records[0].ValueDecoded)
	require.Contains(t, records[1].ValueDecoded.Error, "not in the encoding prefixed")
	f.do(http.MethodGet, recordsPath+"?decode=true&avro_bytes=other", "").requireError(http.StatusBadRequest, "INVALID_FIELD")
}

func TestSearchComparesTheSelectedReadingOfADecimal(t *testing.T) {
	f := newSubjectsFixture(t)
	id := f.addVersion("price", NewSchema{Schema: `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`}).SchemaID
	f.writeBinary(map[string]any{"key_base64": schema.Frame(id, []byte{2, 2}), "value_base64": schema.Frame(id, []byte{2, 1})})
	search := func(filter string) string {
		return f.do(http.MethodGet, "/topics/t/search?decode=true&"+filter, "").body
	}
	for _, filter := range []string{"text=5.13", "text=5.14", "key=5.14", "text=0.01&avro_bytes=prefixed"} {
		require.Contains(t, search(filter), `"matches":1,`, filter)
	}
	for _, filter := range []string{"text=5.13&avro_bytes=prefixed", "text=0.01", "key=0.02", "key=5.1"} {
		require.Contains(t, search(filter), `"matches":0,"reason"`, filter)
	}
}

func TestFormatsApplyToPagesAndFilters(t *testing.T) {
	f := newSubjectsFixture(t)
	f.writeBinary(map[string]any{"key": "odd"}, map[string]any{"key_base64": []byte{0, 0, 1, 1}, "value_base64": []byte("{\"to\":\"K\xf6ln\"}")})
	const formats = "?key_format=int&value_format=latin1"
	page := call[RecordPage](f, http.MethodGet, recordsPath+formats+"&limit=1", "")
	require.Contains(t, page.Records[0].KeyDecoded.Error, "has 3 bytes")
	require.Nil(t, page.Records[0].ValueDecoded)
	page = call[RecordPage](f, http.MethodPost, recordsPath+"/next"+formats, f.marshal(RecordCursor{page.NextCursor}))
	require.Equal(t, &DecodedField{JSON: "257"}, page.Records[0].KeyDecoded)
	for _, filter := range []string{"&key=257", "&text=k%C3%B6ln", "&field=to=K%C3%B6ln"} {
		require.Contains(t, f.do(http.MethodGet, "/topics/t/search"+formats+filter, "").body, `"matches":1,"reason"`, filter)
	}
}
