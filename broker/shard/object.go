package shard

import (
	"context"
	"errors"
	"fmt"

	"github.com/oklog/ulid/v2"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// buildObject builds an object from the pending batches of the partitions in ids. It returns a nil object if all of
// these partitions have been deleted.
func (s *Shard) buildObject(id ulid.ULID, ids []uint64, runs map[uint64]memRun) (name string, obj *segment.Object, err error) {
	name = segment.Name(s.cfg.ClusterID, s.cfg.Shard, id)
	view := s.cfg.Metadata.View()
	w := segment.NewWriter(segment.Source{
		ClusterID: s.cfg.ClusterID, NodeID: s.cfg.NodeID, Shard: s.cfg.Shard, CreatedMs: int64(id.Time()), RecoveryID: view.RecoveryID(),
	})
	hasSegments := false
	for _, pid := range ids {
		p, ok := view.Partition(pid)
		if !ok {
			continue // deleted since its batches were read; the sweep will drop it
		}
		hasSegments = true
		sp := segmentPartition(view, p)
		sp.Merge = mergeOf(p, runs[pid])
		w.Begin(sp)
		for _, m := range runs[pid] {
			w.Append(m.data, m.base)
		}
	}
	if !hasSegments {
		return name, nil, nil
	}
	obj, err = w.Finish()
	if err != nil {
		return name, nil, fmt.Errorf("build object %s: %w", name, err)
	}
	return name, obj, nil
}

func segmentPartition(view *fsm.View, p *fsm.Partition) segment.Partition {
	sp := segment.Partition{ID: p.ID, Number: p.Number, TopicUUID: p.TopicUUID}
	if t, ok := view.TopicByUUID(p.TopicUUID); ok {
		sp.Topic = t.Name
	}
	return sp
}

// mergeOf returns the origin of the merged segment that run repairs, or the zero value if the manifest lists no such
// segment. Without it, retention and recovery would take the repaired copy for a new upload.
func mergeOf(p *fsm.Partition, run memRun) segment.Merge {
	if len(run) == 0 {
		return segment.Merge{}
	}
	var bytes uint64
	for _, m := range run {
		bytes += uint64(len(m.data))
	}
	s, ok := p.FindSegment(run[0].base)
	if !ok || !s.Merged() || s.BaseOffset != run[0].base || s.SizeBytes != bytes {
		return segment.Merge{}
	}
	return segment.Merge{
		FirstUploadMs: s.FirstUploadMs, LastUploadMs: s.LastUploadMs, Level: s.Level, LogStart: p.LogStart, CompactedMs: p.CompactedMs,
	}
}

// proposeManifestChange proposes a command that adds the named object to the manifest. It retries until the command is
// applied or rejected, or until ctx is done.
func (s *Shard) proposeManifestChange(ctx context.Context, name string, cmd *metav1.Command) (*metav1.Result, error) {
	for {
		attemptCtx, cancel := context.WithTimeout(ctx, commitTimeout)
		res, err := s.cfg.Metadata.Propose(attemptCtx, cmd)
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
		s.log.WarnContext(ctx, "failed to commit the uploaded object to the manifest; retrying", "object", name, "error", err)
		if err := pause.For(ctx, minUploadBackoff); err != nil {
			return nil, err
		}
	}
}
