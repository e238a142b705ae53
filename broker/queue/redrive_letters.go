package queue

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/duetime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

// A redrive requeues an offset only after it has read the record there and recognized it as the letter's original. Otherwise
// it writes the letter's copy to the topic. It takes the letters of a partition in their order, which in an ordered queue is
// that of each key.

// maxClockSkew is by how much the clocks of two nodes may differ.
const maxClockSkew = time.Minute

const runNowAdvice = "run it now by setting `streamhouse queue alter --delays=false` for the redrive"

var errMalformedDueTime = reason.Invalid("allow_incomplete", "its due time is malformed; to run it now, redrive with --allow-incomplete")

// outcome says what a redrive has done with a letter.
type outcome int

const (
	waiting outcome = iota
	requeued
	copied
	skipped
	deleted
)

// job is the job of a locked letter.
type job struct {
	deadletter.Letter
	id deadletter.Job
	// letters has the offsets of the letter and its duplicates.
	letters []int64
	// found is set if the original is still at its offset, and wasCopied if an earlier redrive has written it there.
	found, wasCopied bool
	// malformed is set if the job has a due time that cannot be read.
	malformed bool
	// erasure is that of the letter's topic.
	erasure *metav1.LetterErasure
	// keyHash is the XXH64 of the key, if keyed is set.
	keyHash uint64
	keyed   bool
	dueMs   int64
	outcome outcome
}

func (j *job) setKey(key []byte) { j.keyHash, j.keyed = xxhash.Sum64(key), key != nil }

// cover delivers the jobs of the locked letters below end. It accepts and counts the letters that it has dealt with, even if
// it fails for others.
func (r *redrive) cover(ctx context.Context, lock *nodev1.LockedRecords, end int64) error {
	// A view from before the letters were written could lack their topics, and their jobs would count as deleted.
	if err := r.s.meta.Barrier(ctx); err != nil {
		return err
	}
	view, g, err := r.s.Find(ctx, r.queue)
	if err != nil {
		return err
	}
	jobs, done := r.parseLetters(lock.GetRecords(), end)
	attachAutomatic(view, lock.GetLock().GetPartitionId(), jobs)
	for rest := jobs; len(rest) > 0 && err == nil; {
		var next []*job
		next, rest = splitByPartition(rest)
		if err = r.deliver(ctx, view, g, next); r.pageFull() { // The locks of the letters must outlast the work.
			break
		}
	}
	var counts [deleted + 1]int64
	for _, j := range jobs {
		if j.outcome == waiting {
			continue
		}
		counts[j.outcome]++
		done, r.seen[j.id] = append(done, j.letters...), true
	}
	if err := r.s.settleLetters(ctx, r.helper, lock.GetLock(), streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT, done); err != nil {
		return err
	}
	r.res.Requeued += counts[requeued] + counts[copied]
	r.res.Copied += counts[copied]
	r.res.Deleted += counts[deleted]
	r.res.Skipped += int64(len(done)) - counts[requeued] - counts[copied] - counts[deleted]
	return err
}

// parseLetters returns the distinct jobs of the records below end, and the offsets of the records that need no delivery.
func (r *redrive) parseLetters(records []*streamhousev1.ConsumedRecord, end int64) (jobs []*job, others []int64) {
	byID := make(map[deadletter.Job]*job)
	for _, rec := range records {
		if rec.GetOffset() >= end {
			break
		}
		l, ok := parseLetter(r.queue, rec)
		id := l.Job()
		if !ok || r.seen[id] {
			others = append(others, rec.GetOffset())
			continue
		}
		if byID[id] == nil {
			j := &job{Letter: l, id: id}
			j.setDueTime(l.Copy)
			j.setKey(l.Copy.GetKey())
			byID[id], jobs = j, append(jobs, j)
		}
		byID[id].letters = append(byID[id].letters, rec.GetOffset())
	}
	return jobs, others
}

// splitByPartition separates the jobs from the partition of the first one. It stops where the number of the topic's partitions
// changes, because the earlier jobs of a key may then be in another partition.
func splitByPartition(jobs []*job) (same, others []*job) {
	for i, j := range jobs {
		if j.Topic == jobs[0].Topic && j.Partitions != jobs[0].Partitions {
			return same, append(others, jobs[i:]...)
		}
		if j.Topic == jobs[0].Topic && j.TopicID == jobs[0].TopicID && j.Partition == jobs[0].Partition {
			same = append(same, j)
		} else {
			others = append(others, j)
		}
	}
	return same, others
}

// hold notes why the letter of a job must wait. In an ordered queue, the later letters of its key wait too. If the caller
// has given up on such letters, hold skips this one instead.
func (r *redrive) hold(j *job, cause error) {
	if r.skip {
		j.outcome = skipped
		return
	}
	if r.ordered {
		r.heldKeys.add(j)
	}
	if r.obstacle == nil {
		e := new(*reason.Of(cause))
		e.Message = fmt.Sprintf("the letter of topic %q, partition %d, offset %d still waits, because its job cannot be delivered: %s; "+
			"to give up on such letters, redrive with --skip-undeliverable (skip_undeliverable)", j.Topic, j.Partition, j.Offset, e.Message)
		r.obstacle = e
	}
}

// deliver sets the outcomes of jobs whose letters name the same partition.
func (r *redrive) deliver(ctx context.Context, view *fsm.View, g *fsm.ShareGroup, jobs []*job) error {
	t, err := r.s.topicOf(ctx, view, g, jobs[0])
	if err != nil {
		return err
	}
	exists := t != nil
	if exists {
		for _, j := range jobs {
			j.Topic = t.Name
		}
	}
	denied := r.s.auth.Authorize(ctx, access.Read, access.Topic(jobs[0].Topic))
	consumed := exists && g.HasTopic(t.UUID)
	if denied == nil && consumed {
		checked, err := r.s.findOriginals(ctx, view, t, jobs)
		return cmp.Or(r.deliverTo(ctx, view, g, t, checked), err)
	}
	for _, j := range jobs {
		switch {
		case j.Copy == nil && (!exists || !t.Trashed() && isRecreated(view, t, j)):
			j.outcome = deleted
		case denied != nil:
			r.hold(j, denied)
		case exists && t.Trashed():
			r.hold(j, errInTrash(t))
		case !exists:
			r.hold(j, reason.New(reason.TopicNotFound, "the topic does not exist; create it, and add it with `streamhouse queue alter --add-topic`"))
		default:
			r.hold(j, reason.Invalid("name", "the queue does not consume the topic; add it with `streamhouse queue alter --add-topic`"))
		}
	}
	return nil
}

// isRecreated reports whether a letter is about an earlier topic with the name of t.
func isRecreated(view *fsm.View, t *fsm.Topic, j *job) bool {
	ref, ok := partitionByNumber(view, t, j.Partition)
	return j.WrittenMs < t.CreatedMs && (!ok || !fsm.EverMirrored(t, ref.Partition))
}

func partitionByNumber(view *fsm.View, t *fsm.Topic, number int32) (locate.PartitionRef, bool) {
	if int(number) >= len(t.PartitionIDs) {
		return locate.PartitionRef{}, false
	}
	return partitionByID(view, t.PartitionIDs[number])
}

// findOriginals reads the offsets that the letters of one partition name, and sets found. It returns the first jobs, as many
// as it has checked within the time of a page, and at least one unless it fails.
func (s *Service) findOriginals(ctx context.Context, view *fsm.View, t *fsm.Topic, jobs []*job) (checked []*job, err error) {
	ref, ok := partitionByNumber(view, t, jobs[0].Partition)
	if !ok {
		return jobs, nil
	}
	until := time.Now().Add(redrivePageTime)
	ctx, cancel := context.WithTimeout(ctx, redriveIOTimeout)
	defer cancel()
	ends, err := s.reader.ListOffsets(ctx, t.Name, []int32{ref.Partition.Number}, fetch.Latest.With(fetch.ReadUncommitted))
	if err != nil {
		return nil, err
	}
	// Reads go by offset, but only a prefix of the letters is of use. Doubling it limits both the reads and the wasted work.
	n := 0
	for n < len(jobs) && err == nil && (n == 0 || !time.Now().After(until)) {
		next, unread := jobs[n:min(2*n+1, len(jobs))], make(map[int64][]*job)
		for _, j := range next {
			if j.Offset < ends[0].Offset {
				unread[j.Offset] = append(unread[j.Offset], j)
			}
		}
		offsets := slices.Sorted(maps.Keys(unread))
		err = s.visitRecords(ctx, ref, offsets, func(i int, stored *record.Record) bool {
			original := consumedRecord(stored)
			for _, j := range unread[offsets[i]] {
				if j.found = stored != nil && !ref.Partition.IsDeleted(j.Offset) && isOriginal(view, ref, j, original); j.found {
					j.setKey(stored.Key)
					j.setDueTime(original)
					j.wasCopied = isCopyFor(j.Queue, stored)
				}
			}
			delete(unread, offsets[i])
			return !time.Now().After(until)
		})
		for ; len(next) > 0 && unread[next[0].Offset] == nil; next = next[1:] {
			n++
		}
	}
	return jobs[:n], err
}

// setDueTime leaves dueMs at 0 unless the record, which may be nil, has a well-formed due time.
func (j *job) setDueTime(r *streamhousev1.ConsumedRecord) {
	ms, ok := duetime.Parse(dueTimeOf(r), clustertime.Now().UnixMilli())
	if j.dueMs, j.malformed = 0, !ok; ok {
		j.dueMs = ms
	}
}

// isOriginal reports whether the record at the offset of a letter is its original. A letter without an identity must also be
// younger than the topic. If the offset may have had another record, the letter must be younger than the record too. That is
// no general rule, because producers choose their timestamps.
func isOriginal(view *fsm.View, ref locate.PartitionRef, j *job, r *streamhousev1.ConsumedRecord) bool {
	if !j.Matches(r) {
		return false
	}
	reused := view.RecoveryID() != "" || ref.Topic.CreatedMs > j.WrittenMs-maxClockSkew.Milliseconds()
	return !j.Legacy || !isRecreated(view, ref.Topic, j) && (!reused || r.GetTimestampMs() <= j.WrittenMs)
}

// deliverTo requeues or copies the jobs from one partition of a topic that the queue consumes.
func (r *redrive) deliverTo(ctx context.Context, view *fsm.View, g *fsm.ShareGroup, t *fsm.Topic, jobs []*job) error {
	var inPlace, toCopy []*job
	cannotCopy := sync.OnceValue(func() error { return r.authorizeCopies(ctx, view, t) })
	nowMs, limitMs := clustertime.Now().UnixMilli(), t.EffectiveConfig().WaitingRetentionMs()
	for _, j := range jobs {
		follows, err := r.mustFollow(ctx, view, g, t, j)
		early := r.delays && j.dueMs > nowMs // A requeued record would be available at once, but a copy is scheduled.
		switch {
		case err != nil:
			return err
		case r.heldKeys.has(j):
		case !j.found && j.Copy == nil && t.Mirrored(): // The mirror may still bring the original.
			r.hold(j, t.CheckNotMirrored())
		case !j.found && j.Copy == nil, !j.found && wasErased(j.erasure, &j.Letter):
			j.outcome = deleted
		case r.lacksHeaders(j):
			r.hold(j, errIncompleteCopy)
		case r.delays && j.malformed && !r.allowIncomplete:
			r.hold(j, errMalformedDueTime)
		case j.found && !follows && !early:
			inPlace = append(inPlace, j)
		case early && limitMs != fsm.Unlimited && j.dueMs-nowMs > limitMs:
			r.hold(j, reason.Invalid("name", "retention would delete it before it is due; raise the topic's config %s, or %s", fsm.ConfigQueueRetentionMs, runNowAdvice))
		case cannotCopy() != nil && early && j.found:
			cause := reason.Of(cannotCopy())
			r.hold(j, reason.New(cause.Reason, "it is not due yet, so it needs a copy: %s; or %s", cause.Message, runNowAdvice))
		case cannotCopy() != nil:
			r.hold(j, cannotCopy())
		default:
			if toCopy = append(toCopy, j); r.ordered {
				r.copiedKeys.add(j)
			}
		}
	}
	gone, err := r.requeue(ctx, view, t, inPlace)
	if err != nil {
		return err
	}
	return r.writeCopies(ctx, view, t, append(gone, toCopy...))
}

// requeue makes the originals of some jobs available. It returns the jobs that must be copied after all, because retention has
// just deleted their originals.
func (r *redrive) requeue(ctx context.Context, view *fsm.View, t *fsm.Topic, jobs []*job) (gone []*job, err error) {
	if err := ctx.Err(); err != nil || len(jobs) == 0 {
		return nil, err
	}
	offsets, keyHashes := make([]int64, len(jobs)), make(map[int64]uint64)
	for i, j := range jobs {
		if offsets[i] = j.Offset; j.keyed {
			keyHashes[j.Offset] = j.keyHash
		}
	}
	slices.Sort(offsets)
	offsets = slices.Compact(offsets)
	// A caller that hangs up must not separate a requeue from the acceptance of its letters.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockTimeout)
	defer cancel()
	var res *nodev1.RequeueRecordsResponse
	ref, _ := partitionByNumber(view, t, jobs[0].Partition)
	call := routing.Call{Shard: ref.Partition.Shard, Locate: routing.PartitionShard(ref.Partition.ID), Idempotent: true}
	if err := r.s.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		res, err = t.RequeueRecords(ctx, share.Key{Group: r.queue, PartitionID: ref.Partition.ID}, offsets, keyHashes)
		return err
	}); err != nil {
		return nil, err
	}
	if res.GetUnknown() > 0 {
		return nil, reason.New(reason.ReplicaNotReady, "the leader of topic %q, partition %d, lacks records that were just read", t.Name, ref.Partition.Number)
	}
	if res.GetDeleted() > 0 {
		if err := r.s.meta.Barrier(ctx); err != nil {
			return nil, err
		}
	}
	p, exists := r.s.meta.View().Partition(ref.Partition.ID)
	for _, j := range jobs {
		i, _ := slices.BinarySearch(offsets, j.Offset)
		switch j.found = int64(i) >= res.GetDeleted(); {
		case j.found:
			j.outcome = requeued
		case j.Copy == nil && exists && !p.IsDeleted(j.Offset): // A higher offset has expired. The next page retries.
			if r.ordered {
				r.heldKeys.add(j)
			}
		case j.Copy == nil:
			j.outcome = deleted
		case r.lacksHeaders(j):
			r.hold(j, errIncompleteCopy)
		default:
			if gone = append(gone, j); r.ordered {
				r.copiedKeys.add(j)
			}
		}
	}
	return gone, nil
}

// settleLetters settles letters in a helper queue, even if ctx is done.
func (s *Service) settleLetters(
	ctx context.Context, helper string, lock *nodev1.RecordLock, action streamhousev1.SettleAction, offsets []int64,
) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), maxSettleTimeout)
	defer cancel()
	open := make([]*settlement, len(offsets))
	for i, offset := range offsets {
		open[i] = &settlement{RecordSettlement: &nodev1.RecordSettlement{
			PartitionId: lock.GetPartitionId(), Generation: lock.GetGeneration(), LockId: lock.GetId(), Offset: offset, Action: action,
		}}
	}
	for {
		s.settle(ctx, helper, open)
		open = slices.DeleteFunc(open, func(st *settlement) bool { return st.err() == nil || hasReason(st.err(), reason.AlreadySettled) })
		if len(open) == 0 {
			return nil
		}
		if err := open[0].err(); !hasReason(err, reason.OutcomeUnknown) || pause.For(ctx, retryDelay) != nil {
			return err
		}
	}
}
