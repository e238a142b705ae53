package httpapi

import (
	"context"
	"mime"
	"net/http"
	"slices"
	"strconv"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/listener/httpapi/internal/recordjson"
)

// The two media types in use for JSON Lines.
const (
	mediaJSONLines = "application/jsonl"
	mediaNDJSON    = "application/x-ndjson"
)

// NewRecords documents the JSON body of a produce request, which package recordjson decodes.
type NewRecords struct {
	Records []NewRecord `json:"records" minItems:"1" maxItems:"100000" doc:"The records. Those of one partition keep their order."`
}

// NewRecord documents a record to be written.
type NewRecord struct {
	Key         *string  `json:"key,omitzero" example:"order-1042" doc:"The key as text. Without key and key_base64, the key is null."`
	KeyBase64   []byte   `json:"key_base64,omitzero" doc:"The key as base64, instead of key."`
	Value       *string  `json:"value,omitzero" example:"paid" doc:"The value as text. JSON must be encoded as a string. Without value and value_base64, the value is null."`
	ValueBase64 []byte   `json:"value_base64,omitzero" doc:"The value as base64, instead of value."`
	Headers     []Header `json:"headers,omitzero" doc:"The headers. A name may occur more than once."`
	Partition   *int32   `json:"partition,omitzero" minimum:"0" doc:"The partition. By default, the key determines it as in Kafka, and all records without a key go to one random partition."`
	TimestampMs *int64   `json:"timestamp_ms,omitzero" minimum:"0" doc:"The timestamp. The default is the current time."`
}

// WrittenRecords is the response to a produce request.
type WrittenRecords struct {
	Records []WrittenRecord `json:"records" doc:"Where each record was stored, in the order of the request."`
}

// WrittenRecord is where a record was stored.
type WrittenRecord struct {
	Partition int32  `json:"partition" doc:"The record's partition."`
	Offset    Offset `json:"offset" doc:"The record's offset."`
}

func (w *WrittenRecords) appendJSON(b []byte) []byte {
	const typicalBytes = len(`{"partition":10,"offset":"1234567890"},`)
	b = append(slices.Grow(b, (len(w.Records)+1)*typicalBytes), `{"records":[`...)
	for i, r := range w.Records {
		if i > 0 {
			b = append(b, ',')
		}
		b = strconv.AppendInt(append(b, `{"partition":`...), int64(r.Partition), 10)
		b = strconv.AppendInt(append(b, `,"offset":"`...), int64(r.Offset), 10)
		b = append(b, `"}`...)
	}
	return append(b, "]}"...)
}

type produceInput struct {
	EncodingParams

	Topic string `path:"topic" example:"orders" doc:"The topic's name."`
	Acks  string `query:"acks" enum:"quorum,durable" default:"quorum" doc:"Whether to respond once a quorum has the records on disk, or once they are also in the object store."`

	ExpectedOffset Optional[int64] `query:"expected_offset" doc:"Makes the write conditional: the records are stored only if the first one gets this offset. Otherwise the status is 409, the reason is OFFSET_CONFLICT, and the metadata contains log_end_offset. It requires partition."`
	Partition      Optional[int32] `query:"partition" doc:"The partition of all records of a conditional write."`
	IdempotencyKey string          `query:"idempotency_key" doc:"Makes a conditional write safe to retry: a write with the same key, expected offset and records as a stored one succeeds without storing anything. Competing writers must use different keys. The limit is 256 bytes."`
}

func (s *Server) registerProduce() {
	handle(s, route{
		ID: "ProduceRecords", Method: http.MethodPost, Path: "/topics/{topic}/records", Tag: "Records", Summary: "Write records",
		Description: "The body is a JSON object, or one record per line. If any record is invalid, none is written. A request that " +
			"spans partitions can fail in part, with the reason OUTCOME_UNKNOWN. The error's metadata then lists records by their " +
			"index, such as 0-3,7: written_records were stored, unknown_records may have been stored, and the others were not. " +
			"Its status is 503, so a client that retries automatically, such as curl --retry, stores those records twice.",
		RawBody: map[string]any{mediaJSON: NewRecords{}, mediaJSONLines: NewRecord{}, mediaNDJSON: NewRecord{}},
	}, s.produce)
}

func (s *Server) produce(ctx context.Context, in *produceInput) (*WrittenRecords, error) {
	body, contentType := rawBody(ctx)
	// Tiny records take far more memory than their text. The body is counted already, and both together must stay below
	// the limit, or a large request could never be admitted.
	if n := min(recordjson.MemoryBytes(body), int(s.backend.Requests.MaxBytes())-2*cap(body)); n > 0 {
		if !s.backend.Requests.Admit(ctx, n) {
			return nil, grpcserver.ErrRequestLimit
		}
		defer s.backend.Requests.Release(n)
	}

	decode := recordjson.Decode
	if mediaType, _, _ := mime.ParseMediaType(contentType); mediaType == mediaJSONLines || mediaType == mediaNDJSON {
		decode = recordjson.DecodeLines
	}
	req, err := decode(body, clustertime.Now().UnixMilli())
	if err != nil {
		return nil, err
	}
	if in.EncodingParams != (EncodingParams{}) {
		if _, err := s.locator.FindTopic(ctx, access.Write, in.Topic); err != nil { // before the cost of encoding
			return nil, err
		}
		reserved, err := s.encodeRecords(ctx, in.EncodingParams, req.Records)
		defer s.backend.Requests.Release(reserved)
		if err != nil {
			return nil, err
		}
	}
	stored, err := s.writeRecords(ctx, in, broker.Write{Topic: in.Topic, Records: req.Records, Partitions: req.Partitions, Durable: in.Acks == "durable"})
	if err != nil {
		return nil, err
	}
	out := &WrittenRecords{Records: make([]WrittenRecord, len(stored))}
	for i, r := range stored {
		out.Records[i] = WrittenRecord{Partition: r.Partition, Offset: Offset(r.Offset)}
	}
	return out, nil
}
