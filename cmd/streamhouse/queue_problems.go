package main

import (
	"fmt"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/duetime"
)

// partitionProblems explains what holds up the records of a partition whose leader has responded, or makes its counts inexact.
func partitionProblems(queue string, p client.QueuePartition) (problems []string) {
	if p.Full {
		problems = append(problems, "too many records are unsettled, so the queue reads no further ones",
			fmt.Sprintf(`to continue without a loss, raise the limit: "streamhouse queue alter %s --max-unsettled N"`, groupNameText(queue)),
			fmt.Sprintf(`if the whole shard is full, move the partition: "streamhouse partition move %s %d --to-shard N"`, p.Topic, p.Partition))
	}
	if p.BehindTransaction > 0 {
		problems = append(problems, fmt.Sprintf(`an open transaction at offset %d blocks %s; "streamhouse txn list" shows it`,
			p.EndOffset, output.Count(p.BehindTransaction, "record")))
	}
	if p.Unexamined > 0 {
		problems = append(problems, fmt.Sprintf("READY includes %s, which may turn out to be delayed, blocked or aborted",
			output.Count(p.Unexamined, "unexamined offset")))
	}
	return problems
}

// dropProblems explains each cause for which a queue has dropped records.
func dropProblems(d client.QueueDrops) (problems []string) {
	add := func(n int64, cause string) {
		if n > 0 {
			problems = append(problems, output.Count(n, "record")+" "+cause)
		}
	}
	add(d.Failed, "failed permanently while the queue had no dead-letter topic")
	add(d.Deleted, "deleted while unsettled, by retention, a deletion of records or a recovery")
	add(d.Compacted, "removed by compaction while unsettled")
	add(d.Skipped, "skipped by a reset")
	if len(problems) > 0 && !d.Last.IsZero() {
		problems = append(problems, "the last drop was at "+output.Time(d.Last))
	}
	return problems
}

// dueTimeProblems explains the unusable due times of a queue.
func dueTimeProblems(n int64) []string {
	if n == 0 {
		return nil
	}
	return []string{
		fmt.Sprintf("%s had a header %s that is malformed, or later than the topic config %s allows",
			output.Count(n, "record"), client.DeliverAtHeader, fsm.ConfigQueueRetentionMs),
		"such a record becomes a dead letter, unless the queue drops its failed records",
		"a due time must be " + duetime.Forms,
	}
}

// deletedTopicProblems explains what an operator can do about a topic that a queue has lost.
func deletedTopicProblems(queue, topic string) []string {
	return []string{
		"the topic was deleted, together with any records that were unsettled",
		fmt.Sprintf(`during the undelete window, "streamhouse topic undelete %s" restores it with those records`, topic),
		fmt.Sprintf(`once it exists again, a worker adds it, and so does "streamhouse queue alter %s --add-topic %s"`, groupNameText(queue), topic),
		fmt.Sprintf(`to forget it, run "streamhouse queue alter %s --remove-topic %s"`, groupNameText(queue), topic),
	}
}
