//go:build nightly

package mirror_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// In each round, a partition of the copy moves, and its new leader is killed. The metadata leader is then killed together
// with a broker of the source, or with a second node, which breaks every quorum.
func TestCopySurvivesKillsAndMoves(t *testing.T) {
	const topic, partitions, rounds = "orders", 6, 10
	source, brokers := startSource(t, kafka.Options{Brokers: 2})
	c := startTarget(t, harness.Options{})
	admin := client.NewAdmin(c.Client(client.Config{}))
	source.createTopic(topic, partitions)
	c.createMirror("old", source, "--topics", topic)
	load := source.startMixedLoad(topic, partitions)
	nodeKills, brokerKills := 0, 0
	restart := func(nodes ...*harness.Node) {
		for _, n := range nodes {
			n.Kill()
			nodeKills++
		}
		c.start()
	}
	for round := range rounds {
		c.awaitProgress("old", source, topic)
		partition := int32(round % partitions)
		c.moveToNextShard(admin, topic, partition)
		restart(c.Node(c.Topic(topic).GetPartitions()[partition].GetLeader()))
		if leader := c.MetadataLeader(); round%2 == 1 {
			restart(leader, c.Others(leader)[0])
		} else {
			broker := brokerKills%2 + 1
			source.awaitFullReplication()
			brokers.Kill(broker)
			brokerKills++
			restart(leader)
			brokers.Restart(broker)
		}
		t.Logf("round %d: the copy ends at %v", round+1, c.ends(topic))
	}
	c.awaitProgress("old", source, topic)
	load.stop()
	source.awaitStable(topic)
	c.awaitCopied("old", source, topic)
	t.Log(c.run("mirror", "verify", "old"))
	equal := requireEqualRecords(t, source, c.side, topic)
	require.GreaterOrEqual(t, int64(equal), load.records.Load())
	require.Positive(t, load.commits.Load())
	require.Positive(t, load.aborts.Load())
	t.Logf("after %d kills of Kafka brokers, %d kills of nodes and %d moves, %d records are equal; %d transactions were committed, and %d aborted",
		brokerKills, nodeKills, rounds, equal, load.commits.Load(), load.aborts.Load())
}

// awaitProgress waits until every partition of the copy has passed the source's current end.
func (c *target) awaitProgress(name string, source *side, topic string) {
	c.t.Helper()
	ends := source.ends(topic)
	c.awaitStatus(name, "the copy makes progress", func(status *streamhousev1.GetMirrorResponse) error {
		st := topicStatus(status, topic)
		require.Equal(c.t, "mirroring", st.GetState(), st.GetMessage())
		for p, end := range ends {
			if st.GetPartitions()[p].GetEndOffset() <= end {
				return fmt.Errorf("partition %d has not passed %d: %v", p, end, st)
			}
		}
		return nil
	})
}

func (c *target) moveToNextShard(admin *client.Admin, topic string, partition int32) {
	c.t.Helper()
	shard := func() uint32 { return c.Topic(topic).GetPartitions()[partition].GetShard() }
	shards, from := c.Status().GetShards(), shard()
	to := shards[(int(from)+1)%len(shards)].GetShard()
	require.NotEqual(c.t, from, to)
	harness.Eventually(c.t, waitTimeout, "the partition moves", func(ctx context.Context) error {
		moves, err := admin.MovePartitions(ctx, topic, client.ToShard(to), partition)
		if err == nil {
			moves, err = admin.AwaitMoves(ctx, moves)
		}
		if err == nil && shard() != to {
			return fmt.Errorf("the partition is not in shard %d after %+v", to, moves)
		}
		return err
	})
}

// awaitFullReplication waits until the source can lose a broker without losing a partition.
func (s *side) awaitFullReplication() {
	s.t.Helper()
	harness.Eventually(s.t, waitTimeout, "all replicas of the source are in sync", func(ctx context.Context) error {
		topics, err := s.admin.ListTopicsWithInternal(ctx)
		for _, topic := range topics {
			for _, p := range topic.Partitions {
				if len(p.ISR) < len(p.Replicas) {
					return fmt.Errorf("%s/%d has the in-sync replicas %v", p.Topic, p.Partition, p.ISR)
				}
			}
		}
		return err
	})
}

// mixedLoad counts what the source has acknowledged to an idempotent and a transactional producer.
type mixedLoad struct {
	records, commits, aborts atomic.Int64
	stop                     func()
}

func (s *side) startMixedLoad(topic string, partitions int32) *mixedLoad {
	var wg sync.WaitGroup
	var stopped atomic.Bool
	load := &mixedLoad{stop: func() {
		stopped.Store(true)
		wg.Wait()
	}}
	s.t.Cleanup(load.stop)
	repeat := func(step func(records []*kgo.Record)) {
		for tick := time.Tick(100 * time.Millisecond); !stopped.Load() && s.t.Context().Err() == nil; <-tick {
			var records []*kgo.Record
			for p := range partitions {
				records = append(records, numberedRecords(topic, p, 25)...)
			}
			step(records)
		}
	}
	wg.Go(func() {
		producer := s.newClient()
		repeat(func(records []*kgo.Record) {
			if s.produceWith(producer, records...) == nil {
				load.records.Add(int64(len(records)))
			}
		})
	})
	wg.Go(func() {
		producer := s.newClient(kgo.TransactionalID(topic))
		repeat(func(records []*kgo.Record) {
			err := errors.Join(producer.BeginTransaction(), s.produceWith(producer, records...))
			commit := err == nil && load.commits.Load() <= 2*load.aborts.Load()
			switch {
			case errors.Join(err, producer.EndTransaction(s.t.Context(), kgo.TransactionEndTry(commit))) != nil:
				producer.Close() // A new instance resolves the transaction.
				producer = s.newClient(kgo.TransactionalID(topic))
			case commit:
				load.commits.Add(1)
				load.records.Add(int64(len(records)))
			default:
				load.aborts.Add(1)
			}
		})
	})
	return load
}
