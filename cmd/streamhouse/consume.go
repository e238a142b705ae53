package main

import (
	"context"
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
	export, exhaustive          bool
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

With a time in --from or --until, it prints only the records whose timestamps are in that
range, wherever they are in a partition. Use offsets to get a contiguous range.

If the output is incomplete, the command prints every record that it has and then exits
with 1. That happens if it passes deleted or undecodable records, or if no leader confirms
the end of a partition. With --partial, it exits with 0.

With --export, it prints the lines of -o json, each with the topic's number of partitions
and the field "more", which is false in the last line of a complete export. "produce --import"
writes them to another topic, and keeps every record in its partition. An export first waits
for open transactions, and is incomplete if one stays open for a quarter of --timeout.

With --decode, it prints keys and values as JSON, using the schemas that their IDs name. A
record that cannot be decoded is printed as bytes with the reason, and reading continues.

With --group, the command joins the consumer group. Several instances share the partitions,
and each resumes from the group's committed offsets. With --group and --partition, it reads
only that partition, and the group must have no members. --from can rewind the group, but
only "group reset" can make it skip unread records. A time selects only where it starts.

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
			j, err := f.job(a, cmd, args[0])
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
	fl.BoolVar(&f.exhaustive, "exhaustive", false, "with a time in --until, read each partition to its end to find very late records")
	avroBytesFlag(fl, &f.avroBytes, "bare")
	return cmd
}

func (f *consumeFlags) job(a *app, cmd *cobra.Command, topic string) (*consume.Job, error) {
	j := &consume.Job{
		Topic: topic, Group: f.group, Limit: f.limit, Follow: f.follow, Export: f.export, Timeout: f.timeout,
		From: client.LogStart, Until: client.LogEnd, FromCommitted: f.group != "" && f.from == "",
		Partial: a.isSet("partial"), Incomplete: a.incomplete, Exhaustive: f.exhaustive,
	}
	var err error
	if f.from != "" {
		if j.From, err = a.parsePosition("--from", f.from); err != nil {
			return nil, err
		}
	}
	if f.until != "" {
		if j.Until, err = a.parseEnd("--until", f.until, j.From); err != nil {
			return nil, err
		}
	}
	_, untilTime := j.Until.Time()
	switch {
	case f.until != "" && f.follow:
		return nil, usagef("--until and --follow are mutually exclusive")
	case consume.Reversed(j.From, j.Until) && f.from != "":
		return nil, usagef("--until %s is before --from %s", f.until, f.from)
	case untilTime && f.group != "":
		return nil, usagef("--until %s: a group would commit past the records outside a range of time; "+
			"omit --group, or pass an offset to --until with --partition", f.until)
	case f.exhaustive && !untilTime:
		return nil, usagef("--exhaustive requires a time in --until")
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

func (a *app) consume(ctx context.Context, cl *client.Client, c *consumeFlags, j *consume.Job) error {
	var decoder lines.Decoder
	if c.decode {
		decoder = serde.NewDecoder(client.NewAdmin(cl), c.timeout, c.avroBytes)
	}
	sink := lines.NewSink(a.stdout, c.format, j.Limit, j.Group != "", decoder)
	return consume.Run(ctx, cl, j, sink, a.logf)
}
