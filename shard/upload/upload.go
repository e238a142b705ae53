// Package upload has the steps that every writer of objects shares: naming and describing a new object, scheduling its
// upload, and committing it to the manifest. Shards, the merger and mirrors use it.
package upload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/oklog/ulid/v2"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clustertime"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// attemptTimeout limits one request to the metadata group.
	attemptTimeout = 10 * time.Second
	// retryDelay is the delay after a request whose outcome is unknown.
	retryDelay = 500 * time.Millisecond
)

// NewObject returns a new, unique object name and a writer for that object. Retention counts from the time in the
// name.
func NewObject(view *fsm.View, nodeID string, shard uint32) (name string, w *segment.Writer) {
	id := ulid.MustNew(ulid.Timestamp(clustertime.Latest()), ulid.DefaultEntropy())
	return segment.Name(view.ClusterID(), view.Generations().Newest, shard, id), segment.NewWriter(segment.Source{
		ClusterID: view.ClusterID(), NodeID: nodeID, Shard: shard, CreatedMs: int64(id.Time()), RecoveryID: view.RecoveryID(),
		MarkerLeads: view.FeatureLevel() >= fsm.FeatureLevelSafeguards,
	})
}

// Describe returns the description of a partition for an object's footer.
func Describe(view *fsm.View, p *fsm.Partition) segment.Partition {
	t := view.TopicOf(p)
	return segment.Partition{ID: p.ID, Number: p.Number, Topic: t.Name, TopicUUID: t.UUID}
}

// Metadata is a writer's interface to the metadata group. It must be safe for concurrent use.
type Metadata interface {
	Proposer
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
}

// Proposer proposes commands to the metadata group.
type Proposer interface {
	// Propose returns a *fsm.Rejection if the command was rejected. After any other error, the outcome is unknown.
	Propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error)
}

// Commit proposes a command that adds the named object to the manifest. Such commands are idempotent, so Commit retries
// until the command is applied or rejected, or until ctx is done.
//
// Commit sets the checked index of CommitSegments, and so must be called only once for each object. New records need no
// Watch: the janitor marks an orphan only after the manifest has passed its offsets, and no commit of it can then succeed.
func Commit(ctx context.Context, meta Metadata, log *slog.Logger, name string, cmd *metav1.Command) (*metav1.Result, error) {
	if c := cmd.GetCommitSegments(); c != nil {
		c.CheckedIndex = meta.View().Index()
	}
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
		res, err := meta.Propose(attemptCtx, cmd)
		cancel()
		_, rejected := errors.AsType[*fsm.Rejection](err)
		switch {
		case err == nil:
			return res, nil
		case rejected:
			return nil, fmt.Errorf("commit object %s to the manifest: %w", name, err)
		case ctx.Err() != nil:
			return nil, ctx.Err()
		}
		log.WarnContext(ctx, "failed to commit the uploaded object to the manifest; retrying", "object", name, "error", err)
		if err := pause.For(ctx, retryDelay); err != nil {
			return nil, err
		}
	}
}
