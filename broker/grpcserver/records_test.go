package grpcserver

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// BenchmarkDecodeRecords covers all passes over a write: its cost, its other fields and its records.
func BenchmarkDecodeRecords(b *testing.B) {
	value, header := make([]byte, 100), &streamhousev1.Header{Key: "traceparent", Value: make([]byte, 55)}
	for _, c := range []struct {
		name    string
		record  *streamhousev1.Record
		records int
	}{
		{"records=1", &streamhousev1.Record{Value: value}, 1},
		{"records=1000", &streamhousev1.Record{Key: value[:16], Value: value}, 1000},
		{"records=1000/headers=2", &streamhousev1.Record{Value: value, Headers: []*streamhousev1.Header{header, header}}, 1000},
	} {
		records := slices.Repeat([]*streamhousev1.Record{c.record}, c.records)
		data, err := proto.Marshal(&streamhousev1.ProduceBatchRequest{Topic: "orders", Records: records})
		require.NoError(b, err)
		b.Run(c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				req := &streamhousev1.ProduceBatchRequest{}
				_, err := measure(data, req)
				if err == nil {
					_, err = decode(data, req)
				}
				if err == nil {
					_, err = Records(req, 0)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
