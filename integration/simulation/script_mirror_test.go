package simulation

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/kafka"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// mirrorScenario is a scenario on the cluster with the copy.
type mirrorScenario struct {
	*scenario
	x *mirrorRun
}

// runMirrorScript runs a script once the mirror has caught up. It then heals all faults, forces the promotion, and makes the
// checks of a mirror run.
func runMirrorScript(t *testing.T, shards int, script func(context.Context, mirrorScenario)) {
	t.Helper()
	t.Parallel()
	runAndCheck(t, func(dir string, trace *Trace) *Result {
		x := newMirrorRun(MirrorPlan{
			Plan: Plan{Seed: 1, PurgeWithin: time.Minute}, Shards: shards, SourceNodes: 1, Interval: 200 * time.Millisecond, Force: true,
		}, trace)
		x.flags["object-grace"] = "10s"
		s := mirrorScenario{&scenario{sim: x.sim, nemesis: newNemesis(x.sim)}, x}
		return x.execute(dir, func(ctx context.Context) error {
			var wg sync.WaitGroup
			wg.Go(func() {
				s.awaitCopied(ctx)
				script(ctx, s)
				s.must(s.heal(ctx))
				s.promote(ctx)
			})
			wg.Wait()
			return s.err
		})
	})
}

func (s mirrorScenario) awaitCopied(ctx context.Context) {
	s.must(awaitCondition(ctx, "the copy", func() bool {
		return !slices.ContainsFunc(transactionPartitions, func(p history.Partition) bool { return s.x.lag(p) > 0 })
	}))
}

func (s mirrorScenario) promote(ctx context.Context) { s.must(retryHealed(ctx, "promote", s.x.force)) }

func (s mirrorScenario) writeToSource(ctx context.Context, records int) {
	s.must(retryHealed(ctx, "write", func(ctx context.Context) error {
		_, err := s.x.writeOnce(ctx, s.x.source, 0, orders[0], records, streamhousev1.Acks_ACKS_UNSPECIFIED)
		return err
	}))
}

// holdSegment has the mirror upload ten orders, and keeps their commit in the network until deliver is called. The mirror's
// other commits fail from now on.
func (s mirrorScenario) holdSegment(ctx context.Context) (r roles, deliver func()) {
	r, m := s.assignRoles(ctx), s.mover // only a request to another node can be held
	s.must(pause.For(ctx, 2*time.Second))
	m.mu.Lock()
	m.outage, m.plan.Disturbed = true, 1
	m.mu.Unlock()
	s.writeToSource(ctx, 10)
	var held []*lateRequest
	s.must(awaitCondition(ctx, "the commit of a segment", func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		held = slices.Clone(m.late)
		return len(held) > 0
	}))
	m.metadataLeader.Store(int32(r.metadataLeader))
	return r, func() { m.deliver(ctx, held[0].request) }
}

// promoteWithoutGap forces the promotion of a topic directly in the metadata. Its writes then continue at the end of
// the copy, as after a planned promotion.
func (s mirrorScenario) promoteWithoutGap(ctx context.Context, topic string) {
	promoted, _ := s.c.Metadata().Topic(topic)
	_, err := s.mover.propose(ctx, fsm.NewCommand(&metav1.ChangeMirror{
		Name: mirrorName, Id: mirrorOf(s.c.Metadata()).ID, Topics: [][]byte{promoted.UUID[:]}, TimeMs: time.Now().UnixMilli(),
		Change: &metav1.ChangeMirror_Promote_{Promote: &metav1.ChangeMirror_Promote{Force: true}},
	}))
	s.must(err)
}

// lose makes all nodes of a cluster lose their disks, and recovers it from its bucket.
func (s mirrorScenario) lose(ctx context.Context, lost *sim) {
	s.must(newNemesis(lost).crashAll(disk.LoseNone))
	s.must(lost.recoverFromBucket(ctx, uploadedEnds(lost.c.Metadata())))
}

func TestMirrorDropsAbortedBatches(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		r := s.rand(1)
		c := kafka.NewClient(s.x.source.kafkaConfig("script", r))
		defer c.Close(ctx)
		for _, commit := range []bool{false, true, false} {
			s.must(s.x.transact(ctx, s.x.source, c, r, commit))
		}
		s.must(s.x.writeDurably(ctx, s.x.source, 1, writerPartitions...))
		s.awaitCopied(ctx)
	})
}

func TestMirroredSegmentIsRejectedAfterThePromotion(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		r, deliver := s.holdSegment(ctx)
		s.promote(ctx)
		deliver()
		_, err := s.x.readCopy(ctx, nil, r.metadataLeader, orders[0], 2*initialTrim)
		s.must(err)
	})
}

// The last segment is committed and the topic is promoted while the shard has no leader. Writes reach the next leader before
// it has logged the end of that segment.
func TestMirrorAcceptsNoWriteBeforeTheLastAdvance(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		r, deliver := s.holdSegment(ctx)
		s.must(s.nemesis.crash(s.c.Nodes[r.shardLeader], disk.LoseAll)) // the followers wait for their timeout
		deliver()
		// The public request could wait for the dead node until the election is over.
		s.promoteWithoutGap(ctx, ordersTopic)
		var writers sync.WaitGroup
		defer writers.Wait()
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		for s.x.log.CommittedEnd(orders[0], true) == 0 { // the writes overlap, because those that go to the dead node hang
			for _, node := range []int{r.metadataLeader, r.third} {
				s.c.Nodes[node].SetDisk(disk.Behavior{Sync: 50 * time.Millisecond})
				writers.Go(func() { _, _ = s.x.writeOnce(ctx, s.sim, node, orders[0], 1, streamhousev1.Acks_ACKS_UNSPECIFIED) })
			}
			s.must(pause.For(ctx, 25*time.Millisecond))
		}
	})
}

// A follower serves a segment of which the shard's leader has not heard. The reader then continues at the leader.
func TestMirroredOffsetIsInRangeAtALaggingLeader(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		r, deliver := s.holdSegment(ctx)
		s.cutLink(r.shardLeader, r.metadataLeader)
		deliver()
		next, err := s.x.readCopy(ctx, nil, r.metadataLeader, orders[0], 2*initialTrim)
		s.must(err)
		if next != 2*initialTrim+10 {
			s.must(fmt.Errorf("the follower has served the records below offset %d instead of the new segment", next))
		}
		c := s.x.newReader(s.rand(1))
		defer c.Close(ctx)
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		for _, protocol := range []*kafka.Client{c, nil} {
			_, _ = s.x.readCopy(ctx, protocol, r.shardLeader, orders[0], next) // the history records a wrong error
		}
	})
}

// The pipeline's input is copied, but its output is not.
func TestMirroredOffsetsWaitForTheOutput(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		s.holdSegment(ctx)
		s.must(s.x.process(ctx, 0, 2*initialTrim))
		s.must(pause.For(ctx, 7*time.Second)) // longer than the interval at which offsets are copied
	})
}

func TestMirrorTakeoverMovesWithItsSlot(t *testing.T) {
	runMirrorScript(t, 2, func(ctx context.Context, s mirrorScenario) {
		s.must(commitOrders(ctx, s.x.source.clients[0], movingGroup, 0, "source"))
		s.must(retryHealed(ctx, "commit", func(ctx context.Context) error { return commitOrders(ctx, s.clients[0], movingGroup, 0, localCommit) }))
		from, _ := s.c.Metadata().GroupShard(movingGroup)
		s.mover.start(ctx, fsm.Move{From: from, To: 1 - from, Slots: []uint32{fsm.SlotOf(movingGroup)}})
		s.must(awaitCondition(ctx, "the move", func() bool { now, _ := s.c.Metadata().GroupShard(movingGroup); return now != from }))
		s.must(pause.For(ctx, 6*time.Second)) // longer than the interval at which offsets are copied
		s.must(checkLocalCommit(ctx, s.clients[0]))
	})
}

// The bucket has a mirrored segment and a shorter upload with the same base offset, and the backup lists neither.
func TestRecoveryIgnoresAMirroredOrphan(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		s.holdSegment(ctx)
		s.must(pause.For(ctx, pause.Aligned(time.Second)+100*time.Millisecond)) // the next backup is nearly a second away
		s.promoteWithoutGap(ctx, ordersTopic)
		s.must(s.x.writeDurably(ctx, s.sim, 1, orders[0]))
		s.lose(ctx, s.sim)
	})
}

// The source loses copied records, and has written past the end of the copy before the mirror reaches it again.
func TestMirrorStopsIfItsSourceHasDiverged(t *testing.T) {
	runMirrorScript(t, 1, func(ctx context.Context, s mirrorScenario) {
		source := s.x.source
		s.must(pause.For(ctx, objectGrace)) // the source backs up its topics
		source.c.Bucket.Set(bucket.Behavior{Latency: cluster.HealthyBucket.Latency, Reject: 1})
		s.writeToSource(ctx, 3)
		s.awaitCopied(ctx)
		recorded := source.onRecovery
		source.onRecovery = func(lost, recovered *fsm.View) {
			recorded(lost, recovered)
			for node := range nodes {
				s.setLink(node, source.c.Nodes[0].IP, wire.Link{Cut: true})
			}
		}
		s.lose(ctx, source)
		s.writeToSource(ctx, 3)
		s.writeToSource(ctx, 3)
		s.c.Net.Heal()
		s.must(awaitCondition(ctx, "the mirror to stop or to continue", func() bool {
			t, _ := s.c.Metadata().Topic(ordersTopic)
			return t.Mirror.GetFault() == fsm.FaultDiverged || s.x.lag(orders[0]) <= 0
		}))
	})
}
