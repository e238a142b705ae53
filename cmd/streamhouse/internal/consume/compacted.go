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

// finished reports whether the partitions being read are complete. It starts another round where one is needed.
func (r *session) finished(ctx context.Context) (bool, error) {
	if !r.atEnds() {
		return false, nil
	}
	var parts []int32
	for _, tp := range r.reading {
		if last := r.rounds[tp.Partition]; last != nil && (last.skipped || last.next < r.ends[tp.Partition]) {
			parts = append(parts, tp.Partition)
		}
	}
	if len(parts) == 0 {
		return true, nil
	}
	if r.job.Until != client.LogEnd {
		// A range has all of its remaining records, but an export from the beginning is taken for a copy of all keys.
		r.short.lacksKeys = r.job.Export && r.job.From == client.LogStart
		r.rounds = nil
		return true, nil
	}
	ends, err := r.nextEnds(ctx, parts)
	if err != nil {
		return false, lackingKeysError(parts[0], err)
	}
	for _, p := range parts {
		if err := r.startRound(p, ends[p]); err != nil {
			return false, lackingKeysError(p, err)
		}
	}
	r.setReading(r.reading)
	return r.atEnds(), nil
}

func lackingKeysError(p int32, err error) error {
	return fmt.Errorf("partition %d is compacted, and the output may lack keys that were updated while it was read: %w", p, err)
}

// nextEnds returns the current ends of partitions, except where no new record can have replaced a skipped one.
func (r *session) nextEnds(ctx context.Context, parts []int32) (map[int32]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, r.job.Timeout)
	defer cancel()
	ends, err := listOffsets(ctx, r.admin, r.job.Topic, client.LogEnd.With(r.job.Isolation), parts...)
	// Markers are skipped too, so the rounds of a busy topic with transactions need another way to end: compaction sees
	// only uploaded records. The first round does not rely on that, because the description may be stale. The description
	// has all partitions, so it is requested only if it can make a difference.
	isBusy := func(p int32) bool { return ends[p] > r.ends[p] && r.rounds[p].length > 0 }
	if err != nil || !slices.ContainsFunc(parts, isBusy) {
		return ends, err
	}
	t, err := r.admin.DescribeTopic(ctx, r.job.Topic)
	for _, p := range t.Partitions {
		if isBusy(p.Number) && p.UploadedEndOffset <= r.ends[p.Number] {
			delete(ends, p.Number)
		}
	}
	return ends, err
}

// startRound moves the end of a partition forward to end. If end is not ahead, the partition is complete.
func (r *session) startRound(p int32, end int64) error {
	last := r.rounds[p]
	delete(r.rounds, p)
	if end <= r.ends[p] {
		return nil
	}
	next := &round{next: r.ends[p], length: end - r.ends[p], losing: last.losing}
	if next.length >= last.length {
		if next.losing++; next.losing > maxLosingRounds {
			return errors.New("records are written faster than they are read; write the output to a file, or use --follow")
		}
	}
	r.rounds[p], r.ends[p], r.lastRecords = next, end, time.Now()
	if last.dropped == 0 {
		return nil
	}
	return r.consumer.Seek(client.TopicPartition{Topic: r.job.Topic, Partition: p}, last.dropped)
}
