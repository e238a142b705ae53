package shard

import (
	"context"

	"go.opentelemetry.io/otel/trace"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// Flush starts an upload of the pending records immediately, and blocks until the partition is uploaded up to offset
// end. Only the leader uploads, so a follower returns *NotLeaderError.
func (s *Shard) Flush(ctx context.Context, partitionID uint64, end int64) error {
	if _, err := s.LeaderBounds(partitionID); err != nil {
		return err
	}
	defer s.requestUpload(ctx)()
	return s.waitUploaded(ctx, partitionID, end)
}

// requestUpload makes the uploader upload pending records without waiting for its interval, until done is called.
func (s *Shard) requestUpload(ctx context.Context) (done func()) {
	s.durableTraces.add(trace.SpanContextFromContext(ctx)) // must be recorded before the uploader sees the waiter
	s.durableWaiters.Add(1)
	signal(s.uploadNow)
	return func() { s.durableWaiters.Add(-1) }
}

// FlushAll starts an upload of the pending records immediately, and blocks until every record that the shard had
// committed before the call is uploaded. A follower returns *NotLeaderError.
func (s *Shard) FlushAll(ctx context.Context) error {
	var ends []uploadedEnd
	s.fsm.mu.RLock()
	for id, p := range s.fsm.state.partitions {
		if p.custody.phase == held && p.uploaded < p.next {
			ends = append(ends, uploadedEnd{id, p.next})
		}
	}
	s.fsm.mu.RUnlock()
	defer s.requestUpload(ctx)()
	for {
		if err := s.checkLeader(); err != nil {
			return err
		}
		if inManifest(s.cfg.Metadata.View(), ends) {
			return nil
		}
		if err := pause.For(ctx, stagePollInterval); err != nil {
			return err
		}
	}
}
