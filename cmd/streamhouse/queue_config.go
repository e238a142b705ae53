package main

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/units"
)

// queueConfigFlag is a flag that sets one config of a queue.
type queueConfigFlag struct {
	name, config, kind, help string
	// convert returns the config's value for the flag's text. If it is nil, the two are equal.
	convert func(string) (string, error)
}

var queueConfigFlags = []queueConfigFlag{
	{"from", groupconfig.AutoOffsetReset, "position", "where the queue starts in a new topic: earliest or latest", queueStart},
	{"lock", groupconfig.LockDurationMs, "duration", "how long a consumer holds a record unless it renews the lock", durationMs},
	{"max-deliveries", groupconfig.DeliveryLimit, "int", "number of deliveries after which a record becomes a dead letter", nil},
	{"backoff", groupconfig.BackoffMs, "duration", "wait after a record's first failure, which doubles with each further one", durationMs},
	{"max-backoff", groupconfig.BackoffMaxMs, "duration", "longest wait after a failure", durationMs},
	{"delays", groupconfig.DelayEnable, "bool", `hold records back until they are due; see "produce --delay"`, boolChoice("true", "false")},
	{"order-by-key", groupconfig.Ordering, "bool", "deliver the records of each key one at a time, in order", boolChoice("key", "none")},
	{"max-unsettled", groupconfig.MaxUnsettled, "int", "number of delayed, blocked and other unsettled records at which a partition is full", nil},
	{"dead-letter-topic", groupconfig.DeadLetterTopic, "topic", "topic that gets a copy of each record that fails permanently, instead of __dead.TOPIC", nil},
}

func queueStart(text string) (string, error) {
	switch at, _ := client.ParsePosition(text, time.Now()); at {
	case client.LogStart:
		return "earliest", nil
	case client.LogEnd:
		return "latest", nil
	default:
		return "", errors.New("must be earliest or latest")
	}
}

func durationMs(text string) (string, error) {
	d, err := units.ParseDuration(text)
	return strconv.FormatInt(d.Milliseconds(), 10), err
}

func boolChoice(ifTrue, ifFalse string) func(string) (string, error) {
	return func(text string) (string, error) {
		switch on, err := strconv.ParseBool(strings.ToLower(text)); {
		case err != nil:
			return "", errors.New("must be true or false")
		case on:
			return ifTrue, nil
		default:
			return ifFalse, nil
		}
	}
}

// addQueueConfigFlags registers the flags that set configs. The result returns the configs of the parsed command line.
func addQueueConfigFlags(flags *pflag.FlagSet) func() (map[string]string, error) {
	for _, f := range queueConfigFlags {
		if f.convert == nil {
			f.convert = func(text string) (string, error) { return text, nil }
		}
		flag := flags.VarPF(value[string]{new(string), f.kind, f.convert}, f.name, "", f.help)
		if f.kind == "bool" {
			flag.NoOptDefVal = "true"
		}
	}
	pairs := flags.StringArray("config", nil, "group config as `KEY=VALUE`, such as share.assignor=all; can be repeated")
	return func() (map[string]string, error) {
		explicit, err := parseConfigs(*pairs)
		config := make(map[string]string)
		maps.Copy(config, explicit)
		for _, f := range queueConfigFlags {
			if !flags.Changed(f.name) {
				continue
			}
			if _, ok := explicit[f.config]; ok {
				return nil, usagef("--%s and --config %s are mutually exclusive", f.name, f.config)
			}
			config[f.config] = flags.Lookup(f.name).Value.String()
		}
		return config, err
	}
}

// impliesCopy reports whether --dead-letter-topic names a topic, and config leaves open what the letters contain. With
// Kafka's default, they would have neither key nor value.
func impliesCopy(cmd *cobra.Command, config map[string]string) bool {
	_, explicit := config[groupconfig.DeadLetterCopy]
	return !explicit && cmd.Flag("dead-letter-topic").Value.String() != ""
}

func (a *app) queueCreate() *cobra.Command {
	var c connection
	cmd := &cobra.Command{
		Use:   "create QUEUE --topic TOPIC",
		Short: "Create a queue",
		Long: `Create a queue for existing topics. By default, it starts at their first records, locks a
record for 30 seconds, and holds delayed records back. It retries a record after one second,
doubles that wait each time, and makes a dead letter of the record after ten deliveries.
Retention by time keeps its unsettled records for up to the topic's queue.retention.ms.

The letters of topic TOPIC wait in __dead.TOPIC until "queue redrive" delivers them again.
--dead-letter-topic names another topic, which must have the config
errors.deadletterqueue.group.enable=true. To drop failed records instead, pass
--config errors.deadletterqueue.enable=false.`,
		Example: `  streamhouse queue create thumbnails --topic uploads --lock 2m
  streamhouse topic create emails-dead --config errors.deadletterqueue.group.enable=true
  streamhouse queue create mailer --topic emails --dead-letter-topic emails-dead`,
		Args: exactArgs("QUEUE"),
	}
	configs := addQueueConfigFlags(cmd.Flags())
	topics := cmd.Flags().StringSlice("topic", nil, "`topic` whose records the queue delivers; can be repeated")
	ifMissing := cmd.Flags().Bool("if-missing", false, "succeed without changes if the queue already exists")
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		config, err := configs()
		if err != nil {
			return err
		}
		if len(*topics) == 0 {
			return usagef("--topic is required")
		}
		if impliesCopy(cmd, config) { // A node of an earlier release has another default.
			config[groupconfig.DeadLetterCopy] = "true"
		}
		err = admin.CreateQueue(ctx, args[0], *topics, config)
		if *ifMissing && errors.Is(err, client.ErrQueueExists) {
			return a.printQueueChange(c.format, args[0], false, "queue %s already exists and was not changed")
		}
		if err != nil {
			return err
		}
		a.warnOfCompaction(ctx, admin, *topics)
		return a.printQueueChange(c.format, args[0], true, "created queue %s")
	})
	return c.withFlags(cmd)
}

func (a *app) queueAlter() *cobra.Command {
	var (
		c      connection
		change client.QueueChange
	)
	cmd := &cobra.Command{
		Use:   "alter QUEUE",
		Short: "Change the configs or the topics of a queue",
		Long: `Change the configs or the topics of a queue. Whatever you do not name stays as it is.
--delays and --order-by-key affect only the records that the queue has not read yet.

--dead-letter-topic also sets errors.deadletterqueue.copy.record.enable=true, unless the
queue or the command line already sets that config.

Removing a topic can lose unsettled records and dead letters, and so can a config that stops
keeping them. If there are any, the command only counts them and fails, until you add --execute.`,
		Example: `  streamhouse queue alter mailer --max-deliveries 10 --max-backoff 1h
  streamhouse queue alter mailer --order-by-key=false --unset-config share.retry.backoff.ms
  streamhouse queue alter mailer --add-topic newsletters --from latest`,
		Args: exactArgs("QUEUE"),
	}
	configs := addQueueConfigFlags(cmd.Flags())
	cmd.Flags().StringArrayVar(&change.Unset, "unset-config", nil, "`KEY` of a config to reset to its default; can be repeated")
	cmd.Flags().StringSliceVar(&change.AddTopics, "add-topic", nil, "`topic` to add; can be repeated")
	cmd.Flags().StringSliceVar(&change.RemoveTopics, "remove-topic", nil, "`topic` to remove, with the queue's progress in it, or a deleted one to forget; can be repeated")
	cmd.Flags().Bool("execute", false, "make a change that can lose jobs, instead of only describing it")
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) (err error) {
		if change.Set, err = configs(); err != nil {
			return err
		}
		if len(change.Set)+len(change.Unset)+len(change.AddTopics)+len(change.RemoveTopics) == 0 {
			return usagef("nothing to change; set a config, or add or remove a topic")
		}
		if impliesCopy(cmd, change.Set) && !slices.Contains(change.Unset, groupconfig.DeadLetterCopy) {
			q, err := admin.DescribeQueue(ctx, args[0])
			if err != nil {
				return err
			}
			if slices.ContainsFunc(q.Configs, func(c client.QueueConfig) bool { return c.Name == groupconfig.DeadLetterCopy && !c.IsSet }) {
				change.Set[groupconfig.DeadLetterCopy] = "true"
			}
		}
		if err := a.checkQueueLosses(ctx, admin, args[0], &change); err != nil {
			return err
		}
		if err := admin.AlterQueue(ctx, args[0], change); err != nil {
			return err
		}
		a.warnOfCompaction(ctx, admin, change.AddTopics)
		return a.printQueueChange(c.format, args[0], true, "changed queue %s")
	})
	return c.withFlags(cmd)
}

// warnOfCompaction reports those of a queue's new topics in which a job can replace an earlier one.
func (a *app) warnOfCompaction(ctx context.Context, admin *client.Admin, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, adviceTimeout)
	defer cancel()
	for _, name := range topics {
		if t, err := admin.DescribeTopic(ctx, name); err == nil && (&fsm.Topic{Config: t.Config}).EffectiveConfig().Compacted {
			a.logf("warning: topic %s is compacted, so the queue drops an unsettled record if a newer one has the same key; "+
				"to deliver every record, use a topic with %s=delete", name, fsm.ConfigCleanupPolicy)
		}
	}
}

func (a *app) printQueueChange(format output.Format, name string, changed bool, text string) error {
	if format == output.Value {
		return output.Write(a.stdout, format, nil, nil, []string{groupNameText(name)})
	}
	return a.printResult(format, map[string]any{"queue": name, "changed": changed}, text, groupNameText(name))
}
