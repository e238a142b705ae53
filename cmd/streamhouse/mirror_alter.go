package main

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// mirrorAlterationJSON is the output of -o json. Its field names are stable.
type mirrorAlterationJSON struct {
	Name          string             `json:"name"`
	Spec          mirrorSpecJSON     `json:"spec"`
	AddedTopics   []string           `json:"added_topics"`
	DeletedTopics []string           `json:"deleted_topics"`
	Notices       []mirrorNoticeJSON `json:"notices"`
	DryRun        bool               `json:"dry_run,omitempty"`
}

func (a *app) mirrorAlter() *cobra.Command {
	var (
		f      mirrorChangeFlags
		change client.MirrorAlteration
		rate   int
		unset  []string
	)
	cmd := &cobra.Command{
		Use:   "alter NAME",
		Short: "Change the settings of a mirror",
		Long: `Change the settings of a mirror, which keeps its copies. Each flag replaces its whole setting,
and the other settings remain. --unset returns a setting to its default.

A new address or secret must lead to the same cluster. The source must also be reachable for a
new pattern or a new option for ACLs, but not for a rate, an interval or a further exclusion.

A change that loses data needs --delete-topics: one that no longer selects a topic that is not
promoted, and --keep=false, after which the mirror deletes what the source has deleted.

If the source of a mirror with --keep loses most of its ACLs or schemas, the mirror holds their
removal back. --accept-removals makes it. Like --delete-topics, it asks for confirmation on a
terminal, and otherwise requires --yes.`,
		Example: `  streamhouse mirror alter old --source kafka-4:9092 --max-bytes-per-second 200MiB
  streamhouse mirror alter old --exclude-topics 'logs.*' --delete-topics --dry-run
  streamhouse mirror alter old --map-common-names --unset exclude-groups`,
		Args: exactArgs("NAME"),
	}
	flags := cmd.Flags()
	cmd.RunE = f.changeRunE(a, func(ctx context.Context, admin *client.Admin, args []string) (err error) {
		change.Spec.Source, change.Spec.MaxBytesPerSecond, change.DryRun = mapStrings(change.Spec.Source, strings.TrimSpace), int64(rate), f.DryRun
		switch change.Fields, err = alteredMirrorFields(flags, unset); {
		case err != nil:
			return err
		case len(change.Fields) == 0 && !change.AcceptRemovals:
			return usagef("nothing to change; give a setting such as --source or --max-bytes-per-second")
		case change.Spec.Interval <= 0:
			return usagef("--interval %s: must be greater than 0", change.Spec.Interval)
		}
		return a.alterMirror(ctx, admin, &f, args[0], &change)
	})
	mirrorSpecFlags(flags, &change.Spec, &rate)
	flags.VisitAll(func(flag *pflag.Flag) { flag.Usage, _, _ = strings.Cut(flag.Usage, " (default: ") }) // An absent flag changes nothing.
	flags.Lookup("interval").DefValue = ""
	flags.StringSliceVar(&unset, "unset", nil, "return these `settings` to their defaults, such as exclude-topics or max-bytes-per-second")
	flags.BoolVar(&change.DeleteTopics, "delete-topics", false, "delete the copies of topics that are no longer selected, and allow --keep=false")
	flags.BoolVar(&change.AcceptRemovals, "accept-removals", false, "remove the ACLs and schemas that the source has lost, and that the mirror still keeps")
	flags.BoolVar(&f.DryRun, "dry-run", false, "make the checks and show the effect, but change nothing")
	f.yesFlag(cmd)
	return f.withFlags(cmd)
}

// alteredMirrorFields returns the fields whose flags are given, or are named in unset and so have their default values.
func alteredMirrorFields(flags *pflag.FlagSet, unset []string) (fields []client.MirrorField, _ error) {
	names := slices.Sorted(maps.Values(mirrorSpecFlagNames))
	for _, name := range unset {
		if !slices.Contains(names, name) {
			return nil, usagef("--unset %s: must be one of %s", name, strings.Join(names, ", "))
		}
		if flags.Changed(name) {
			return nil, usagef("--%s cannot be combined with --unset %[1]s", name)
		}
	}
	for _, field := range slices.Sorted(maps.Keys(mirrorSpecFlagNames)) {
		if name := mirrorSpecFlagNames[field]; flags.Changed(name) || slices.Contains(unset, name) {
			fields = append(fields, field)
		}
	}
	return fields, nil
}

func (a *app) alterMirror(ctx context.Context, admin *client.Admin, f *mirrorChangeFlags, name string, change *client.MirrorAlteration) error {
	dryRun := *change
	dryRun.DryRun = true
	err := a.checkMirrorTypos(&change.Spec, func() ([]client.MirrorNotice, error) {
		plan, err := admin.AlterMirror(ctx, name, dryRun)
		return plan.Notices, err
	})
	if err != nil {
		return err
	}
	if change.DeleteTopics || change.AcceptRemovals {
		err := a.confirmMirrorChange(ctx, f, "this change can delete data that the source no longer has", func() (*output.Rows, error) {
			plan, err := admin.AlterMirror(ctx, name, dryRun)
			rows := a.newTable("EFFECT")
			for _, topic := range plan.DeletedTopics {
				rows.Add("topic " + topic + " is deleted")
			}
			for _, n := range plan.Notices {
				rows.Add(n.Message)
			}
			return rows, err
		})
		if err != nil {
			return err
		}
	}
	res, err := admin.AlterMirror(ctx, name, *change)
	if err != nil {
		return withMirrorFlagNames(err)
	}
	topics := a.newTable("TOPIC", "CHANGE")
	for _, topic := range res.AddedTopics {
		topics.Add(topic, "add")
	}
	for _, topic := range res.DeletedTopics {
		topics.Add(topic, "delete")
	}
	j := mirrorAlterationJSON{
		Name: name, Spec: newMirrorJSON(&res.Mirror).Spec, AddedTopics: append([]string{}, res.AddedTopics...),
		DeletedTopics: append([]string{}, res.DeletedTopics...), Notices: newMirrorNoticesJSON(res.Notices), DryRun: f.DryRun,
	}
	if err := a.writeTables(f.format, j, []string{name}, a.mirrorHeading(&res.Mirror), topics, a.mirrorNoticesTable(res.Notices)); err != nil {
		return err
	}
	a.logOutcome(f.DryRun, "altered mirror %s; to follow the copy, run: streamhouse mirror status %[1]s --watch", name)
	return nil
}
