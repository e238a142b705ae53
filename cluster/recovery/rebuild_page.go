package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/inventory"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// maxChainSteps limits the search among segments with the same offsets, which orphans make ambiguous.
const maxChainSteps = 1 << 22

// RebuiltPage describes the result of RebuildPage.
type RebuiltPage struct {
	// Written names the copies that were corrupt or missing, and were written again. It is empty if both were intact.
	Written []string
	// Segments is the number of entries that the manifest needs from the page.
	Segments int64
	// Footers is the number of footers that were read.
	Footers int
}

// RebuildPage restores the copies of a page that are corrupt or missing. It is safe while the cluster runs, and may be
// repeated.
//
// If both are, it finds the entries in the footers of all objects in the page's generations. The newest metadata backup
// has their hash, so a rebuilt page is known to be right. It keeps its name, as a page does that an operator restores
// from an earlier version, and so the cluster needs no command.
func RebuildPage(ctx context.Context, b object.Bucket, clusterID, name string) (*RebuiltPage, error) {
	_, bases, err := list(ctx, b, clusterID)
	if err != nil {
		return nil, err
	}
	view, err := (&Plan{oldNodes: make(map[string]string)}).readBase(ctx, b, bases)
	if err != nil {
		return nil, err
	}
	if view == nil {
		return nil, fmt.Errorf("cluster %s has no readable metadata backup", clusterID)
	}
	r := &pageRebuild{bucket: b, view: view, candidates: make(map[int64][]fsm.PageEntry)}
	for ref := range view.References() {
		if ref.Object == name {
			r.refs = append(r.refs, ref)
			r.result.Segments += ref.Page.Segments
		}
	}
	if len(r.refs) == 0 {
		return nil, fmt.Errorf("the newest metadata backup does not refer to page %s", name)
	}
	slices.SortFunc(r.refs, func(a, b fsm.Reference) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) })
	return &r.result, r.run(ctx, name)
}

// pageRebuild holds the state of RebuildPage.
type pageRebuild struct {
	bucket object.Bucket
	view   *fsm.View
	// refs are the references to the page, in the order of their offsets.
	refs []fsm.Reference
	// candidates holds the partition's segments in the footers that were read, by base offset.
	candidates map[int64][]fsm.PageEntry
	result     RebuiltPage
}

func (r *pageRebuild) run(ctx context.Context, name string) error {
	var damaged []string
	for _, objectName := range page.Copies(name) {
		err := r.readCopy(ctx, objectName)
		if page.Damaged(err) {
			damaged = append(damaged, objectName)
		} else if err != nil {
			return err
		}
	}
	entries, err := r.assemble()
	// The partition's shard has written its objects, unless the partition has moved.
	for _, ownShard := range []bool{true, false} {
		if err == nil {
			break
		}
		if err := r.readFooters(ctx, ownShard); err != nil {
			return err
		}
		entries, err = r.assemble()
	}
	if err != nil {
		return err
	}
	var data bytes.Buffer
	if err := fsm.WritePage(&data, r.refs[0].PartitionID, entries); err != nil {
		return fmt.Errorf("encode page %s: %w", name, err)
	}
	for _, objectName := range damaged {
		if err := r.bucket.Delete(ctx, objectName); err != nil {
			return fmt.Errorf("delete the corrupt copy %s: %w", objectName, err)
		}
		if err := put(ctx, r.bucket, objectName, data.Bytes()); err != nil {
			return err
		}
		r.result.Written = append(r.result.Written, objectName)
	}
	return nil
}

// readCopy adds the entries of one copy of the page to the candidates.
func (r *pageRebuild) readCopy(ctx context.Context, objectName string) error {
	for i := range r.refs {
		entries, err := page.ReadCopy(ctx, r.bucket, objectName, &r.refs[i])
		if err != nil {
			return err
		}
		for k := range entries {
			r.candidates[entries[k].BaseOffset] = entries[k : k+1 : k+1]
		}
	}
	return nil
}

// readFooters adds the segments of the objects that the partition's shard has written, or of all others.
func (r *pageRebuild) readFooters(ctx context.Context, ownShard bool) error {
	first, last := r.refs[0].Page.FirstGeneration, uint32(0)
	for i := range r.refs {
		first, last = min(first, r.refs[i].Page.FirstGeneration), max(last, r.refs[i].Page.LastGeneration)
	}
	p, exists := r.view.Partition(r.refs[0].PartitionID)
	lister := inventory.Lister{Bucket: r.bucket, ClusterID: r.view.ClusterID(), Parallel: listConcurrency}
	for next, end := inventory.FirstOf(first), inventory.FirstOf(last+1); next < end; {
		listing, err := lister.Batch(ctx, next, end-1)
		if err != nil {
			return err
		}
		next = listing.Last + 1
		var found []fsm.FoundObject
		for name, a := range listing.Objects {
			parsed, _ := segment.ParseName(name)
			if (exists && parsed.Shard == p.Shard) == ownShard && !r.view.ObjectDropped(name) {
				found = append(found, fsm.FoundObject{Name: name, SizeBytes: a.SizeBytes})
			}
		}
		if err := r.addCandidates(ctx, found); err != nil {
			return err
		}
	}
	return nil
}

func (r *pageRebuild) addCandidates(ctx context.Context, objects []fsm.FoundObject) error {
	const footersInMemory = 1000
	for chunk := range slices.Chunk(objects, footersInMemory) {
		if err := readFooters(ctx, r.bucket, &fsm.Recovery{Objects: chunk}, func(string) bool { return true }); err != nil {
			return err
		}
		r.result.Footers += len(chunk)
		for i := range chunk {
			if e, ok := chunk[i].PageEntry(r.refs[0].PartitionID); ok {
				r.candidates[e.BaseOffset] = append(r.candidates[e.BaseOffset], e)
			}
			chunk[i].Footer = nil
		}
	}
	return nil
}

var errNoChain = errors.New("the objects in the bucket do not add up to the page; some of them may be corrupt or missing too")

// assemble returns the entries of the page. Nothing reads the entries between two references, which have been unsealed,
// so one placeholder stands for them.
func (r *pageRebuild) assemble() (entries []fsm.PageEntry, _ error) {
	for i := range r.refs {
		ref, steps := &r.refs[i], 0
		if n := len(entries); n > 0 && entries[n-1].EndOffset < ref.BaseOffset {
			from := entries[n-1].EndOffset
			placeholder := fsm.LostObject(r.view.ClusterID(), ref.PartitionID, from, ref.BaseOffset)
			entries = append(entries, fsm.PageEntry{Segment: fsm.Segment{Object: placeholder, BaseOffset: from, EndOffset: ref.BaseOffset}})
		}
		chain := r.extend(ref, nil, ref.BaseOffset, &steps)
		if chain == nil {
			return nil, fmt.Errorf("offsets %d to %d: %w", ref.BaseOffset, ref.EndOffset-1, errNoChain)
		}
		entries = append(entries, chain...)
	}
	return entries, nil
}

// extend searches depth first for the candidates from an offset on with which a chain has the hash of a reference.
func (r *pageRebuild) extend(ref *fsm.Reference, chain []fsm.PageEntry, offset int64, steps *int) []fsm.PageEntry {
	if *steps++; offset >= ref.EndOffset || int64(len(chain)) == ref.Page.Segments {
		if *steps += len(chain); offset == ref.EndOffset && ref.StandsFor(chain) {
			return chain
		}
		return nil
	}
	for i := 0; i < len(r.candidates[offset]) && *steps < maxChainSteps; i++ {
		e := &r.candidates[offset][i]
		if found := r.extend(ref, append(chain, *e), e.EndOffset, steps); found != nil {
			return found
		}
	}
	return nil
}
