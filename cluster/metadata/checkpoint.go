package metadata

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/fsm/access"
)

// protection is the part of the metadata that closes a cluster. A node that starts without a leader knows only that of its snapshot.
type protection struct {
	mode     access.Mode
	hasAdmin bool
}

func protectionOf(s *access.State) protection { return protection{s.Mode(), s.HasAdmin()} }

// checkpoint is the last snapshot that was taken here.
type checkpoint struct {
	index uint64
	protection
}

// runCheckpoints takes a snapshot whenever the log has grown enough since the last one, or the protection has changed.
func (g *Group) runCheckpoints(ctx context.Context) {
	ticker := time.NewTicker(g.cfg.CheckpointInterval)
	defer ticker.Stop()
	last := checkpoint{protection: protection{mode: access.Off}}
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		switch err := g.checkpointIfDue(&last); {
		case errors.Is(err, raft.ErrRaftShutdown):
			return
		case err != nil:
			// A configuration change in flight makes this fail too; the next look tries again.
			g.cfg.Logger.Warn("metadata snapshot failed", "index", g.View().Index(), "error", err)
		}
	}
}

func (g *Group) checkpointIfDue(last *checkpoint) error {
	view := g.View()
	now := checkpoint{view.Index(), protectionOf(view.Access())}
	if !g.checkpointDue(now.index, last.index) && now.protection == last.protection {
		return nil
	}
	if g.replica.AppliedIndex() < now.index { // the view comes first, and the replica would find nothing new
		return nil
	}
	if err := g.replica.Checkpoint(); err != nil {
		return err
	}
	*last = now
	g.cfg.Logger.Info("metadata snapshot taken", "index", now.index)
	return nil
}

func (g *Group) checkpointDue(index, last uint64) bool {
	if index <= last {
		return false
	}
	grown := g.replica.LogBytes() > checkpointBytes+retainBytes
	return grown || index-max(last, g.replica.FirstIndex()) >= g.cfg.CheckpointEntries
}
