package main

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/consume"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/serde"
	"github.com/streamhouse/streamhouse/schema/avro"
)

type consumeFlags struct {
	connection

	group, from, until          string
	partition                   int32
	limit                       int64
	follow, uncommitted, decode bool
	export                      bool
	avroBytes                   avro.BytesEncoding
}

func (a *app) consumeCommand() *cobra.Command {
	var f consumeFlags
	cmd := &cobra.Command{
		Use:   "consume TOPIC",
		Short: "Consume records from a topic",
		Long: `Consume records from all partitions of a topic, or from one partition.

Without --follow, the command stops at the end offsets that it found when it started. In a
compacted topic it reads further if necessary, so that the output has every live key.
With -o value (the default), it prints only the value of each record, one per line.
Without --uncommitted, it omits aborted records, and a partition ends before its oldest
open transaction.

With --export, it prints the lines of -o json, each with the topic's number of partitions.
"produce --import" writes them to another topic, and keeps every record in its partition.

With --decode, it prints keys and values as JSON, using the schemas that their IDs name. A
record that cannot be decoded is printed as bytes with the reason, and reading continues.
A record that is valid in both encodings of --avro-bytes is reported on stderr.

With --group, the command joins the consumer group. Several instances share the partitions,
and each resumes from the group's committed offsets. With --group and --partition, it reads
only that partition, and the group must have no members.

If stdout is a pipe, only the records that the downstream program has processed are
committed. If that program exits early, the exit code is 1 and the next run starts at the
first uncommitted record. To read a limited number of records, use --max instead of head.`,
		Example: `  streamhouse consume events
  streamhouse consume events --from -10                          # the last ten
  streamhouse consume events --from 1h --until 30m -o json
  streamhouse consume events --from '2026-01-31 15:04' --partition 3 --max 10
  streamhouse consume events --export > events.jsonl             # for produce --import
  streamhouse consume orders --decode | jq .total
  streamhouse consume events --group billing --follow | ./load`,
		Args: exactArgs("TOPIC"),
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			j, err := f.job(cmd, args[0])
			if err != nil {
				return err
			}
			return f.withClient(ctx, a, f.requestTimeout(), func(cl *client.Client) error { return a.consume(ctx, cl, &f, j) })
		}),
	}
	f.flags(cmd, output.Value, time.Minute, "fail if no node responds for this long")
	fl := cmd.Flags()
	fl.StringVarP(&f.group, "group", "g", "", "consumer group to join")
	numberFlag(fl, &f.partition, "partition", "p", 0, "read only this partition (default: all)")
	fl.StringVar(&f.from, "from", "", "`position` to start from: "+positionHelp+" (default: the group's committed offset, or the beginning)")
	fl.StringVar(&f.until, "until", "", "`position` to stop before, in the same forms as --from (default: the end)")
	numberFlag(fl, &f.limit, "max", "n", 0, "stop after this many records (default: no limit)")
	fl.BoolVar(&f.follow, "follow", false, "keep waiting for new records until interrupted")
	fl.BoolVar(&f.uncommitted, "uncommitted", false, "also print the records of open and aborted transactions")
	fl.BoolVar(&f.decode, "decode", false, "decode keys and values with the schema registry, and print them as JSON")
	fl.BoolVar(&f.export, "export", false, "print the records for produce --import; implies -o json")
	avroBytesFlag(fl, &f.avroBytes, "detect it")
	return cmd
}

func (f *consumeFlags) job(cmd *cobra.Command, topic string) (*consume.Job, error) {
	j := &consume.Job{
		Topic: topic, Group: f.group, Limit: f.limit, Follow: f.follow, Export: f.export, Timeout: f.timeout,
		From: client.LogStart, Until: client.LogEnd, FromCommitted: f.group != "" && f.from == "",
	}
	var err error
	if f.from != "" {
		if j.From, err = parsePosition("--from", f.from); err != nil {
			return nil, err
		}
	}
	if f.until != "" {
		if j.Until, err = parsePosition("--until", f.until); err != nil {
			return nil, err
		}
	}
	switch {
	case f.until != "" && f.follow:
		return nil, usagef("--until and --follow are mutually exclusive")
	case f.export && cmd.Flags().Changed("output") && f.format != output.JSON:
		return nil, usagef("--export cannot be combined with -o %s, because an export is JSON", f.format)
	case f.avroBytes != avro.Unselected && !f.decode:
		return nil, usagef("--avro-bytes requires --decode")
	case f.limit < 0 || (f.limit == 0 && cmd.Flags().Changed("max")):
		return nil, usagef("--max %d: must be 1 or more", f.limit)
	}
	if f.export {
		f.format = output.JSON
	}
	if f.uncommitted {
		j.Isolation = client.ReadUncommitted
	}
	if cmd.Flags().Changed("partition") {
		j.Partition = &f.partition
	}
	return j, nil
}

// noteGroupPosition prints a note if the group does not exist, or if it will silently pass expired records.
func (a *app) noteGroupPosition(ctx context.Context, admin *client.Admin, j *consume.Job) {
	a.lookUpNames(ctx, admin, func(ctx context.Context, l *nameLookup) {
		g, err := admin.DescribeGroup(ctx, j.Group)
		if errors.Is(err, client.ErrGroupNotFound) {
			closest := suggest(j.Group, l.list(ctx, groupKind).names)
			a.logf("%s", missingText(typedName{groupKind, j.Group}, "does not exist yet, so it has no committed offsets", closest))
		}
		for _, p := range g.Partitions {
			if j.FromCommitted && p.Topic == j.Topic && p.Expired > 0 {
				a.logf("partition %d: retention deleted %s that the group had not read", p.Partition, output.Count(p.Expired, "record"))
			}
		}
	})
}

func (a *app) consume(ctx context.Context, cl *client.Client, c *consumeFlags, j *consume.Job) error {
	if j.Group != "" {
		a.noteGroupPosition(ctx, client.NewAdmin(cl), j)
	}
	var decoder lines.Decoder
	if c.decode {
		decoder = serde.NewDecoder(client.NewAdmin(cl), c.timeout, c.avroBytes)
	}
	sink := lines.NewSink(a.stdout, c.format, j.Limit, j.Group != "", decoder)
	ambiguous := lines.Ambiguities{Logf: a.logf}
	sink.OnAmbiguity(ambiguous.Add)
	err := consume.Run(ctx, cl, j, sink, a.logf)
	ambiguous.Summarize()
	if n := sink.Undecoded(); n > 0 {
		a.logf("%s could not be decoded; the output has the bytes and the reason", output.Count(n, "record"))
	}
	return err
}
