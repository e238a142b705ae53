// Package languages selects the parser for a schema's type.
package languages

import (
	"fmt"

	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
	"github.com/streamhouse/streamhouse/schema/jsonschema"
	"github.com/streamhouse/streamhouse/schema/protobuf"
)

// Types lists the supported schema languages.
var Types = []schema.Type{schema.Avro, schema.JSON, schema.Protobuf}

// Parse parses a schema of the given type.
func Parse(t schema.Type, source schema.Source) (schema.Schema, error) {
	switch t {
	case schema.Avro:
		return avro.Parse(source)
	case schema.JSON:
		return jsonschema.Parse(source)
	case schema.Protobuf:
		return protobuf.Parse(source)
	default:
		return nil, fmt.Errorf("unknown schema type %.64q: must be one of %s", t, Types)
	}
}
