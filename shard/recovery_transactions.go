package shard

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/txn"
	"github.com/streamhouse/streamhouse/storage/aborts"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// recoveredTransactionalID stands for the transactional id of a recovered part, which the object store does not record.
	recoveredTransactionalID = "(recovered)"
	// recoveryConcurrency limits the index reads and the markers that are in flight while a shard is restored.
	recoveryConcurrency = 16
	// maxRecoveryMarkers limits the control batches of one step.
	maxRecoveryMarkers = 1000
	// seedIndexTimeout limits the index reads for one partition.
	seedIndexTimeout = time.Minute
)

// seedPartitions returns the state with which the shard's partitions continue after a recovery.
func (s *Shard) seedPartitions(ctx context.Context, view *fsm.View) ([]*metav1.ShardPartition, error) {
	var seeds []*metav1.ShardPartition
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(recoveryConcurrency)
	for t := range view.StoredTopics() {
		for _, id := range t.PartitionIDs {
			p, ok := view.Partition(id)
			if !ok || p.Shard != s.cfg.Shard || p.NextBase() == 0 {
				continue
			}
			seed := &metav1.ShardPartition{PartitionId: id, NextOffset: p.NextBase(), UploadedEndOffset: p.NextBase()}
			seeds = append(seeds, seed)
			if p.HasTransactions() {
				eg.Go(func() (err error) {
					seed.Transactions, err = s.seedTransactions(ctx, p)
					return err
				})
			}
		}
	}
	return seeds, eg.Wait()
}

// seedTransactions returns the state of a recovered partition's transactions. The unfinished parts are open in it, so the
// last stable offset hides their records until abortRecoveredParts has written their markers.
func (s *Shard) seedTransactions(ctx context.Context, p *fsm.Partition) (*metav1.ShardPartitionTransactions, error) {
	parts, err := s.unfinishedParts(ctx, p)
	if err != nil {
		return nil, err
	}
	t := partitionTransactions{completeFrom: p.NextBase(), dataEnd: p.DataEnd()}
	for _, o := range parts {
		ref := txn.Ref{ID: recoveredTransactionalID, Name: txn.Name{Producer: txn.Producer{ID: o.ProducerID, Epoch: o.Epoch}}}
		t.open = append(t.open, part{Ref: ref, first: o.First, end: p.NextBase(), sinceMs: s.nowMs()})
	}
	return t.proto(), nil
}

// unfinishedParts returns the parts that need an abort marker after the end of a partition's manifest.
func (s *Shard) unfinishedParts(ctx context.Context, p *fsm.Partition) ([]record.OpenPart, error) {
	ctx, cancel := context.WithTimeout(ctx, seedIndexTimeout)
	defer cancel()
	parts, err := aborts.Unfinished(ctx, s.indexes(), p)
	// The markers are dispensable if the manifest leaves no part open. Otherwise the shard must wait for the index, or the
	// parts would count as committed once it is restored.
	if err != nil && (!aborts.Unreadable(err) || p.StableEnd() < p.NextBase()) {
		return nil, fmt.Errorf("partition id %d: %w", p.ID, err)
	}
	return parts, nil
}

// seedChunks splits partitions into the contents of seed entries. An open part counts like a partition.
func seedChunks(partitions []*metav1.ShardPartition) (chunks [][]*metav1.ShardPartition) {
	items := 0
	for _, p := range partitions {
		n := 1 + len(p.GetTransactions().GetOpen())
		if items += n; len(chunks) == 0 || items > maxSeedPartitions {
			chunks, items = append(chunks, nil), n
		}
		chunks[len(chunks)-1] = append(chunks[len(chunks)-1], p)
	}
	return chunks
}

// abortRecoveredParts writes an abort marker for every open part, and returns their number. The shard has not accepted a
// write yet, so all of them come from seed entries. A marker closes its part, so a later leader writes only those that are
// missing.
func (s *Shard) abortRecoveredParts(ctx context.Context) (int, error) {
	parts := s.OpenParts(nil)
	partitions := make(map[txn.Ref][]uint64)
	for i := range parts {
		partitions[parts[i].Ref] = append(partitions[parts[i].Ref], parts[i].PartitionID)
	}
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(recoveryConcurrency)
	for ref, ids := range partitions {
		for chunk := range slices.Chunk(ids, maxRecoveryMarkers) {
			eg.Go(func() error {
				_, err := s.proposeStep(ctx, &step{marker: &txn.Marker{Ref: ref, Participants: txn.NewParticipants(chunk, nil)}}, nil)
				return err
			})
		}
	}
	return len(parts), eg.Wait()
}
