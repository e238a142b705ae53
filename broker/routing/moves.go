package routing

import (
	"context"
	"slices"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// handOverAttemptTimeout limits one attempt to hand over an entry, in case the presumed leader is unreachable.
	handOverAttemptTimeout = 2 * time.Second
	// movePollInterval is how often AwaitMove checks the metadata, and maxMoveWait limits its wait.
	movePollInterval = 2 * time.Millisecond
	maxMoveWait      = 500 * time.Millisecond
	// unknownMoveWait applies instead if the metadata has no open move. The destination is about to open, or the metadata
	// is stale, and the wait then keeps the caller from retrying in a busy loop.
	unknownMoveWait = 20 * time.Millisecond
)

// Locator finds the shard of a partition or a slot in a view. It returns false if the view does not have it.
type Locator func(*fsm.View) (shard uint32, ok bool)

// PartitionShard returns the Locator of a partition.
func PartitionShard(id uint64) Locator {
	return func(v *fsm.View) (uint32, bool) {
		if p, ok := v.Partition(id); ok {
			return p.Shard, true
		}
		return 0, false
	}
}

// GroupShard returns the Locator of a consumer group, or of the routing key of a transactional id.
func GroupShard(name string) Locator {
	return func(v *fsm.View) (uint32, bool) { return v.GroupShard(name) }
}

// locate returns the shard that a call must go to now.
func (r *Router) locate(call Call) uint32 {
	if call.Locate != nil {
		if number, ok := call.Locate(r.cfg.View()); ok {
			return number
		}
	}
	return call.Shard
}

// AwaitMove is called after a shard has responded with MOVED. It waits briefly until this node's metadata names another
// shard, or the open moves from that one are closed.
func (r *Router) AwaitMove(ctx context.Context, locate Locator, stale uint32) {
	isMoving := func() bool {
		return slices.ContainsFunc(r.cfg.View().OpenMoves(), func(mv *fsm.Move) bool { return mv.From == stale })
	}
	wasMoving, deadline := isMoving(), time.Now().Add(unknownMoveWait)
	if wasMoving {
		deadline = time.Now().Add(maxMoveWait)
	}
	for r.locate(Call{Shard: stale, Locate: locate}) == stale && time.Now().Before(deadline) && pause.For(ctx, movePollInterval) == nil {
		if wasMoving && !isMoving() {
			return
		}
	}
}

// HandOver implements shard.Leaders.
func (r *Router) HandOver(ctx context.Context, number uint32, entry []byte) (term uint64, err error) {
	// The call counts as a read, because the source does not need to know whether a failed attempt was logged.
	c := Call{Shard: number, Idempotent: true, Read: true, AttemptTimeout: handOverAttemptTimeout}
	err = r.OnLeader(ctx, c, func(ctx context.Context, t Target) (err error) {
		term, err = t.HandOver(ctx, entry)
		return err
	})
	return term, err
}

// HandOver logs an entry of a move at its destination, and returns the Raft term.
func (t Target) HandOver(ctx context.Context, entry []byte) (uint64, error) {
	req := &nodev1.HandOverRequest{Shard: t.Shard, Entry: entry}
	res, err := send(ctx, t, req, nodev1.NodeServiceClient.HandOver, (*service).HandOver)
	return res.GetTerm(), err
}

// HandOver implements nodev1.NodeServiceServer.
func (s *service) HandOver(ctx context.Context, req *nodev1.HandOverRequest) (*nodev1.HandOverResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	term, err := local.HandOver(ctx, req.GetEntry())
	return &nodev1.HandOverResponse{Term: term}, err
}
