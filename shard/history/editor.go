package history

import (
	"context"
	"fmt"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/page"
)

// callTimeout limits the upload of one page, and one command.
const callTimeout = 30 * time.Second

// Editor seals and unseals entries. It works on any node, and is safe for concurrent use.
type Editor struct {
	// Metadata's Propose must return only once its View includes the command.
	Metadata upload.Metadata
	Bucket   page.Bucket
}

// Unseal moves the entries that overlap the offsets in [from, to) of a partition into memory. The Keeper seals them
// again in its next round, unless they have changed by then.
func (e Editor) Unseal(ctx context.Context, partitionID uint64, from, to int64) error {
	for _, ref := range e.Metadata.View().ReferencesIn(partitionID, from, to) {
		_, err := e.unseal(ctx, &ref, func(entries []fsm.PageEntry, i int) bool {
			return entries[i].EndOffset > from && entries[i].BaseOffset < to
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Rewrite replaces a page reference of a partition with one to a new page. That repairs a page with one damaged copy.
func (e Editor) Rewrite(ctx context.Context, partitionID uint64, ref *fsm.Segment) error {
	return e.seal(ctx, e.Metadata.View(), partitionID, []fsm.Segment{*ref})
}

// unsealed counts the effects of commands.
type unsealed struct{ entries, markedObjects int }

// unseal unseals the wanted entries of a reference; see fsm.UnsealCommands. The result is valid even after an error.
func (e Editor) unseal(ctx context.Context, ref *fsm.Reference, wanted func(entries []fsm.PageEntry, i int) bool) (done unsealed, _ error) {
	entries, err := page.Read(ctx, e.Bucket, ref)
	if err != nil {
		return done, err
	}
	for cmd := range fsm.UnsealCommands(ref, entries, func(i int) bool { return wanted(entries, i) }) {
		res, err := e.propose(ctx, cmd)
		if err != nil {
			return done, fmt.Errorf("unseal entries of page %s: %w", ref.Object, err)
		}
		done.entries += len(cmd.GetUnsealSegments().GetEntries())
		done.markedObjects += len(res.GetDropped())
	}
	return done, nil
}

// seal writes a page with the entries of a run of segments and references in view, and replaces the run.
func (e Editor) seal(ctx context.Context, view *fsm.View, partitionID uint64, run []fsm.Segment) error {
	var entries []fsm.PageEntry
	for i := range run {
		if !run[i].Sealed() {
			entries = append(entries, view.PageEntry(&run[i]))
			continue
		}
		sealed, err := page.Read(ctx, e.Bucket, &fsm.Reference{Segment: run[i], PartitionID: partitionID})
		if err != nil {
			return &pageError{run[i].Object, err}
		}
		entries = append(entries, sealed...)
	}
	name := page.NewName(e.Metadata.View())
	var sizeBytes int64
	checkedIndex, err := upload.Watch(e.Metadata, name, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		sizeBytes, err = page.Write(ctx, e.Bucket, name, partitionID, entries)
		return err
	})
	if err != nil {
		return err
	}
	ref := fsm.NewReference(name, entries)
	_, err = e.propose(ctx, fsm.NewCommand(&metav1.SealSegments{
		Page: name, PageBytes: uint64(sizeBytes), PartitionId: partitionID, BaseOffset: ref.BaseOffset, EndOffset: ref.EndOffset,
		Hash: ref.Page.Hash, CheckedIndex: checkedIndex,
	}))
	if err != nil {
		return fmt.Errorf("commit page %s: %w", name, err)
	}
	return nil
}

func (e Editor) propose(ctx context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return e.Metadata.Propose(ctx, cmd)
}

// pageError is the failure to read an existing page.
type pageError struct {
	name string
	err  error
}

func (e *pageError) Error() string { return e.err.Error() }

func (e *pageError) Unwrap() error { return e.err }
