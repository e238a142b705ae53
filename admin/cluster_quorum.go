package admin

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// Quorum describes the metadata Raft group.
type Quorum struct {
	// Leader is the id of the leader's node.
	Leader      string
	Term        uint64
	CommitIndex uint64
	Members     []QuorumMember
}

// QuorumMember describes a replica of the metadata group.
type QuorumMember struct {
	ReplicaID string
	// Address is the replica's Raft address.
	Address string
	Voter   bool
	// Responded is false if the replica could not be queried. The fields below are then zero.
	Responded bool
	// LastIndex is the index of the replica's last entry, capped at the leader's last index.
	LastIndex uint64
	// Following means that the replica follows the leader in the leader's current term. CaughtUp means that the replica
	// also has all committed entries.
	Following, CaughtUp bool
}

// Quorum queries the metadata leader, and then each replica in the leader's configuration.
func (a *Cluster) Quorum(ctx context.Context) (*Quorum, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Cluster); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 3*routing.QueryTimeout)
	defer cancel()
	leaderID, _ := a.meta.Leader()
	leader := a.replicaStatus(ctx, leaderID, transport.Metadata)
	if !leader.Leads() {
		return nil, reason.New(reason.NoLeader, "node %s cannot reach the leader of the metadata group", a.cfg.NodeID)
	}
	q := &Quorum{Leader: leaderID, Term: leader.Term, CommitIndex: leader.CommitIndex, Members: make([]QuorumMember, len(leader.Servers))}
	forEachConcurrently(len(leader.Servers), func(i int) {
		server, status := leader.Servers[i], leader
		if server.ReplicaID != leader.ReplicaID {
			status = a.replicaStatus(ctx, fsm.NodeOf(server.ReplicaID), transport.Metadata)
		}
		m := QuorumMember{ReplicaID: server.ReplicaID, Address: server.Address, Voter: server.Voter}
		// A node that lost its disk reports on its new replica, while the configuration may still list the old one.
		if status != nil && status.ReplicaID == server.ReplicaID {
			m.Responded, m.LastIndex = true, min(status.LastIndex, leader.LastIndex)
			m.Following = status.Term == leader.Term && status.LeaderReplicaID == leader.ReplicaID
			m.CaughtUp = m.Following && status.LastIndex >= leader.CommitIndex
		}
		q.Members[i] = m
	})
	return q, nil
}
