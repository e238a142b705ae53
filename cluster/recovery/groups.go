package recovery

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/storedtime"
	"github.com/streamhouse/streamhouse/storage/object"
)

// GroupBackups backs up the committed offsets of consumer groups to the object store. It is safe for concurrent use.
type GroupBackups struct {
	Bucket object.Bucket
	// Grace is the minimum time for which a backup is kept.
	Grace time.Duration
	// Logger reports corrupt backups. It may be nil.
	Logger *slog.Logger

	// prunedShards is the number of retired shards when none of them was last found to have a backup.
	prunedShards atomic.Int64

	mu        sync.Mutex
	writtenAt storedtime.Corrector[string] // guarded by mu; by name
}

// Save writes a backup of a shard's consumer groups as of a log index.
func (g *GroupBackups) Save(ctx context.Context, clusterID string, shard uint32, recoveryID string, index uint64, data []byte) error {
	if err := CheckSuperseded(ctx, g.Bucket, clusterID, recoveryID); err != nil {
		return err
	}
	return put(ctx, g.Bucket, newPosition(recoveryID, index).name(groupsPrefix(clusterID, shard)), data)
}

// Prune deletes the old backups of a shard that precede its backup at index. The caller must know that they do not have
// the newest copy of a slot that has left the shard; see HasNewest. Prune also deletes the backups of retired
// shards.
//
// After a recovery, any shard may need the backups that any other shard wrote before it. They are therefore kept until
// all shards with slots have restored and saved their offsets.
func (g *GroupBackups) Prune(ctx context.Context, view *fsm.View, shard uint32, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	all, err := listBackups(ctx, g.Bucket, groupsPrefix(view.ClusterID(), shard))
	if err != nil {
		return err
	}
	epoch := epochOf(view.RecoveryID())
	old := slices.DeleteFunc(oldBackups(all, g.Grace, time.Now()), func(b backup) bool { return b.epoch == epoch && b.index > index || b.epoch > epoch })
	if len(old) > 0 && old[0].epoch < epoch {
		if restored, err := g.allRestored(ctx, view); !restored {
			return err
		}
	}
	return cmp.Or(removeBackups(ctx, g.Bucket, old), g.pruneRetired(ctx, view))
}

// pruneRetired deletes the backups of retired shards once they are older than Grace. A shard retires only after later
// owners have saved all of its slots.
func (g *GroupBackups) pruneRetired(ctx context.Context, view *fsm.View) error {
	retired := view.ShardsIn(fsm.ShardRetired)
	if int64(len(retired)) == g.prunedShards.Load() {
		return nil
	}
	if view.RecoveryID() != "" {
		if restored, err := g.allRestored(ctx, view); !restored {
			return err
		}
	}
	byEpoch, err := g.list(ctx, view.ClusterID())
	if err != nil {
		return err
	}
	var left []backup
	for epoch, byShard := range byEpoch {
		for _, shard := range retired {
			if epoch <= epochOf(view.RecoveryID()) {
				left = append(left, byShard[shard]...)
			}
		}
	}
	if len(left) == 0 {
		g.prunedShards.Store(int64(len(retired)))
	}
	return removeBackups(ctx, g.Bucket, g.pastGrace(left))
}

// pastGrace returns the backups that are older than Grace. No later backup of a retired shard will show their age, so
// one that is dated in the future ages from now on.
func (g *GroupBackups) pastGrace(backups []backup) []backup {
	g.mu.Lock()
	defer g.mu.Unlock()
	defer g.writtenAt.Sweep()
	return slices.DeleteFunc(backups, func(b backup) bool {
		return clustertime.Since(time.UnixMilli(g.writtenAt.Correct(b.Name, b.ModTime.UnixMilli()))) <= g.Grace
	})
}

// allRestored reports whether every shard with slots has a backup in the current recovery epoch. A shard that has given
// its slots away must have been restored first.
func (g *GroupBackups) allRestored(ctx context.Context, view *fsm.View) (bool, error) {
	byEpoch, err := g.list(ctx, view.ClusterID())
	current := byEpoch[epochOf(view.RecoveryID())]
	return err == nil && !slices.ContainsFunc(view.SlotShards(), func(shard uint32) bool { return current[shard] == nil }), err
}

func (g *GroupBackups) logError(msg string, args ...any) {
	if g.Logger != nil {
		g.Logger.Error(msg, args...)
	}
}
