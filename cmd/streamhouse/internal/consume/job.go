package consume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/lines"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

// Job describes what to read. The caller has validated it.
type Job struct {
	Topic string
	// Group is the consumer group whose offsets are committed. It may be empty.
	Group string
	// Partition is the only partition to read, or nil for all partitions.
	Partition *int32
	// From and Until are the positions to start at and to stop before. Without a group, a time also filters the records.
	From, Until client.Position
	// FromCommitted makes reading start at the group's committed offsets instead of From.
	FromCommitted bool
	// Isolation selects whether the records of open and aborted transactions are read.
	Isolation client.Isolation
	// Limit is the maximum number of records to read. Zero means no limit.
	Limit int64
	// Follow keeps waiting for new records at the end of the topic.
	Follow bool
	// Export makes the output an export; see lines.Sink.Export.
	Export bool
	// Partial lets reading start after From if that offset is deleted.
	Partial bool
	// Incomplete receives each reason why the output is incomplete, after every available record has been written.
	Incomplete func(format string, args ...any)
	// Exhaustive makes the scan for a range of time continue to the end of each partition.
	Exhaustive bool
	// Timeout limits how long to wait for a response from the cluster.
	Timeout time.Duration
}

// Run reads the records that the job selects and writes them to sink. It prints notices for the user with logf.
func Run(ctx context.Context, cl *client.Client, j *Job, sink *lines.Sink, logf func(format string, args ...any)) error {
	r := &session{
		job: j, logf: logf, client: cl, admin: client.NewAdmin(cl), sink: sink,
		pending: make(map[client.TopicPartition]client.Record), committed: make(map[client.TopicPartition]int64),
	}
	setupCtx, cancel := context.WithTimeout(ctx, j.Timeout)
	defer cancel()
	t, err := r.admin.DescribeTopic(setupCtx, j.Topic)
	if err != nil {
		return err
	}
	parts, err := j.partitionsOf(t)
	if err != nil {
		return err
	}
	sink.SetPartitions(int32(len(t.Partitions)))
	if j.Export {
		sink.Export(j.Topic)
	}
	if strings.Contains(t.Config["cleanup.policy"], "compact") {
		r.rounds = make(map[int32]*round, len(parts))
		for _, p := range parts {
			r.rounds[p] = new(round)
		}
	}
	if j.FromCommitted {
		r.expired = r.findExpired(ctx)
		for _, p := range slices.Sorted(maps.Keys(r.expired)) {
			logf("partition %d: retention deleted %s that the group had not read", p, output.Count(r.expired[p], "record"))
		}
	}
	r.awaitTransactions(ctx, parts)
	if j.Group != "" && j.Partition == nil {
		err = r.readAsMember(ctx, parts)
	} else {
		err = r.readPartitions(ctx, parts)
	}
	if j.Follow && ctx.Err() != nil && isCanceled(err) {
		err = nil // an interrupt is the normal way to stop following
	}
	if err != nil {
		r.writeRest(ctx)
		return err
	}
	r.noteEarlyStops()
	r.reportOmissions(ctx)
	return nil
}

// partitions returns the partitions to read.
func (j *Job) partitions(ctx context.Context, admin *client.Admin) ([]int32, error) {
	t, err := admin.DescribeTopic(ctx, j.Topic)
	if err != nil {
		return nil, err
	}
	return j.partitionsOf(t)
}

func (j *Job) partitionsOf(t client.Topic) ([]int32, error) {
	var parts []int32
	for _, p := range t.Partitions {
		if j.Partition == nil || *j.Partition == p.Number {
			parts = append(parts, p.Number)
		}
	}
	switch {
	case len(parts) == 0:
		return nil, clienterr.NoPartition(j.Topic, *j.Partition, len(t.Partitions))
	case isOffset(j.From) && len(parts) > 1:
		return nil, fmt.Errorf("--from %s: an offset requires --partition, because topic %s has %d partitions", j.From, j.Topic, len(parts))
	case isOffset(j.Until) && len(parts) > 1:
		return nil, fmt.Errorf("--until %s: an offset requires --partition, because topic %s has %d partitions", j.Until, j.Topic, len(parts))
	}
	return parts, nil
}

func (j *Job) topicPartitions(parts []int32) []client.TopicPartition {
	tps := make([]client.TopicPartition, len(parts))
	for i, p := range parts {
		tps[i] = client.TopicPartition{Topic: j.Topic, Partition: p}
	}
	return tps
}

func numbersOf(tps []client.TopicPartition) []int32 {
	parts := make([]int32, len(tps))
	for i, tp := range tps {
		parts[i] = tp.Partition
	}
	return parts
}

func isOffset(at client.Position) bool {
	_, ok := at.Offset()
	return ok
}

// listOffsets resolves a position to an offset in each of the given partitions, or in all partitions if none are given.
func listOffsets(ctx context.Context, admin *client.Admin, topic string, at client.Position, partitions ...int32) (map[int32]int64, error) {
	offsets, err := admin.ListOffsets(ctx, topic, at, partitions...)
	return offsets, clienterr.StripAddress(err)
}
