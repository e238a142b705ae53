package brokertest

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// Shard is a real shard with a single voter, together with the faults that its Replicas inject. Calling a method on the
// Shard itself bypasses the faults.
type Shard struct {
	*shard.Shard

	meta   *shardMetadata
	stop   func()
	writes sync.WaitGroup // see beginWrite

	mu       sync.Mutex
	watchers []*func()
	uploaded map[uint64]int64 // by partition id
	// pastBounds holds the bounds that the shard reported after each batch that the Cluster stored.
	pastBounds map[position]shard.Bounds

	LeaderID      string           // replica id, empty for none
	Term          uint64           // the leader's term on n1; 0 means 1
	Applied       map[string]int64 // high watermark of all partitions, by node; a missing node is caught up
	LocalLogStart map[string]int64 // first offset still in the log, by node
	AppendResults []func() error   // results of the next appends, in order; a nil function or a nil result lets the append succeed
	Appends       [][]shard.AppendBatch
	Durable       []bool
	RejectReasons map[uint64]reason.Reason // rejects appends to a partition with the given reason
	// ReadErrors makes all replicas fail to read the partitions with these ids.
	ReadErrors map[uint64]error
	// LeaseExpired makes the leader reject requests, although it still believes that it leads.
	LeaseExpired bool
	// TransferTargets lists the targets of requested leader transfers.
	TransferTargets []string
	// BeforeAppend is called at the start of each append, without holding the lock. It may be nil.
	BeforeAppend func(context.Context) error
	// AfterSearch is called after each search by timestamp, without holding the lock. It may be nil.
	AfterSearch func()
	// OnTransaction, if set, responds to RunTransaction instead of the shard.
	OnTransaction func(shard.TransactionRequest) error
	// OnFlush is called by each Flush on the leader, without holding the lock. It may be nil.
	OnFlush func(ctx context.Context, partitionID uint64, end int64) error
}

// position is an offset in a partition.
type position struct {
	id     uint64
	offset int64
}

func newShard(leader string) *Shard {
	return &Shard{
		LeaderID: leader, Applied: make(map[string]int64), LocalLogStart: make(map[string]int64), RejectReasons: make(map[uint64]reason.Reason),
		uploaded: make(map[uint64]int64), pastBounds: make(map[position]shard.Bounds),
	}
}

// Set runs f under the lock of the faults, and then wakes all waiters.
func (s *Shard) Set(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	for _, changed := range s.watchers {
		(*changed)()
	}
}

// Watchers returns the number of watches on the shard's replicas.
func (s *Shard) Watchers() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.watchers)
}

// ReplicaOn returns the shard's replica on a node.
func (s *Shard) ReplicaOn(node string) *Replica { return &Replica{s, node} }

// Batches returns the batches of a partition that are in the shard's log.
func (s *Shard) Batches(t *testing.T, id uint64) []record.Batch {
	t.Helper()
	batches, err := s.batches(t.Context(), id)
	require.NoError(t, err)
	return batches
}

func (s *Shard) batches(ctx context.Context, id uint64) (all []record.Batch, err error) {
	for offset := s.LocalStart(id); offset < s.HighWatermark(id); offset = all[len(all)-1].NextOffset() {
		data, err := s.Read(ctx, id, offset, 1<<20)
		if err != nil {
			return nil, err
		}
		batches, err := record.SplitStored(data)
		if err != nil {
			return nil, err
		}
		all = append(all, batches...)
	}
	return all, nil
}

// beginWrite keeps the shard running until done is called. A reader can see a record, and end the test, before a
// goroutine that writes it has its result.
func (s *Shard) beginWrite(t *testing.T) (ctx context.Context, done func()) {
	t.Helper()
	s.writes.Add(1)
	return context.WithoutCancel(t.Context()), s.writes.Done
}

// store appends a batch, and returns its base offset.
func (s *Shard) store(ctx context.Context, t *testing.T, b shard.AppendBatch) int64 {
	t.Helper()
	results, err := s.Append(ctx, []shard.AppendBatch{b}, false)
	require.NoError(t, err)
	require.Equal(t, reason.None.String(), results[0].Reason.String())
	s.recordBounds(b.PartitionID)
	return results[0].BaseOffset
}

func (s *Shard) recordBounds(id uint64) {
	b := s.Bounds(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pastBounds[position{id, b.HighWatermark}] = b
}

// abortedAt returns what Aborted returned when the partition's high watermark was at most end.
func (s *Shard) abortedAt(id uint64, from, to, end int64) shard.Aborted {
	a := s.Aborted(id, from, to)
	if end >= a.HighWatermark {
		return a
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	var ok bool
	if a.Bounds, ok = s.pastBounds[position{id, end}]; !ok {
		a.Bounds = shard.Bounds{HighWatermark: end, LastStable: end, DataEnd: end}
	}
	a.Ranges = slices.DeleteFunc(a.Ranges, func(r record.AbortedRange) bool { return r.Last >= end })
	return a
}
