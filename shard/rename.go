package shard

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
)

// A producer's sequence belongs to a topic's name, so a renamed topic must not store a write to its former name. The
// leader rejects such a write, but only if its view has the deletion or the rename. The log therefore enforces that:
//
//  1. The rename entry gives each partition a metadata index at which its topic was in the trash.
//  2. The leader logs each batch for such a partition with the index of the view that has admitted it.
//  3. Apply rejects a batch with a lower index. That includes the batches of a new leader that has not applied the
//     rename entry yet.
//
// Requests for other partitions have no index, so they cost nothing more.

// metadataIndexBytes is the size of the index that precedes the partition ids in a rename entry.
const metadataIndexBytes = 8

func encodeRename(timeMs int64, metadataIndex uint64, ids []uint64) []byte {
	return encodePartitionIDs(kindRename, timeMs, append([]uint64{metadataIndex}, ids...))
}

func (f *replicaFSM) applyRenameLocked(body []byte) error {
	if len(body) < metadataIndexBytes {
		return fmt.Errorf("%w: body of rename entry has %d bytes, expected at least %d", errEntryCorrupt, len(body), metadataIndexBytes)
	}
	ids, err := decodeDrop(body[metadataIndexBytes:])
	if err != nil {
		return err
	}
	for _, id := range slices.DeleteFunc(ids, f.state.isDropped) {
		p := f.state.partitions[id]
		if p == nil {
			p = &partition{}
			f.state.partitions[id] = p
		}
		p.renameIndex = max(p.renameIndex, binary.BigEndian.Uint64(body))
	}
	f.updateHasRenamesLocked()
	return f.applyForgetLocked(kindRename, body[metadataIndexBytes:])
}

// updateHasRenamesLocked records whether any partition has a renameIndex, so that a write normally needs no lock for
// that check.
func (f *replicaFSM) updateHasRenamesLocked() {
	found := false
	for _, p := range f.state.partitions {
		found = found || p.renameIndex > 0
	}
	f.hasRenames.Store(found)
}

// renamedAfter reports whether the partition of a batch has been renamed since a metadata index.
func (f *replicaFSM) renamedAfter(metadataIndex uint64, batches []AppendBatch) bool {
	if !f.hasRenames.Load() {
		return false
	}
	f.mu.RLock()
	defer f.mu.RUnlock()
	return slices.ContainsFunc(batches, func(b AppendBatch) bool {
		p := f.state.partitions[b.PartitionID]
		return p != nil && p.renameIndex > metadataIndex
	})
}

// withMetadataIndex returns the batches with the index of the view that has admitted them, if any of them needs it. It
// does not modify its argument.
func (f *replicaFSM) withMetadataIndex(view *fsm.View, batches []AppendBatch) []AppendBatch {
	if !f.renamedAfter(0, batches) {
		return batches
	}
	batches = slices.Clone(batches)
	for i := range batches {
		batches[i].metadataIndex = view.Index()
	}
	return batches
}

// mayBeForFormerName reports whether a batch was admitted without knowledge of the partition's last rename. It is then
// rejected like a batch for a partition that has moved, so that it is retried. p may be nil.
func (p *partition) mayBeForFormerName(b *AppendBatch) bool {
	return p != nil && b.metadataIndex < p.renameIndex
}
