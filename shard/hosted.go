package shard

import (
	"context"

	"github.com/hashicorp/raft"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// machine is a state machine that the shard hosts beside its partitions. It shares the shard's log, snapshots and
// leader. An implementation has no state of its own: the replicated part is a field of state, and the leader's part is
// a field of Shard.
type machine interface {
	// owns reports whether the machine applies entries of this kind.
	owns(kind entryKind) bool
	// applyLocked applies an entry. An error means that the entry cannot be decoded.
	applyLocked(f *replicaFSM, l *raft.Log, kind entryKind, body []byte) (applyResult, error)
	// items returns the machine's part of a snapshot. The items must not share mutable memory with s.
	items(s *state) []*metav1.ShardSnapshotItem
	// restorer returns a function that is offered every item of a snapshot, and reports whether it restored the item
	// into s.
	restorer(s *state) func(*metav1.ShardSnapshotItem) (bool, error)
	// lead is called when the replica has become the leader, before it serves requests. The returned tasks then run
	// concurrently, and must return when ctx is done.
	lead(ctx context.Context, s *Shard) (tasks []func())
}

// machines lists the hosted state machines, in the order of their items in a snapshot.
var machines = []machine{groupMachine{}, transactionMachine{}, moveMachine{}}
