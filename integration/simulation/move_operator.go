package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

const (
	// temporaryTopic is deleted in the middle of its moves, and then created again.
	temporaryTopic = "temporary"
	// operatorTimeout keeps the operator from waiting for one node throughout a fault.
	operatorTimeout = 400 * time.Millisecond
	// moveTime is about how long an undisturbed move takes.
	moveTime = 12 * time.Millisecond
)

// operate starts moves until the workload stops. It ignores errors, because any fault can explain them.
func (m *mover) operate(ctx context.Context, r *rand.Rand) {
	for !m.stopping(ctx) {
		if m.paused.Load() {
			think(ctx, r, time.Second)
			continue
		}
		choice := r.IntN(10)
		select {
		case step := <-m.wanted:
			if choice = 9; step.needsCancel {
				choice = 0
			}
		case <-time.After(time.Duration(r.Int64N(int64(1200 * time.Millisecond)))):
		case <-ctx.Done():
			return
		}
		switch choice {
		case 0, 1:
			m.cancelSoon(ctx, r, m.start(ctx, m.randomMove(r)))
		case 2:
			m.deleteInMidMove(ctx, r)
		case 3:
			m.moveTopic(ctx, r)
		case 4: // the two moves overlap, and often have opposite directions
			m.start(ctx, m.randomMove(r))
			m.start(ctx, m.randomMove(r))
		case 5, 6:
			m.moveAgain(ctx, r)
		default:
			m.start(ctx, m.randomMove(r))
		}
		m.countClosedMoves()
	}
}

// randomMove returns a move of some of the partitions and slots of a shard. It has no partitions and slots if no move is
// possible.
func (m *mover) randomMove(r *rand.Rand) fsm.Move {
	view := m.c.Metadata()
	byShard := make(map[uint32]*fsm.Move)
	from := func(shard uint32) *fsm.Move {
		if byShard[shard] == nil {
			byShard[shard] = &fsm.Move{From: shard}
		}
		return byShard[shard]
	}
	for t := range view.StoredTopics() {
		for _, id := range t.PartitionIDs {
			if _, moving := view.MoveOfPartition(id); !moving && r.IntN(2) == 0 {
				p, _ := view.Partition(id)
				from(p.Shard).Partitions = append(from(p.Shard).Partitions, id)
			}
		}
	}
	withSlots := r.IntN(3) == 0
	for _, key := range m.keys() {
		if _, moving := view.MoveOfSlot(fsm.SlotOf(key)); !moving && withSlots && r.IntN(4) > 0 {
			shard, _ := view.GroupShard(key)
			from(shard).Slots = append(from(shard).Slots, fsm.SlotOf(key))
		}
	}
	sources := slices.DeleteFunc(view.ShardNumbers(), func(shard uint32) bool { return byShard[shard] == nil })
	if len(sources) == 0 {
		return fsm.Move{}
	}
	mv := *byShard[sources[r.IntN(len(sources))]]
	mv.To = otherShard(view, r, mv.From)
	return mv
}

// otherShard returns a random active shard other than the given one, if there is one.
func otherShard(view *fsm.View, r *rand.Rand, not uint32) uint32 {
	others := slices.DeleteFunc(view.ShardsIn(fsm.ShardActive), func(shard uint32) bool { return shard == not })
	if len(others) == 0 {
		return not
	}
	return others[r.IntN(len(others))]
}

// start opens a move, and returns its id or 0. It proposes the command directly, because no public request moves slots or
// the partitions of several topics, as the controller and the balancer do.
func (m *mover) start(ctx context.Context, mv fsm.Move) uint64 {
	if len(mv.Partitions)+len(mv.Slots) == 0 || mv.From == mv.To {
		return 0
	}
	mv.Cause, mv.StartedMs = fsm.MoveByOperator, time.Now().UnixMilli()
	result, err := m.propose(ctx, fsm.StartMoveCommand(mv, rand.Uint64()))
	m.trace.Event("operator", "move partitions %v and slots %v from shard %d to %d: %v, %v", mv.Partitions, mv.Slots, mv.From, mv.To, result, err)
	if result.GetMove() != 0 {
		m.observeLine(fmt.Sprintf(" move=%d step=start", result.GetMove())) // no node logs this step
	}
	return result.GetMove()
}

// propose sends a command to each node in turn, until one accepts it as the metadata leader.
func (m *mover) propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	data, err := proto.Marshal(cmd)
	if err != nil {
		return nil, err
	}
	first := m.metadataLeader.Load()
	for i := range int32(nodes) {
		node := (first + i) % nodes
		attemptCtx, cancel := context.WithTimeout(ctx, operatorTimeout)
		resp, attemptErr := m.peer.Clients[node].ProposeMetadata(attemptCtx, &nodev1.ProposeMetadataRequest{Command: data})
		cancel()
		if err = attemptErr; err == nil {
			m.metadataLeader.Store(node)
			result := new(metav1.Result)
			return result, proto.Unmarshal(resp.GetResult(), result)
		}
	}
	return nil, err
}

// cancelSoon cancels a move at about the time of one of its steps.
func (m *mover) cancelSoon(ctx context.Context, r *rand.Rand, id uint64) {
	if id == 0 {
		return
	}
	think(ctx, r, moveTime/3)
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	_, err := m.clients[r.IntN(nodes)].scaling.CancelMove(ctx, &streamhousev1.CancelMoveRequest{Id: id})
	m.trace.Event("operator", "cancel move %d: %v", id, err)
}

// moveTopic moves all partitions of a topic with a public request.
func (m *mover) moveTopic(ctx context.Context, r *rand.Rand) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	req := &streamhousev1.MovePartitionsRequest{
		Topic: m.topics[r.IntN(len(m.topics))], Destination: &streamhousev1.MovePartitionsRequest_Shard{Shard: m.pickShard(r.Uint64())},
	}
	resp, err := m.clients[r.IntN(nodes)].scaling.MovePartitions(ctx, req)
	m.trace.Event("operator", "move %v: %v, %v", req, resp, err)
}

// moveAgain moves the same partitions and slots again as soon as a move is closed, so that the shards have not applied its
// outcome yet. The first move is sometimes canceled.
func (m *mover) moveAgain(ctx context.Context, r *rand.Rand) {
	mv := m.randomMove(r)
	id := m.start(ctx, mv)
	if r.IntN(3) == 0 {
		m.cancelSoon(ctx, r, id)
	}
	for deadline := time.Now().Add(operatorTimeout); id != 0 && time.Now().Before(deadline) && pause.For(ctx, time.Millisecond) == nil; {
		if view := m.c.Metadata(); view.MoveClosed(id) {
			if closed, _ := view.Move(id); closed.State == fsm.MoveFinished {
				mv.From, mv.To = mv.To, otherShard(view, r, mv.To)
			}
			m.start(ctx, mv)
			return
		}
	}
}

// deleteInMidMove writes to the temporary topic, starts to move it, deletes it and creates it again. The move often
// includes other partitions, which must still arrive.
func (m *mover) deleteInMidMove(ctx context.Context, r *rand.Rand) {
	ctx, cancel := context.WithTimeout(ctx, 2*operatorTimeout)
	defer cancel()
	nc := m.clients[r.IntN(nodes)]
	create := func() error {
		_, err := nc.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: temporaryTopic, Partitions: 1})
		return err
	}
	_ = create() // the topic usually exists
	_, err := nc.ProduceBatch(ctx, &streamhousev1.ProduceBatchRequest{Topic: temporaryTopic, Records: []*streamhousev1.Record{{Value: []byte("v")}}})
	view := m.c.Metadata()
	partitionID, _ := view.PartitionID(temporaryTopic, 0)
	p, ok := view.Partition(partitionID)
	if err != nil || !ok {
		return
	}
	mv := m.randomMove(r)
	if mv.From != p.Shard || mv.From == mv.To {
		mv = fsm.Move{From: p.Shard, To: otherShard(view, r, p.Shard)}
	}
	mv.Partitions = append(mv.Partitions, partitionID)
	id := m.start(ctx, mv)
	think(ctx, r, moveTime/3)
	if id%4 == 0 { // the partition stays in the move
		_, err = nc.DeleteTopic(ctx, &streamhousev1.DeleteTopicRequest{Name: temporaryTopic})
	} else {
		_, err = nc.DeleteTopicPermanently(ctx, &streamhousev1.DeleteTopicPermanentlyRequest{Name: temporaryTopic})
	}
	if after, ok := m.c.Metadata().Move(id); ok && !slices.Contains(after.Partitions, partitionID) {
		m.count(deletedMoves)
	}
	m.trace.Event("operator", "delete and recreate topic %s: %v", temporaryTopic, errors.Join(err, create()))
}

// changeShardCounts requests the plan's numbers of shards. It requests each one when the previous one has had some time.
func (m *mover) changeShardCounts(ctx context.Context, r *rand.Rand) {
	for _, count := range m.plan.ShardCounts {
		think(ctx, r, m.plan.Duration/6)
		for !m.stopping(ctx) && m.requestShards(ctx, m.clients[r.IntN(nodes)], count) != nil {
			think(ctx, r, retryInterval)
		}
		think(ctx, r, m.plan.Duration/6)
	}
}

func (m *mover) requestShards(ctx context.Context, nc *nodeClient, count uint32) error {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	_, err := nc.scaling.SetShardCount(ctx, &streamhousev1.SetShardCountRequest{Shards: count})
	m.trace.Event("operator", "request %d shards: %v", count, err)
	return err
}
