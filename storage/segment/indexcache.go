package segment

import (
	"unsafe"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
)

// indexKey identifies an index.
type indexKey struct {
	object   string
	position uint64
}

func indexKeyOf(ref *metav1.SegmentRef) indexKey {
	return indexKey{object: ref.GetObject(), position: ref.GetEntry().GetIndexPosition()}
}

func (r *Reader) cachedIndex(ref *metav1.SegmentRef) (*index, bool) {
	x, ok := r.indexes.Get(indexKeyOf(ref))
	return x, ok && x.matches(ref.GetEntry())
}

// cacheIndex skips an index that exceeds the cache's capacity by itself.
func (r *Reader) cacheIndex(ref *metav1.SegmentRef, x *index) {
	// The approximate size of an entry in the cache.
	const overheadBytes = 256
	bytes := int(unsafe.Sizeof(span{}))*len(x.spans) + len(ref.GetObject()) + overheadBytes
	bytes += rangeBytes * (cap(x.lists.Aborted) + cap(x.lists.Open)) // A part has the size of a range in memory.
	if bytes <= r.indexCacheBytes {
		r.indexes.Add(indexKeyOf(ref), x, bytes, r.indexCacheBytes)
	}
}
