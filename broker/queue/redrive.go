package queue

import (
	"context"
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
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// A redrive consumes the dead-letter topic through a helper queue: it locks letters, requeues their originals, and then
// accepts the letters. The locks keep concurrent redrives from covering the same letter. If a node fails between the last
// two steps, the locks expire and an original is requeued twice, but none is skipped.
//
// The redrive is complete when the helper's start offsets have reached the ends that its first request saw. Without those
// ends, a record that fails again at once would keep it running.

const (
	// redrivePageLetters and redrivePageTime limit one request.
	redrivePageLetters = 10_000
	redrivePageTime    = 2 * time.Second
	// redriveLockLetters is how many letters are locked at a time.
	redriveLockLetters = 500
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
}

// Redrive makes the originals of some of a queue's dead letters available again. The caller needs the permission to read
// the queue, its dead-letter topic and the topics of the originals.
func (s *Service) Redrive(ctx context.Context, req *streamhousev1.RedriveQueueRequest) (*streamhousev1.RedriveQueueResponse, error) {
	name := req.GetName()
	topic, err := s.findLetters(ctx, name)
	if err != nil {
		return nil, err
	}
	r := redrive{s: s, queue: name, helper: share.RedriveGroup(name), res: &streamhousev1.RedriveQueueResponse{}}
	if r.ends, err = parseEnds(name, topic, req.GetPageToken()); err != nil {
		return nil, err
	}
	if r.view, err = s.subscribeHelper(ctx, r.helper, topic); err != nil {
		return nil, err
	}
	// An error would hide the counts. If its cause persists, the next request reports it.
	if err := r.run(ctx); err != nil && r.covered() == 0 {
		return nil, err
	}
	if len(r.ends) > 0 {
		var numbers []uint64
		for _, end := range r.ends {
			numbers = append(numbers, end.partitionID, uint64(end.offset))
		}
		r.res.NextPageToken = tokensOf(name).encode(kindRedrive, numbers...)
	}
	return r.res, nil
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

func parseEnds(queue string, topic *fsm.Topic, token string) (ends []redriveEnd, err error) {
	if token == "" {
		for _, id := range topic.PartitionIDs {
			ends = append(ends, redriveEnd{id, unknownEnd})
		}
		return ends, nil
	}
	invalid := reason.Invalid("page_token", "does not belong to a redrive of this queue from topic %q", topic.Name)
	numbers, ids := tokensOf(queue).decode(kindRedrive, token, maxTokenBytes), topic.PartitionIDs
	if len(numbers) == 0 || len(numbers)%2 != 0 {
		return nil, invalid
	}
	for pair := range slices.Chunk(numbers, 2) {
		i := slices.Index(ids, pair[0])
		if i < 0 || pair[1] > unknownEnd {
			return nil, invalid
		}
		ends, ids = append(ends, redriveEnd{pair[0], int64(pair[1])}), ids[i+1:]
	}
	return ends, nil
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

// run covers letters until the redrive is complete or the page is full.
func (r *redrive) run(ctx context.Context) error {
	err := r.dropFinished(ctx)
	for r.until = time.Now().Add(redrivePageTime); err == nil && len(r.ends) > 0 && !r.pageFull(); {
		before := r.covered()
		for _, end := range r.ends {
			if err := r.coverNext(ctx, end); err != nil {
				return err
			}
			if r.pageFull() {
				break
			}
		}
		if err = r.dropFinished(ctx); err == nil && len(r.ends) > 0 && r.covered() == before {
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
		if end := min(r.ends[i].offset, p.GetEndOffset()); p.GetStartOffset() < end {
			unfinished = append(unfinished, redriveEnd{r.ends[i].partitionID, end})
		}
	}
	r.ends = unfinished
	return nil
}

// coverNext locks and covers the next letters of a partition.
func (r *redrive) coverNext(ctx context.Context, end redriveEnd) error {
	p, ok := r.view.Partition(end.partitionID)
	if !ok {
		return locate.ErrUnknownPartition
	}
	start, _ := r.view.ShareStart(r.helper, p.ID)
	var locks []*nodev1.LockedRecords
	lockCtx, cancel := context.WithTimeout(ctx, 2*lockTimeout)
	defer cancel()
	err := r.s.router.OnLeader(lockCtx, routing.ReadOf(p, lockTimeout), func(ctx context.Context, t routing.Target) (err error) {
		locks, err = r.s.lockAt(ctx, t, &nodev1.LockRecordsRequest{
			From:   &nodev1.SharePartitions{Shard: t.Shard, Queue: r.helper, PartitionIds: []uint64{p.ID}, Generation: start.Generation},
			Worker: "redrive", MaxRecords: int32(min(redriveLockLetters, redrivePageLetters-r.covered())), MaxBytes: defaultReceiveBytes,
			ReadTimeoutMs: redrivePageTime.Milliseconds(),
		})
		return err
	})
	if len(locks) == 0 {
		return err
	}
	before := r.covered()
	err = r.cover(ctx, locks[0], end.offset)
	if r.covered()-before < int64(len(locks[0].GetRecords())) {
		r.s.refund(ctx, r.helper, locks[0])
	}
	return err
}
