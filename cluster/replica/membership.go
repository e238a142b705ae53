package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/transport"
)

// changeTimeout limits the wait for Raft to accept a configuration change.
const changeTimeout = 10 * time.Second

// ChangeMembership makes one change to the Raft configuration, provided that the configuration's index is still
// prevIndex. It returns the index of the new configuration once that is committed. It must be called on the leader.
// ErrNotLeader and ErrStale mean that nothing was changed.
func (r *Replica) ChangeMembership(ctx context.Context, change nodev1.MembershipChange, replicaID, addr string, prevIndex uint64) (uint64, error) {
	if current := r.committedConfiguration().index; current != prevIndex || current == 0 {
		return 0, fmt.Errorf("%w: its index is %d, but the change is based on index %d", ErrStale, current, prevIndex)
	}
	id, server := raft.ServerID(replicaID), transport.ServerAddress(replicaID, addr)
	var start func(*raft.Raft) raft.IndexFuture
	switch change {
	case nodev1.MembershipChange_MEMBERSHIP_CHANGE_ADD_NONVOTER:
		start = func(rf *raft.Raft) raft.IndexFuture { return rf.AddNonvoter(id, server, prevIndex, changeTimeout) }
	case nodev1.MembershipChange_MEMBERSHIP_CHANGE_PROMOTE:
		start = func(rf *raft.Raft) raft.IndexFuture { return rf.AddVoter(id, server, prevIndex, changeTimeout) }
	case nodev1.MembershipChange_MEMBERSHIP_CHANGE_REMOVE:
		start = func(rf *raft.Raft) raft.IndexFuture { return rf.RemoveServer(id, prevIndex, changeTimeout) }
	default:
		return 0, fmt.Errorf("unknown membership change %s", change)
	}
	var f raft.IndexFuture
	if err := r.Await(ctx, func(rf *raft.Raft) raft.Future { f = start(rf); return f }); err != nil {
		return 0, fmt.Errorf("change membership of %s: %w", r.cfg.Group, fromRaft(err))
	}
	return f.Index(), nil
}

func fromRaft(err error) error {
	if NotAppended(err) {
		return errors.Join(ErrNotLeader, err)
	}
	return err
}

// forgetFormerMembers releases what this replica holds for those that are in neither the newest nor the committed
// configuration. It must run periodically, because a leader still sends requests to a replica just after its removal.
func (r *Replica) forgetFormerMembers() {
	members := slices.Concat(r.committedConfiguration().servers, r.raft.GetConfiguration().Configuration().Servers)
	hasLeft := func(id raft.ServerID) bool {
		return !slices.ContainsFunc(members, func(s raft.Server) bool { return s.ID == id })
	}
	r.transport.ForgetPeers(hasLeft)
	r.transfersMu.Lock()
	defer r.transfersMu.Unlock()
	if time.Since(r.transferredAt) >= lateTransferWindow {
		maps.DeleteFunc(r.transfers, func(_ raft.ServerID, term uint64) bool { return term < r.raft.CurrentTerm() })
	}
}
