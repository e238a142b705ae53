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
	"github.com/streamhouse/streamhouse/internal/precondition"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// A redrive consumes the dead-letter topics through a helper queue: it locks letters, delivers their jobs again, and
// then accepts the letters. The locks keep concurrent redrives from covering the same letter. If a node fails between
// the last two steps, the locks expire and a job is delivered twice, but none is skipped.
//
// The redrive is complete when the helper's start offsets have reached the ends that its first request saw. Without those
// ends, a record that fails again at once would keep it running. Only an erasure that moves letters extends an end.
//
// A letter whose job cannot be delivered stays locked until the request ends, so that the request reaches the letters behind
// it. Once only such letters remain, the redrive fails with the cause, and a later one tries them again.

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
	// skip and allowIncomplete are the options of the request.
	skip, allowIncomplete bool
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
}

// Redrive delivers the jobs of some of a queue's dead letters again. The caller needs the permission to read the queue, its
// dead-letter topic and the topics of the jobs, and to write to a topic that gets a copy.
func (s *Service) Redrive(ctx context.Context, req *streamhousev1.RedriveQueueRequest) (*streamhousev1.RedriveQueueResponse, error) {
	name := req.GetName()
	letters, err := s.findLetters(ctx, name)
	if err != nil {
		return nil, err
	}
	topics := letters.topics
	r := redrive{
		s: s, queue: name, helper: share.RedriveGroup(name), res: &streamhousev1.RedriveQueueResponse{}, ordered: s.Config(name).OrderByKey,
		seen: make(map[deadletter.Job]bool), copiedKeys: keySet{}, heldKeys: keySet{}, held: make(map[uint64][]*nodev1.LockedRecords),
		unsettledCopies: make(map[uint64]keySet), nextLetter: make(map[uint64]int64), delays: s.Config(name).Delay,
		skip: req.GetSkipUndeliverable(), allowIncomplete: req.GetAllowIncomplete(),
	}
	if err := r.resume(topics, req.GetPageToken()); err != nil {
		return nil, err
	}
	if r.view, err = s.subscribeHelper(ctx, r.helper, topics...); err != nil {
		return nil, err
	}
	if err := r.view.CheckPreconditions(precondition.All(ctx)); err != nil {
		return nil, err
	}
	err = r.run(ctx)
	for _, id := range slices.Sorted(maps.Keys(r.held)) {
		s.refund(ctx, r.helper, r.held[id]...)
	}
	if err == nil && len(r.ends) == 0 && letters.unreachable != nil && !r.skip {
		if err = letters.unreachable; len(topics) > 0 { // A token with this end covers nothing more.
			r.ends = []redriveEnd{{topics[0].PartitionIDs[0], 0}}
		}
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

// letterSources says where the letters of a queue are.
type letterSources struct {
	// topics has those that the caller may read, sorted by name.
	topics []*fsm.Topic
	// unreachable says why the redrive cannot cover some letters that may wait elsewhere, or is nil.
	unreachable error
}

// findLetters authorizes a redrive, and returns the topics with the queue's letters.
func (s *Service) findLetters(ctx context.Context, name string) (found letterSources, _ error) {
	if err := s.mayConsume(ctx, "name", name); err != nil {
		return found, err
	}
	if err := s.meta.Barrier(ctx); err != nil {
		return found, err
	}
	view, g, err := s.Find(ctx, name)
	if err != nil {
		return found, err
	}
	config, topics, trashed := s.Config(name), groupconfig.LetterTopics(view, g), topicWithTrashedLetters(view, g)
	if config.DeadLetterTopic != "" {
		named, err := s.locator.FindTopic(ctx, access.Read, config.DeadLetterTopic)
		if err != nil {
			return found, err
		}
		// The topic may no longer accept letters, and still have some.
		i, listed := slices.BinarySearchFunc(topics, named.Name, func(t *fsm.Topic, name string) int { return cmp.Compare(t.Name, name) })
		if !listed && groupconfig.CheckUsable(groupconfig.DeadLetterTopic, named.Name) == nil {
			topics = slices.Insert(topics, i, named)
		}
	}
	if len(topics) == 0 && trashed == nil && !config.WritesLetters(view) {
		return found, reason.Invalid("name", "queue %.64q has no dead-letter topic; set its config %s", name, groupconfig.DeadLetterTopic)
	}
	for _, t := range topics {
		if s.auth.Allows(ctx, access.Read, access.Topic(t.Name)) {
			found.topics = append(found.topics, t)
		} else if n, known := s.CountLetters(ctx, view, name, t); found.unreachable == nil && (n > 0 || !known) {
			found.unreachable = s.auth.Authorize(ctx, access.Read, access.Topic(t.Name))
		}
	}
	if trashed != nil && found.unreachable == nil {
		found.unreachable = cmp.Or(s.auth.Authorize(ctx, access.Read, access.Topic(trashed.Name)), errInTrash(trashed))
	}
	return found, nil
}

// resume is the inverse of nextToken. An empty token starts a redrive.
func (r *redrive) resume(topics []*fsm.Topic, token string) error {
	var ids []uint64
	for _, t := range topics {
		ids = append(ids, t.PartitionIDs...)
	}
	if token == "" {
		for _, id := range ids {
			r.ends = append(r.ends, redriveEnd{id, unknownEnd})
		}
		return nil
	}
	numbers := tokensOf(r.queue).decode(kindRedrive, token, maxTokenBytes)
	if n := tokensOf(r.queue).decode(kindOrderedRedrive, token, maxTokenBytes); len(n) > 0 && n[0] < uint64(len(n)) {
		for _, key := range n[1 : 1+n[0]] {
			r.copiedKeys[key] = true
		}
		numbers = n[1+n[0]:]
	}
	invalid := reason.Invalid("page_token", "does not belong to a redrive of this queue from its dead-letter topics")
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

// subscribeHelper returns a view in which the helper queue consumes the topics. The helper keeps earlier dead-letter
// topics, so that their letters are still redriven, and only once.
func (s *Service) subscribeHelper(ctx context.Context, helper string, topics ...*fsm.Topic) (*fsm.View, error) {
	view, cmd := s.meta.View(), &metav1.ChangeShareGroup{Group: helper}
	g, exists := view.ShareGroup(helper)
	for _, t := range topics {
		if exists && g.HasTopic(t.UUID) {
			continue
		}
		for p := range locate.PartitionsOf(view, t.PartitionIDs) {
			cmd.Subscribe = append(cmd.Subscribe, &metav1.ShareOffset{PartitionId: p.ID, Offset: p.LogStart})
		}
	}
	if len(cmd.GetSubscribe()) == 0 {
		return view, nil
	}
	cmd.Id = rand.Uint64() | 1
	_, err := s.cfg.Commands.Propose(ctx, fsm.NewCommand(cmd))
	if hasReason(err, reason.GroupFull) && s.evictOrphan(ctx) {
		_, err = s.cfg.Commands.Propose(ctx, fsm.NewCommand(cmd))
	}
	if err != nil {
		return nil, err
	}
	err = s.meta.Barrier(ctx)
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
				break
			}
			err = pause.For(ctx, retryDelay) // Another redrive holds the remaining letters.
		}
	}
	return err
}

// dropFinished asks the leaders for the helper's progress, and for the ends that are still unknown.
func (r *redrive) dropFinished(ctx context.Context) error {
	keys := make([]share.Key, len(r.ends))
	for i, end := range r.ends {
		keys[i] = share.Key{Group: r.helper, PartitionID: end.partitionID}
	}
	var unfinished []redriveEnd
	for i, p := range r.s.router.QueuePartitions(ctx, r.view, keys) {
		if p.GetUnavailable() {
			return reason.New(reason.NoLeader, "partition %d of the dead-letter topic %q is unavailable", p.GetPartition(), p.GetTopic())
		}
		end := min(r.ends[i].offset, p.GetEndOffset())
		if p.GetStartOffset() >= end && fsm.IsLetterTopic(p.GetTopic()) {
			var err error
			if end, err = r.s.endOfMovedLetters(ctx, r.ends[i].partitionID, p.GetStartOffset(), p.GetEndOffset()); err != nil {
				return err
			}
		}
		if p.GetStartOffset() < end {
			unfinished = append(unfinished, redriveEnd{r.ends[i].partitionID, end})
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
	lock, err := r.s.lockLetters(ctx, r.view, r.helper, p, min(redriveLockLetters, redrivePageLetters-r.covered()))
	if lock == nil {
		return false, err
	}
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

// lockLetters locks up to n letters of a partition in a helper queue. It returns nil if none is available.
func (s *Service) lockLetters(
	ctx context.Context, view *fsm.View, helper string, p *fsm.Partition, n int64,
) (*nodev1.LockedRecords, error) {
	start, _ := view.ShareStart(helper, p.ID)
	var locks []*nodev1.LockedRecords
	ctx, cancel := context.WithTimeout(ctx, 2*lockTimeout)
	defer cancel()
	err := s.router.OnLeader(ctx, routing.ReadOf(p, lockTimeout), func(ctx context.Context, t routing.Target) (err error) {
		locks, err = s.lockAt(ctx, t, &nodev1.LockRecordsRequest{
			From:   &nodev1.SharePartitions{Shard: t.Shard, Queue: helper, PartitionIds: []uint64{p.ID}, Generation: start.Generation},
			Worker: "redrive", MaxRecords: int32(n), MaxBytes: defaultReceiveBytes, ReadTimeoutMs: redrivePageTime.Milliseconds(),
		})
		return err
	})
	if len(locks) == 0 {
		return nil, err
	}
	return locks[0], nil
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
