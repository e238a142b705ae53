package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/serde"
	"github.com/streamhouse/streamhouse/schema/avro"
)

// schemaChoiceFlags registers the flags that select the schema of a part, which is "key" or "value".
func schemaChoiceFlags(f *pflag.FlagSet, part string, c *serde.Choice) {
	f.StringVar(&c.Subject, part+"-subject", "", "encode each "+part+" from JSON with a schema of this `subject`")
	versionFlag(f, &c.Version, part+"-version", "`version` of --"+part+"-subject (default: the latest)")
	f.StringVar(&c.Message, part+"-message", "", "`name` of the Protobuf message in --"+part+"-subject (default: the first)")
}

// avroBytesFlag registers the flag that selects the encoding of a top-level bytes value in Avro.
func avroBytesFlag(f *pflag.FlagSet, p *avro.BytesEncoding, byDefault string) {
	f.Var(value[avro.BytesEncoding]{p, "string", func(s string) (avro.BytesEncoding, error) {
		if e := avro.BytesEncoding(strings.ToLower(s)); e == avro.Bare || e == avro.Prefixed {
			return e, nil
		}
		return "", errors.New("must be bare or prefixed")
	}}, "avro-bytes", "`encoding` if a whole Avro schema is bytes or a decimal: bare, or prefixed with a length (default: "+byDefault+")")
}

func (f *produceFlags) checkSchemaFlags(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	for _, part := range []string{"key", "value"} {
		if (changed(part+"-subject") || changed(part+"-version") || changed(part+"-message")) && cmd.Flag(part+"-subject").Value.String() == "" {
			return usagef("encoding the %s requires a subject in --%[1]s-subject", part)
		}
	}
	if changed("avro-bytes") && f.keySchema.Subject == "" && f.valueSchema.Subject == "" {
		return usagef("--avro-bytes requires --key-subject or --value-subject")
	}
	if f.keySchema.Subject != "" && f.input != inputJSON && !changed("key") && f.separator == "" {
		return usagef("--key-subject requires --key, --key-separator or --input json")
	}
	return nil
}

// loadSchemas fetches the schemas with which the job encodes its records.
func (j *produceJob) loadSchemas(ctx context.Context, admin *client.Admin) (err error) {
	ctx, cancel := context.WithTimeout(ctx, j.conn.timeout)
	defer cancel()
	j.keySchema.AvroBytes = j.valueSchema.AvroBytes.ForKeys() // One flag sets both.
	if j.encoders.Key, err = serde.NewEncoder(ctx, admin, j.keySchema); err != nil {
		return err
	}
	j.encoders.Value, err = serde.NewEncoder(ctx, admin, j.valueSchema)
	return err
}
