package registry

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// BenchmarkValidateRecord measures one Avro record of about 1 KB whose schema the request has already used.
func BenchmarkValidateRecord(b *testing.B) {
	var fields, values []string
	for i := range 20 {
		fields = append(fields, fmt.Sprintf(`{"name":"s%d","type":"string"},{"name":"n%[1]d","type":"long"}`, i))
		values = append(values, fmt.Sprintf(`"s%d":%q,"n%[1]d":1700000000000`, i, strings.Repeat("x", 44)))
	}
	parsed, err := languages.Parse(schema.Avro, schema.Source{Text: `{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + `]}`})
	require.NoError(b, err)
	payload, err := parsed.Encode([]byte("{"+strings.Join(values, ",")+"}"), "")
	require.NoError(b, err)
	value := schema.Frame(1, payload)
	for _, mode := range []fsm.ValidationMode{fsm.ValidationID, fsm.ValidationPayload} {
		b.Run(string(mode), func(b *testing.B) {
			v := &Validator{}
			v.Begin(b.Context(), &fsm.Topic{}, fsm.SchemaValidation{Mode: mode, Value: fsm.TopicNameStrategy})
			v.value.last = &resolvedID{id: schema.Identifier{ID: 1}, parsed: parsed}
			b.ReportAllocs()
			for i := int32(0); b.Loop(); i++ {
				v.Inspect(i, nil, value, nil)
			}
			_, err := v.End()
			require.NoError(b, err)
		})
	}
}
