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

// runCheckpoints takes a snapshot whenever the log has grown enough since the last one, or the protection has changed.
func (g *Group) runCheckpoints(ctx context.Context) {
	ticker := time.NewTicker(g.cfg.CheckpointInterval)
	defer ticker.Stop()
	var last uint64                           // index of the last snapshot that was taken here
	protected := protection{mode: access.Off} // in it
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		view := g.View()
		index := view.Index()
		if !g.checkpointDue(index, last) && protectionOf(view.Access()) == protected {
			continue
		}
		err := g.replica.Checkpoint()
		switch {
		case err == nil, errors.Is(err, raft.ErrNothingNewToSnapshot):
			last, protected = index, protectionOf(view.Access())
			g.cfg.Logger.Info("metadata snapshot taken", "index", index)
		case errors.Is(err, raft.ErrRaftShutdown):
			return
		default:
			// A configuration change in flight makes this fail too; the next look tries again.
			g.cfg.Logger.Warn("metadata snapshot failed", "index", index, "error", err)
		}
	}
}

func (g *Group) checkpointDue(index, last uint64) bool {
	if index <= last {
		return false
	}
	grown := g.replica.LogBytes() > checkpointBytes+retainBytes
	return grown || index-max(last, g.replica.FirstIndex()) >= g.cfg.CheckpointEntries
}
