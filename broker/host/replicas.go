package host

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
)

// Replicas reports on and reconfigures this node's replicas of all Raft groups. It is safe for concurrent use.
type Replicas struct {
	metadata *replica.Replica
	shards   *Host
	view     func() *fsm.View
	// flushedAt maps a shard number to the time at which uploadBeforeShrink last uploaded its records.
	flushedAt sync.Map
}

var _ routing.RaftGroups = (*Replicas)(nil)

// NewReplicas returns a Replicas for the given metadata replica and the shard replicas of a host.
func NewReplicas(metadata *replica.Replica, shards *Host, view func() *fsm.View) *Replicas {
	return &Replicas{metadata: metadata, shards: shards, view: view}
}

// find returns this node's replica of a Raft group, and its shard. The shard is nil for the metadata group.
func (r *Replicas) find(g transport.Group) (*replica.Replica, *shard.Shard, error) {
	number, isShard := g.Shard()
	if !isShard {
		return r.metadata, nil, nil
	}
	sh, ok := r.shards.Get(number)
	if !ok {
		return nil, nil, reason.New(reason.ShardNotFound, "this node has no replica of shard %d", number)
	}
	return sh.Replica(), sh, nil
}

// Status implements routing.RaftGroups.
func (r *Replicas) Status(g transport.Group) (*replica.Status, error) {
	rep, sh, err := r.find(g)
	if err != nil {
		return nil, err
	}
	s := rep.Status()
	serves := rep.IsLeader() && rep.RenewsLease()
	if sh != nil {
		s.UploadBacklogBytes, serves = sh.PendingBytes(), sh.Serves()
	}
	s.NotServing = !serves && rep.Raft().State() == raft.Leader
	return &s, nil
}

// ChangeMembership implements routing.RaftGroups. It takes the replica's address from its node's entry in the metadata.
func (r *Replicas) ChangeMembership(ctx context.Context, g transport.Group, change nodev1.MembershipChange, replicaID string, previousIndex uint64) (uint64, error) {
	rep, _, err := r.find(g)
	if err != nil {
		return 0, err
	}
	addr := ""
	if change != nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE {
		node, ok := r.view().Node(fsm.NodeOf(replicaID))
		if !ok {
			return 0, reason.New(reason.NodeNotFound, "the cluster has no node %q", fsm.NodeOf(replicaID))
		}
		addr = node.RaftAddr
	} else if err := r.uploadBeforeShrink(ctx, g); err != nil {
		return 0, err
	}
	return rep.ChangeMembership(ctx, change, replicaID, addr, previousIndex)
}

// shrinkStepInterval is the longest time between two removals of replicas that count as consecutive steps of a shrink.
const shrinkStepInterval = 30 * time.Second

// uploadBeforeShrink uploads a shard's records before a shrink to this node removes a replica, so that they do not
// depend on a single disk. It does not delay the step from two voters to one if it has preceded the step before,
// because a group with two voters is unavailable if either of them stops.
func (r *Replicas) uploadBeforeShrink(ctx context.Context, g transport.Group) error {
	view := r.view()
	number, isShard := g.Shard()
	if !isShard || view.Scaling().ShrinkTo != r.shards.cfg.NodeID {
		return nil
	}
	sh, running := r.shards.Get(number)
	if !running {
		return nil
	}
	if at, ok := r.flushedAt.Load(number); ok && time.Since(at.(time.Time)) < shrinkStepInterval && len(sh.Replica().Status().Servers) == 2 {
		return nil
	}
	if err := sh.FlushAll(ctx); err != nil {
		return fmt.Errorf("upload the records of shard %d before removing its replicas: %w", number, err)
	}
	r.flushedAt.Store(number, time.Now())
	return nil
}

// TransferLeadership implements routing.RaftGroups.
func (r *Replicas) TransferLeadership(ctx context.Context, g transport.Group, replicaID string) error {
	rep, _, err := r.find(g)
	if err != nil {
		return err
	}
	return rep.TransferTo(ctx, replicaID)
}
