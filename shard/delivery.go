package shard

import (
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/slots"
	"github.com/streamhouse/streamhouse/shard/txn"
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
	// RunTransaction calls Shard.RunTransaction on the leader. It follows the transactional id if that has left the shard.
	RunTransaction(ctx context.Context, shard uint32, r TransactionRequest) (txn.Result, error)
	// WriteMarker calls Shard.WriteMarker on the leader.
	WriteMarker(ctx context.Context, shard uint32, m txn.Marker) error
	// AwaitTransactions calls Shard.AwaitTransactions on the leader.
	AwaitTransactions(ctx context.Context, shard uint32, stage Stage, id string) error
	// HandOver calls Shard.HandOver on the leader.
	HandOver(ctx context.Context, shard uint32, entry []byte) (term uint64, err error)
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

func (o onlyShard) HandOver(context.Context, uint32, []byte) (uint64, error) {
	return 0, reason.New(reason.CannotMove, "the cluster has only one shard")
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

// deliverTo delivers a marker to a shard. If participants move to another shard meanwhile, it starts over.
func (s *Shard) deliverTo(ctx context.Context, number uint32, m txn.Marker) error {
	backoff := pause.Backoff{Min: minMoveBackoff, Max: deliveryRetryDelay}
	for warned := false; ; {
		attemptCtx, cancel := context.WithTimeout(ctx, deliveryTimeout)
		err := s.leaders.WriteMarker(attemptCtx, number, m)
		cancel()
		if err == nil {
			return nil
		}
		if !warned && ctx.Err() == nil && reason.Of(err).Reason != reason.Moved {
			warned, backoff.Min = true, deliveryRetryDelay
			s.log.Warn("failed to deliver a transaction marker; retrying", "transactional_id", m.ID, "to_shard", number, "error", err)
		}
		if err := pause.For(ctx, backoff.Next()); err != nil {
			return err
		}
		if byShard, _ := splitParticipants(s.cfg.Metadata.View(), m.Participants); byShard[number].Len() < m.Len() {
			return s.deliver(ctx, m)
		}
	}
}

// Stage is a point that decided transactions reach on their way to the object store. The numbers are sent between
// nodes.
type Stage int32

const (
	// StageDelivered means that the markers of the decisions that the shard coordinates have reached all participants.
	StageDelivered Stage = 1
	// StageUploaded means that the markers in the shard's partitions, and in those that have left it, are in the object
	// store.
	StageUploaded Stage = 2
	// StageFlushed is like StageUploaded, but does not wait for the upload interval.
	StageFlushed Stage = 3
	// StageAllUploaded is like StageUploaded, but covers all records. It requires the feature level of queues.
	StageAllUploaded Stage = 4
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
		if (p.txns != nil || stage == StageAllUploaded) && p.uploaded < p.next {
			ends = append(ends, uploadedEnd{id, p.next})
		} else if p.custody.leftAt > 0 {
			ends = append(ends, uploadedEnd{id, p.custody.leftAt})
		}
	}
	s.fsm.mu.RUnlock()
	interval := uploadTick
	if stage == StageFlushed && len(ends) > 0 {
		defer s.requestUpload(ctx)()
		interval = stagePollInterval
	}
	for {
		view := s.cfg.Metadata.View() // the uploaded ends of the shard say nothing about a partition that has moved
		ends = slices.DeleteFunc(ends, func(e uploadedEnd) bool { return inManifest(view, []uploadedEnd{e}) })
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
	// If a slot moves between the responses of two shards, neither may have seen its decisions, so it is asked for again.
	view := s.cfg.Metadata.View()
	for unchecked := slots.All(); unchecked != (slots.Set{}); {
		shards := slices.DeleteFunc(view.SlotShards(), func(number uint32) bool {
			return !slices.ContainsFunc(view.SlotsOf(number), func(slot uint32) bool { return unchecked[slot] })
		})
		if err := s.awaitStage(ctx, shards, StageDelivered); err != nil {
			return err
		}
		if err := s.cfg.Metadata.Barrier(ctx); err != nil {
			return err
		}
		latest := s.cfg.Metadata.View()
		for slot, moved := range slots.MovedBetween(view, latest) {
			unchecked[slot] = unchecked[slot] && moved
		}
		view = latest
	}
	// The view is newer than the markers, so it has every shard that stored one. A retired shard has nothing left to upload.
	return s.awaitStage(ctx, view.ShardsIn(fsm.ShardActive, fsm.ShardDraining), StageUploaded)
}

// awaitAllUploads waits until all records that any shard committed before the call are in the object store.
func (s *Shard) awaitAllUploads(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*s.cfg.UploadInterval+time.Minute)
	defer cancel()
	if err := s.cfg.Metadata.Barrier(ctx); err != nil { // The view must have every shard that has stored a record.
		return err
	}
	return s.awaitStage(ctx, s.cfg.Metadata.View().ShardsIn(fsm.ShardActive, fsm.ShardDraining), StageAllUploaded)
}

func (s *Shard) awaitStage(ctx context.Context, numbers []uint32, stage Stage) error {
	shards, ctx := errgroup.WithContext(ctx)
	for _, number := range numbers {
		shards.Go(func() error { return s.leaders.AwaitTransactions(ctx, number, stage, "") })
	}
	return shards.Wait()
}
