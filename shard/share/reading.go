package share

import (
	"cmp"
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/storage/record"
)

// reading is one read of a partition.
type reading struct {
	ReadRequest
	// The read covers the offsets from Offset up to end. Before the read, end is the end of the partition.
	end            int64
	batches        []batch
	bytes, records int
	lost           bool
	resolve        func(ref *fsm.Segment, offset int64) (*fsm.Segment, error)
}

// batch is a stored batch as a group sees it.
type batch struct {
	record.Batch
	// visible is false for a marker, and for an aborted batch if the group reads only committed records.
	visible bool
	// present lists the records of a sparse batch after listRecords. If it is nil, every offset counts as a record.
	present offsetSet
}

func (q *queue) newReadingLocked(offset int64) *reading {
	return &reading{ReadRequest: ReadRequest{PartitionID: q.key.PartitionID, Offset: offset, Committed: q.config.ReadCommitted}, end: q.end}
}

func (r *reading) run(ctx context.Context, node Node) error {
	if node == nil {
		return errNoNode
	}
	res, err := node.ReadBatches(ctx, r.ReadRequest)
	if err != nil {
		return err
	}
	r.batches, r.lost, r.resolve = make([]batch, 0, len(res.Batches)), res.Lost, res.Resolve
	for _, b := range res.Batches {
		if res.Next = max(res.Next, b.NextOffset()); b.NextOffset() > r.Offset && b.BaseOffset() < r.end {
			r.batches = append(r.batches, batch{Batch: b, visible: !b.Control() && (!r.Committed || !res.Aborted.Covers(b))})
			r.bytes += len(b)
			r.records += max(int(b.NumRecords()), 1)
		}
	}
	if r.end = min(r.end, res.Next); r.end <= r.Offset {
		return reason.New(reason.ReplicaNotReady, "the leader cannot read offset %d yet", r.Offset)
	}
	return nil
}

// batchesFrom returns the batches that end after an offset.
func (r *reading) batchesFrom(offset int64) []batch {
	i, _ := slices.BinarySearchFunc(r.batches, offset, func(b batch, offset int64) int { return cmp.Compare(b.NextOffset()-1, offset) })
	return r.batches[i:]
}

// listRecords sets present. It remembers the result, because small fetches read the same batch many times.
func (b *batch) listRecords(h *readHints) {
	if !b.visible || !b.Sparse() {
		return
	}
	if crc, _ := b.CRC(); h.sparse == nil || h.sparseBase != b.BaseOffset() || h.sparseCRC != crc {
		h.sparse, h.sparseBase, h.sparseCRC = nil, b.BaseOffset(), crc
		if b.visit(func(r record.Record) { h.sparse.add(chunkOf(r.Offset)) }) != nil {
			h.sparse = nil
		}
	}
	b.present = h.sparse
}

// visit calls f for each record. Unlike All, Filter decompresses into a pooled buffer.
func (b *batch) visit(f func(record.Record)) error {
	_, err := b.Filter(func(r record.Record) bool {
		f(r)
		return false
	})
	return err
}
