package main

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// schemaConfigJSON and schemaModeJSON are the output of -o json. Their field names are stable.
type schemaConfigJSON struct {
	Scope     string                     `json:"scope"`
	Config    map[string]json.RawMessage `json:"config"`
	Inherited bool                       `json:"inherited"`
}

type schemaModeJSON struct {
	Scope     string `json:"scope"`
	Mode      string `json:"mode"`
	Inherited bool   `json:"inherited"`
}

const scopeHelp = `SCOPE is a subject, or a context such as :.staging:. Without SCOPE, the command applies to the
default context. A subject inherits from its context, and every context inherits from
:.__GLOBAL:.`

// constantName returns a level or a mode as the API spells it, so that full-transitive is accepted too.
func constantName(input string) string { return strings.ToUpper(strings.ReplaceAll(input, "-", "_")) }

func (a *app) schemaConfig() *cobra.Command {
	var (
		c                           connection
		level, policy, alias, group string
		normalize, validate, reset  bool
	)
	cmd := &cobra.Command{
		Use:   "config [SCOPE]",
		Short: "Show or change the compatibility level and other configs",
		Long: `Show the config that applies to a subject or a context, after making the changes that the
flags describe. With -o value, the command prints only the compatibility level.

` + scopeHelp,
		Example: `  streamhouse schema config
  streamhouse schema config orders-value --compatibility full-transitive
  streamhouse schema config orders-value --reset`,
		Args: optionalArg("SCOPE"),
	}
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		if cmd.Flags().Changed("compatibility") && level == "" {
			return usagef("--compatibility: must not be empty")
		}
		if cmd.Flags().Changed("compatibility-policy") && policy == "" {
			return usagef("--compatibility-policy: must not be empty")
		}
		update := make(map[string]any)
		set := func(flag, field string, value any) {
			if cmd.Flags().Changed(flag) {
				update[field] = value
			}
		}
		set("compatibility", "compatibilityLevel", constantName(level))
		set("compatibility-policy", "compatibilityPolicy", constantName(policy))
		set("validate-new-schemas", "validateNewSchemas", validate)
		set("normalize", "normalize", normalize)
		set("alias", "alias", alias)
		set("compatibility-group", "compatibilityGroup", group)
		var err error
		switch {
		case reset && len(update) > 0:
			return usagef("--reset cannot be combined with other changes")
		case reset:
			err = admin.SetSchemaConfig(ctx, firstArg(args), "")
		case len(update) > 0:
			config, _ := json.Marshal(update) // strings and booleans always encode
			err = admin.SetSchemaConfig(ctx, firstArg(args), string(config))
		}
		if err != nil {
			return err
		}
		return a.showSchemaConfig(ctx, admin, c.format, firstArg(args))
	})
	f := cmd.Flags()
	f.StringVar(&level, "compatibility", "", "set the `level`: none, backward, forward or full; the last three also with -transitive")
	f.StringVar(&policy, "compatibility-policy", "", "set the `policy` for JSON Schema: strict, or lenient to allow adding and removing optional properties")
	f.BoolVar(&validate, "validate-new-schemas", false, "reject invalid names and defaults in Avro, as is the default; --validate-new-schemas=false accepts them")
	f.BoolVar(&normalize, "normalize", false, "normalize all schemas that are registered or looked up; --normalize=false turns this off")
	f.StringVar(&alias, "alias", "", "redirect the requests for this subject to another `subject`; an empty value removes the alias")
	f.StringVar(&group, "compatibility-group", "", "compare only the versions that have the same value for this metadata `property`")
	f.BoolVar(&reset, "reset", false, "remove the scope's own config, so that it inherits its config")
	return c.withFlags(cmd)
}

func (a *app) showSchemaConfig(ctx context.Context, admin *client.Admin, format output.Format, scope string) error {
	settings, err := admin.SchemaSettings(ctx, scope)
	if err != nil {
		return err
	}
	j := schemaConfigJSON{Scope: scope, Inherited: settings.OwnConfig == ""}
	if err := json.Unmarshal([]byte(settings.Config), &j.Config); err != nil {
		return err
	}
	text := func(field string) (s string) {
		if json.Unmarshal(j.Config[field], &s) != nil {
			return string(j.Config[field])
		}
		return s
	}
	rows := a.newTable("CONFIG", "VALUE")
	for _, field := range slices.Sorted(maps.Keys(j.Config)) {
		rows.Add(field, text(field)+inheritedText(j.Inherited))
	}
	return output.Write(a.stdout, format, j, rows, []string{text("compatibilityLevel")})
}

func inheritedText(inherited bool) string {
	if inherited {
		return " (inherited)"
	}
	return ""
}

func (a *app) schemaMode() *cobra.Command {
	var (
		c            connection
		mode         string
		reset, force bool
	)
	cmd := &cobra.Command{
		Use:   "mode [SCOPE]",
		Short: "Show or change which changes a subject or a context accepts",
		Long: `Show the mode that applies to a subject or a context, after making the change that the flags
describe.

  readwrite          accepts all changes; this is the default
  readonly           rejects all changes, except those of the mode
  readonly-override  is like readonly, and also overrides the modes of subjects
  import             accepts only schemas that come with their IDs

` + scopeHelp,
		Example: `  streamhouse schema mode
  streamhouse schema mode orders-value --set readonly
  streamhouse schema mode orders-value --reset`,
		Args: optionalArg("SCOPE"),
	}
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		if cmd.Flags().Changed("set") && mode == "" {
			return usagef("--set: must not be empty")
		}
		if reset || mode != "" {
			if err := admin.SetSchemaMode(ctx, firstArg(args), constantName(mode), force); err != nil {
				return withFlagNames(err)
			}
		}
		settings, err := admin.SchemaSettings(ctx, firstArg(args))
		if err != nil {
			return err
		}
		j := schemaModeJSON{firstArg(args), settings.Mode, settings.OwnMode != settings.Mode}
		rows := a.newTable("MODE")
		rows.Add(j.Mode + inheritedText(j.Inherited))
		return output.Write(a.stdout, c.format, j, rows, []string{j.Mode})
	})
	cmd.Flags().StringVar(&mode, "set", "", "set the `mode`: readwrite, readonly, readonly-override or import")
	cmd.Flags().BoolVar(&force, "force", false, "allow the mode import for a scope that has schemas")
	cmd.Flags().BoolVar(&reset, "reset", false, "remove the scope's own mode, so that it inherits its mode")
	cmd.MarkFlagsMutuallyExclusive("set", "reset")
	return c.withFlags(cmd)
}
