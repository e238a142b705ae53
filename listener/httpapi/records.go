package httpapi

import (
	"context"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/listener/httpapi/browse"
	"github.com/streamhouse/streamhouse/schema/avro"
)

// Record is a stored record.
type Record struct {
	Partition   int32    `json:"partition" doc:"The record's partition."`
	Offset      Offset   `json:"offset" doc:"The record's offset."`
	TimestampMs int64    `json:"timestamp_ms" doc:"The record's timestamp. It is -1 if a Kafka client wrote the record without one."`
	Key         *string  `json:"key,omitzero" example:"order-1042" doc:"The key, if it is valid UTF-8. Without key and key_base64, the key is null."`
	KeyBase64   []byte   `json:"key_base64,omitzero" doc:"The key, if it is not valid UTF-8."`
	Value       *string  `json:"value,omitzero" example:"paid" doc:"The value, if it is valid UTF-8. Without value and value_base64, the value is null."`
	ValueBase64 []byte   `json:"value_base64,omitzero" doc:"The value, if it is not valid UTF-8."`
	Headers     []Header `json:"headers" doc:"The headers in their original order."`
	SizeBytes   int      `json:"size_bytes" doc:"The size of the key, the value and the headers before truncation."`
	Truncated   bool     `json:"truncated,omitzero" doc:"Whether max_value_bytes has shortened the key, the value, their JSON or the headers."`

	KeyDecoded   *DecodedField `json:"key_decoded,omitzero" doc:"The decoded key. It is present with key_format, or with decode if the key names a schema."`
	ValueDecoded *DecodedField `json:"value_decoded,omitzero" doc:"The decoded value. It is present with value_format, or with decode if the value names a schema."`
}

// DecodedField is a key or a value that names a schema, or for which the request names a format. It has either JSON or an error.
type DecodedField struct {
	SchemaID int32  `json:"schema_id,omitzero" example:"1" doc:"The schema's ID. It is absent with a format, and if the record names the schema by an unknown GUID, or in a malformed header."`
	Type     string `json:"type,omitzero" enum:"AVRO,PROTOBUF,JSON" doc:"The schema's language. It is absent if the schema does not exist, or the caller may not read it."`
	Subject  string `json:"subject,omitzero" example:"orders-value" doc:"A subject that has the schema and that the caller may read. The topic's own subject is preferred."`
	Version  int32  `json:"version,omitzero" example:"1" doc:"The version of that subject."`
	JSON     string `json:"json,omitzero" example:"{\"id\":9007199254740993}" doc:"The content as JSON text. It is a string so that a client's parser cannot round 64-bit integers, and so that max_value_bytes can truncate it."`
	Error    string `json:"error,omitzero" doc:"Why the data could not be decoded. Binary data can also look like a schema ID by accident."`
}

// Header is a name and a value that are attached to a record.
type Header struct {
	Key         string  `json:"key" example:"trace-id" doc:"The header's name."`
	Value       *string `json:"value,omitzero" example:"4bf92f35" doc:"The value as text. Without value and value_base64, the value is null."`
	ValueBase64 []byte  `json:"value_base64,omitzero" doc:"The value as base64, instead of value."`
}

// RecordPage is a page of records.
type RecordPage struct {
	Records               []Record `json:"records" doc:"The records. A page holds at most 2 MiB, so it can have fewer records than the limit. With a time range, a page can be empty although more is true."`
	NextCursor            string   `json:"next_cursor" doc:"The cursor of the next page. At the end of the log, it remains valid for polling."`
	More                  bool     `json:"more" doc:"Whether the end of the log has not been reached yet, or its start when reading backward."`
	Skipped               int64    `json:"skipped,omitzero" doc:"How many offsets this page has passed over because their records were deleted first, or lost before a recovery of the cluster."`
	UnavailablePartitions []int32  `json:"unavailable_partitions,omitzero" doc:"The partitions whose leaders did not respond. Their newest records may be missing."`
	EndedEarlyPartitions  []int32  `json:"ended_early_partitions,omitzero" doc:"The partitions that are not read to their end, because the rest was uploaded long after until_ms. Records that arrived more than an hour after their timestamps may be missing."`
}

// SourceParams are the parameters of every read.
type SourceParams struct {
	Topic         string `path:"topic" example:"orders" doc:"The topic's name."`
	MaxValueBytes int    `query:"max_value_bytes" minimum:"0" doc:"Truncates each key, value and header to this size, and keeps 100 headers of a record. 0 means no limit."`
	Isolation     string `query:"isolation" enum:"read_committed,read_uncommitted" default:"read_committed" doc:"read_committed omits aborted records, and stops before the oldest open transaction. read_uncommitted returns those records too."`
	DecodeParams
}

// DecodeParams say how keys and values are decoded.
type DecodeParams struct {
	Decode      bool   `query:"decode" doc:"Adds key_decoded and value_decoded to the records that name a schema of the registry."`
	AvroBytes   string `query:"avro_bytes" enum:"bare,prefixed" doc:"Whether a length precedes a key or a value whose whole Avro schema is bytes or a decimal. The default is bare, as Confluent's serializers write it."`
	KeyFormat   string `query:"key_format" enum:"int,uint,float,latin1,utf16be,utf16le" doc:"Like value_format, but for the keys."`
	ValueFormat string `query:"value_format" enum:"int,uint,float,latin1,utf16be,utf16le" doc:"Decodes each value into value_decoded as a big-endian number or as text, instead of with a schema. Filters also match the result."`
}

func (p DecodeParams) decoding() browse.Source {
	return browse.Source{
		Decode: p.Decode, AvroBytes: avro.BytesEncoding(p.AvroBytes), KeyFormat: browse.Format(p.KeyFormat), ValueFormat: browse.Format(p.ValueFormat),
	}
}

func (p SourceParams) source(partition Optional[int32]) browse.Source {
	src := p.decoding()
	src.Topic, src.Partition, src.MaxValueBytes = p.Topic, browse.AllPartitions, p.MaxValueBytes
	if p.Isolation == "read_uncommitted" {
		src.Isolation = fetch.ReadUncommitted
	}
	if partition.IsSet {
		src.Partition = partition.Value
	}
	return src
}

// PositionParams say where a page or a search starts.
type PositionParams struct {
	Partition   Optional[int32]  `query:"partition" minimum:"0" doc:"The partition to read. The default is all partitions."`
	From        string           `query:"from" enum:"start,end" default:"start" doc:"start reads forward. end reads backward, newest first."`
	Offset      Optional[Offset] `query:"offset" doc:"Starts at this offset, or before it with from=end. It requires a partition."`
	TimestampMs Optional[int64]  `query:"timestamp_ms" minimum:"0" doc:"Starts at the first record with at least this timestamp, or before that record with from=end. It is a position, so use since_ms and until_ms for a time range."`
	SinceMs     Optional[int64]  `query:"since_ms" minimum:"0" doc:"Returns only the records with at least this timestamp."`
	UntilMs     Optional[int64]  `query:"until_ms" minimum:"0" doc:"Returns only the records with a lower timestamp than this. It must not be before since_ms."`
	Exhaustive  bool             `query:"exhaustive" doc:"Reads every partition to its end, so that the time range includes the records that arrived long after until_ms."`
}

func (p PositionParams) position() browse.Position {
	return browse.Position{
		Backward: p.From == "end", Offset: (*int64)(p.Offset.Pointer()), TimestampMs: p.TimestampMs.Pointer(),
		SinceMs: p.SinceMs.Pointer(), UntilMs: p.UntilMs.Pointer(), Exhaustive: p.Exhaustive,
	}
}

type listRecordsInput struct {
	SourceParams
	PositionParams

	Limit  int    `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The highest number of records to return."`
	Cursor string `query:"cursor" doc:"The next_cursor of the previous page. It determines the partitions, the direction, the time range and the position."`
	WaitMs int64  `query:"wait_ms" minimum:"0" maximum:"25000" doc:"How long a forward read waits for a record at the end of the log."`
}

// RecordCursor is the position at which a read continues.
type RecordCursor struct {
	Cursor string `json:"cursor" minLength:"1" doc:"The next_cursor of the previous page."`
}

type continueRecordsInput struct {
	SourceParams

	Limit  int   `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"The highest number of records to return."`
	WaitMs int64 `query:"wait_ms" minimum:"0" maximum:"25000" doc:"How long a forward read waits for a record at the end of the log."`
	Body   RecordCursor
}

type getRecordInput struct {
	SourceParams

	Partition int32  `path:"partition" minimum:"0" doc:"The record's partition."`
	Offset    Offset `path:"offset" doc:"The record's offset."`
}

func (s *Server) registerRecords() {
	s.registerProduce()
	handle(s, route{
		ID: "ListRecords", Method: http.MethodGet, Path: "/topics/{topic}/records", Tag: "Records", Summary: "Read a page of records", ReturnsRecords: true,
		Description: "Without a partition, up to 2,000 partitions are merged by time. Across pages, the records of a partition appear " +
			"exactly once and in order.",
	}, s.listRecords)
	handle(s, route{
		ID: "ContinueRecords", Method: http.MethodPost, Path: "/topics/{topic}/records/next", Tag: "Records", ReturnsRecords: true,
		Summary: "Read the next page of records", Description: "This route takes the cursor in the body, because the cursor of many " +
			"partitions can exceed a proxy's limit for URLs. It changes nothing, and is safe to retry.",
	}, s.continueRecords)
	handle(s, route{
		ID: "GetRecord", Method: http.MethodGet, Path: "/topics/{topic}/partitions/{partition}/records/{offset}", Tag: "Records", ReturnsRecords: true,
		Summary: "Read one record", Description: "If there is no record at that offset, the status is 404 and the reason is OFFSET_OUT_OF_RANGE. " +
			"If the record was lost before a recovery of the cluster, the reason is CORRUPT_DATA.",
	}, s.getRecord)
	s.registerRecordStreams()
}

func (s *Server) listRecords(ctx context.Context, in *listRecordsInput) (*RecordPage, error) {
	page, err := s.browser.Page(ctx, browse.PageRequest{
		Source: in.source(in.Partition), Position: in.position(), Cursor: in.Cursor, Limit: in.Limit, Wait: time.Duration(in.WaitMs) * time.Millisecond,
	})
	if err != nil {
		return nil, err
	}
	return &RecordPage{
		Records: recordsOf(page.Records), NextCursor: page.Cursor, More: page.More, Skipped: page.Skipped, UnavailablePartitions: page.Unconfirmed,
		EndedEarlyPartitions: page.EndedEarly,
	}, nil
}

func (s *Server) continueRecords(ctx context.Context, in *continueRecordsInput) (*RecordPage, error) {
	return s.listRecords(ctx, &listRecordsInput{SourceParams: in.SourceParams, Cursor: in.Body.Cursor, Limit: in.Limit, WaitMs: in.WaitMs})
}

func (s *Server) getRecord(ctx context.Context, in *getRecordInput) (*Record, error) {
	r, err := s.browser.Record(ctx, in.source(Optional[int32]{in.Partition, true}), int64(in.Offset))
	if err != nil {
		if reason.Of(err).Reason == reason.OffsetOutOfRange {
			err = withStatus(http.StatusNotFound, err)
		}
		return nil, err
	}
	return new(recordOf(&r)), nil
}

func recordsOf(records []browse.Record) []Record {
	out := make([]Record, len(records))
	for i := range records {
		out[i] = recordOf(&records[i])
	}
	return out
}

func recordOf(r *browse.Record) Record {
	out := Record{
		Partition: r.Partition, Offset: Offset(r.Offset), TimestampMs: r.TimestampMs, Headers: make([]Header, len(r.Headers)),
		SizeBytes: r.SizeBytes, Truncated: r.Truncated, KeyDecoded: decodedFieldOf(r.DecodedKey), ValueDecoded: decodedFieldOf(r.DecodedValue),
	}
	out.Key, out.KeyBase64 = textOrBinary(r.Key)
	out.Value, out.ValueBase64 = textOrBinary(r.Value)
	for i, h := range r.Headers {
		out.Headers[i].Key = h.Key
		out.Headers[i].Value, out.Headers[i].ValueBase64 = textOrBinary(h.Value)
	}
	return out
}

func decodedFieldOf(d *registry.Decoded) *DecodedField {
	if d == nil {
		return nil
	}
	return &DecodedField{
		SchemaID: d.ID, Type: string(d.Type), Subject: d.Subject, Version: d.Version, JSON: string(d.JSON), Error: d.Problem,
	}
}

// textOrBinary returns b as text if it is valid UTF-8, and as bytes otherwise. For nil it returns neither.
func textOrBinary(b []byte) (text *string, binary []byte) {
	if b == nil || !utf8.Valid(b) {
		return nil, b
	}
	return new(string(b)), nil
}
