package simulation

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/history"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// queueScenario is a scenario with an ordered queue and one native worker. The checker judges what the worker receives.
type queueScenario struct {
	*scenario
	roles
	x *queueRun
	w *worker
	// p is the partition that gets the jobs. It is in the first shard, to which the roles refer.
	p history.Partition
}

// runQueueScript runs a script, heals all faults, and accepts the remaining records.
func runQueueScript(t *testing.T, uploadInterval time.Duration, script func(context.Context, *queueScenario)) {
	t.Helper()
	t.Parallel()
	runAndCheck(t, func(dir string, trace *Trace) *Result {
		x := newQueueRun(QueuePlan{
			Plan: Plan{Seed: 1, PurgeWithin: time.Minute}, UploadInterval: uploadInterval, TruncateLogs: true,
			Queues: []history.QueueRules{{Name: "q", Lock: lockDuration, Limit: unreachableLimit, Committed: true, Ordered: true, HasDeadLetters: true}},
		}, trace)
		return x.execute(dir, func(ctx context.Context) error {
			s := &queueScenario{scenario: &scenario{sim: x.sim, nemesis: newNemesis(x.sim)}, x: x, w: &worker{x: x, q: x.queues[0], name: "script", r: x.rand(1)}}
			if s.p = jobPartitions[0]; s.partition().Shard != 0 {
				s.p = jobPartitions[1]
			}
			var wg sync.WaitGroup
			wg.Go(func() {
				s.roles = s.assignRoles(ctx)
				script(ctx, s)
				s.must(s.heal(ctx))
			})
			if wg.Wait(); s.err != nil {
				return fmt.Errorf("the script was aborted: %w", s.err)
			}
			x.draining.Store(true)
			for _, q := range x.queues {
				wg.Go(func() { (&worker{x: x, q: q, name: "drain", r: x.rand(2)}).runNative(ctx) })
			}
			defer wg.Wait()
			defer x.stop.Store(true)
			return x.awaitDrained(ctx)
		})
	})
}

func (s *queueScenario) partition() *fsm.Partition { return manifestOf(s.c.Metadata(), s.p) }

// enqueue writes a batch with one job for each key.
func (s *queueScenario) enqueue(ctx context.Context, keys ...string) {
	var jobs []*history.Job
	for _, key := range keys {
		jobs = append(jobs, s.x.newJob(s.p, key))
	}
	s.must(s.x.writeJobs(ctx, s.clients[s.third], jobs...))
}

// poll makes one attempt to receive a record through a node.
func (s *queueScenario) poll(ctx context.Context, via int) []task {
	ctx, cancel := context.WithTimeout(ctx, nativeTimeout)
	defer cancel()
	return s.w.receive(ctx, s.clients[via], 1, 0)
}

// take waits for a record.
func (s *queueScenario) take(ctx context.Context) (tasks []task) {
	s.must(awaitCondition(ctx, "a record", func() bool {
		tasks = s.poll(ctx, s.third)
		return len(tasks) > 0
	}))
	return tasks
}

// try makes one attempt of an action through a node.
func (s *queueScenario) try(ctx context.Context, via int, action history.Action, tasks []task) {
	ctx, cancel := context.WithTimeout(ctx, operatorTimeout)
	defer cancel()
	s.w.settle(ctx, s.clients[via], withAction(action, tasks))
}

// loseCluster waits for a metadata backup, destroys all disks, and recovers the cluster from the bucket.
func (s *queueScenario) loseCluster(ctx context.Context) {
	s.must(pause.For(ctx, 2*objectGrace))
	s.must(s.nemesis.crashAll(disk.LoseNone))
	s.must(s.recoverFromBucket(ctx, uploadedEnds(s.c.Metadata())))
}

func TestQueueRespondsOnlyAfterTheCommit(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a", "b")
		held := s.take(ctx)
		s.cutLink(s.shardLeader, s.metadataLeader)
		s.cutLink(s.shardLeader, s.third)
		s.try(ctx, s.shardLeader, history.Accept, held)
		s.poll(ctx, s.shardLeader)
		s.take(ctx)
	})
}

func TestQueueRejectsAFormerHolder(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a")
		expired := s.take(ctx)
		s.take(ctx)
		s.try(ctx, s.third, history.Release, expired)
	})
}

// The first lock keeps one of its records, so that its timer still fires.
func TestQueueTimerEndsOnlyItsOwnLock(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a", "b", "c")
		held := s.w.receive(ctx, s.clients[s.third], 3, time.Second)
		s.must(pause.For(ctx, lockDuration*3/4))
		s.try(ctx, s.third, history.Release, held[1:2])
		s.take(ctx)
	})
}

// A transfer elects the next leader immediately, but the old leader does not hear of it. The new leader knows nothing of
// later renewals.
func TestQueueRenewsOnlyAtTheCurrentLeader(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a")
		held := s.take(ctx)
		s.must(pause.For(ctx, 50*time.Millisecond)) // both followers have the lock
		s.setLink(s.metadataLeader, s.c.Nodes[s.shardLeader].IP, wire.Link{Cut: true})
		s.setLink(s.third, s.c.Nodes[s.shardLeader].IP, wire.Link{Cut: true})
		elected := s.trace.WatchLog(s.c.Nodes[s.third].ID, "became shard leader")
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_, _ = s.clients[s.shardLeader].cluster.TransferLeader(ctx, &streamhousev1.TransferLeaderRequest{NodeId: s.c.Nodes[s.third].ID}) // the old leader never learns the outcome
		})
		s.awaitLog(lease/4, elected)
		s.must(pause.For(ctx, lease/5))
		s.try(ctx, s.shardLeader, history.Renew, held)
		s.c.Net.Heal()
		s.w.receive(ctx, s.clients[s.third], 1, 2*lockDuration)
	})
}

func TestQueueKeepsUnsettledRecordsInASnapshot(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a", "a", "b")
		s.take(ctx)
		s.must(pause.For(ctx, 2*lockDuration))
		s.enqueue(ctx, strings.Repeat("k", 20_000)) // larger than checkpoint-bytes
		s.must(pause.For(ctx, 4*time.Second))
		s.must(s.nemesis.crashAll(disk.LoseAll))
	})
}

func TestQueueKeepsUnsettledRecordsInAMove(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a", "a", "b")
		s.take(ctx)
		s.mover.start(ctx, fsm.Move{From: 0, To: 1, Partitions: []uint64{s.partition().ID}})
		s.must(awaitCondition(ctx, "the move", func() bool { return s.partition().Shard == 1 }))
	})
}

// A node that has missed the creation of a queue becomes the leader of its share partition.
func TestQueueSurvivesALeaderWithStaleMetadata(t *testing.T) {
	runQueueScript(t, time.Minute, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a")
		s.cutLink(s.third, s.metadataLeader)
		rules := s.w.q.QueueRules
		rules.Name = "new"
		s.must(retryHealed(ctx, "create a queue", func(ctx context.Context) error { return s.x.createQueue(ctx, s.clients[s.shardLeader], rules) }))
		s.w.q = s.x.queues[1]
		s.try(ctx, s.shardLeader, history.Accept, s.w.receive(ctx, s.clients[s.shardLeader], 1, requestTimeout))
		s.must(retryHealed(ctx, "transfer the leadership", func(ctx context.Context) error { return s.transferTo(ctx, s.third) }))
		s.must(pause.For(ctx, 3*time.Second))
	})
}

func TestQueueIgnoresASaveFromBeforeAReset(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a")
		s.try(ctx, s.third, history.Accept, s.take(ctx))
		late := &metav1.ShareOffset{PartitionId: s.partition().ID, Offset: 1, Generation: s.x.sample(s.w.q)[s.p].Newest}
		s.must(s.x.reset(ctx, s.clients[s.third], s.w.q, s.p, 0))
		_, err := s.mover.propose(ctx, fsm.NewCommand(&metav1.SaveShareOffsets{Group: s.w.q.Name, Offsets: []*metav1.ShareOffset{late}}))
		s.must(err)
	})
}

func TestQueueKeepsADeadRecordUntilItsLetterIsStored(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.must(s.x.allowLetters(ctx, false))
		s.must(pause.For(ctx, pollInterval))
		s.enqueue(ctx, "a")
		s.try(ctx, s.third, history.Reject, s.take(ctx))
		s.must(pause.For(ctx, time.Second))
		s.kill(s.shardLeader)
	})
}

// The metadata backup has a start offset above the uploaded records, so new records get offsets below it if the
// operator turns the offset gap off.
func TestQueueDeliversOffsetsThatARecoveryReuses(t *testing.T) {
	runQueueScript(t, time.Minute, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a") // The first write is uploaded at once.
		s.must(pause.For(ctx, time.Second))
		s.enqueue(ctx, "a", "b")
		s.must(s.x.reset(ctx, s.clients[s.third], s.w.q, s.p, 3))
		s.reusesOffsets = true
		s.loseCluster(ctx)
		if end := s.partition().UploadedEnd; end != 1 {
			s.must(fmt.Errorf("the recovered partition ends at %d; expected 1", end))
		}
		s.enqueue(ctx, "a", "b", "c")
	})
}

func TestQueueKeepsAKeyBlockedAfterARelease(t *testing.T) {
	runQueueScript(t, time.Second, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, "a", "a")
		s.try(ctx, s.third, history.Release, s.take(ctx))
		s.take(ctx)
		s.poll(ctx, s.third)
	})
}

// The large record makes the next read cover more batches than its request needs.
func TestQueueAdmitsEveryBatch(t *testing.T) {
	runQueueScript(t, time.Minute, func(ctx context.Context, s *queueScenario) {
		s.enqueue(ctx, strings.Repeat("k", 1000))
		s.take(ctx)
		for _, key := range []string{"a", "b", "c"} {
			s.enqueue(ctx, key)
		}
		s.take(ctx)
	})
}
