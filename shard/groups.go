package shard

import (
	"context"

	"github.com/hashicorp/raft"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/shard/group"
)

// groupMachine hosts the consumer groups that the shard coordinates.
type groupMachine struct{}

func (groupMachine) owns(kind entryKind) bool {
	return kind == kindGroup || kind == kindOffsetCommit || kind == kindMemberCommit || kind == kindNumberedCommit
}

func (groupMachine) applyLocked(f *replicaFSM, l *raft.Log, kind entryKind, body []byte) (res applyResult, err error) {
	f.state.groupsIndex = l.Index
	var cmd group.Command
	if kind == kindGroup {
		cmd, err = group.DecodeCommand(body)
	} else {
		cmd.Commit = &group.Commit{}
		*cmd.Commit, err = group.DecodeCommit(group.Kind(kind), body)
		cmd.Group = cmd.Commit.Group
	}
	switch {
	case err != nil:
	case !f.state.holdsGroup(cmd.Group):
		res.rejection = ErrMoved
	case cmd.Commit != nil:
		res.rejection = f.applyCommitLocked(l.Term, cmd.Commit)
	default:
		res.group, res.rejection = f.state.groups.Apply(f.state.timeMs, cmd)
		f.countRebalanceLocked(l.Term, cmd.Group, res.group)
	}
	return res, err
}

func (groupMachine) items(s *state) []*metav1.ShardSnapshotItem { return s.groups.Items() }

func (groupMachine) restorer(s *state) func(*metav1.ShardSnapshotItem) (bool, error) {
	rs := group.NewRestorer()
	s.groups = rs.Registry()
	s.groups.Slots = s.slotSource()
	return rs.Add
}

func (groupMachine) lead(ctx context.Context, s *Shard) []func() {
	s.ResetSessions()
	return []func(){func() { s.RunSessions(ctx) }, func() { s.runGroupBackups(ctx) }}
}

// groupLog exposes the shard's log to the consumer group coordinator.
type groupLog struct{ *Shard }

var _ group.Log = groupLog{}

// Ready implements group.Log.
func (l groupLog) Ready() error { return l.checkLeader() }

// Propose implements group.Log.
func (l groupLog) Propose(ctx context.Context, kind group.Kind, body []byte) (result group.Result, rejection, err error) {
	if err := l.cfg.Budget.CheckGroups(); err != nil {
		return result, nil, err
	}
	res, err := l.propose(ctx, append(appendHeader(make([]byte, 0, entryHeaderBytes+len(body)), entryKind(kind), l.nowMs()), body...))
	return res.group, res.rejection, err
}

// Read implements group.Log.
func (l groupLog) Read(f func(r *group.Registry)) {
	l.fsm.mu.RLock()
	defer l.fsm.mu.RUnlock()
	f(l.fsm.state.groups)
}

// GroupCoordinator returns the coordinator of the shard's consumer groups.
func (s *Shard) GroupCoordinator() *group.Coordinator { return s.Coordinator }
