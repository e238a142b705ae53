package shard

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/shard/slots"
)

func newGroupRegistry(custody slots.Source) hosted.Machine {
	r := group.NewRegistry()
	r.Slots = custody
	return r
}

func newGroupCoordinator(s *Shard) hosted.Leader {
	c := group.NewCoordinator(s.GroupLog(), s.cfg.Metadata.View, s.cfg.GroupOffsetsRetention, s.log)
	c.SetInitialDelay(s.cfg.GroupInitialDelay)
	c.SetUndoWindow(s.cfg.UndeleteWindow)
	c.RecordEvents(s.cfg.Events)
	c.UseMirrors(s.cfg.GroupSource, s.cfg.Metadata.Barrier)
	return c
}

// applyGroupLocked applies an entry of one of the kinds of group.Kind.
func (f *replicaFSM) applyGroupLocked(l *raft.Log, kind entryKind, body []byte) (res applyResult, err error) {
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
	case cmd.Copy != nil:
		res.rejection = f.state.groups.Copy(f.state.timeMs, cmd.Group, cmd.Copy, f.state.isDropped)
	default:
		res.group, res.rejection = f.state.groups.Apply(f.state.timeMs, cmd)
		f.countRebalanceLocked(l.Term, cmd.Group, res.group)
	}
	return res, err
}

// groupLog exposes the shard's log to the consumer group coordinator.
type groupLog struct{ hostedLog[*group.Registry] }

var _ group.Log = groupLog{}

// GroupLog returns the log on which the coordinator of the shard's consumer groups runs.
func (s *Shard) GroupLog() group.Log { return groupLog{hostedLog[*group.Registry]{s}} }

// Propose implements group.Log.
func (l groupLog) Propose(ctx context.Context, kind group.Kind, body []byte) (result group.Result, rejection, err error) {
	if err := l.cfg.Budget.CheckGroups(); err != nil {
		return result, nil, err
	}
	res, err := l.propose(ctx, append(appendHeader(make([]byte, 0, entryHeaderBytes+len(body)), entryKind(kind), l.nowMs()), body...))
	return res.group, res.rejection, err
}

// GroupCoordinator returns the coordinator of the shard's consumer groups.
func (s *Shard) GroupCoordinator() *group.Coordinator { return s.groups }
