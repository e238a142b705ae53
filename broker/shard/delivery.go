package shard

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/txn"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// deliveryTimeout limits one attempt to deliver a marker to a shard, including the search for its leader.
	deliveryTimeout = 10 * time.Second
	// deliveryRetryDelay is the delay between these attempts.
	deliveryRetryDelay = 100 * time.Millisecond
)

// Leaders sends requests to the leaders of shards, on this node or others. *routing.Router implements it. Its methods
// retry until they succeed or fail permanently, or until ctx is done. Implementations must be safe for concurrent use.
type Leaders interface {
	// RunTransaction calls Shard.RunTransaction on the leader.
	RunTransaction(ctx context.Context, shard uint32, r TransactionRequest) (txn.Result, error)
	// WriteMarker calls Shard.WriteMarker on the leader.
	WriteMarker(ctx context.Context, shard uint32, m txn.Marker) error
	// AwaitTransactions calls Shard.AwaitTransactions on the leader.
	AwaitTransactions(ctx context.Context, shard uint32, stage Stage, id string) error
}

// onlyShard implements Leaders for a shard that is the only one in its cluster.
type onlyShard struct{ s *Shard }

func (o onlyShard) RunTransaction(ctx context.Context, _ uint32, r TransactionRequest) (txn.Result, error) {
	return o.s.RunTransaction(ctx, r)
}

func (o onlyShard) WriteMarker(ctx context.Context, _ uint32, m txn.Marker) error {
	return o.s.WriteMarker(ctx, m)
}

func (o onlyShard) AwaitTransactions(ctx context.Context, _ uint32, stage Stage, id string) error {
	return o.s.AwaitTransactions(ctx, stage, id)
}

// splitParticipants groups participants by shard, and omits deleted partitions. unknown holds the participants that are
// newer than the view.
func splitParticipants(view *fsm.View, all txn.Participants) (byShard map[uint32]txn.Participants, unknown txn.Participants) {
	byShard = make(map[uint32]txn.Participants)
	for _, id := range all.Partitions {
		if p, ok := view.Partition(id); ok {
			of := byShard[p.Shard]
			of.Partitions = append(of.Partitions, id)
			byShard[p.Shard] = of
		} else if !view.PartitionDeleted(id) {
			unknown.Partitions = append(unknown.Partitions, id)
		}
	}
	for _, name := range all.Groups {
		if number, ok := view.GroupShard(name); ok {
			of := byShard[number]
			of.Groups = append(of.Groups, name)
			byShard[number] = of
		} else {
			unknown.Groups = append(unknown.Groups, name)
		}
	}
	return byShard, unknown
}

// deliver sends one marker to each shard with participants, and returns when all have applied it. It fails only if ctx
// is done. No error may count as a delivery, because the coordinator would forget the decision, and the participant's
// part would then be aborted as an orphan.
func (s *Shard) deliver(ctx context.Context, m txn.Marker) error {
	var deliveries errgroup.Group
	for rest := m.Participants; ; {
		var byShard map[uint32]txn.Participants
		byShard, rest = splitParticipants(s.cfg.Metadata.View(), rest)
		for _, number := range slices.Sorted(maps.Keys(byShard)) {
			marker := txn.Marker{Ref: m.Ref, Commit: m.Commit, Participants: byShard[number]}
			deliveries.Go(func() error { return s.deliverTo(ctx, number, marker) })
		}
		if rest.Len() == 0 {
			return deliveries.Wait()
		}
		if err := pause.For(ctx, deliveryRetryDelay); err != nil {
			_ = deliveries.Wait() // they fail for the same reason
			return err
		}
	}
}

func (s *Shard) deliverTo(ctx context.Context, number uint32, m txn.Marker) error {
	for attempt := 0; ; attempt++ {
		attemptCtx, cancel := context.WithTimeout(ctx, deliveryTimeout)
		err := s.leaders.WriteMarker(attemptCtx, number, m)
		cancel()
		if err == nil {
			return nil
		}
		if attempt == 0 && ctx.Err() == nil {
			s.log.Warn("failed to deliver a transaction marker; retrying", "transactional_id", m.ID, "to_shard", number, "error", err)
		}
		if err := pause.For(ctx, deliveryRetryDelay); err != nil {
			return err
		}
	}
}

// Stage is a point that decided transactions reach on their way to the object store. The numbers are sent between
// nodes.
type Stage int32

const (
	// StageDelivered means that the markers of the decisions that the shard coordinates have reached all participants.
	StageDelivered Stage = 1
	// StageUploaded means that the markers in the shard's partitions are in the object store.
	StageUploaded Stage = 2
	// StageFlushed is like StageUploaded, but does not wait for the upload interval.
	StageFlushed Stage = 3
)

// stagePollInterval is how often AwaitTransactions checks the uploaded ends.
const stagePollInterval = 20 * time.Millisecond

// AwaitTransactions waits until the transactions that were decided or marked before the call have reached a stage. For
// StageDelivered, an id that is not empty selects the transactions of that transactional id.
func (s *Shard) AwaitTransactions(ctx context.Context, stage Stage, id string) error {
	if stage == StageDelivered {
		return s.transactions.AwaitDeliveries(ctx, id)
	}
	if err := s.checkLeader(); err != nil {
		return err
	}
	var ends []uploadedEnd
	s.fsm.mu.RLock()
	for id, p := range s.fsm.state.partitions {
		if p.txns != nil && p.uploaded < p.next {
			ends = append(ends, uploadedEnd{id, p.next})
		}
	}
	s.fsm.mu.RUnlock()
	interval := uploadTick
	if stage == StageFlushed && len(ends) > 0 {
		defer s.requestUpload(ctx)()
		interval = stagePollInterval
	}
	for {
		s.fsm.mu.RLock()
		ends = slices.DeleteFunc(ends, func(e uploadedEnd) bool {
			p := s.fsm.state.partitions[e.partitionID]
			return p == nil || p.uploaded >= e.end
		})
		s.fsm.mu.RUnlock()
		if len(ends) == 0 {
			return nil
		}
		if err := pause.For(ctx, interval); err != nil {
			return err
		}
		if err := s.checkLeader(); err != nil {
			return err
		}
	}
}

// awaitOutputs waits until the records of every transaction that was committed before the call are in the object store,
// together with their markers.
func (s *Shard) awaitOutputs(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*s.cfg.UploadInterval+time.Minute)
	defer cancel()
	for _, stage := range []Stage{StageDelivered, StageUploaded} {
		shards, ctx := errgroup.WithContext(ctx)
		for number := range s.cfg.Metadata.View().NumShards() {
			shards.Go(func() error { return s.leaders.AwaitTransactions(ctx, number, stage, "") })
		}
		if err := shards.Wait(); err != nil {
			return err
		}
	}
	return nil
}
