package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// schemaVersionJSON, subjectJSON and schemaJSON are the output of -o json. Their field names are stable.
type schemaVersionJSON struct {
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	ID      int32  `json:"id"`
	GUID    string `json:"guid"`
	Type    string `json:"type"`
	Deleted bool   `json:"deleted"`
}

type subjectJSON struct {
	schemaVersionJSON

	Versions      int32  `json:"versions"`
	Compatibility string `json:"compatibility"`
	Mode          string `json:"mode"`
}

type schemaJSON struct {
	schemaVersionJSON

	Schema     string                `json:"schema"`
	References []schemaReferenceJSON `json:"references"`
	Metadata   json.RawMessage       `json:"metadata,omitempty"`
	RuleSet    json.RawMessage       `json:"rule_set,omitempty"`
}

type schemaReferenceJSON struct {
	Name    string `json:"name"`
	Subject string `json:"subject"`
	Version int32  `json:"version"`
}

func (a *app) schemaCommand() *cobra.Command {
	return withAlias("schemas", parentCommand("schema", "Manage the schema registry",
		`Register, inspect and delete Avro, Protobuf and JSON schemas.

A subject holds the versions of a schema. By convention, the subjects of a topic are TOPIC-key
and TOPIC-value. A subject outside the default context is written as :.CONTEXT:NAME.`,
		`  streamhouse schema register orders-value order.avsc
  streamhouse schema check orders-value order-v2.avsc
  streamhouse schema list`,
		a.schemaList(), a.schemaGet(), a.schemaRegister(), a.schemaCheck(), a.schemaDelete(), a.schemaConfig(), a.schemaMode(), a.schemaImport()))
}

// versionFlag registers a flag that accepts the number of a version. It rejects 0, which the API reads as "not set".
func versionFlag(f *pflag.FlagSet, p *int32, name, help string) {
	f.Var(value[int32]{p, "int32", parsePositive}, name, help)
}

func parsePositive(s string) (int32, error) {
	n, err := strconv.ParseInt(s, 10, 32)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%q must be a number from 1 to 2147483647", s)
	}
	return int32(n), nil
}

// optionalArg accepts at most one positional argument. It rejects an empty one, so that a script with an unset variable
// does not select the default.
func optionalArg(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) == 0:
			return nil
		case args[0] == "":
			return fmt.Errorf("argument %s is empty; usage: %s", name, cmd.UseLine())
		default:
			return exactArgs(name)(cmd, args)
		}
	}
}

func firstArg(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

var restParameters = strings.NewReplacer("use permanent=true", "use --permanent", "with force=true", "with --force")

// withFlagNames replaces the parameters of the REST API that an error recommends with the flags of the command.
func withFlagNames(err error) error {
	if e, ok := errors.AsType[*client.Error](err); ok {
		e.Message = restParameters.Replace(e.Message)
	}
	return err
}

func (a *app) schemaList() *cobra.Command {
	var c connection
	var prefix string
	var deleted bool
	cmd := &cobra.Command{
		Use: "list [SUBJECT]", Aliases: []string{"ls"},
		Short: "List subjects, or the versions of a subject",
		Long:  "List the subjects of all contexts with their latest versions. With SUBJECT, list its versions.",
		Example: `  streamhouse schema list
  streamhouse schema list --prefix :.staging:
  streamhouse schema list orders-value --deleted`,
		Args: optionalArg("SUBJECT"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if len(args) == 0 {
				return a.listSubjects(ctx, admin, c.format, prefix, deleted)
			}
			if prefix != "" {
				return usagef("--prefix cannot be combined with SUBJECT")
			}
			versions, err := admin.ListSchemaVersions(ctx, args[0], deleted)
			if err != nil {
				return err
			}
			list := []schemaVersionJSON{}
			for _, v := range versions {
				list = append(list, schemaVersionJSON(v))
			}
			numbers := mapStrings(versions, func(v client.SchemaVersion) string { return fmt.Sprint(v.Version) })
			return output.Write(a.stdout, c.format, list, a.versionsTable(versions...), numbers)
		}),
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "show only the subjects that start with this `text`")
	cmd.Flags().BoolVar(&deleted, "deleted", false, "also show what is soft-deleted")
	return c.withFlags(cmd)
}

func (a *app) listSubjects(ctx context.Context, admin *client.Admin, format output.Format, prefix string, deleted bool) error {
	subjects, err := admin.ListSubjects(ctx, prefix, deleted)
	if err != nil {
		return err
	}
	list, rows := []subjectJSON{}, a.newTable("SUBJECT", "TYPE", "VERSIONS", "LATEST", "ID", "COMPATIBILITY", "MODE")
	for _, s := range subjects {
		list = append(list, subjectJSON{schemaVersionJSON(s.Latest), s.Versions, s.Compatibility, s.Mode})
		rows.Add(s.Latest.Subject, s.Latest.Type, s.Versions, a.versionText(s.Latest), s.Latest.ID, s.Compatibility, s.Mode)
	}
	return output.Write(a.stdout, format, list, rows, mapStrings(subjects, func(s client.Subject) string { return s.Latest.Subject }))
}

func (a *app) versionText(v client.SchemaVersion) string {
	switch {
	case v.Version == 0:
		return ""
	case v.Deleted:
		return a.style.Warn(fmt.Sprintf("%d (deleted)", v.Version))
	default:
		return fmt.Sprint(v.Version)
	}
}

func (a *app) versionsTable(versions ...client.SchemaVersion) *output.Rows {
	rows := a.newTable("SUBJECT", "VERSION", "ID", "TYPE", "GUID")
	for _, v := range versions {
		rows.Add(v.Subject, a.versionText(v), v.ID, v.Type, v.GUID)
	}
	return rows
}

func (a *app) schemaGet() *cobra.Command {
	var c connection
	var q client.SchemaQuery
	cmd := &cobra.Command{
		Use:   "get [SUBJECT]",
		Short: "Show a schema",
		Long: `Show a version of a subject, or the schema with an ID or a GUID. With -o value, the command
prints only the schema's text, as it is stored.

IDs count in each context. With --id, SUBJECT is optional and selects the context.`,
		Example: `  streamhouse schema get orders-value
  streamhouse schema get orders-value --version 2 -o value > order.avsc
  streamhouse schema get --id 17
  streamhouse schema get :.staging: --id 17`,
		Args: optionalArg("SUBJECT"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			if q.Subject = firstArg(args); q.Subject == "" && q.ID == 0 && q.GUID == "" {
				return usagef("specify SUBJECT, --id or --guid")
			}
			s, err := admin.GetSchema(ctx, q)
			if err != nil {
				return err
			}
			return a.writeSchema(c.format, s)
		}),
	}
	versionFlag(cmd.Flags(), &q.Version, "version", "`version` of the subject (default: the latest)")
	cmd.Flags().Var(value[int32]{&q.ID, "int32", parsePositive}, "id", "`ID` of the schema")
	cmd.Flags().StringVar(&q.GUID, "guid", "", "`GUID` of the schema")
	cmd.Flags().BoolVar(&q.Deleted, "deleted", false, "also find a soft-deleted version")
	cmd.MarkFlagsMutuallyExclusive("version", "id", "guid")
	return c.withFlags(cmd)
}

func (a *app) writeSchema(format output.Format, s client.RegisteredSchema) error {
	j := schemaJSON{schemaVersionJSON(s.Identity), s.Schema.Text, []schemaReferenceJSON{}, json.RawMessage(s.Schema.Metadata), json.RawMessage(s.Schema.RuleSet)}
	references := a.newTable("REFERENCE", "SUBJECT", "VERSION")
	for _, ref := range s.Schema.References {
		j.References = append(j.References, schemaReferenceJSON(ref))
		references.Add(ref.Name, ref.Subject, ref.Version)
	}
	text := strings.TrimSuffix(s.Schema.Text, "\n")
	if err := output.Write(a.stdout, format, j, a.versionsTable(s.Identity), []string{text}); err != nil || format != output.Table {
		return err
	}
	var b bytes.Buffer // writes to it cannot fail
	if len(j.References) > 0 {
		b.WriteByte('\n')
		_, _ = references.WriteTo(&b)
	}
	if len(j.Metadata) > 0 {
		fmt.Fprintf(&b, "\nMetadata: %s\n", j.Metadata)
	}
	if len(j.RuleSet) > 0 {
		fmt.Fprintf(&b, "\nRules: %s\n", j.RuleSet)
	}
	b.WriteByte('\n')
	if json.Indent(&b, []byte(text), "", "  ") != nil { // Protobuf is not JSON
		b.WriteString(text)
	}
	_, err := fmt.Fprintln(a.stdout, b.String())
	return err
}
