package shard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
)

// newThreeNodes starts a shard with three replicas. A test that needs an election must configure shorter timeouts.
func newThreeNodes(t *testing.T, change func(*Config)) []*node {
	t.Helper()
	m, bucket := newMetadata(t, 1, 1), object.NewMemory()
	var nodes []*node
	peers := make(map[string]string)
	for _, id := range []string{"n1", "n2", "n3"} {
		n := newIdleNode(t, id, m, bucket, func(c *Config) {
			c.Replica.Timeouts = replicaTimeouts(20 * time.Second)
			change(c)
		})
		peers[id] = n.tr.Addr().String()
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		n.peers = peers
		n.start()
	}
	require.NoError(t, nodes[0].shard.Replica().Bootstrap())
	nodes[0].waitLeader()
	for _, n := range nodes[1:] {
		for _, step := range []nodev1.MembershipChange{
			nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER, nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE,
		} {
			require.Eventually(t, func() bool {
				r := leaderOf(nodes).shard.Replica()
				_, err := r.ChangeMembership(t.Context(), step, n.replicaID(), n.tr.Addr().String(), r.Status().ConfigurationIndex)
				return err == nil
			}, 20*time.Second, 10*time.Millisecond)
		}
	}
	return nodes
}

// leaderOf waits for a leader that is ready to serve, and returns it.
func leaderOf(nodes []*node) *node {
	var leader *node
	require.Eventually(nodes[0].t, func() bool {
		for _, n := range nodes {
			if n.shard.checkLeader() == nil {
				leader = n
			}
		}
		return leader != nil
	}, 20*time.Second, time.Millisecond)
	return leader
}

// workload calls all operations of a shard concurrently on every replica until its context is done.
type workload struct {
	t     *testing.T
	nodes []*node
	calls [3]atomic.Int64 // by replica
}

// checkError fails the test unless err is expected during a leader change.
func (s *workload) checkError(what string, err error) {
	_, notLeader := errors.AsType[*NotLeaderError](err)
	for _, expected := range []error{
		nil, ErrNotReady, ErrUnknownOutcome, ErrBehind, ErrBelowLocalLogStart, group.ErrNoGroup,
		group.ErrUnknownMember, group.ErrFencedEpoch, context.Canceled, context.DeadlineExceeded,
	} {
		if notLeader || errors.Is(err, expected) {
			return
		}
	}
	s.t.Errorf("%s: %v", what, err)
}

// callAll repeatedly calls every operation on replica i.
func (s *workload) callAll(ctx context.Context, i int) {
	sh := s.nodes[i].shard
	for n := 0; ctx.Err() == nil; n++ {
		callCtx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		_, err := sh.Append(callCtx, []AppendBatch{{PartitionID: 1, Topic: "t", Data: plainBatch(s.t, 1, "x")}}, n%4 == 0)
		s.checkError("append", err)
		s.checkError("commit", sh.groups.CommitOffsets(callCtx, "simple", group.Committer{}, []group.Offset{{PartitionID: 1, Offset: int64(n)}}))
		_, err = sh.groups.RunGroup(callCtx, heartbeat("g", fmt.Sprint("m", i), 0, int64(n+1)))
		s.checkError("group", err)
		_, err = sh.groups.Offsets(callCtx, "simple", nil)
		s.checkError("offsets", err)
		_, err = sh.LeaderHighWatermark(1)
		s.checkError("high watermark", err)
		_, err = sh.Read(callCtx, 1, sh.HighWatermark(1)/2, 1000)
		s.checkError("read", err)
		_, _, _, err = sh.FindTime(callCtx, 1, 1001)
		s.checkError("find", err)
		_, _ = sh.checkpoint(callCtx, 0) // fails if a snapshot from the leader arrives meanwhile
		sh.BacklogAge()
		sh.groups.Progress()
		sh.Rebalances()
		sh.Replica().FollowerLag()
		sh.Replica().Status()
		cancel()
		s.calls[i].Add(1)
	}
}

// producerID is the id of the workload's idempotent producer.
const producerID = 7

// produce writes single-record batches in order and retries each until it is stored. It returns the number of stored
// batches.
func (s *workload) produce(ctx context.Context) int {
	for seq := 0; ; seq++ {
		b := AppendBatch{PartitionID: 1, Topic: "t", Data: buildBatch(s.t, batchConfig{n: 1, id: producerID, seq: int32(seq)})}
		for i := 0; ; i++ {
			if ctx.Err() != nil {
				return seq
			}
			callCtx, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
			results, err := s.nodes[i%len(s.nodes)].shard.Append(callCtx, []AppendBatch{b}, false)
			cancel()
			s.checkError("produce", err)
			if err == nil {
				if results[0].Reason != reason.None {
					s.t.Errorf("batch %d: %+v", seq, results[0])
				}
				break
			}
		}
	}
}

// requireStored checks that the log contains the producer's first n batches, in order and exactly once. It may contain
// one more batch, whose response the producer did not wait for.
func (s *workload) requireStored(n int) {
	s.t.Helper()
	leader := leaderOf(s.nodes)
	next := int32(0)
	for offset := int64(0); offset < leader.shard.HighWatermark(1); {
		batches, err := record.Split(leader.read(1, offset))
		require.NoError(s.t, err)
		require.NotEmpty(s.t, batches)
		for _, b := range batches {
			if b.ProducerID() == producerID {
				require.Equal(s.t, next, b.BaseSequence())
				next++
			}
			require.Equal(s.t, offset, b.BaseOffset())
			offset = b.NextOffset()
		}
	}
	require.GreaterOrEqual(s.t, next, int32(n))
	require.LessOrEqual(s.t, next, int32(n+1))
	s.t.Logf("%d batches stored", n)
}

// Leadership changes at arbitrary points of every operation without causing a panic. Records that were acknowledged to
// an idempotent producer are stored in order and exactly once. See nil-at-election in docs/internals/traps.md. The test
// uses the real clock, because its callers never pause and would keep the virtual clock from advancing.
func TestOperationsDuringLeaderChanges(t *testing.T) {
	t.Parallel()
	// The test changes leaders by transfer, but an election follows if a transfer fails.
	nodes := newThreeNodes(t, func(c *Config) { c.Replica.Timeouts = replicaTimeouts(time.Second) })
	s := &workload{t: t, nodes: nodes}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var wg sync.WaitGroup
	for i := range nodes {
		wg.Go(func() { s.callAll(ctx, i) })
	}
	stored := make(chan int, 1)
	wg.Go(func() { stored <- s.produce(ctx) })
	for i, changes := 0, 0; changes < 20; i++ {
		from, to := leaderOf(nodes), nodes[i%len(nodes)]
		// The transfer may time out or be preempted by an election.
		if to != from && from.shard.Replica().TransferTo(ctx, to.replicaID()) == nil {
			changes++
		}
	}
	stop()
	wg.Wait()
	for i := range s.calls {
		require.Positive(t, s.calls[i].Load())
	}
	s.requireStored(<-stored)
}

// Without faults, every acknowledged record of several writers can be read from every replica and from the object
// store. See healthy-loss in docs/internals/traps.md.
func TestAcknowledgedRecordsAreReadable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const writers, recordsPerWriter = 4, 250
		nodes := newThreeNodes(t, func(c *Config) { c.Replica.Timeouts = replicaTimeouts(time.Second) })
		stored := make(map[int64]string) // by offset
		var mu sync.Mutex
		var wg sync.WaitGroup
		for w := range writers {
			wg.Go(func() {
				for i := range recordsPerWriter {
					value := fmt.Sprintf("%d/%d/", w, i)
					b := AppendBatch{PartitionID: 1, Topic: "t", Data: buildBatch(t, batchConfig{n: 1, id: int64(w), seq: int32(i), value: value})}
					results, err := leaderOf(nodes).shard.Append(t.Context(), []AppendBatch{b}, i%50 == 0)
					if err != nil || results[0].Reason != reason.None {
						t.Errorf("%s: %+v, %v", value, results, err)
						return
					}
					mu.Lock()
					stored[results[0].BaseOffset] = value + "0"
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		want := make(values, len(stored))
		for offset, value := range stored {
			require.Less(t, offset, int64(len(want)), "an offset is missing")
			want[offset] = value
		}
		require.Len(t, want, writers*recordsPerWriter)
		leaderOf(nodes).waitUploaded()
		for _, truncate := range []bool{false, true} {
			for _, n := range nodes {
				if truncate {
					n.checkpoint()
					n.shutDown()
					n.start() // restart with empty caches
				}
				require.Eventually(t, func() bool { return n.shard.HighWatermark(1) == int64(len(want)) }, 20*time.Second, 10*time.Millisecond)
				n.requireLog(1, 0, want)
			}
		}
	})
}

// A leader that was paused while the other replicas elected a new one has stale state until Raft makes it step down. It
// must not serve requests from that state.
func TestStaleLeaderRejectsRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nodes := newThreeNodes(t, func(c *Config) { c.Replica.Timeouts = replicaTimeouts(time.Second) })
		old := leaderOf(nodes)
		resume := make(chan struct{})
		defer close(resume)
		old.shard.Replica().Raft().RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
			if _, ok := o.Data.(raft.LeaderObservation); ok {
				<-resume // block Raft just before it steps down
			}
			return false
		}))
		for _, n := range nodes {
			if n != old {
				n.shutDown()
			}
		}
		require.Eventually(t, func() bool {
			_, err := old.shard.LeaderHighWatermark(1)
			_, notLeader := errors.AsType[*NotLeaderError](err)
			return notLeader
		}, 20*time.Second, time.Millisecond)
		require.True(t, old.shard.Replica().IsLeader(), "Raft must not have stepped down yet")
		_, err := old.shard.groups.Offsets(t.Context(), "g", nil)
		require.Error(t, err)
	})
}
