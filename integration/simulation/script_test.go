package simulation

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/cluster"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// Acknowledged records survive a power cut of all nodes. See "ack-before-fsync" in docs/internals/traps.md.
func TestAckedRecordsSurvivePowerCut(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		s.write(ctx, 0, 3, 100)
		s.must(s.nemesis.crashAll(disk.LoseAll))
	})
}

// While uploads fail, a snapshot must contain every record that is not in the object store.
func TestSnapshotKeepsRecordsNotYetUploaded(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		s.c.Bucket.Set(bucket.Behavior{Latency: cluster.HealthyBucket.Latency, Reject: 1})
		for range 2 { // a snapshot is deferred until uploads finish, unless the log keeps growing
			for range 20 {
				s.write(ctx, 0, 4, 2000)
			}
			s.must(pause.For(ctx, 3*time.Second)) // every replica takes a snapshot
		}
		s.c.Bucket.Set(cluster.HealthyBucket)
		s.must(s.nemesis.crashAll(disk.LoseAll))
	})
}

// The leader stores a batch and crashes before its response reaches the producer. The new leader must detect that the
// producer's retry is a duplicate. See "retry-duplicates" in docs/internals/traps.md.
func TestNewLeaderDeduplicatesRetry(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		c, err := s.c.Client(scriptHost, nil)
		s.must(err)
		defer func() { s.must(c.Close()) }()
		p, err := client.NewProducer(c, client.ProducerConfig{Partitioner: client.Manual})
		s.must(err)
		defer func() { s.must(p.Close(ctx)) }()
		name, values := s.newBatch(8, 100)
		send := func(v string) {
			op := s.h.Produce(name, topicPartition(0), v)
			s.must(p.Produce(ctx, &client.Record{Topic: topic, Value: []byte(v)}, func(rec *client.Record, err error) {
				s.recordOutcome(op, name, v, rec.Offset, err)
			}))
		}
		send(values[0])
		s.must(p.Flush(ctx)) // the producer now has an id and a connection
		s.setLink(r.shardLeader, cluster.ClientIP(scriptHost), wire.Link{Cut: true})
		for _, v := range values[1:] {
			send(v)
			s.must(pause.For(ctx, 30*time.Millisecond))
		}
		s.must(pause.For(ctx, 200*time.Millisecond))
		s.kill(r.shardLeader)
		s.must(p.Flush(ctx))
	})
}

// The leader stores a batch without a producer id, and crashes before its response reaches the node that forwarded the
// batch. That node must not resend the batch to the new leader. See "vague-error" in docs/internals/traps.md.
func TestWriteWithUnknownOutcomeIsNotResent(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		s.write(ctx, r.third, 1, 100) // opens a connection to the leader
		s.setLink(r.shardLeader, s.c.Nodes[r.third].IP, wire.Link{Cut: true})
		name, values := s.newBatch(3, 100)
		var wg sync.WaitGroup
		wg.Go(func() {
			_ = s.produceOnce(ctx, s.clients[r.third], name, 0, values, 20*time.Second) // the history records the outcome
		})
		defer wg.Wait()
		s.must(pause.For(ctx, 200*time.Millisecond))
		s.kill(r.shardLeader)
	})
}

// A leader that has not yet detected that it is isolated from its followers must not serve its uncommitted records. See
// "offsets-before-commit" in docs/internals/traps.md.
func TestIsolatedLeaderHidesUncommittedRecords(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		s.write(ctx, r.shardLeader, 3, 100)
		s.cutLink(r.shardLeader, r.metadataLeader)
		s.cutLink(r.shardLeader, r.third)
		name, values := s.newBatch(2, 100)
		var wg sync.WaitGroup
		wg.Go(func() { _ = s.produceOnce(ctx, s.clients[r.shardLeader], name, 0, values, requestTimeout) }) // the history records the outcome
		defer wg.Wait()
		for range 6 { // the leader's lease is half a second
			s.must(pause.For(ctx, 50*time.Millisecond))
			_, _ = s.readOnce(ctx, s.clients[r.shardLeader], 0, 3, 0) // the history records the outcome
		}
		ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
		defer cancel()
		s.must(retry(ctx, func(ctx context.Context) error { return s.tryWrite(ctx, r.third) }))
	})
}

// A group's committed offsets survive a crash of its coordinator.
func TestOffsetsSurviveCoordinatorCrash(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		s.write(ctx, r.shardLeader, 5, 100)
		op := s.h.Commit(group, "script", topicPartition(0), 4)
		_, err := s.clients[r.third].CommitOffset(ctx, &streamhousev1.CommitOffsetRequest{
			Group: group, Topic: topic, Offsets: []*streamhousev1.CommittedOffset{{Offset: 4}},
		})
		s.must(err)
		op.OK()
		s.kill(r.shardLeader)
		ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
		defer cancel()
		s.must(retry(ctx, func(ctx context.Context) error { return s.fetchCommitted(ctx, s.clients[r.third]) }))
	})
}

// The network delays the first attempt of a commit. Meanwhile, a retry through another node and a later commit are both
// acknowledged. The delayed attempt must not rewind the group's offset.
func TestDelayedCommitDoesNotRewindOffset(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		s.write(ctx, r.shardLeader, 10, 100)
		first := s.c.Nodes[r.third] // the member tries this node first
		c, err := s.c.Client(scriptHost, nil, first, s.c.Nodes[r.shardLeader], s.c.Nodes[r.metadataLeader])
		s.must(err)
		defer func() { s.must(c.Close()) }()
		consumer, err := client.NewConsumer(c, client.ConsumerConfig{
			Group: group, Topics: []string{topic}, ManualCommit: true, SessionTimeout: time.Minute, FetchMaxWait: 500 * time.Millisecond,
		})
		s.must(err)
		defer func() { s.must(consumer.Close(ctx)) }()
		records, err := consumer.Poll(ctx)
		s.must(err)
		s.trace.Event("script", "the member received %d records", len(records))
		const delay = 6 * time.Second
		s.trace.Event("script", "delaying the member's traffic to %s by %s", first.ID, delay)
		s.c.Net.Set(cluster.ClientIP(scriptHost), first.IP, wire.Link{Latency: delay})
		sent := time.Now()
		for _, offset := range []int64{4, 8} {
			op := s.h.Commit(group, "script", topicPartition(0), offset)
			reqCtx, cancel := context.WithTimeout(ctx, 4*time.Second) // the first attempt gets half of this timeout
			err := consumer.CommitOffsets(reqCtx, map[client.TopicPartition]client.Committed{{Topic: topic, Partition: 0}: {Offset: offset}})
			cancel()
			s.must(err)
			op.OK()
			s.trace.Event("script", "committed offset %d", offset)
		}
		if took := time.Since(sent); took < time.Second || took >= delay {
			s.must(fmt.Errorf("the commits took %s, so the first attempt was not delayed until after both", took))
		}
		// The first attempt was canceled, but the cancellation is delayed just like the request.
		s.must(pause.For(ctx, delay-time.Since(sent)+500*time.Millisecond))
		s.must(s.fetchCommitted(ctx, s.clients[0]))
	})
}

// A bit flips in a log entry that a running node no longer has in memory. The node must never serve the corrupt record.
// See "bit-flip" in docs/internals/traps.md.
func TestCorruptLogEntryIsNotServed(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		values := s.write(ctx, r.shardLeader, 1, 2000)
		for range 12 { // more data than the in-memory tail holds
			s.write(ctx, r.shardLeader, 1, 2000)
		}
		target := s.c.Nodes[r.third]
		s.kill(r.third)
		s.must(s.awaitRecovery(ctx))
		s.awaitApplied(ctx)
		s.must(disk.FlipBitInText(target.Dir(), ".wal", values[0]))
		s.trace.Event(target.ID, "flipped a bit of the first record in the log")
		_, _ = s.readOnce(ctx, s.clients[r.third], 0, 0, 0) // the history records the outcome
		s.must(pause.For(ctx, 3*time.Second))
	})
}

// A node loses only its metadata replica, so that its shard replicas vote immediately. Once the cluster is healthy
// again, the metadata group must survive the loss of its leader.
func TestReplacedMetadataReplicaVotes(t *testing.T) {
	runScript(t, func(ctx context.Context, s *scenario) {
		r := s.assignRoles(ctx)
		s.kill(r.third)
		dir := filepath.Join(s.c.Nodes[r.third].Dir(), "meta")
		s.must(os.Rename(dir, dir+".lost")) // unlike a removal, this fails if the directory has another name
		s.must(s.awaitRecovery(ctx))
		s.kill(r.metadataLeader)
		ctx, cancel := context.WithTimeout(ctx, recoveryTimeout)
		defer cancel()
		s.must(retry(ctx, func(ctx context.Context) error {
			status, err := s.clients[r.third].cluster.GetClusterStatus(ctx, &streamhousev1.GetClusterStatusRequest{})
			if leader := s.nodeIndex(status.GetMetadataLeader()); err == nil && (leader < 0 || leader == r.metadataLeader) {
				return errors.New("the metadata group has not elected a new leader")
			}
			return err
		}))
	})
}
