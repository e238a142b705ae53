package main

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/serde"
)

// schemaChoiceFlags registers the flags that select the schema of a part, which is "key" or "value".
func schemaChoiceFlags(f *pflag.FlagSet, part string, c *serde.Choice) {
	f.StringVar(&c.Subject, part+"-subject", "", "encode each "+part+" from JSON with a schema of this `subject`")
	versionFlag(f, &c.Version, part+"-version", "`version` of --"+part+"-subject (default: the latest)")
	f.StringVar(&c.Message, part+"-message", "", "`name` of the Protobuf message in --"+part+"-subject (default: the first)")
}

func (f *produceFlags) checkSchemaFlags(cmd *cobra.Command) error {
	changed := cmd.Flags().Changed
	for _, part := range []string{"key", "value"} {
		if (changed(part+"-subject") || changed(part+"-version") || changed(part+"-message")) && cmd.Flag(part+"-subject").Value.String() == "" {
			return usagef("encoding the %s requires a subject in --%[1]s-subject", part)
		}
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
	if j.encoders.Key, err = serde.NewEncoder(ctx, admin, j.keySchema); err != nil {
		return err
	}
	j.encoders.Value, err = serde.NewEncoder(ctx, admin, j.valueSchema)
	return err
}
