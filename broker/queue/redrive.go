package queue

import (
	"cmp"
	"context"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/deadletter"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// A redrive consumes the dead-letter topic through a helper queue: it locks letters, delivers their jobs again, and then
// accepts the letters. The locks keep concurrent redrives from covering the same letter. If a node fails between the last
// two steps, the locks expire and a job is delivered twice, but none is skipped.
//
// The redrive is complete when the helper's start offsets have reached the ends that its first request saw. Without those
// ends, a record that fails again at once would keep it running.
//
// A letter whose job cannot be delivered stays locked until the request ends, so that the request reaches the letters behind
// it. Once only such letters remain, the redrive counts them and succeeds, and a later one tries them again. It fails
// with the cause instead if the caller has asked for that, or if they are so many that it cannot reach the others.

const (
	// redrivePageLetters and redrivePageTime limit one request.
	redrivePageLetters = 10_000
	redrivePageTime    = 2 * time.Second
	// redriveLockLetters is how many letters are locked at a time.
	redriveLockLetters = 500
	// redriveIOTimeout limits the reads of a partition's originals, and the writes of its copies. Both must end well before
	// the locks of the letters expire.
	redriveIOTimeout = 8 * time.Second
)

// redriveEnd is the offset at which a redrive stops in a partition of the dead-letter topic.
type redriveEnd struct {
	partitionID uint64
	offset      int64
}

// unknownEnd stands for an end that the leader has yet to report.
const unknownEnd = math.MaxInt64

// redrive is one request of a redrive.
type redrive struct {
	s             *Service
	queue, helper string
	view          *fsm.View
	ends          []redriveEnd // of the unfinished partitions
	until         time.Time
	res           *streamhousev1.RedriveQueueResponse
	ordered       bool
	delays        bool
	// skip, strict and allowIncomplete are the options of the request.
	skip, strict, allowIncomplete bool
	// seen has the jobs that the request has covered.
	seen map[deadletter.Job]bool
	// copiedKeys has the keys of which the redrive has written a job to the end of a partition. heldKeys has those with a
	// letter that must wait. Both are empty unless the queue is ordered.
	copiedKeys, heldKeys keySet
	// unsettledCopies caches findUnsettledCopies by partition id.
	unsettledCopies map[uint64]keySet
	// nextLetter has the offset after the last lock in each partition of the dead-letter topic.
	nextLetter map[uint64]int64
	// held has the locks that still have letters, by partition id. obstacle says why the first such letter must wait.
	held     map[uint64][]*nodev1.LockedRecords
	obstacle error
	// waiting has the jobs of those letters, and says whether each counts as deleted.
	waiting map[deadletter.Job]bool
	// denied is set if the caller may not read a topic of the queue, which fails even a redrive that is not strict.
	denied bool
	// unreached is set if the helper has letters below the ends that no request holds.
	unreached bool
}

// Redrive delivers the jobs of some of a queue's dead letters again. The caller needs the permission to read the queue, its
// dead-letter topic and the topics of the jobs, and to write to a topic that gets a copy.
func (s *Service) Redrive(ctx context.Context, req *streamhousev1.RedriveQueueRequest) (*streamhousev1.RedriveQueueResponse, error) {
	name := req.GetName()
	topic, err := s.findLetters(ctx, name)
	if err != nil {
		return nil, err
	}
	r := redrive{
		s: s, queue: name, helper: share.RedriveGroup(name), res: &streamhousev1.RedriveQueueResponse{}, ordered: s.Config(name).OrderByKey,
		seen: make(map[deadletter.Job]bool), copiedKeys: keySet{}, heldKeys: keySet{}, held: make(map[uint64][]*nodev1.LockedRecords),
		unsettledCopies: make(map[uint64]keySet), nextLetter: make(map[uint64]int64), delays: s.Config(name).Delay,
		skip: req.GetSkipUndeliverable(), strict: req.GetStrict(), allowIncomplete: req.GetAllowIncomplete(),
		waiting: make(map[deadletter.Job]bool),
	}
	if err := r.resume(topic, req.GetPageToken()); err != nil {
		return nil, err
	}
	if r.view, err = s.subscribeHelper(ctx, r.helper, topic); err != nil {
		return nil, err
	}
	err = r.run(ctx)
	for _, id := range slices.Sorted(maps.Keys(r.held)) {
		s.refund(ctx, r.helper, r.held[id]...)
	}
	// An error would hide the counts. If its cause persists, the next request reports it.
	if err = cmp.Or(err, r.obstacle); err != nil && r.covered() == 0 {
		return nil, err
	}
	r.res.NextPageToken = r.nextToken()
	return r.res, nil
}

// nextToken returns "" if the redrive is complete.
func (r *redrive) nextToken() string {
	if len(r.ends) == 0 {
		return ""
	}
	kind, numbers := byte(kindRedrive), []uint64(nil)
	if keys := r.copiedKeys.condense(); len(keys) > 0 {
		kind, numbers = kindOrderedRedrive, append([]uint64{uint64(len(keys))}, keys...)
	}
	for _, end := range r.ends {
		numbers = append(numbers, end.partitionID, uint64(end.offset))
	}
	return tokensOf(r.queue).encode(kind, numbers...)
}

// findLetters authorizes a redrive, and returns the queue's dead-letter topic.
func (s *Service) findLetters(ctx context.Context, name string) (*fsm.Topic, error) {
	if err := s.mayConsume(ctx, "name", name); err != nil {
		return nil, err
	}
	if err := s.meta.Barrier(ctx); err != nil {
		return nil, err
	}
	if _, _, err := s.Find(ctx, name); err != nil {
		return nil, err
	}
	topic := s.Config(name).DeadLetterTopic
	if topic == "" {
		return nil, reason.Invalid("name", "queue %.64q has no dead-letter topic; set its config %s", name, groupconfig.DeadLetterTopic)
	}
	return s.locator.FindTopic(ctx, access.Read, topic)
}

// resume is the inverse of nextToken. An empty token starts a redrive.
func (r *redrive) resume(topic *fsm.Topic, token string) error {
	if token == "" {
		for _, id := range topic.PartitionIDs {
			r.ends = append(r.ends, redriveEnd{id, unknownEnd})
		}
		return nil
	}
	numbers, ids := tokensOf(r.queue).decode(kindRedrive, token, maxTokenBytes), topic.PartitionIDs
	if n := tokensOf(r.queue).decode(kindOrderedRedrive, token, maxTokenBytes); len(n) > 0 && n[0] < uint64(len(n)) {
		for _, key := range n[1 : 1+n[0]] {
			r.copiedKeys[key] = true
		}
		numbers = n[1+n[0]:]
	}
	invalid := reason.Invalid("page_token", "does not belong to a redrive of this queue from topic %q", topic.Name)
	if len(numbers) == 0 || len(numbers)%2 != 0 {
		return invalid
	}
	for pair := range slices.Chunk(numbers, 2) {
		i := slices.Index(ids, pair[0])
		if i < 0 || pair[1] > unknownEnd {
			return invalid
		}
		r.ends, ids = append(r.ends, redriveEnd{pair[0], int64(pair[1])}), ids[i+1:]
	}
	return nil
}

// subscribeHelper returns a view in which the helper queue consumes the topic. The helper keeps earlier dead-letter
// topics, so that a queue can return to one without redriving it again.
func (s *Service) subscribeHelper(ctx context.Context, helper string, topic *fsm.Topic) (*fsm.View, error) {
	view := s.meta.View()
	if g, ok := view.ShareGroup(helper); ok && g.HasTopic(topic.UUID) {
		return view, nil
	}
	cmd := &metav1.ChangeShareGroup{Group: helper, Id: rand.Uint64() | 1}
	for p := range locate.PartitionsOf(view, topic.PartitionIDs) {
		cmd.Subscribe = append(cmd.Subscribe, &metav1.ShareOffset{PartitionId: p.ID, Offset: p.LogStart})
	}
	if _, err := s.cfg.Commands.Propose(ctx, fsm.NewCommand(cmd)); err != nil {
		return nil, err
	}
	err := s.meta.Barrier(ctx)
	return s.meta.View(), err
}

func (r *redrive) covered() int64 {
	return r.res.GetRequeued() + r.res.GetSkipped() + r.res.GetDeleted()
}

func (r *redrive) pageFull() bool {
	return r.covered() >= redrivePageLetters || time.Now().After(r.until)
}

// run covers letters until the redrive is complete, the page is full, or the remaining letters must wait.
func (r *redrive) run(ctx context.Context) error {
	err := r.dropFinished(ctx)
	for r.until = time.Now().Add(redrivePageTime); err == nil && len(r.ends) > 0 && !r.pageFull(); {
		advanced := false
		for _, end := range r.ends {
			found, err := r.coverNext(ctx, end)
			if err != nil {
				return err
			}
			if advanced = advanced || found; r.pageFull() {
				break
			}
		}
		if err = r.dropFinished(ctx); err == nil && len(r.ends) > 0 && !advanced {
			if r.obstacle != nil {
				r.finishDespiteWaiting()
				break
			}
			err = pause.For(ctx, retryDelay) // Another redrive holds the remaining letters.
		}
	}
	return err
}

// finishDespiteWaiting completes a redrive that can cover no more letters, unless it must fail.
func (r *redrive) finishDespiteWaiting() {
	if r.strict || r.denied || r.unreached {
		return
	}
	for _, gone := range r.waiting {
		if gone {
			r.res.Deleted++
		} else {
			r.res.Skipped++
		}
	}
	r.res.Waiting, r.res.WaitingCause = int64(len(r.waiting)), r.obstacle.Error()
	r.ends, r.obstacle = nil, nil
}

// dropFinished asks the leaders for the helper's progress, and for the ends that are still unknown.
func (r *redrive) dropFinished(ctx context.Context) error {
	keys := make([]share.Key, len(r.ends))
	for i, end := range r.ends {
		keys[i] = share.Key{Group: r.helper, PartitionID: end.partitionID}
	}
	var unfinished []redriveEnd
	r.unreached = false
	for i, p := range r.s.router.QueuePartitions(ctx, r.view, keys) {
		if p.GetUnavailable() {
			return reason.New(reason.NoLeader, "partition %d of the dead-letter topic %q is unavailable", p.GetPartition(), p.GetTopic())
		}
		if end := min(r.ends[i].offset, p.GetEndOffset()); p.GetStartOffset() < end {
			id, counts := r.ends[i].partitionID, p.GetCounts()
			unfinished = append(unfinished, redriveEnd{id, end})
			r.unreached = r.unreached || r.nextLetter[id] < end && counts.GetReady()+counts.GetBlocked() > 0
		}
	}
	r.ends = unfinished
	return nil
}

// coverNext locks and covers the next letters of a partition, and reports whether it has found any.
func (r *redrive) coverNext(ctx context.Context, end redriveEnd) (found bool, err error) {
	p, ok := r.view.Partition(end.partitionID)
	if !ok {
		return false, locate.ErrUnknownPartition
	}
	start, _ := r.view.ShareStart(r.helper, p.ID)
	var locks []*nodev1.LockedRecords
	lockCtx, cancel := context.WithTimeout(ctx, 2*lockTimeout)
	defer cancel()
	err = r.s.router.OnLeader(lockCtx, routing.ReadOf(p, lockTimeout), func(ctx context.Context, t routing.Target) (err error) {
		locks, err = r.s.lockAt(ctx, t, &nodev1.LockRecordsRequest{
			From:   &nodev1.SharePartitions{Shard: t.Shard, Queue: r.helper, PartitionIds: []uint64{p.ID}, Generation: start.Generation},
			Worker: "redrive", MaxRecords: int32(min(redriveLockLetters, redrivePageLetters-r.covered())), MaxBytes: defaultReceiveBytes,
			ReadTimeoutMs: redrivePageTime.Milliseconds(),
		})
		return err
	})
	if len(locks) == 0 {
		return false, err
	}
	lock := locks[0]
	beyondEnd := lock.GetRecords()[0].GetOffset() >= end.offset
	if beyondEnd {
		r.nextLetter[p.ID] = end.offset
	}
	if beyondEnd || r.ordered && r.overtakes(ctx, lock) {
		r.s.refund(ctx, r.helper, lock)
		return false, nil
	}
	if lock.GetRecords()[0].GetOffset() != r.nextLetter[p.ID] { // Another redrive may have written copies meanwhile.
		clear(r.unsettledCopies)
	}
	r.nextLetter[p.ID] = lock.GetRecords()[len(lock.GetRecords())-1].GetOffset() + 1
	before := r.covered()
	err = r.cover(ctx, lock, end.offset)
	if r.covered()-before < int64(len(lock.GetRecords())) {
		r.held[p.ID] = append(r.held[p.ID], &nodev1.LockedRecords{Lock: lock.GetLock()})
	}
	return true, err
}

// overtakes reports whether another redrive may hold earlier letters than those of a lock.
func (r *redrive) overtakes(ctx context.Context, lock *nodev1.LockedRecords) bool {
	id := lock.GetLock().GetPartitionId()
	if len(r.held[id]) > 0 { // This request holds the first letter.
		return false
	}
	p := r.s.router.QueuePartitions(ctx, r.view, []share.Key{{Group: r.helper, PartitionID: id}})[0]
	return p.GetUnavailable() || p.GetStartOffset() < lock.GetRecords()[0].GetOffset()
}
