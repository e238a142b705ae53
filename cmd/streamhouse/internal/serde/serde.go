// Package serde converts keys and values between JSON and their encoding with a schema from the registry.
package serde

import (
	"context"
	"fmt"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/avro"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// Registry fetches schemas. *client.Admin implements it.
type Registry interface {
	GetSchema(ctx context.Context, q client.SchemaQuery) (client.RegisteredSchema, error)
}

// Parse parses a schema that was fetched with its dependencies.
func Parse(s client.RegisteredSchema) (schema.Schema, error) {
	source := schema.Source{Text: s.Schema.Text, Lenient: true}
	for _, d := range s.Dependencies {
		source.Dependencies = append(source.Dependencies, schema.Dependency(d))
	}
	parsed, err := languages.Parse(schema.Type(s.Schema.Type), source)
	if err != nil {
		return nil, fmt.Errorf("parse schema %d: %w", s.Identity.ID, err)
	}
	return parsed, nil
}

// Choice selects the schema with which keys or values are encoded.
type Choice struct {
	// Subject is empty if they are not encoded.
	Subject string
	// Version is 0 for the latest version.
	Version int32
	// Message names a Protobuf message. The default is the first one.
	Message string
	// AvroBytes applies if the whole schema has the type bytes.
	AvroBytes avro.BytesEncoding
}

// NewEncoder fetches a schema, and returns an encoder that converts JSON with it and prefixes the result with its ID. The
// encoder is nil if c has no subject.
func NewEncoder(ctx context.Context, registry Registry, c Choice) (encoder lines.Encoder, err error) {
	if c.Subject == "" {
		return encoder, nil
	}
	s, err := registry.GetSchema(ctx, client.SchemaQuery{Subject: c.Subject, Version: c.Version, Dependencies: true})
	if err != nil {
		return nil, err
	}
	parsed, err := Parse(s)
	if err != nil {
		return nil, err
	}
	if c.Message != "" && parsed.Type() != schema.Protobuf {
		return nil, fmt.Errorf("subject %q has type %s; only %s has message names", c.Subject, parsed.Type(), schema.Protobuf)
	}
	id := s.Identity.ID
	encode := func(value []byte) ([]byte, error) {
		payload, err := c.AvroBytes.Encode(parsed, value, c.Message)
		if err != nil {
			return nil, err
		}
		return schema.Frame(id, payload), nil
	}
	return encode, nil
}
