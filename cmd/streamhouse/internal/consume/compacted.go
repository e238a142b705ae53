package consume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/client"
)

// A key can be updated while the command runs. Compaction may then remove its old record before the command has read it,
// and the new record is beyond the end offset. A partition of a compacted topic is therefore read in rounds. If a round
// has skipped an offset, the next one continues to the partition's current end, which is after every record that can
// have replaced a skipped one.

// maxLosingRounds limits the rounds that are no shorter than the one before, because a reader that is slower than the
// producers would never finish.
const maxLosingRounds = 5

// round is the reading of one partition up to its end offset.
type round struct {
	// next is the offset after the last record, and skipped is set if an offset before it had no record.
	next    int64
	skipped bool
	// dropped is the offset of the first record that arrived from beyond the end, or 0.
	dropped int64
	// length is the number of offsets in the round. It is 0 for the first round.
	length int64
	// losing counts the rounds that were no shorter than the one before.
	losing int
}

func (r *round) observe(offset, end int64) {
	switch {
	case offset < end:
		r.next, r.skipped = offset+1, r.skipped || offset > r.next
	case r.dropped == 0:
		r.dropped = offset
	}
}

// finished reports whether all assigned partitions are complete. It starts another round where one is needed.
func (r *session) finished(ctx context.Context) (bool, error) {
	if !r.atEnds() {
		return false, nil
	}
	for _, tp := range r.consumer.Assignment() {
		last, end := r.rounds[tp.Partition], r.ends[tp.Partition]
		if last == nil || !last.skipped && last.next >= end {
			continue
		}
		if r.job.Until != client.LogEnd {
			r.logf("topic %s is compacted, so the output may lack the keys that were written again after --until", r.job.Topic)
			r.rounds = nil
			break
		}
		if err := r.startRound(ctx, tp, last); err != nil {
			return false, fmt.Errorf("partition %d is compacted, and the output may lack keys that were updated while it was read: %w", tp.Partition, err)
		}
	}
	return r.atEnds(), nil
}

// startRound moves the end of a partition, unless no record beyond it can have replaced a skipped one.
func (r *session) startRound(ctx context.Context, tp client.TopicPartition, last *round) error {
	ctx, cancel := context.WithTimeout(ctx, r.job.Timeout)
	defer cancel()
	end := r.ends[tp.Partition]
	delete(r.rounds, tp.Partition)
	// Markers are skipped too, so the rounds of a busy topic with transactions need another way to end: compaction sees
	// only uploaded records. The first round does not rely on that, because the description may be stale.
	if last.length > 0 {
		t, err := r.admin.DescribeTopic(ctx, tp.Topic)
		if err != nil || slices.ContainsFunc(t.Partitions, func(p client.Partition) bool { return p.Number == tp.Partition && p.UploadedEndOffset <= end }) {
			return err
		}
	}
	ends, err := listOffsets(ctx, r.admin, tp.Topic, client.LogEnd.With(r.job.Isolation), tp.Partition)
	if err != nil || ends[tp.Partition] <= end {
		return err
	}
	next := &round{next: end, length: ends[tp.Partition] - end, losing: last.losing}
	if next.length >= last.length {
		if next.losing++; next.losing > maxLosingRounds {
			return errors.New("records are written faster than they are read; write the output to a file, or use --follow")
		}
	}
	r.rounds[tp.Partition], r.ends[tp.Partition], r.lastRecords = next, ends[tp.Partition], time.Now()
	if last.dropped == 0 {
		return nil
	}
	return r.consumer.Seek(tp, last.dropped)
}
