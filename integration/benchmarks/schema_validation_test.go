package benchmarks

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/schema"
)

// wideAvroRecord returns a schema with 20 strings and 20 longs, and a payload of 1,020 bytes.
func wideAvroRecord() (text string, payload []byte) {
	var fields []string
	for i := range 20 {
		fields = append(fields, fmt.Sprintf(`{"name":"s%d","type":"string"},{"name":"n%[1]d","type":"long"}`, i))
		payload = hex.AppendEncode(binary.AppendVarint(payload, 44), randomBytes(22 * (i + 1))[22*i:])
		payload = binary.AppendVarint(payload, 1_700_000_000_000)
	}
	return `{"type":"record","name":"Event","fields":[` + strings.Join(fields, ",") + `]}`, payload
}

// BenchmarkSchemaValidation compares the produce throughput of the validation modes. All rounds write the same records
// to the same partitions, so that only the topic's config differs.
func BenchmarkSchemaValidation(b *testing.B) {
	c, addrs := newKafkaCluster(b, map[string]string{"http-api": "true"})
	spreadLeaders(b, c, 12)
	text, payload := wideAvroRecord()
	version, err := c.Nodes[0].RegisterAvro(b.Context(), topicName+"-value", text)
	require.NoError(b, err)
	value := schema.Frame(version.ID, payload)
	w := kafkaWriters(addrs)(b, options{window: 32 << 10, recordBytes: len(value)})
	measure := func(mode string) float64 {
		for _, n := range c.Nodes { // A node has applied a change when it responds.
			harness.Eventually(b, time.Minute, "the mode is set", func(ctx context.Context) error {
				_, err := n.AlterTopic(ctx, &streamhousev1.AlterTopicRequest{Name: topicName, SetConfig: map[string]string{"schema.validation": mode}})
				return err
			})
		}
		before, start, duration := w.acked.Load(), time.Now(), fullOrShort(1500*time.Millisecond, 100*time.Millisecond)
		for time.Since(start) < duration {
			w.submit(value)
		}
		require.NoError(b, w.flush())
		return float64(w.acked.Load()-before) * float64(len(value)) / time.Since(start).Seconds() / 1e6
	}
	measure("payload") // warms up
	modes, rates := []string{"off", "id", "payload"}, make(map[string][]float64)
	for b.Loop() {
		for round := range fullOrShort(15, 1) {
			for i := range modes { // The order rotates, because a mode competes with the uploads of the one before it.
				mode := modes[(round+i)%len(modes)]
				rates[mode] = append(rates[mode], measure(mode))
			}
		}
	}
	b.Logf("MB/s: off %.0f, id %.0f, payload %.0f", rates["off"], rates["id"], rates["payload"])
	checkResult(b, "produce throughput ratio of schema ID validation to none", medianRatio(rates["id"], rates["off"]), "", atLeast(0.95))
	checkResult(b, "produce throughput ratio of Avro payload validation to none", medianRatio(rates["payload"], rates["off"]), "", atLeast(0.7))
}
