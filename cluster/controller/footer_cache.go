package controller

import (
	"sync"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/storage/object"
)

const (
	// maxFooterBytes limits the size of the footer cache. It is enough for roughly ten thousand footers with a few
	// segments each.
	maxFooterBytes = 16 << 20
	// footerOverhead estimates the size of a cache entry, excluding its name, the encoded footer and the segments.
	footerOverhead = 512
	// segmentOverhead estimates the memory of a decoded segment beyond its encoded size: two messages of over 100 bytes
	// each.
	segmentOverhead = 256
)

// footerCache caches the footers of retained orphans, which the janitor examines again in every grace period. Objects
// are immutable, so a cached footer stays valid. The decision to keep an orphan can change, so it is not cached. The
// cache is safe for concurrent use.
type footerCache struct {
	mu      sync.Mutex
	entries map[string]cachedFooter
	bytes   int64
}

// cachedFooter is a cache entry. For a corrupt object, footer is nil.
type cachedFooter struct {
	object object.Attributes
	footer *metav1.ObjectFooter
}

// bytes estimates the entry's size in memory. The encoded size accounts for the strings, which segments do not share.
func (r *cachedFooter) bytes() int64 {
	return int64(len(r.object.Name)+proto.Size(r.footer)+len(r.footer.GetSegments())*segmentOverhead) + footerOverhead
}

// get returns the cached footer of an orphan. The footer is nil if the object is corrupt.
func (f *footerCache) get(o object.Attributes) (footer *metav1.ObjectFooter, known bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	r, ok := f.entries[o.Name]
	return r.footer, ok && r.object.SizeBytes == o.SizeBytes && r.object.ModTime.Equal(o.ModTime)
}

// add caches the footer of an orphan, unless the cache is full.
func (f *footerCache) add(o object.Attributes, footer *metav1.ObjectFooter) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removeLocked(o.Name)
	r := cachedFooter{o, footer}
	if f.bytes+r.bytes() > maxFooterBytes {
		return
	}
	if f.entries == nil {
		f.entries = make(map[string]cachedFooter)
	}
	f.entries[o.Name] = r
	f.bytes += r.bytes()
}

func (f *footerCache) removeLocked(name string) {
	if r, ok := f.entries[name]; ok {
		f.bytes -= r.bytes()
		delete(f.entries, name)
	}
}

// retainOnly evicts all entries except those with the given names.
func (f *footerCache) retainOnly(names []string) {
	kept := make(map[string]bool, len(names))
	for _, name := range names {
		kept[name] = true
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for name := range f.entries {
		if !kept[name] {
			f.removeLocked(name)
		}
	}
}
