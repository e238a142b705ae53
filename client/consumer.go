package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// Consumer reads records, either on its own or as a member of a consumer group. It prefetches records and sends
// heartbeats in the background. It is safe for concurrent use, but concurrent calls to Poll run one at a time.
type Consumer struct {
	wakeup // wakes Poll

	c          *Client
	cfg        ConsumerConfig
	ctx        context.Context //nolint:containedctx // stops the background goroutines
	cancel     context.CancelFunc
	wg         sync.WaitGroup // rounds, feeds, heartbeats and commits
	pollLock   chan struct{}  // held while Poll or Close runs
	commitLock chan struct{}  // held during a commit, to keep commits in order

	mu              sync.Mutex
	closed          bool
	partitions      map[TopicPartition]*partition
	rounds          map[round][]*cursor // the cursors that wait for each round
	feeds           map[*conn]*feed
	lastOwnershipID uint64      // ownership ID of the most recently added partition
	prefetchedBytes int         // bytes of prefetched batches
	errs            []error     // errors waiting to be returned by Poll
	member          *membership // nil unless the consumer is a group member
	lastPoll        time.Time   // when the last Poll returned
	polling         bool
	discovering     bool // the discover goroutine has started
	autoCommitting  bool // the autoCommit goroutine has started

	// These subsets of partitions let Poll and Commit visit only the partitions for which they have work.
	added       orderedSet[*partition] // not started yet
	ready       orderedSet[*partition] // with prefetched records, in the order in which Poll drains them
	advanced    orderedSet[*partition] // whose position has changed since it was last marked as processed
	uncommitted orderedSet[*partition] // whose processed offset is not the committed one
	stopped     orderedSet[*partition] // with a failure
}

// NewConsumer returns a consumer, or an error if cfg is invalid. The consumer starts fetching, and joins its group, on
// the first call to [Consumer.Poll]. Call [Consumer.Close] to stop it.
func NewConsumer(c *Client, cfg ConsumerConfig) (*Consumer, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("consumer config: %w", err)
	}
	cfg = cfg.withDefaults()
	ctx, cancel := context.WithCancel(c.ctx)
	r := &Consumer{
		c: c, cfg: cfg, ctx: ctx, cancel: cancel, wakeup: newWakeup(), pollLock: make(chan struct{}, 1), commitLock: make(chan struct{}, 1),
		partitions: make(map[TopicPartition]*partition), rounds: make(map[round][]*cursor), feeds: make(map[*conn]*feed), lastPoll: time.Now(),
	}
	if cfg.joinsGroup() {
		r.member = newMembership()
	}
	for _, tp := range cfg.Partitions {
		if r.partitions[tp] == nil {
			r.addLocked(tp)
		}
	}
	return r, nil
}

// Poll returns between one and MaxPollRecords records, in offset order within each partition. It blocks until records
// are available. If ctx is done first, it returns the context's error. Keys, values and headers remain valid
// indefinitely, but they keep the whole fetch response in memory.
//
// Calling Poll marks the records returned by earlier calls as processed, unless ctx is already done, which may have
// interrupted their processing. Rebalances and their callbacks run inside Poll.
//
// The consumer retries transient errors indefinitely and does not return them. Poll may be called again after any error
// except [ErrClosed]. An error that affects one partition is a [*PartitionError], and the consumer keeps reading the
// other partitions. Poll can return:
//
//   - [ErrOffsetOutOfRange] or [ErrNoOffset], only with [ResetNone].
//   - [ErrTopicNotFound] or [ErrPartitionNotFound], once. The consumer resumes when the topic or partition exists. A
//     topic that was deleted and recreated is read from the Reset position.
//   - [ErrCorruptData], once. The consumer keeps retrying the partition until Seek skips the corrupt data.
//   - [ErrInstanceInUse], [ErrGroupFull], [ErrCoordinatorFull], [ErrFeatureLevelTooLow] or [ErrInvalidField] if the
//     group rejects the member. The consumer keeps trying to join.
//   - [ErrMaxPollInterval], once.
//
// Canceling ctx loses no records; the next call returns them.
func (r *Consumer) Poll(ctx context.Context) ([]Record, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := r.acquire(ctx, r.pollLock); err != nil {
		return nil, err
	}
	defer func() { <-r.pollLock }()
	if err := r.beginPoll(); err != nil {
		return nil, err
	}
	defer r.endPoll()
	for {
		if err := r.rebalance(ctx); err != nil {
			return nil, err
		}
		records, err := r.next()
		if len(records) > 0 || err != nil {
			return records, err
		}
		select {
		case <-r.wakeup:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-r.ctx.Done():
			return nil, ErrClosed
		}
	}
}

// acquire takes a lock that is implemented as a channel of capacity one. It fails if ctx is done or the consumer is
// closed.
func (r *Consumer) acquire(ctx context.Context, lock chan struct{}) error {
	select {
	case lock <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-r.ctx.Done():
		return ErrClosed
	}
}

// beginPoll marks the records of earlier calls as processed and starts the background goroutines that are not running
// yet.
func (r *Consumer) beginPoll() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.ctx.Err() != nil {
		return ErrClosed
	}
	r.polling = true
	r.markAllProcessedLocked()
	r.startAddedLocked()
	if m := r.member; m != nil {
		m.resumeLocked()
		if !m.started {
			m.started = true
			r.wg.Go(r.runHeartbeats)
		}
	}
	if r.member == nil && len(r.cfg.Topics) > 0 && !r.discovering {
		r.discovering = true
		r.wg.Go(r.discover)
	}
	if !r.cfg.ManualCommit && r.cfg.Group != "" && !r.autoCommitting {
		r.autoCommitting = true
		r.wg.Go(r.autoCommit)
	}
	return nil
}

func (r *Consumer) endPoll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.polling, r.lastPoll = false, time.Now()
}

// next returns prefetched records or a pending error. It returns neither if Poll has to wait.
func (r *Consumer) next() ([]Record, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.member != nil && r.checkExpiredLocked() {
		return nil, nil // the next iteration of Poll reports the loss
	}
	if err := r.popErrorLocked(); err != nil {
		return nil, err
	}
	if out := r.takeRecordsLocked(); len(out) > 0 {
		return out, nil
	}
	return nil, r.popErrorLocked()
}

// popErrorLocked removes and returns the oldest pending error, or nil if there is none.
func (r *Consumer) popErrorLocked() error {
	if len(r.errs) == 0 {
		return nil
	}
	err := r.errs[0]
	r.errs = r.errs[1:]
	return err
}

// Assignment returns the partitions that the consumer currently reads, sorted by topic and number.
func (r *Consumer) Assignment() []TopicPartition {
	r.mu.Lock()
	defer r.mu.Unlock()
	return sortPartitions(slices.Collect(maps.Keys(r.partitions)))
}

func sortPartitions(tps []TopicPartition) []TopicPartition {
	slices.SortFunc(tps, func(a, b TopicPartition) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return tps
}

// Close commits the processed records (unless ManualCommit is set), leaves the group, and stops the background
// goroutines. It interrupts a concurrent Poll and waits for it to return. A static member keeps its partitions until
// its session expires.
//
// Close also runs after a failure, so it does not mark the records of the last Poll as processed. Call
// [Consumer.Commit] first if they are, or the group receives them again.
//
// Close returns an error if the commit or the leave request failed, and [ErrNotOwned] if partitions were lost since the
// last Poll. The consumer is closed in either case. Calling Close again has no effect.
func (r *Consumer) Close(ctx context.Context) error {
	r.mu.Lock()
	if r.closed {
		r.mu.Unlock()
		r.wg.Wait()
		return nil
	}
	r.closed = true
	r.mu.Unlock()
	defer r.wg.Wait()
	defer r.cancel()
	defer r.dropAll()
	r.notify() // interrupt a concurrent Poll
	select {
	case r.pollLock <- struct{}{}:
		defer func() { <-r.pollLock }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return r.leave(ctx)
}

// missingTopicInterval is how often the consumer checks whether a missing topic has been created.
const missingTopicInterval = time.Second

// discover adds the partitions of the configured topics, including partitions created later, until the consumer is
// closed. It runs only for consumers without a group. A missing or invalid topic is reported to Poll once.
func (r *Consumer) discover() {
	reported := make(map[string]Reason)
	for r.ctx.Err() == nil {
		wait := r.c.cfg.MetadataMaxAge
		for _, name := range r.cfg.Topics {
			t, err := r.c.refresh(r.ctx, name)
			if err != nil {
				wait = min(wait, missingTopicInterval)
				if reason := reasonOf(err); isPermanent(err) && reported[name] != reason {
					reported[name] = reason
					r.pushError(fmt.Errorf("read topic %s: %w", name, err))
				}
				continue
			}
			delete(reported, name)
			r.addPartitions(t)
		}
		_ = pause.For(r.ctx, wait) // the loop condition checks ctx
	}
}

// addPartitions starts reading the partitions of t that the consumer does not read yet.
func (r *Consumer) addPartitions(t *topicMeta) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range t.shards {
		tp := TopicPartition{t.name, int32(i)}
		if r.partitions[tp] == nil && !r.closed {
			r.addLocked(tp)
		}
	}
	r.startAddedLocked()
}

// pushError queues an error for Poll to return.
func (r *Consumer) pushError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pushErrorLocked(err)
}

// pushErrorLocked queues an error for Poll to return.
func (r *Consumer) pushErrorLocked(err error) {
	r.errs = append(r.errs, err)
	r.notify()
}
