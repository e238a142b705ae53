package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	// partitionsPerConsumer is how many partitions one consumer reads in turn. A paused partition still uses memory here
	// and on the node, so a large topic is read by one consumer after another.
	partitionsPerConsumer = 64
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
	if err == nil {
		err = r.checkOrder(starts)
	}
	if err == nil {
		_, err = r.checkGroupStart(setupCtx, starts)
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
	for tps := range slices.Chunk(r.job.topicPartitions(parts), partitionsPerConsumer) {
		r.continues = tps[len(tps)-1].Partition != parts[len(parts)-1]
		err := r.run(ctx, client.ConsumerConfig{Partitions: tps}, func() error {
			if err := r.startAt(ctx, tps, starts); err != nil {
				return err
			}
			return r.readInTurn(ctx, tps)
		})
		if err != nil {
			return err
		}
		if r.sink.Full() {
			break
		}
	}
	return nil
}

// errNoRecords stops reading a partition that has returned no records within the idle timeout.
var errNoRecords = errors.New("no records received")

// readInTurn reads each partition to its end while the others are paused, so that all share the consumer's streams and
// only one has prefetched records. It notes the partitions that it could not read.
func (r *session) readInTurn(ctx context.Context, tps []client.TopicPartition) error {
	if err := r.consumer.Pause(tps...); err != nil {
		return err
	}
	for _, tp := range tps {
		if r.sink.Full() {
			break
		}
		if r.atEnd(tp) {
			continue
		}
		if err := r.readAlone(ctx, tp); errors.Is(err, errNoRecords) {
			r.short.unread = append(r.short.unread, tp.Partition) // the other partitions may still be readable
		} else if err != nil {
			return err
		}
	}
	return nil
}

// readAlone resumes a partition, reads it to its end, and pauses it again.
func (r *session) readAlone(ctx context.Context, tp client.TopicPartition) error {
	if err := r.consumer.Resume(tp); err != nil {
		return err
	}
	r.setReading([]client.TopicPartition{tp})
	r.lastRecords = time.Now()
	err := r.loop(ctx, func(ctx context.Context) error {
		if r.ends[tp.Partition] == unknownEnd && time.Since(r.lastRecords) >= r.idleTimeout {
			return errNoRecords
		}
		return r.checkProgress(ctx, []int32{tp.Partition})
	})
	return errors.Join(err, r.consumer.Pause(tp))
}

// follow reads partitions indefinitely, including those that are later added to the topic.
func (r *session) follow(ctx context.Context, parts []int32, starts map[int32]int64) error {
	for {
		r.setReading(r.job.topicPartitions(parts))
		lastCheck := time.Now()
		check := func(ctx context.Context) error {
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
			for _, tp := range r.reading {
				if at, err := r.consumer.Position(tp); err == nil && at >= 0 {
					starts[tp.Partition] = at
				}
			}
			return errPartitionsAdded
		}
		err := r.run(ctx, client.ConsumerConfig{Partitions: r.reading}, func() error {
			if err := r.startAt(ctx, r.reading, starts); err != nil {
				return err
			}
			return r.loop(ctx, check)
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
		return sameOffset(parts, offset), nil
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
	ends, err := listOffsets(probeCtx, r.admin, r.job.Topic, r.job.lastPosition(), parts...)
	if err == nil {
		r.ends = ends
		return r.lowerEnds(ctx, parts)
	}
	// Without the end, a count from it has no meaning.
	_, isTime := r.job.Until.Time()
	if ctx.Err() != nil || !clienterr.IsUnavailable(err) || r.job.Until != client.LogEnd && !isTime && !isOffset(r.job.Until) {
		return err
	}
	r.short.noEnds = err
	r.idleTimeout = max(r.idleTimeout/time.Duration(len(parts)), MinIdleTimeout)
	r.ends = sameOffset(parts, unknownEnd)
	return nil
}

func sameOffset(parts []int32, offset int64) map[int32]int64 {
	offsets := make(map[int32]int64, len(parts))
	for _, p := range parts {
		offsets[p] = offset
	}
	return offsets
}

// checkStart returns an error if --from is an offset beyond the end of the partition.
func (r *session) checkStart(p int32) error {
	offset, ok := r.job.From.Offset()
	end := r.ends[p]
	_, stopsEarly := r.earlyStops[p]
	switch {
	case !ok || r.ends == nil || end == unknownEnd || offset <= end || stopsEarly:
		return nil
	case r.job.Until == client.LogEnd || isOffset(r.job.Until) || r.job.times().HasEnd():
		return fmt.Errorf("--from %d: partition %d ends at %d", offset, p, end)
	default:
		return fmt.Errorf("--from %d is after --until %s, which is offset %d of partition %d", offset, r.job.Until, end, p)
	}
}

// checkOrder returns an error if --from is after --until in some partition, and before it in none. Positions of
// different kinds can only be compared once they are resolved.
func (r *session) checkOrder(starts map[int32]int64) error {
	reversed := false
	for p, start := range starts {
		end, ok := r.ends[p]
		if !ok || end == unknownEnd || start < end || r.job.lastPosition() == client.LogEnd.With(r.job.Isolation) {
			return nil
		}
		reversed = reversed || start > end
	}
	if reversed {
		return fmt.Errorf("--from %s is after --until %s", r.job.From, r.job.Until)
	}
	return nil
}

// explainUnread returns an error that explains why the given partitions returned no records.
func (r *session) explainUnread(ctx context.Context, parts []int32) error {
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
