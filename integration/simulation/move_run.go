package simulation

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard/txn"
)

// The events that Coverage counts in move runs. It also counts the crashes by step and role; see crashEvent.
const (
	finishedMoves   = "finished moves"
	slotMoves       = "finished moves of slots"
	copyingMoves    = "finished moves that copied records"
	drainMoves      = "finished moves of a drain"
	canceledMoves   = "canceled moves"
	fenceTimeouts   = "fences that timed out"
	deletedMoves    = "deletions in mid-move"
	addedShards     = "added shards"
	retiredShards   = "retired shards"
	lateHandOvers   = "late handovers"
	lateFinishes    = "late proposals to finish"
	midMoveRecovery = "recoveries in mid-move"
	epochChanges    = "observed epoch changes"
)

// moverHost is the host number from which the mover calls the RPCs between nodes.
const moverHost = 80

// mover adds moves to a run.
type mover struct {
	*sim
	plan MovePlan
	// topics lists the workload's topics, which are never deleted. keys returns its groups and transactional ids.
	topics []string
	keys   func() []string
	// reused lists names that pass from one topic to another. Their leader epochs must not decrease either.
	reused []string

	peer *cluster.Peer
	// metadataLeader is the index of the node that last accepted a proposal.
	metadataLeader atomic.Int32
	// paused keeps the operator from starting moves.
	paused atomic.Bool
	// wanted asks the operator for a move, because a fault is waiting for the given step.
	wanted chan moveStep
	// stepped gets a value when a node logs a step of a move.
	stepped chan struct{}

	mu       sync.Mutex
	coverage Coverage        // guarded by mu
	counted  map[uint64]bool // guarded by mu; the closed moves that coverage includes
	random   *rand.Rand      // guarded by mu; decides the fates of intercepted requests
	late     []*lateRequest  // guarded by mu
	// outage makes all requests of moves fail.
	outage bool       // guarded by mu
	watch  *stepWatch // guarded by mu
}

// moveRunStart is the virtual time at which a move run starts. The clock of a bubble starts in 2000, but a recovery
// raises the leader epochs only from 2026 on.
var moveRunStart = time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)

// RunMoves is like Run, but executes the plan of a move run.
func RunMoves(plan MovePlan, dir string, trace *Trace) *Result {
	_ = pause.For(context.Background(), time.Until(moveRunStart)) // the context is never done
	var result *Result
	var m *mover
	if plan.Transactional {
		x := newTransactionRun(plan.TransactionPlan, trace)
		m = newMover(x.sim, plan, []string{ordersTopic, invoicesTopic, balancesTopic}, func() []string {
			keys := []string{x.group()}
			for _, name := range []string{"v1", "v2", "native", "worker1", "worker2"} {
				keys = append(keys, txn.RoutingKey(x.named(name)))
			}
			return keys
		})
		result = x.execute(dir, x.runWorkloadAndVerify)
	} else {
		s := newLogRun(plan.Plan, trace)
		s.minAcked, s.durableOneIn = moveMinAcked, 2
		m = newMover(s, plan, []string{topic, compactedTopic.name, expiringTopic.name}, func() []string { return []string{s.inEpoch(group)} })
		result = s.executeLogRun(dir)
		r := result.Rewrites
		result.Coverage = Coverage{merges: r.Merges + r.Purges, compactions: r.Compactions, parallelUploads: r.ParallelUploads}
	}
	maps.Copy(result.Coverage, m.coverage)
	return result
}

func newMover(s *sim, plan MovePlan, topics []string, keys func() []string) *mover {
	m := &mover{
		sim: s, plan: plan, topics: topics, keys: keys, wanted: make(chan moveStep, 1), stepped: make(chan struct{}, 1),
		coverage: make(Coverage), counted: make(map[uint64]bool), random: s.rand(500),
	}
	s.mover, s.aim, s.h.UnlistedLimit = m, m.aimAtStep, unlistedLimit
	s.flags["shards"], s.flags["log-level"] = strconv.Itoa(plan.Shards), "debug"
	s.trace.observeLog(m.observeLine)
	return m
}

// run runs a script on the started cluster.
func (m *mover) run(ctx context.Context, script func(context.Context) error) (err error) {
	if m.peer, err = m.c.Peer(ctx, moverHost); err != nil {
		return err
	}
	m.trace.Event("plan", "%s", m.plan)
	return errors.Join(script(ctx), m.peer.Close())
}

// startLateRequests adds only the client that delivers the stuck requests.
func (m *mover) startLateRequests(ctx context.Context, clients *clientGroup) {
	m.mu.Lock()
	m.late = nil // after a recovery, their senders no longer exist, and the ids of moves may repeat
	clear(m.counted)
	m.mu.Unlock()
	clients.run("late requests", func() error { m.deliverLateRequests(ctx); return nil })
}

// startClients adds the mover's clients to a workload.
func (m *mover) startClients(ctx context.Context, clients *clientGroup) {
	m.startLateRequests(ctx, clients)
	stream := uint64(510 + 10*len(m.earlier))
	clients.run("operator", func() error { m.operate(ctx, m.rand(stream)); return nil })
	clients.run("shard counts", func() error { m.changeShardCounts(ctx, m.rand(stream+1)); return nil })
	for i := range m.c.Nodes {
		clients.run(fmt.Sprint("epochs ", i), func() error { m.watchEpochs(ctx, i, m.rand(stream+2+uint64(i))); return nil })
	}
}

func (m *mover) count(event string) { m.add(event, 1) }

func (m *mover) add(event string, n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.coverage[event] += n
}

// countClosedMoves counts the moves that have closed since the last call.
func (m *mover) countClosedMoves() {
	view := m.c.Metadata()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mv := range view.ClosedMoves() {
		if m.counted[mv.ID] {
			continue
		}
		m.counted[mv.ID] = true
		finished := mv.State == fsm.MoveFinished
		for event, applies := range map[string]bool{
			finishedMoves: finished, canceledMoves: !finished, slotMoves: finished && len(mv.Slots) > 0,
			copyingMoves: finished && mv.CopiedBytes > 0, drainMoves: finished && mv.Cause == fsm.MoveByDrain,
			fenceTimeouts: !finished && strings.HasPrefix(mv.Message, "hand over"),
		} {
			if applies {
				m.coverage[event]++
			}
		}
	}
	m.coverage[addedShards] = max(int(view.NumShards())-m.plan.Shards, 0)
	m.coverage[retiredShards] = len(view.ShardsIn(fsm.ShardRetired))
}
