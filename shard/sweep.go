package shard

import (
	"context"
	"fmt"
	"slices"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// maxDroppedPartitions keeps a drop entry below 256 KiB. A topic is never split across entries, so the entry for a
// topic with more partitions exceeds this limit.
const maxDroppedPartitions = 32_000

// sweepDeleted logs entries that drop the partitions of deleted topics on all replicas, and then reports the topics as
// purged to the metadata group. It puts many topics into one entry, because applying a drop visits every producer and
// consumer group of the shard.
func (s *Shard) sweepDeleted(ctx context.Context) error {
	pending := slices.DeleteFunc(s.cfg.Metadata.View().DeletedTopics(), func(t *fsm.DeletedTopic) bool {
		return !slices.Contains(t.PendingShards, s.cfg.Shard)
	})
	for len(pending) > 0 {
		var ids []uint64
		n := 0
		for ; n < len(pending) && (n == 0 || len(ids)+len(pending[n].PartitionIDs) <= maxDroppedPartitions); n++ {
			ids = append(ids, pending[n].PartitionIDs...)
		}
		if _, err := s.propose(ctx, encodeDrop(s.nowMs(), ids)); err != nil {
			return err
		}
		if err := s.reportPurged(ctx, pending[:n]); err != nil {
			return err
		}
		pending = pending[n:]
	}
	return nil
}

func (s *Shard) reportPurged(ctx context.Context, topics []*fsm.DeletedTopic) error {
	commands := make([]*metav1.Command, len(topics))
	for i, t := range topics {
		commands[i] = fsm.NewCommand(&metav1.PurgeTopic{Uuid: t.UUID[:], Shard: s.cfg.Shard, Term: s.replica.Raft().CurrentTerm()})
	}
	for cmd := range fsm.Batches(s.cfg.Metadata.View().FeatureLevel(), commands) {
		attemptCtx, cancel := context.WithTimeout(ctx, commitTimeout)
		_, err := s.cfg.Metadata.Propose(attemptCtx, cmd)
		cancel()
		if err != nil {
			return fmt.Errorf("report that %d deleted topics are purged: %w", len(topics), err)
		}
	}
	return nil
}

// sweepTick is the interval at which the leader checks for deleted topics, and whether a draining shard is empty.
const sweepTick = time.Second

func (s *Shard) runSweeps(ctx context.Context) {
	for pause.For(ctx, pause.Aligned(sweepTick)) == nil {
		if err := s.sweepDeleted(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to drop the partitions of deleted topics; retrying", "error", err)
		}
		if err := s.retireIfDrained(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("failed to retire the drained shard; retrying", "error", err)
		}
	}
}
