package integration_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

const (
	avroDecimal = `{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}`
	avroFixed   = `{"type":"fixed","name":"Price","size":4,"logicalType":"decimal","precision":9,"scale":2}`
)

// schemaSamples lists schemas with values in JSON, which are separated by spaces.
var schemaSamples = []struct{ name, language, schema, values string }{
	{"decimal", "AVRO", avroDecimal, `12.34 -5.25 0.99 0 0.01 -0.01 1.28 5.13 2633.78 9999999.99 -9999999.99`},
	{"bytes", "AVRO", `"bytes"`, `"abcd" "" "\u0000" "\u0002a" "\u00ff\u0001"`},
	{"fixed", "AVRO", avroFixed, `12.34 -5.25`},
	{"string", "AVRO", `"string"`, `"abcd" "" "größe"`},
	{"timestamp", "AVRO", `{"type":"long","logicalType":"timestamp-millis"}`, `0 1767225600000 -1`},
	{"union", "AVRO", `["null","bytes","double"]`, `null {"bytes":"abcd"} {"double":1.5}`},
	{
		"record", "AVRO",
		`{"type":"record","name":"R","fields":[{"name":"d","type":` + avroDecimal + `},{"name":"b","type":{"type":"array","items":"bytes"}},` +
			`{"name":"e","type":{"type":"enum","name":"E","symbols":["A","B"]},"default":"B"},{"name":"m","type":{"type":"map","values":"long"}}]}`,
		`{"d":12.34,"b":["abcd",""],"m":{"k":9007199254740993}} {"d":-0.01,"b":[],"e":"A","m":{}}`,
	},
	{
		"protobuf", "PROTOBUF", `syntax = "proto3"; message M { int64 n = 1; bytes b = 2; repeated double d = 3; map<string, bool> m = 4; }`,
		`{} {"n":"9007199254740993","b":"/wE=","d":[1.5,"NaN"],"m":{"k":true}}`,
	},
	{"json", "JSON", `{"type":["object","number"]}`, `{"n":9007199254740993,"s":"<größe>"} 1.50`},
}

// observeRecords writes records with the schemas and the command of a release, and upgrades its node. That command then
// writes them again, because programs are not upgraded with the cluster. This version's command and HTTP API must decode
// both copies as the release did, by default and with the release's encoding of Avro bytes selected.
func observeRecords(t *testing.T, v *version) comparison {
	t.Helper()
	v.cluster.CreateTopic(samplesTopic, 1, nil)
	admin := client.NewAdmin(v.cluster.Client(client.Config{}))
	var inputs []string
	for _, s := range schemaSamples {
		_, err := admin.RegisterSchema(callContext(t), s.name, client.Schema{Type: s.language, Text: s.schema}, false)
		require.NoError(t, err)
		for value := range strings.FieldsSeq(s.values) {
			inputs = append(inputs, s.name+" "+value)
		}
	}
	write := func() {
		for _, s := range schemaSamples {
			run(t, []byte(strings.ReplaceAll(s.values, " ", "\n")+"\n"), v.program, "produce", samplesTopic, "--value-subject", s.name, "--addr", v.node.GRPCAddr)
		}
	}
	write()
	want := make(map[string][]decodedSample)
	for _, encoding := range []string{"", "bare"} {
		want[encoding] = v.decodeSamples(t, v.program, encoding, len(inputs))
	}
	v.node.Stop()
	v.node.Binary = ""
	v.node.Start()
	v.cluster.WaitInSync(syncTimeout)
	write()

	c := comparison{make(behavior), make(behavior)}
	for encoding, samples := range want {
		for i, got := range v.decodeSamples(t, harness.Binary(t), encoding, 2*len(inputs)) {
			input := fmt.Sprintf("%s, copy %d, encoding %q", inputs[i%len(inputs)], 1+i/len(inputs), encoding)
			c.before[input], c.now[input] = samples[i%len(inputs)].meaning(), got.meaning()
		}
	}
	return c
}

const samplesTopic = "samples"

// decodedSample is a record as the consume command and the HTTP API show it.
type decodedSample struct{ command, http map[string]any }

// meaning omits what differs between two copies of a record. It keeps the stored bytes.
func (s decodedSample) meaning() any {
	for _, fields := range []map[string]any{s.command, s.http} {
		delete(fields, "offset")
		delete(fields, "timestamp")
	}
	return map[string]any{"command": s.command, "HTTP": s.http}
}

// decodeSamples reads the count records of the topic. encoding is that of top-level Avro bytes, or empty.
func (v *version) decodeSamples(t *testing.T, program, encoding string, count int) []decodedSample {
	t.Helper()
	args := []string{"consume", samplesTopic, "--decode", "-o", "json", "--addr", v.node.GRPCAddr}
	request := fmt.Sprintf("GET /api/v1/topics/%s/records?decode=true&partition=0&limit=%d", samplesTopic, count)
	if encoding != "" {
		args, request = append(args, "--avro-bytes", encoding), request+"&avro_bytes="+encoding
	}
	printed, _ := jsonValues(run(t, nil, program, args...)).([]any)
	require.Len(t, printed, count)
	status, body := v.request(t, request)
	require.Equal(t, http.StatusOK, status, "%s", body)
	var page struct{ Records []map[string]any }
	require.NoError(t, json.Unmarshal(body, &page))
	require.Len(t, page.Records, count)
	samples := make([]decodedSample, count)
	for i := range samples {
		samples[i].command, _ = printed[i].(map[string]any)
		samples[i].http = page.Records[i]
	}
	return samples
}
