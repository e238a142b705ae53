package queue

import (
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// partitionFor returns the partition to which producers now send the key of a job. That is its old one, unless the number of
// partitions has changed and the default partitioner had chosen it.
func partitionFor(t *fsm.Topic, j *job) int32 {
	n, key := int32(t.NumPartitions()), j.Copy.GetKey()
	hashed := j.Partitions > 0 && j.Partitions <= math.MaxInt32 && record.PartitionForKey(key, int32(j.Partitions)) == j.Partition
	if key != nil && (hashed || j.Partition >= n) {
		return record.PartitionForKey(key, n)
	}
	return j.Partition % n
}

var errIncompleteCopy = reason.Invalid("allow_incomplete", "the original is gone, and the letter's copy lacks the headers and the "+
	"timestamp of the job; to run it without them, redrive with --allow-incomplete")

// lacksHeaders reports whether only an incomplete copy of a job is left, which the caller has not asked for. A header
// may change what a job does, for example by naming its tenant.
func (r *redrive) lacksHeaders(j *job) bool { return !j.found && j.Legacy && !r.allowIncomplete }

// checkCopies returns an error if a redrive cannot write to a topic, whoever the caller is.
func checkCopies(view *fsm.View, t *fsm.Topic) error {
	if level := view.FeatureLevel(); level < fsm.FeatureLevelQueueAccounting { // An older leader would give the copy to every queue.
		return fsm.LevelTooLow("writing it to the topic again", fsm.FeatureLevelQueueAccounting, level)
	}
	if t.EffectiveConfig().Compacted {
		return reason.Invalid("name", "the topic is compacted, so a copy could replace a newer record of its key; "+
			"if the job is still needed, read its letter with `streamhouse consume`, and write it with `streamhouse produce`")
	}
	return t.CheckNotMirrored()
}

func (r *redrive) authorizeCopies(ctx context.Context, view *fsm.View, t *fsm.Topic) error {
	if err := checkCopies(view, t); err != nil {
		return err
	}
	return r.s.auth.Authorize(ctx, access.Write, access.Topic(t.Name))
}

// writeCopies writes jobs to the end of their topic, in their order.
func (r *redrive) writeCopies(ctx context.Context, view *fsm.View, t *fsm.Topic, jobs []*job) error {
	if err := ctx.Err(); err != nil || len(jobs) == 0 {
		return err
	}
	err := r.authorizeCopies(ctx, view, t)
	if err != nil {
		for _, j := range jobs {
			r.hold(j, err)
		}
		return nil
	}
	// A caller that hangs up must not separate a write from the acceptance of its letters.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), redriveIOTimeout)
	defer cancel()
	for len(jobs) > 0 {
		var batch []*job
		if batch, jobs, err = r.nextCopies(ctx, view, t, jobs); err != nil {
			return err
		}
		if err := r.writeBatch(ctx, view, t, batch); err != nil || r.pageFull() {
			return err
		}
	}
	return nil
}

// nextCopies separates the first jobs that go to the partition of the first one, as many as fit into a batch and can be
// read within the time of a page.
func (r *redrive) nextCopies(ctx context.Context, view *fsm.View, t *fsm.Topic, jobs []*job) (batch, rest []*job, err error) {
	size, until := 0, time.Now().Add(redrivePageTime)
	for _, j := range jobs {
		if size > letterBatchBytes || len(batch) > 0 && time.Now().After(until) || partitionFor(t, j) != partitionFor(t, jobs[0]) {
			rest = append(rest, j)
			continue
		}
		if j.found && (j.Copy == nil || j.Legacy) {
			if err := r.s.copyOriginal(ctx, view, t, j); err != nil {
				return nil, nil, err
			}
		}
		batch, size = append(batch, j), size+routing.DeliveryBytes(j.Copy)
	}
	return batch, rest, nil
}

// copyOriginal sets the copy of a job whose letter has no complete one.
func (s *Service) copyOriginal(ctx context.Context, view *fsm.View, t *fsm.Topic, j *job) error {
	ref, _ := partitionByNumber(view, t, j.Partition)
	j.Copy = nil
	err := s.visitRecords(ctx, ref, []int64{j.Offset}, func(_ int, stored *record.Record) bool {
		if stored != nil {
			j.Copy = proto.CloneOf(consumedRecord(stored))
		}
		return true
	})
	if err == nil && j.Copy == nil {
		return reason.New(reason.ReplicaNotReady, "offset %d of topic %q, partition %d, was deleted during the redrive; retry", j.Offset, t.Name, j.Partition)
	}
	return err
}

// writeBatch writes the copies of jobs to one partition. It holds the letters of those that the topic rejects.
func (r *redrive) writeBatch(ctx context.Context, view *fsm.View, t *fsm.Topic, jobs []*job) error {
	if jobs = slices.DeleteFunc(slices.Clone(jobs), r.heldKeys.has); len(jobs) == 0 {
		return nil
	}
	records := make([]record.Record, len(jobs))
	for i, j := range jobs {
		records[i] = storedRecord(&streamhousev1.ConsumedRecord{
			TimestampMs: j.Copy.GetTimestampMs(), Key: j.Copy.GetKey(), Value: j.Copy.GetValue(), Headers: withoutRedriveHeader(j.Copy.GetHeaders(), r.queue),
		})
	}
	ref, _ := partitionByNumber(view, t, partitionFor(t, jobs[0]))
	err := r.s.broker.WriteRedriven(ctx, ref, r.queue, records)
	switch {
	case err == nil:
		for _, j := range jobs {
			j.outcome = copied
		}
	case !hasReason(err, reason.InvalidField) && !hasReason(err, reason.InvalidRecord) && !hasReason(err, reason.RecordTooLarge):
		return err
	case len(jobs) == 1:
		r.hold(jobs[0], err)
	default:
		if err := r.writeBatch(ctx, view, t, jobs[:len(jobs)/2]); err != nil {
			return err
		}
		return r.writeBatch(ctx, view, t, jobs[len(jobs)/2:])
	}
	return nil
}
