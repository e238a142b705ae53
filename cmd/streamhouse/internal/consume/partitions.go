package consume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/clienterr"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
)

const (
	// MinIdleTimeout is the minimum wait for records from one partition when the timeout is divided among partitions.
	MinIdleTimeout = 3 * time.Second
	// partitionCheckInterval is how often a followed topic is checked for new partitions.
	partitionCheckInterval = 5 * time.Second
)

// errPartitionsAdded stops the current consumer so that follow can restart it with the new partitions.
var errPartitionsAdded = errors.New("partitions were added")

// readPartitions reads partitions without joining a group. Without --follow it reads them one after another, so that
// the output is reproducible. With --follow it reads them concurrently.
func (r *session) readPartitions(ctx context.Context, parts []int32) error {
	setupCtx, cancel := context.WithTimeout(ctx, r.job.Timeout)
	defer cancel()
	starts, err := r.startOffsets(setupCtx, parts)
	if err == nil {
		err = r.findEnds(setupCtx, parts)
	}
	if err == nil {
		err = r.checkStart(parts[0])
	}
	if err != nil {
		return err
	}
	if r.job.Follow {
		return r.follow(ctx, parts, starts)
	}
	for p, first := range r.rounds {
		first.next = starts[p]
	}
	var unread []int32
	for _, p := range parts {
		if r.sink.Full() {
			break
		}
		err := r.readFrom(ctx, starts, []int32{p}, func(ctx context.Context) error {
			if r.ends[p] == unknownEnd && time.Since(r.lastRecords) >= r.idleTimeout {
				return errNoRecords
			}
			return r.checkProgress(ctx, []int32{p})
		})
		if errors.Is(err, errNoRecords) {
			unread = append(unread, p) // the other partitions may still be readable
		} else if err != nil {
			return err
		}
	}
	return r.explainUnread(ctx, unread)
}

// errNoRecords stops reading a partition that has returned no records within the idle timeout.
var errNoRecords = errors.New("no records received")

// readFrom reads partitions from the offsets in starts. A partition without an entry starts at the group's committed
// offset, or at the log start offset if the group has not committed one.
func (r *session) readFrom(ctx context.Context, starts map[int32]int64, parts []int32, check func(context.Context) error) error {
	var cfg client.ConsumerConfig
	for _, p := range parts {
		cfg.Partitions = append(cfg.Partitions, client.TopicPartition{Topic: r.job.Topic, Partition: p})
	}
	seek := func(ctx context.Context) error {
		for _, tp := range cfg.Partitions {
			if at, ok := starts[tp.Partition]; ok {
				if err := r.consumer.Seek(tp, at); err != nil {
					return err
				}
			}
		}
		return r.commitStart(ctx, cfg.Partitions)
	}
	return r.run(ctx, cfg, seek, check)
}

// follow reads partitions indefinitely, including those that are later added to the topic.
func (r *session) follow(ctx context.Context, parts []int32, starts map[int32]int64) error {
	for {
		lastCheck := time.Now()
		err := r.readFrom(ctx, starts, parts, func(ctx context.Context) error {
			if r.job.Partition != nil || time.Since(lastCheck) < partitionCheckInterval {
				return r.checkProgress(ctx, parts)
			}
			lastCheck = time.Now()
			current, err := r.job.partitions(ctx, r.admin)
			if err != nil || len(current) <= len(parts) {
				return r.checkProgress(ctx, parts) // checkProgress decides whether a failure is fatal
			}
			r.logf("topic %s now has %s; reading the new ones too", r.job.Topic, output.Count(len(current), "partition"))
			parts = current
			for _, tp := range r.consumer.Assignment() {
				if at, err := r.consumer.Position(tp); err == nil && at >= 0 {
					starts[tp.Partition] = at
				}
			}
			return errPartitionsAdded
		})
		if !errors.Is(err, errPartitionsAdded) {
			return err
		}
	}
}

// startOffsets returns the first offset to read in each partition. It returns an empty map if reading starts at the
// group's committed offsets.
func (r *session) startOffsets(ctx context.Context, parts []int32) (map[int32]int64, error) {
	if offset, ok := r.job.From.Offset(); ok {
		return map[int32]int64{parts[0]: offset}, nil
	}
	if r.job.FromCommitted {
		return make(map[int32]int64), nil
	}
	return listOffsets(ctx, r.admin, r.job.Topic, r.job.From.With(r.job.Isolation), parts...)
}

// findEnds looks up the end offsets of the partitions, which only the leaders know. If any leader is unavailable,
// findEnds sets all end offsets to unknownEnd, so that records can still be read from the reachable nodes.
func (r *session) findEnds(ctx context.Context, parts []int32) error {
	r.idleTimeout = r.job.Timeout
	if r.job.Follow {
		return nil
	}
	probeCtx, cancel := context.WithTimeout(ctx, min(probeTimeout, r.idleTimeout/2))
	defer cancel()
	ends, err := listOffsets(probeCtx, r.admin, r.job.Topic, r.job.Until.With(r.job.Isolation), parts...)
	if err == nil || ctx.Err() != nil || !clienterr.IsUnavailable(err) {
		r.ends = ends
		return err
	}
	r.logf("failed to get the end offsets; reading the records that are available: %v", err)
	r.idleTimeout = max(r.idleTimeout/time.Duration(len(parts)), MinIdleTimeout)
	r.ends = make(map[int32]int64, len(parts))
	for _, p := range parts {
		r.ends[p] = unknownEnd
	}
	return nil
}

// checkStart returns an error if --from is an offset beyond the end of the partition.
func (r *session) checkStart(p int32) error {
	offset, ok := r.job.From.Offset()
	if end := r.ends[p]; ok && r.ends != nil && end != unknownEnd && offset > end {
		return fmt.Errorf("--from %d: partition %d ends at %d", offset, p, end)
	}
	return nil
}

// explainUnread returns an error that explains why the given partitions returned no records.
func (r *session) explainUnread(ctx context.Context, parts []int32) error {
	if len(parts) == 0 {
		return nil
	}
	probeCtx, cancel := context.WithTimeout(ctx, min(MinIdleTimeout, r.job.Timeout))
	defer cancel()
	_, err := listOffsets(probeCtx, r.admin, r.job.Topic, client.LogEnd, parts...)
	if err == nil {
		err = errors.New("no node returned records")
	}
	if len(parts) == 1 {
		return fmt.Errorf("partition %d: %w", parts[0], err)
	}
	return fmt.Errorf("failed to read %d partitions, starting with partition %d: %w", len(parts), parts[0], err)
}
