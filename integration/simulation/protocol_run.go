package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// The events that Coverage counts in protocol runs, in addition to those of moves.
const (
	upgrades          = "conversions to the consumer protocol"
	downgrades        = "conversions to the classic protocol"
	midRebalance      = "conversions during a classic rebalance"
	staticChanges     = "static members that changed their protocol"
	memberCrashes     = "crashes of members"
	memberStalls      = "stalls of members"
	lostAssignments   = "lost assignments"
	restoredSnapshots = "restored snapshots"
	fencedInstances   = "fenced instances"
)

const (
	mixedGroup       = "mixed"
	sharedTopic      = "shared"
	sharedPartitions = 6
	// settleLimit is how long the group may take to settle once nothing disturbs it. It covers a rebalance that waits for
	// a member that has just crashed, after an election.
	settleLimit = 15 * time.Second
)

// protocolRun is the state of one protocol run.
type protocolRun struct {
	*sim
	plan    ProtocolPlan
	topicID [16]byte
	// members numbers the members.
	members atomic.Int64
	// For each partition, tenures holds the first mark of its latest owner, and acknowledged the mark of its latest
	// successful commit; see claim.
	tenures, acknowledged [sharedPartitions]atomic.Int64
	// seated holds the claim of the running member of each seat, or nil.
	seated []atomic.Pointer[claim]
	// rejoining gets a value when a classic member is about to join, and converting when another member is about to join
	// or to leave, if someone is waiting for that.
	rejoining, converting chan struct{}
	// classicJoins is the number of classic members that wait for a JoinGroup or a SyncGroup.
	classicJoins atomic.Int64
	// calm makes the members stay and stop failing.
	calm atomic.Bool
	// findings collects the violations that the history cannot detect.
	findings clientGroup
}

// RunProtocols is like Run, but executes the plan of a protocol run.
func RunProtocols(plan ProtocolPlan, dir string, trace *Trace) *Result {
	x := newProtocolRun(plan, trace)
	return x.execute(dir, func(ctx context.Context) error {
		end := time.Now().Add(plan.Duration)
		return x.withFaults(ctx, x.startClients, func() error {
			if err := errors.Join(x.heal(ctx), pause.For(ctx, time.Until(end))); err != nil {
				return err
			}
			x.calm.Store(true)
			return x.awaitSettled(ctx)
		})
	})
}

func newProtocolRun(plan ProtocolPlan, trace *Trace) *protocolRun {
	x := &protocolRun{
		sim: newSim(plan.Plan, trace), plan: plan, seated: make([]atomic.Pointer[claim], len(plan.Seats)),
		rejoining: make(chan struct{}), converting: make(chan struct{}),
	}
	x.flags = plan.flags()
	x.flags["group-initial-delay"] = memberPoll.String()
	newMover(x.sim, plan.MovePlan, []string{sharedTopic}, func() []string { return []string{mixedGroup} })
	x.aim = x.aimAtConversion
	trace.observeLog(x.observeLine)
	return x
}

// observeLine counts snapshots and conversions in the nodes' logs. It misses a conversion whose coordinator fails
// before it logs it.
func (x *protocolRun) observeLine(line string) {
	x.mover.observeLine(line)
	switch {
	case strings.Contains(line, `msg="restored from snapshot"`) && strings.Contains(line, " group=shard-"):
		x.mover.count(restoredSnapshots)
	case !strings.Contains(line, "converted a consumer group"):
	case strings.Contains(line, " protocol=classic"):
		x.mover.count(downgrades)
	default:
		x.mover.count(upgrades)
		if x.classicJoins.Load() > 0 {
			x.mover.count(midRebalance)
		}
	}
}

// execute creates the topic, runs a script, and reads the committed offsets through every node.
func (x *protocolRun) execute(dir string, script func(context.Context) error) *Result {
	result := x.sim.execute(dir, func(ctx context.Context) error {
		x.trace.Event("plan", "%s", x.plan)
		if err := x.create(ctx); err != nil {
			return err
		}
		errs := []error{script(ctx), x.findings.await()}
		for _, nc := range x.clients {
			errs = append(errs, retryHealed(ctx, "read the offsets", func(ctx context.Context) error { return x.fetchMarks(ctx, nc) }))
		}
		x.mover.countClosedMoves()
		return errors.Join(errs...)
	})
	result.Coverage = x.mover.coverage
	return result
}

func (x *protocolRun) create(ctx context.Context) error {
	_, err := x.clients[0].CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: sharedTopic, Partitions: sharedPartitions})
	if err != nil {
		return fmt.Errorf("create topic %s: %w", sharedTopic, err)
	}
	t, _ := x.c.Metadata().Topic(sharedTopic)
	x.topicID = t.UUID
	c := kafka.NewClient(x.kafkaConfig("run", x.rand(1400)))
	defer c.Close(ctx)
	return errors.Join(c.ConfigureSessions(ctx, mixedGroup, memberSession), pause.For(ctx, pollInterval)) // all nodes learn of both
}

func (x *protocolRun) report(violation error) {
	x.trace.Event("checker", "%v", violation)
	x.findings.run("group "+mixedGroup, func() error { return violation })
}

func (x *protocolRun) startClients(ctx context.Context) (await func() error) {
	var clients clientGroup
	for i := range x.plan.Seats {
		clients.run(fmt.Sprint("seat ", i), func() error { return x.fillSeat(ctx, i) })
	}
	clients.wg.Go(func() {
		for round := 0; !x.stopping(ctx); round++ {
			_ = x.fetchMarks(ctx, x.clients[round%nodes]) // the history records the outcome
			_ = pause.For(ctx, pollInterval)
		}
	})
	if x.plan.MoveInterval > 0 {
		x.mover.startLateRequests(ctx, &clients)
		clients.wg.Go(func() { x.moveGroup(ctx, x.rand(1401)) })
	}
	return clients.await
}

// fillSeat runs one member after another in a seat, until the workload stops.
func (x *protocolRun) fillSeat(ctx context.Context, number int) error {
	seat, r, instanceID := x.plan.Seats[number], x.rand(1410+uint64(number)), ""
	if seat.Static {
		instanceID = fmt.Sprint("instance", number)
	}
	var crashed clientGroup
	defer crashed.wg.Wait()
	var previous *claim
	for think(ctx, r, seat.Gap); !x.stopping(ctx); think(ctx, r, seat.Gap) {
		kind := []memberKind{consumerMember, consumerMember, nativeMember}[r.IntN(3)]
		if r.Float64() < seat.Classic {
			kind = x.plan.ClassicKinds[r.IntN(len(x.plan.ClassicKinds))]
		} else if r.IntN(2) == 0 {
			awaitAnnouncement(ctx, r, x.rejoining)
		}
		if seat.Static && previous != nil {
			previous.fence()
			if previous.kind.isClassic() != kind.isClassic() {
				x.mover.count(staticChanges)
			}
		}
		m, c, err := x.newMember(kind, instanceID, rand.New(rand.NewPCG(r.Uint64(), 0)))
		if err != nil {
			return err
		}
		previous = c
		x.seated[number].Store(c)
		x.live(ctx, m, c, r, seat.Life)
		x.seated[number].Store(nil)
		if x.calm.Load() || r.Float64() >= x.plan.Mishaps {
			x.trace.Event(c.name, "closes")
			m.close(ctx)
			continue
		}
		x.trace.Event(c.name, "crashes")
		x.mover.count(memberCrashes)
		lastCommit, delay := m.crash(), time.Duration(r.Int64N(int64(2*memberSession)))
		crashed.wg.Go(func() {
			_ = pause.For(ctx, delay)
			lastCommit(ctx)
		})
	}
	return nil
}

// live runs a member until its time is up, or until it gets an error at which its client stops.
func (x *protocolRun) live(ctx context.Context, m groupMember, c *claim, r *rand.Rand, average time.Duration) {
	if !c.kind.isClassic() {
		announce(x.converting)
		defer announce(x.converting)
	}
	var err error
	for end := time.Now().Add(time.Duration(r.Int64N(int64(2 * average)))); err == nil && !x.stopping(ctx); {
		err = m.poll(ctx)
		if time.Now().After(end) && !x.calm.Load() {
			break
		}
		if err == nil && r.Float64() < x.plan.Mishaps*memberPoll.Seconds() && !x.calm.Load() {
			d, heartbeats := time.Duration(r.Int64N(int64(memberRebalance+memberSession))), r.IntN(2) == 0
			x.trace.Event(c.name, "stalls for %s; heartbeats continue: %t", d, heartbeats)
			x.mover.count(memberStalls)
			err = m.stall(ctx, d, heartbeats)
		}
		think(ctx, r, memberPoll)
	}
	switch {
	case err == nil, errors.Is(err, kerr.UnreleasedInstanceID): // the previous member of the seat has not left
	case errors.Is(err, kerr.FencedInstanceID): // as in Kafka, a new coordinator may not know a member id that is this recent
		x.mover.count(fencedInstances)
		c.Lose(err)
	default:
		x.h.WrongError(c.name, sharedPartition(-1), err)
	}
}

// announce wakes one caller of awaitAnnouncement, if there is one.
func announce(event chan<- struct{}) {
	select {
	case event <- struct{}{}:
	default:
	}
}

// awaitAnnouncement waits up to a second for an event, and then about as long as the request that follows it takes.
func awaitAnnouncement(ctx context.Context, r *rand.Rand, event <-chan struct{}) {
	select {
	case <-event:
		think(ctx, r, 4*time.Millisecond)
	case <-time.After(time.Second):
	case <-ctx.Done():
	}
}

// aimAtConversion delays a fault until the group may be converting, and usually directs it at the coordinator.
func (x *protocolRun) aimAtConversion(ctx context.Context, f *Fault) {
	r := rand.New(rand.NewPCG(f.Random, 3))
	awaitAnnouncement(ctx, r, []chan struct{}{x.converting, x.converting, x.rejoining}[r.IntN(3)])
	shard, _ := x.c.Metadata().GroupShard(mixedGroup)
	if i := x.leaderOf(shard); i >= 0 && r.IntN(5) > 0 {
		f.Node, f.Other = i, (i+1+r.IntN(nodes-1))%nodes
	}
	if f.Kind == MoveLeader {
		f.Random = uint64(shard)
	}
}

// moveGroup moves the group between the shards until the run is calm. Most moves start near a conversion.
func (x *protocolRun) moveGroup(ctx context.Context, r *rand.Rand) {
	for think(ctx, r, x.plan.MoveInterval); !x.calm.Load() && !x.stopping(ctx); think(ctx, r, x.plan.MoveInterval) {
		awaitAnnouncement(ctx, r, x.converting)
		x.startMove(ctx)
		x.mover.countClosedMoves()
	}
}

func (x *protocolRun) startMove(ctx context.Context) (id uint64) {
	from, _ := x.c.Metadata().GroupShard(mixedGroup)
	return x.mover.start(ctx, fsm.Move{From: from, To: 1 - from, Slots: []uint32{fsm.SlotOf(mixedGroup)}})
}

// fetchMarks requests the group's committed marks from a node; see claim.
func (x *protocolRun) fetchMarks(ctx context.Context, nc *nodeClient) error {
	var ops []*history.Fetch
	for p := range int32(sharedPartitions) {
		ops = append(ops, x.h.Committed(mixedGroup, nc.node, sharedPartition(p)))
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	resp, err := nc.GetOffset(ctx, &streamhousev1.GetOffsetRequest{Group: mixedGroup, Topic: sharedTopic})
	if errorReason(err) == "GROUP_NOT_FOUND" {
		err = nil
	}
	marks := make(map[int32]int64)
	for _, o := range resp.GetOffsets() {
		marks[o.GetPartition()], _ = strconv.ParseInt(o.GetMetadata(), 10, 64) // any other text counts as no commit
	}
	for p, op := range ops {
		if err != nil {
			op.Fail(err)
		} else {
			op.OK(cmp.Or(marks[int32(p)], -1))
		}
	}
	return err
}

// awaitSettled waits until every seat has a member with a partition, every partition has an owner, and that has not
// changed for longer than a session.
func (x *protocolRun) awaitSettled(ctx context.Context) error {
	var last []string
	since := time.Now()
	for deadline := since.Add(settleLimit); time.Now().Before(deadline) && pause.For(ctx, memberPoll) == nil; {
		var state []string
		owned, idle := 0, false
		for i := range x.seated {
			c := x.seated[i].Load()
			if c == nil {
				idle = true
				continue
			}
			held := c.held()
			state, owned, idle = append(state, fmt.Sprint(c.name, held)), owned+len(held), idle || len(held) == 0
		}
		if idle || owned != sharedPartitions || !slices.Equal(state, last) {
			last, since = state, time.Now()
		}
		if time.Since(since) > memberSession {
			x.trace.Event("run", "the group has settled: %v", state)
			return nil
		}
	}
	return fmt.Errorf("the group did not settle within %s; the members own %v", settleLimit, last)
}
