package recovery

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/schemas"
	"github.com/streamhouse/streamhouse/storage/object"
)

// maxSchemaBackupBytes limits the size of a schema backup. It is well above the limits of the registry.
const maxSchemaBackupBytes = 4 * schemas.MaxStoredBytes

// covers reports whether a full backup at p includes all changes up to o.
func (p position) covers(o position) bool {
	return o.epoch < p.epoch || o.epoch == p.epoch && o.index <= p.index
}

// schemaReader rebuilds the schema registry from the newest readable full backup and the changes after it.
type schemaReader struct {
	bucket    object.Bucket
	clusterID string

	state *schemas.State
	// at is the epoch and the revision that state has reached.
	at       position
	lost     int64
	problems []string
}

// readSchemas adds the schema registry to a recovery. claimed is the id of the recovery from which the lost cluster
// started, if any.
func (p *Plan) readSchemas(ctx context.Context, b object.Bucket, r *fsm.Recovery, claimed string) error {
	full, err := listBackups(ctx, b, fullSchemasPrefix(r.ClusterID))
	if err != nil {
		return err
	}
	changes, err := listBackups(ctx, b, schemaChangesPrefix(r.ClusterID))
	if err != nil {
		return err
	}
	p.newestSchemas = newestName(changes)
	sr := &schemaReader{bucket: b, clusterID: r.ClusterID, state: schemas.New(), at: position{epoch: firstEpoch}}
	if err := sr.readFull(ctx, full, claimed); err != nil {
		return err
	}
	changes = slices.DeleteFunc(changes, func(c backup) bool { return sr.at.covers(c.position) })
	for group := range slices.Chunk(changes, footerConcurrency) {
		if err := sr.readChanges(ctx, group); err != nil {
			return err
		}
	}
	for _, all := range [][]backup{full, changes} { // The newest backups may be the ones that are corrupt.
		if len(all) > 0 {
			sr.skipTo(all[len(all)-1].position)
		}
	}
	if r.Base != nil {
		sr.compareWithBase(r.Base)
	}
	r.Schemas, r.LostSchemaChanges = sr.state, sr.lost
	p.SchemaProblems, p.LostSchemaChanges = sr.problems, sr.lost
	return nil
}

// readFull reads the newest readable full backup. The metadata from which a recovered cluster started counts as the
// first full backup of its epoch.
func (sr *schemaReader) readFull(ctx context.Context, full []backup, claimed string) error {
	initial := backup{position{epoch: claimed}, object.Attributes{Name: recoveryName(sr.clusterID, claimed)}}
	if claimed != "" {
		at, _ := slices.BinarySearchFunc(full, initial, backup.compare)
		full = slices.Insert(slices.Clone(full), at, initial)
	}
	for _, b := range slices.Backward(full) {
		state, err := sr.readState(ctx, b.Name, b.Name == initial.Name)
		if err == nil {
			sr.state, sr.at = state, position{epoch: b.epoch, index: state.Revision()}
			return nil
		}
		if !isUnusable(err) {
			return err
		}
		sr.problems = append(sr.problems, err.Error())
	}
	return nil
}

func (sr *schemaReader) readState(ctx context.Context, name string, isMetadata bool) (*schemas.State, error) {
	if isMetadata {
		v, err := readView(ctx, sr.bucket, name)
		if err != nil {
			return nil, err
		}
		return v.Schemas(), nil
	}
	items, err := sr.readItems(ctx, name)
	if err != nil {
		return nil, err
	}
	state := schemas.New()
	for _, item := range items {
		if state, err = state.Restore(item); err != nil {
			return nil, fmt.Errorf("%s: %w: %w", name, fsm.ErrSnapshotCorrupt, err)
		}
	}
	return state, nil
}

func (sr *schemaReader) readItems(ctx context.Context, name string) ([]*metav1.SchemaItem, error) {
	data, err := get(ctx, sr.bucket, name, maxSchemaBackupBytes)
	if err != nil {
		return nil, err
	}
	items, err := fsm.ReadSchemaBackup(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return items, nil
}

// readChanges reads some backups of changes concurrently, and applies them in order. Backups overlap if a leader failed
// before it could record one as saved.
func (sr *schemaReader) readChanges(ctx context.Context, group []backup) error {
	items, errs := make([][]*metav1.SchemaItem, len(group)), make([]error, len(group))
	eg, ctx := errgroup.WithContext(ctx)
	for i := range group {
		eg.Go(func() error {
			if items[i], errs[i] = sr.readItems(ctx, group[i].Name); isUnusable(errs[i]) {
				return nil
			}
			return errs[i]
		})
	}
	if err := eg.Wait(); err != nil {
		return err
	}
	for i := range group {
		if errs[i] != nil {
			sr.problems = append(sr.problems, errs[i].Error())
			continue
		}
		for _, item := range items[i] {
			at := position{epoch: group[i].epoch, index: item.GetEdit().GetRevision()}
			if sr.at.covers(at) {
				continue
			}
			sr.skipTo(position{epoch: at.epoch, index: at.index - 1})
			next, err := sr.state.Restore(item)
			if err != nil {
				return fmt.Errorf("%s: %w", group[i].Name, err)
			}
			sr.state, sr.at = next, at
		}
	}
	return nil
}

// compareWithBase reports the changes as lost that a metadata backup knows to be saved, and that were not found. The
// number of lost changes does not limit the IDs that they assigned, because an import can skip any number of IDs.
func (sr *schemaReader) compareWithBase(base *fsm.View) {
	if saved := base.Schemas().SavedRevision(); saved > 0 {
		sr.skipTo(position{epoch: epochOf(base.RecoveryID()), index: saved})
	}
	if sr.lost > 0 {
		sr.state = sr.state.WithIDsOf(base.Schemas())
	}
}

// skipTo reports the changes up to a position as lost, unless they have been applied.
func (sr *schemaReader) skipTo(to position) {
	switch {
	case sr.at.covers(to):
		return
	case to.epoch == sr.at.epoch:
		sr.lost += int64(to.index - sr.at.index)
		sr.problems = append(sr.problems, fmt.Sprintf("revisions %d to %d of the schema registry are lost", sr.at.index+1, to.index))
	default: // A recovery skips revisions, so the number of lost changes is unknown. It has also skipped IDs.
		sr.lost += schemas.MaxUnsaved
		sr.problems = append(sr.problems, fmt.Sprintf("the schema registry at the start of recovery %s is lost", to.epoch))
	}
	sr.at = to
}
