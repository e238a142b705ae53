package shard

import (
	"context"
	"fmt"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// schemaPollInterval is how often an upload checks whether the schemas that it waits for are saved.
const schemaPollInterval = 10 * time.Millisecond

// awaitSchemas waits until the bucket holds every schema that was registered before the call. The uploader calls it
// after it has collected the records of an upload, so that no record reaches the bucket before its schema.
//
// A producer learns a schema's ID only after the registration is committed, but this node may not have applied it yet.
// The barrier is therefore needed even if this node's view has no unsaved changes.
func (s *Shard) awaitSchemas(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if err := s.cfg.Metadata.Barrier(ctx); err != nil {
		return fmt.Errorf("check for unsaved schemas: %w", err)
	}
	revision := s.cfg.Metadata.View().Schemas().Revision()
	for s.cfg.Metadata.View().Schemas().SavedRevision() < revision {
		if err := pause.For(ctx, schemaPollInterval); err != nil {
			return fmt.Errorf("wait for the metadata leader to save the schema registry to the object store: %w", err)
		}
	}
	return nil
}
