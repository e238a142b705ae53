package httpapi

import (
	"cmp"
	"context"
	"fmt"

	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
	"github.com/streamhouse/streamhouse/storage/record"
)

// EncodingParams select the schemas with which the node encodes the keys and the values of a write.
type EncodingParams struct {
	KeySubject   string `query:"key_subject" doc:"Like value_subject, but for the keys."`
	KeyVersion   int32  `query:"key_version" minimum:"1" doc:"The version of key_subject. The default is the latest."`
	KeyMessage   string `query:"key_message" doc:"The Protobuf message of the keys. The default is the first one."`
	ValueSubject string `query:"value_subject" doc:"Treats each value that is not null as JSON, encodes it with a schema of this subject, and prefixes it with the schema's ID. The caller must be allowed to read the subject."`
	ValueVersion int32  `query:"value_version" minimum:"1" doc:"The version of value_subject. The default is the latest."`
	ValueMessage string `query:"value_message" doc:"The Protobuf message of the values. The default is the first one."`
	AvroBytes    string `query:"avro_bytes" enum:"bare,prefixed" doc:"Whether a length precedes a key or a value whose whole Avro schema is bytes or a decimal. The default is bare, with a sign byte before a decimal value that starts like a length."`
}

// encoding describes how the keys or the values of a write are encoded.
type encoding struct {
	part, subject string
	version       int32
	message       string
	avroBytes     avro.BytesEncoding
	of            func(*record.Record) *[]byte
}

// encodeRecords replaces the keys and values for which the request names a subject. Even if it fails, the caller must
// release the returned number of bytes from the request limiter.
func (s *Server) encodeRecords(ctx context.Context, p EncodingParams, records []record.Record) (reserved int, err error) {
	avroBytes := avro.BytesEncoding(p.AvroBytes)
	for _, e := range []encoding{
		{"key", p.KeySubject, p.KeyVersion, p.KeyMessage, avroBytes.ForKeys(), func(r *record.Record) *[]byte { return &r.Key }},
		{"value", p.ValueSubject, p.ValueVersion, p.ValueMessage, avroBytes, func(r *record.Record) *[]byte { return &r.Value }},
	} {
		if e.subject == "" && e.version == 0 && e.message == "" {
			continue
		}
		encode, err := s.newEncoder(ctx, e)
		if err != nil {
			return reserved, err
		}
		for i := range records {
			data := e.of(&records[i])
			if *data == nil {
				continue
			}
			switch *data, err = encode(*data); {
			case err != nil:
				return reserved, reason.Invalid(fmt.Sprintf("records[%d].%s", i, e.part), "cannot be encoded for subject %q: %.500s", e.subject, err)
			case ctx.Err() != nil:
				return reserved, ctx.Err()
			case reserved+len(*data) > s.cfg.MaxRequestBytes: // a schema's defaults can make a record much larger than its JSON
				return reserved, reason.Invalid("records", "exceed %d bytes once they are encoded; send fewer in each request", s.cfg.MaxRequestBytes)
			case !s.backend.Requests.Admit(ctx, len(*data)):
				return reserved, grpcserver.ErrRequestLimit
			}
			reserved += len(*data)
		}
	}
	return reserved, nil
}

func (s *Server) newEncoder(ctx context.Context, e encoding) (func([]byte) ([]byte, error), error) {
	if e.subject == "" {
		return nil, reason.Invalid(e.part+"_subject", "must be set if %[1]s_version or %[1]s_message is set", e.part)
	}
	r, subject := s.broker.Registry(), SubjectParam{Subject: e.subject}
	v, err := r.Version(ctx, subject.parse(), cmp.Or(e.version, registry.Latest), false)
	if err != nil {
		return nil, err
	}
	parsed, err := r.Parsed(ctx, v.Schema)
	if err != nil {
		return nil, err
	}
	if e.message != "" && parsed.Type() != schema.Protobuf {
		return nil, reason.Invalid(e.part+"_message", "must not be set, because subject %q has type %s", e.subject, parsed.Type())
	}
	return func(text []byte) ([]byte, error) {
		if len(text) > registry.MaxDecodedBytes {
			return nil, fmt.Errorf("the JSON has %d bytes; the limit is %d", len(text), registry.MaxDecodedBytes)
		}
		payload, err := e.avroBytes.Encode(parsed, text, e.message)
		return schema.Frame(v.ID, payload), err
	}, nil
}
