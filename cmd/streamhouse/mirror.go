package main

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

func (a *app) mirrorCommand() *cobra.Command {
	return withAlias("mirrors", parentCommand("mirror", "Copy topics from Kafka or another cluster, with equal offsets",
		`Copy topics from Apache Kafka or from another StreamHouse cluster, to migrate or to keep a
standby. Every record keeps its offset. A mirrored topic is read-only until it is promoted.
Run these commands against the cluster that receives the copy.

--topics and --groups take regular expressions, each of which must match a whole name.
Separate several with commas, or repeat the flag. An asterisk in a plain name stands for any
text, as in a shell.`,
		`  streamhouse mirror create old --source kafka-1:9092 --topics '.*'
  streamhouse mirror status old --watch
  streamhouse mirror verify old
  streamhouse mirror promote old`,
		a.mirrorCreate(), a.mirrorAlter(), a.mirrorList(), a.mirrorStatus(), a.mirrorVerify(), a.mirrorPause(), a.mirrorResume(), a.mirrorReset(),
		a.mirrorPromote(), a.mirrorDelete()))
}

func (a *app) mirrorCreate() *cobra.Command {
	var (
		c      connection
		spec   client.MirrorSpec
		rate   int
		dryRun bool
	)
	cmd := &cobra.Command{
		Use:   "create NAME --source HOST:PORT --topics PATTERN",
		Short: "Start to copy topics from another cluster",
		Long: `Start to copy the matching topics with their records, partitions and configs, including
topics that the source creates later. None of them may exist in this cluster. The command
connects to the source, lists what will and will not be copied, and returns while the copy
runs in the background. Check the settings with --dry-run, and change them with "mirror alter".
RECORDS counts offsets, so it is an upper bound for compacted and transactional topics.

The nodes connect to the source, not this command. For TLS and credentials, --secret names a
secret in the --mirror-secrets-dir of every node.

By default, a record is deleted here when the source deletes it. A standby should use --keep,
so that it applies each topic's retention by itself. It then takes a consumer group over only
after a promotion, or if --allow-takeover names it.`,
		Example: `  streamhouse mirror create old --source kafka-1:9092,kafka-2:9092 --topics 'orders.*' --dry-run
  streamhouse mirror create old --source kafka-1:9093 --secret old --topics '.*' \
    --acls --registry https://registry:8081`,
		Args: exactArgs("NAME"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			spec.Source, spec.MaxBytesPerSecond = mapStrings(spec.Source, strings.TrimSpace), int64(rate)
			if err := checkMirrorFlags(&spec); err != nil {
				return err
			}
			err := a.checkMirrorTypos(&spec, func() ([]client.MirrorNotice, error) {
				plan, err := admin.PlanMirror(ctx, args[0], spec)
				return plan.Notices, err
			})
			if err != nil {
				return err
			}
			create := admin.CreateMirror
			if dryRun {
				create = admin.PlanMirror
			}
			found, err := create(ctx, args[0], spec)
			if err != nil {
				return withMirrorFlagNames(err)
			}
			return a.writeNewMirror(c.format, &found, dryRun)
		}),
	}
	mirrorSpecFlags(cmd.Flags(), &spec, &rate)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "connect to the source and show what would be copied, but change nothing")
	return c.withFlags(cmd)
}

// mirrorSpecFlags registers the flags in mirrorSpecFlagNames.
func mirrorSpecFlags(f *pflag.FlagSet, spec *client.MirrorSpec, rate *int) {
	f.StringSliceVar(&spec.Source, "source", nil, "bootstrap brokers of the source (`host:port,...`)")
	f.StringVar(&spec.Secret, "secret", "", "`name` of the secret for the source (default: neither TLS nor credentials)")
	patternsFlag(f, &spec.Topics, "topics", "topics to copy")
	patternsFlag(f, &spec.ExcludeTopics, "exclude-topics", "topics to leave out although --topics selects them")
	patternsFlag(f, &spec.Groups, "groups", "consumer groups whose offsets are copied (default: those with offsets in a selected topic)")
	patternsFlag(f, &spec.ExcludeGroups, "exclude-groups", "consumer groups to leave out although they are selected")
	patternsFlag(f, &spec.AllowTakeover, "allow-takeover", "with --keep, consumer groups that may move here before their topics are promoted")
	f.BoolVar(&spec.ACLs, "acls", false, "copy the ACLs on topics, consumer groups and transactional IDs")
	f.BoolVar(&spec.ClusterACLs, "cluster-acls", false, "with --acls, also copy the ACLs on the cluster, which can make a user an administrator")
	f.BoolVar(&spec.MapCommonNames, "map-common-names", false, "with --acls, give the ACLs of a certificate's subject to the user with its common name, if that is unambiguous")
	principalsFlag(f, &spec.Principals, "map-principal", "with --acls, give the ACLs of a principal to a user, as in 'User:CN=shop,O=Example=shop'; repeatable")
	f.StringVar(&spec.Registry, "registry", "", "`URL` of a schema registry to copy")
	f.BoolVar(&spec.Keep, "keep", false, "apply retention here, instead of deleting what the source deletes")
	durationFlag(f, &spec.Interval, "interval", 2*time.Second, "how long records are collected before they are uploaded and become readable")
	sizeFlag(f, rate, "max-bytes-per-second", 0, "limit the rate of the whole mirror to this `size`, such as 50MiB (default: no limit)")
}

func checkMirrorFlags(spec *client.MirrorSpec) error {
	switch {
	case len(spec.Source) == 0:
		return usagef("--source is required")
	case len(spec.Topics) == 0:
		return usagef("--topics is required; '.*' selects all topics")
	case spec.ClusterACLs && !spec.ACLs:
		return usagef("--cluster-acls requires --acls")
	case (spec.MapCommonNames || len(spec.Principals) > 0) && !spec.ACLs:
		return usagef("--map-common-names and --map-principal require --acls")
	case spec.Interval <= 0:
		return usagef("--interval %s: must be greater than 0", spec.Interval)
	}
	return nil
}

// mirrorSpecFlagNames maps the fields of a mirror's spec to the flags that set them.
var mirrorSpecFlagNames = map[client.MirrorField]string{
	client.MirrorSource: "source", client.MirrorSecret: "secret", client.MirrorTopics: "topics", client.MirrorExcludeTopics: "exclude-topics",
	client.MirrorGroups: "groups", client.MirrorExcludeGroups: "exclude-groups", client.MirrorACLs: "acls", client.MirrorClusterACLs: "cluster-acls",
	client.MirrorMapCommonNames: "map-common-names", client.MirrorPrincipals: "map-principal", client.MirrorRegistry: "registry",
	client.MirrorKeep: "keep", client.MirrorInterval: "interval", client.MirrorMaxBytesPerSecond: "max-bytes-per-second",
	client.MirrorAllowTakeover: "allow-takeover",
}

// withMirrorFlagNames turns the rejection of a field into a usage error that names the flag.
func withMirrorFlagNames(err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Reason != client.ErrInvalidField {
		return err
	}
	field := e.Metadata["field"]
	flag := mirrorSpecFlagNames[client.MirrorField(field)]
	if field == "timeout_ms" {
		flag = "timeout"
	}
	if flag != "" {
		return usagef("--%s: %s", flag, strings.TrimPrefix(e.Error(), field+": "))
	}
	return err
}

func (a *app) writeNewMirror(format output.Format, s *client.MirrorStatus, dryRun bool) error {
	j := newMirrorStatusJSON(s)
	j.DryRun = dryRun
	topics, groups := a.newTable("TOPIC", "PARTITIONS", "RECORDS"), a.newTable("GROUP", "SOURCE MEMBERS")
	for i := range j.TopicDetails {
		t := &j.TopicDetails[i]
		topics.Add(t.Name, t.Partitions, offsetText(t.LagRecords))
	}
	for _, g := range j.Groups {
		groups.Add(g.Name, g.SourceMembers)
	}
	summary := a.mirrorHeading(&s.Mirror)
	summary.Add("To copy", mirrorContentsText(s))
	if err := a.writeTables(format, j, mirrorTopicNames(s.Topics), summary, topics, groups, a.mirrorNoticesTable(s.Notices)); err != nil {
		return err
	}
	a.logOutcome(dryRun, "created mirror %s; to follow the copy, run: streamhouse mirror status %[1]s --watch", s.Mirror.Name)
	return nil
}

// logOutcome says what a command has done, or that it was a dry run.
func (a *app) logOutcome(dryRun bool, format string, args ...any) {
	if dryRun {
		a.logf("nothing was changed; remove --dry-run to make these changes")
		return
	}
	a.logf(format, args...)
}

// writeTables is like output.Write for a result with several tables. It omits the empty ones after the first.
func (a *app) writeTables(format output.Format, v any, values []string, first *output.Rows, more ...*output.Rows) error {
	if err := output.Write(a.stdout, format, v, first, values); err != nil || format != output.Table {
		return err
	}
	return a.appendTables(more...)
}

func (a *app) mirrorList() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short:   "List all mirrors",
		Long:    "List all mirrors by name, with their source, state and progress.",
		Example: `  streamhouse mirror list`,
		Args:    exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			mirrors, err := admin.ListMirrors(ctx)
			if err != nil {
				return err
			}
			list, names := make([]mirrorJSON, 0), []string(nil)
			rows := a.newTable("NAME", "SOURCE", "STATE", "TOPICS", "LAG", "LAG SECONDS", "RATE", "REMAINING", "PROBLEM")
			for i := range mirrors {
				m := &mirrors[i]
				j := newMirrorJSON(m)
				list, names = append(list, j), append(names, m.Name)
				problem := m.Error
				if problem == "" && m.StoppedTopics > 0 {
					problem = output.Count(m.StoppedTopics, "stopped topic")
				}
				rows.Add(m.Name, strings.Join(m.Spec.Source, ","), a.mirrorStateText(m.State), m.Topics, offsetText(j.LagRecords),
					lagSecondsText(j.LagSeconds), copyRateText(m.Progress), remainingText(m.Progress), a.style.Bad(problem))
			}
			return output.Write(a.stdout, c.format, list, rows, names)
		}),
	})
}
