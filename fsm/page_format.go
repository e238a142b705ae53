package fsm

import (
	"io"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// pageMagic starts a page, which has the framing of a snapshot. docs/internals/format/page.md describes the format.
const pageMagic = "SHMPAGE"

// WritePage writes a page with adjacent entries of a partition.
func WritePage(w io.Writer, partitionID uint64, entries []PageEntry) error {
	return writeFramed(w, pageMagic, func(sw *snapshotWriter) {
		sw.message(&metav1.PageHeader{PartitionId: partitionID})
		for i := range entries {
			sw.message(entries[i].proto())
		}
		sw.end()
	})
}

// ReadPage returns the entries of a partition's page, which are adjacent. The error wraps ErrSnapshotCorrupt or
// ErrSnapshotVersion, even if r has failed.
func ReadPage(r io.Reader, partitionID uint64) ([]PageEntry, error) {
	id, entries, err := ReadAnyPage(r)
	if err == nil && id != partitionID {
		return nil, corrupt("the page belongs to partition id %d; expected %d", id, partitionID)
	}
	return entries, err
}

// ReadAnyPage is like ReadPage, but accepts the page of any partition.
func ReadAnyPage(r io.Reader) (partitionID uint64, entries []PageEntry, err error) {
	err = readFramed(r, pageMagic, func(sr *snapshotReader) error {
		raw, err := sr.next()
		if err != nil {
			return err
		}
		var h metav1.PageHeader
		if err := proto.Unmarshal(raw, &h); err != nil {
			return corrupt("header: %w", err)
		}
		partitionID = h.GetPartitionId()
		entries, err = sr.pageEntries()
		return err
	})
	return partitionID, entries, err
}

func (sr *snapshotReader) pageEntries() (entries []PageEntry, _ error) {
	for {
		raw, err := sr.next()
		if raw == nil || err != nil {
			return entries, err
		}
		var message metav1.PageEntry
		if err := proto.Unmarshal(raw, &message); err != nil {
			return nil, corrupt("entry %d: %w", len(entries), err)
		}
		e, n := newPageEntry(&message), len(entries)
		switch {
		case n == MaxPageEntries:
			return nil, corrupt("the page has more than %d entries", MaxPageEntries)
		case len(e.Object) > maxStringBytes || e.EndOffset <= e.BaseOffset || n > 0 && e.BaseOffset != entries[n-1].EndOffset:
			return nil, corrupt("entry %d has an invalid object name, or the invalid offsets %d to %d", n, e.BaseOffset, e.EndOffset)
		}
		entries = append(entries, e)
	}
}
