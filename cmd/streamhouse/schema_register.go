package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/schemafile"
	"github.com/streamhouse/streamhouse/schema"
	"github.com/streamhouse/streamhouse/schema/languages"
)

// schemaCheckJSON is the output of -o json. Its field names are stable.
type schemaCheckJSON struct {
	Compatible bool     `json:"compatible"`
	Problems   []string `json:"problems"`
}

// schemaFileFlags holds the flags of a command that sends a schema file.
type schemaFileFlags struct {
	connection

	schemaType string
	references []string
}

// command sets up cmd to read the file in its second argument and pass it to send, and returns cmd.
func (f *schemaFileFlags) command(a *app, cmd *cobra.Command, send func(ctx context.Context, admin *client.Admin, subject string, s client.Schema) error) *cobra.Command {
	cmd.Args = exactArgs("SUBJECT", "FILE")
	cmd.RunE = a.runE(func(ctx context.Context, _ *cobra.Command, args []string) error {
		s, err := f.read(ctx, a, args[1])
		if err != nil {
			return err
		}
		return f.withAdmin(ctx, a, func(ctx context.Context, admin *client.Admin) error { return send(ctx, admin, args[0], s) })
	})
	cmd.Flags().StringVar(&f.schemaType, "type", "", "schema `type`: avro, protobuf or json (default: inferred from the file's extension or content)")
	cmd.Flags().StringArrayVar(&f.references, "reference", nil, "a schema that this one depends on, as `NAME=SUBJECT[@VERSION]`; can be repeated")
	return f.withFlags(cmd)
}

func (f *schemaFileFlags) read(ctx context.Context, a *app, path string) (s client.Schema, err error) {
	t := schema.Type(strings.ToUpper(f.schemaType))
	if t != "" && !slices.Contains(languages.Types, t) {
		return s, usagef("--type %q: must be avro, protobuf or json", f.schemaType)
	}
	for _, text := range f.references {
		ref, err := parseReference(text)
		if err != nil {
			return s, usagef("--reference %q: %w", text, err)
		}
		s.References = append(s.References, ref)
	}
	in, name := a.stdin, "stdin"
	if path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return s, err
		}
		defer func() { _ = file.Close() }() // the file is read-only
		in, name = file, path
	}
	if s.Text, err = interruptible(ctx, func() (string, error) { return schemafile.Read(in) }); err == nil && t == "" {
		t, err = schemafile.InferType(path, s.Text)
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", name, err)
	}
	s.Type = string(t)
	return s, nil
}

// interruptible returns the result of read, unless ctx is done first. It then abandons the goroutine, because a blocked
// read cannot be canceled.
func interruptible[T any](ctx context.Context, read func() (T, error)) (none T, _ error) {
	var text T
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return text, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// parseReference parses NAME=SUBJECT[@VERSION].
func parseReference(text string) (ref client.SchemaReference, err error) {
	ref.Name, ref.Subject, _ = strings.Cut(text, "=")
	if at := strings.LastIndexByte(ref.Subject, '@'); at >= 0 {
		version := ref.Subject[at+1:]
		if ref.Subject = ref.Subject[:at]; !strings.EqualFold(version, "latest") {
			ref.Version, err = parsePositive(version)
		}
	}
	if ref.Name == "" || ref.Subject == "" || err != nil {
		return ref, errors.New("must be NAME=SUBJECT or NAME=SUBJECT@VERSION, where VERSION is a positive number or latest")
	}
	return ref, nil
}

func (a *app) schemaRegister() *cobra.Command {
	var f schemaFileFlags
	var normalize bool
	cmd := &cobra.Command{
		Use:   "register SUBJECT FILE",
		Short: "Register a schema as a new version of a subject",
		Long: `Register the schema in FILE as a new version of a subject. If the subject already has the
schema, the command shows that version. With -o value, it prints only the schema's ID.

FILE can be - for stdin. It can be UTF-8 or UTF-16, with any line endings. The extension
.avsc means Avro, and .proto means Protobuf. For other files, the content decides.

Register the schemas that this one depends on first, and name each with --reference. NAME is
a full name in Avro, an import path in Protobuf, or the URL of a $ref in JSON Schema. Without
a version, the reference is to the version that is the latest now.`,
		Example: `  streamhouse schema register orders-value order.avsc
  streamhouse schema register orders-value order.proto --reference shop/money.proto=money@1
  generate-schema | streamhouse schema register events-value - --type json`,
	}
	cmd.Flags().BoolVar(&normalize, "normalize", false, "ignore differences of order that have no meaning")
	return f.command(a, cmd, func(ctx context.Context, admin *client.Admin, subject string, s client.Schema) error {
		v, err := admin.RegisterSchema(ctx, subject, s, normalize)
		if err != nil {
			return err
		}
		return output.Write(a.stdout, f.format, schemaVersionJSON(v), a.versionsTable(v), []string{fmt.Sprint(v.ID)})
	})
}

func (a *app) schemaCheck() *cobra.Command {
	var f schemaFileFlags
	var version int32
	cmd := &cobra.Command{
		Use:   "check SUBJECT FILE",
		Short: "Check whether a schema is compatible with a subject",
		Long: `Check the schema in FILE against the compatibility level of a subject, without registering
it. If it is incompatible, the command prints each problem and exits with code 1. Any valid
schema is compatible with a subject that has no versions, unless its name looks misspelled.

FILE, --type and --reference have the same meaning as for "schema register".`,
		Example: `  streamhouse schema check orders-value order.avsc
  streamhouse schema check orders-value order.avsc --version 1 -o json`,
	}
	versionFlag(cmd.Flags(), &version, "version", "check against this `version` (default: those that the level requires)")
	return f.command(a, cmd, func(ctx context.Context, admin *client.Admin, subject string, s client.Schema) error {
		problems, err := admin.CheckSchema(ctx, subject, version, s)
		if err != nil {
			return err
		}
		if len(problems) == 0 {
			text := "the schema is compatible with subject %q"
			if _, err := admin.GetSchema(ctx, client.SchemaQuery{Subject: subject}); errors.Is(err, client.ErrSchemaNotFound) {
				text = "the schema is valid, and subject %q has no versions to compare it with"
			}
			return a.printResult(f.format, schemaCheckJSON{true, []string{}}, text, subject)
		}
		rows := a.newTable("PROBLEM")
		for _, p := range problems {
			rows.Add(p)
		}
		err = output.Write(a.stdout, f.format, schemaCheckJSON{false, problems}, rows, mapStrings(problems, groupNameText))
		return errors.Join(fmt.Errorf("the schema is incompatible with subject %q", subject), err)
	})
}
