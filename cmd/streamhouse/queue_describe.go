package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/units"
)

// These types are the output of -o json. Their field names are stable.
type (
	queueCountsJSON struct {
		Ready   int64 `json:"ready"`
		Locked  int64 `json:"locked"`
		Delayed int64 `json:"delayed"`
		Blocked int64 `json:"blocked"`
		Dead    int64 `json:"dead"`
	}
	queueDropsJSON struct {
		Total     int64  `json:"total"`
		Failed    int64  `json:"failed"`
		Deleted   int64  `json:"deleted"`
		Compacted int64  `json:"compacted"`
		Skipped   int64  `json:"skipped"`
		Last      string `json:"last,omitempty"`
	}
	queueSummaryJSON struct {
		Queue                 string          `json:"queue"`
		Topics                []string        `json:"topics"`
		Lag                   int64           `json:"lag"`
		Counts                queueCountsJSON `json:"counts"`
		OldestDueSeconds      float64         `json:"oldest_due_age_seconds"`
		UnavailablePartitions int             `json:"unavailable_partitions"`
		DeadLetterTopic       string          `json:"dead_letter_topic"`
		Dropped               queueDropsJSON  `json:"dropped"`
		UnusableDueTimes      int64           `json:"unusable_due_times"`
		DeletedTopics         []string        `json:"deleted_topics"`
		DeadLetters           *int64          `json:"dead_letters"`
		HiddenTopics          bool            `json:"hidden_topics,omitempty"`
	}
	queueJSON struct {
		queueSummaryJSON

		Config             map[string]string    `json:"config"`
		Defaults           map[string]string    `json:"defaults"`               // the configs that the queue does not set
		ConfigNotes        map[string]string    `json:"config_notes,omitempty"` // the configs whose values cannot take effect
		Partitions         []queuePartitionJSON `json:"partitions"`
		Members            []queueMemberJSON    `json:"members"`
		MembersUnavailable bool                 `json:"members_unavailable,omitempty"`
	}
	queuePartitionJSON struct {
		Topic             string          `json:"topic"`
		Partition         int32           `json:"partition"`
		StartOffset       int64           `json:"start_offset"`
		EndOffset         int64           `json:"end_offset"`
		Counts            queueCountsJSON `json:"counts"`
		OldestDueSeconds  float64         `json:"oldest_due_age_seconds"`
		Unavailable       bool            `json:"unavailable,omitempty"`
		Full              bool            `json:"full,omitempty"`
		DeadLetterError   string          `json:"dead_letter_error,omitempty"`
		Dropped           queueDropsJSON  `json:"dropped,omitzero"`
		UnusableDueTimes  int64           `json:"unusable_due_times,omitempty"`
		BehindTransaction int64           `json:"behind_transaction,omitempty"`
		Unexamined        int64           `json:"unexamined,omitempty"`
	}
	queueMemberJSON struct {
		MemberID string             `json:"member_id"`
		ClientID string             `json:"client_id"`
		Host     string             `json:"host"`
		Rack     string             `json:"rack,omitempty"`
		Epoch    int32              `json:"epoch"`
		Topics   []string           `json:"topics"`
		Assigned map[string][]int32 `json:"assigned"`
	}
	unsettledJSON struct {
		Topic         string `json:"topic"`
		Partition     int32  `json:"partition"`
		Offset        int64  `json:"offset"`
		State         string `json:"state"`
		DeliveryCount int    `json:"delivery_count"`
		Holder        string `json:"holder,omitempty"`
		Due           string `json:"due,omitempty"`
	}
)

func (a *app) queueList() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short: "List all queues",
		Long: `List all queues, and count their unsettled and dropped records. DEAD counts the jobs that have
failed permanently and wait for a redrive, whether or not their dead letters are stored yet.
"queue describe" explains the other columns.`,
		Example: `  streamhouse queue list
  streamhouse queue list -o value                       # names only`,
		Args: exactArgs(),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, _ []string) error {
			queues, err := admin.ListQueues(ctx)
			if err != nil {
				return err
			}
			list, names := []queueSummaryJSON{}, []string(nil)
			rows := a.newTable("QUEUE", "TOPICS", "READY", "LOCKED", "DELAYED", "BLOCKED", "DEAD", "OLDEST", "DROPPED")
			for _, q := range queues {
				list, names = append(list, newQueueSummaryJSON(q)), append(names, groupNameText(q.Name))
				rows.Add(append([]any{q.Name, strings.Join(q.Topics, ",")}, queueSummaryCells(q)...)...)
				a.logQueueProblems(q)
				a.checkQueueCounts(c.format, q)
			}
			return output.Write(a.stdout, c.format, list, rows, names)
		}),
	})
}

// checkQueueCounts makes the result incomplete if it has counts that omit a part of the queue.
func (a *app) checkQueueCounts(format output.Format, q client.QueueSummary) {
	if format == output.Value {
		return
	}
	name := groupNameText(q.Name)
	if q.UnavailablePartitions > 0 {
		a.incomplete("the counts of queue %s omit %s", name, output.Count(q.UnavailablePartitions, "unavailable partition"))
	}
	if q.HiddenTopics {
		a.incomplete("the counts of queue %s omit topics that you may not describe", name)
	}
}

// logQueueProblems reports what the columns of a list cannot show.
func (a *app) logQueueProblems(q client.QueueSummary) {
	name := groupNameText(q.Name)
	if q.UnusableDueTimes > 0 {
		a.logf(`queue %s has read %s; see "streamhouse queue describe %[1]s"`, name, output.Count(q.UnusableDueTimes, "unusable due time"))
	}
	for _, topic := range q.DeletedTopics {
		a.logf(`queue %s has lost the deleted topic %s; see "streamhouse queue describe %[1]s"`, name, topic)
	}
}

func queueCountCells(c client.QueueCounts, oldest time.Duration) []any {
	age := ""
	if oldest > 0 {
		age = units.FormatAge(oldest)
	}
	return []any{c.Ready, c.Locked, c.Delayed, c.Blocked, c.Dead, age}
}

func (a *app) queueDescribe() *cobra.Command {
	var c connection
	return c.withFlags(&cobra.Command{
		Use:   "describe QUEUE",
		Short: "Show a queue's partitions, members and configs",
		Long: `Show the partitions of a queue, its Kafka members, and the configs that it sets. JSON also has
the defaults. All offsets below START are settled. Each unsettled record is in one state:

* READY: it can be delivered. OLDEST is the longest wait.
* LOCKED: a consumer holds it.
* DELAYED: it waits for its due time or for a backoff.
* BLOCKED: it waits for an earlier record with the same key, for an open transaction, or for
  capacity in a full partition.
* UNSTORED LETTERS: it has failed permanently, and is in the state dead until its dead letter
  is stored.

A record is dropped if it is settled without an accept or a dead letter. The command lists the
drops since the queue added each topic by their cause, together with all other problems.`,
		Example: `  streamhouse queue describe mailer
  streamhouse queue describe mailer -o json | jq .counts.ready`,
		Args: exactArgs("QUEUE"),
		RunE: c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
			q, err := admin.DescribeQueue(ctx, args[0])
			if err != nil {
				return err
			}
			a.checkQueueCounts(c.format, q.QueueSummary)
			if q.MembersUnavailable && c.format != output.Value {
				a.incomplete("the coordinator of the queue's members did not respond")
			}
			if c.format == output.Table {
				return a.writeQueue(q)
			}
			return output.Write(a.stdout, c.format, newQueueJSON(q), nil, []string{groupNameText(q.Name)})
		}),
	})
}

// queueSummaryCells omits the zeros of a queue with unavailable or hidden partitions, which may hold records. Its dead
// jobs include the stored letters.
func queueSummaryCells(q client.QueueSummary) []any {
	const deadCell = 4
	if q.DeadLetters != nil {
		q.Counts.Dead += *q.DeadLetters
	}
	cells := append(queueCountCells(q.Counts, q.OldestDueAge), q.Dropped.Total())
	for i, zero := range append(queueCountCells(client.QueueCounts{}, 0), int64(0)) {
		uncounted := i == deadCell && q.DeadLetterTopic != "" && q.DeadLetters == nil
		if (q.UnavailablePartitions > 0 || q.HiddenTopics || uncounted) && cells[i] == zero {
			cells[i] = output.Unknown
		}
	}
	return cells
}

func unsettledText(q client.QueueSummary) string {
	switch text := output.Count(q.Counts.Lag(), "unsettled record"); {
	case q.UnavailablePartitions == 0 && !q.HiddenTopics:
		return text
	case q.Counts.Lag() == 0:
		return "an unknown number of unsettled records"
	default:
		return "at least " + text
	}
}

func newQueueSummaryJSON(q client.QueueSummary) queueSummaryJSON {
	return queueSummaryJSON{
		Queue: q.Name, Topics: append([]string{}, q.Topics...), Lag: q.Counts.Lag(), Counts: queueCountsJSON(q.Counts),
		OldestDueSeconds: q.OldestDueAge.Seconds(), UnavailablePartitions: q.UnavailablePartitions, DeadLetterTopic: q.DeadLetterTopic,
		Dropped: newQueueDropsJSON(q.Dropped), UnusableDueTimes: q.UnusableDueTimes, DeletedTopics: append([]string{}, q.DeletedTopics...),
		DeadLetters: q.DeadLetters, HiddenTopics: q.HiddenTopics,
	}
}

func newQueueDropsJSON(d client.QueueDrops) queueDropsJSON {
	return queueDropsJSON{Total: d.Total(), Failed: d.Failed, Deleted: d.Deleted, Compacted: d.Compacted, Skipped: d.Skipped, Last: optionalTime(d.Last)}
}

func newQueueJSON(q client.Queue) queueJSON {
	j := queueJSON{
		queueSummaryJSON: newQueueSummaryJSON(q.QueueSummary), MembersUnavailable: q.MembersUnavailable,
		Config: map[string]string{}, Defaults: map[string]string{}, ConfigNotes: map[string]string{},
		Partitions: []queuePartitionJSON{}, Members: []queueMemberJSON{},
	}
	for _, c := range q.Configs {
		if c.IsSet {
			j.Config[c.Name] = c.Value
		} else {
			j.Defaults[c.Name] = c.Value
		}
		if c.Note != "" {
			j.ConfigNotes[c.Name] = c.Note
		}
	}
	for _, p := range q.Partitions {
		j.Partitions = append(j.Partitions, queuePartitionJSON{
			Topic: p.Topic, Partition: p.Partition, StartOffset: p.StartOffset, EndOffset: p.EndOffset, Counts: queueCountsJSON(p.Counts),
			OldestDueSeconds: p.OldestDueAge.Seconds(), Unavailable: p.Unavailable, Full: p.Full, DeadLetterError: p.DeadLetterError,
			Dropped: newQueueDropsJSON(p.Dropped), UnusableDueTimes: p.UnusableDueTimes, BehindTransaction: p.BehindTransaction, Unexamined: p.Unexamined,
		})
	}
	for _, m := range q.Members {
		j.Members = append(j.Members, queueMemberJSON{
			MemberID: m.ID, ClientID: m.ClientID, Host: m.Host, Rack: m.Rack, Epoch: m.Epoch, Topics: m.Topics, Assigned: byTopic(m.Assigned),
		})
	}
	return j
}

func (a *app) writeQueue(q client.Queue) error {
	partitions := a.newTable("TOPIC", "PARTITION", "START", "END", "READY", "LOCKED", "DELAYED", "BLOCKED", "UNSTORED LETTERS", "OLDEST")
	problems := a.newTable("WHERE", "PROBLEM")
	warn := func(where any, texts []string) {
		for _, text := range texts {
			problems.Add(where, a.style.Warn(text))
		}
	}
	warn("dropped", dropProblems(q.Dropped))
	warn("due times", dueTimeProblems(q.UnusableDueTimes))
	for _, topic := range q.DeletedTopics {
		warn(topic, deletedTopicProblems(q.Name, topic))
	}
	for _, p := range q.Partitions {
		if p.Unavailable {
			partitions.Add(p.Topic, p.Partition, p.StartOffset, "", "", "", "", "", "", "")
			problems.Add(p.TopicPartition, a.style.Bad("the leader did not respond, so the records are not counted"))
			continue
		}
		partitions.Add(append([]any{p.Topic, p.Partition, p.StartOffset, p.EndOffset}, queueCountCells(p.Counts, p.OldestDueAge)...)...)
		warn(p.TopicPartition, partitionProblems(q.Name, p))
		if p.DeadLetterError != "" {
			problems.Add(p.TopicPartition, a.style.Bad("dead letters cannot be stored: "+p.DeadLetterError))
		}
	}
	if q.MembersUnavailable {
		problems.Add("members", a.style.Bad("the coordinator did not respond"))
	}
	members := a.newTable("MEMBER", "CLIENT", "HOST", "EPOCH", "ASSIGNED")
	for _, m := range q.Members {
		members.Add(m.ID, m.ClientID, m.Host, m.Epoch, partitionsText(byTopic(m.Assigned)))
	}
	configs := a.newTable("CONFIG", "VALUE")
	for _, c := range q.Configs {
		if c.IsSet {
			configs.Add(c.Name, c.Value)
		}
		if c.Note != "" {
			problems.Add(c.Name, a.style.Warn(c.Note))
		}
	}
	letters := "drops the records that fail permanently"
	if len(q.Topics)+len(q.Partitions) == 0 && !q.HiddenTopics { // Without a topic, it has no automatic dead-letter topic either.
		letters = "has no topics"
	}
	if q.DeadLetterTopic != "" {
		where := groupNameText(q.DeadLetterTopic) // A Kafka client can set any name.
		if fsm.IsLetterTopic(q.DeadLetterTopic) && len(q.Topics) > 1 {
			where = fsm.LetterTopicName("TOPIC")
		}
		if letters = "writes dead letters to " + where; q.DeadLetters != nil {
			letters = output.Count(*q.DeadLetters, "dead letter") + " to redrive in " + where
		}
	}
	if _, err := fmt.Fprintf(a.stdout, "Queue %s has %s, and %s\n", groupNameText(q.Name), unsettledText(q.QueueSummary), letters); err != nil {
		return err
	}
	return a.appendTables(partitions, problems, members, configs)
}

func (a *app) queueUnsettled() *cobra.Command {
	var (
		c         connection
		filter    client.UnsettledFilter
		partition int32
		limit     int32
	)
	cmd := &cobra.Command{
		Use:   "unsettled QUEUE",
		Short: "List the records that a queue has read but not settled",
		Long: `List the records that a queue has read but not settled, without locking them. A queue reads
due records only when consumers request them, so the list omits most of a backlog.

DUE is when a delayed record can be delivered, or when a lock expires.`,
		Example: `  streamhouse queue unsettled mailer --state locked
  streamhouse consume emails --partition 0 --from 1200 --max 1   # show one of the records`,
		Args: exactArgs("QUEUE"),
	}
	cmd.RunE = c.adminRunE(a, func(ctx context.Context, admin *client.Admin, args []string) error {
		if cmd.Flags().Changed("partition") {
			filter.Partition = &partition
		}
		switch {
		case filter.Partition != nil && filter.Topic == "":
			return usagef("--partition requires --topic")
		case limit < 1:
			return usagef("--max %d: must be 1 or more", limit)
		}
		filter.Limit = int(limit) + 1 // The extra record shows whether the list is complete.
		records, err := admin.ListUnsettled(ctx, args[0], filter)
		if err != nil {
			return err
		}
		if len(records) > int(limit) {
			records = records[:limit]
			report := a.incomplete
			if cmd.Flags().Changed("max") {
				report = a.logf
			}
			defer report("there are more %s records; raise --max to see them", cmp.Or(filter.State, "unsettled"))
		}
		list, values := []unsettledJSON{}, []string(nil)
		rows := a.newTable("TOPIC", "PARTITION", "OFFSET", "STATE", "DELIVERIES", "DUE", "HOLDER")
		for _, r := range records {
			list = append(list, unsettledJSON{r.Topic, r.Partition, r.Offset, string(r.State), r.DeliveryCount, r.Holder, optionalTime(r.Due)})
			values = append(values, fmt.Sprintf("%s %d %d", r.Topic, r.Partition, r.Offset))
			rows.Add(r.Topic, r.Partition, r.Offset, r.State, r.DeliveryCount, optionalTime(r.Due), r.Holder)
		}
		return output.Write(a.stdout, c.format, list, rows, values)
	})
	cmd.Flags().StringVar(&filter.Topic, "topic", "", "list only this topic (default: all)")
	numberFlag(cmd.Flags(), &partition, "partition", "p", 0, "list only this partition of --topic (default: all)")
	wordFlag(cmd.Flags(), (*string)(&filter.State), "state", "", "list only the records in this `state`: ready, locked, delayed, blocked or dead")
	numberFlag(cmd.Flags(), &limit, "max", "n", 100, "list at most this many records")
	return c.withFlags(cmd)
}
