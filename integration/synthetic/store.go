package synthetic

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/lru"
	"github.com/streamhouse/streamhouse/internal/persistent"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// The caches keep the store's own work from competing with the nodes for the CPU.
	pageCacheBytes    = 1 << 30
	listingCacheBytes = 256 << 20
	listedObjectBytes = 112
)

// attributes describes an object in a listing.
type attributes struct {
	name      string
	sizeBytes int64
	modified  time.Time
}

// stored is an object that was uploaded into a file, or a copy of a computed page.
type stored struct {
	attributes

	file string
	page pageID
}

// store holds the contents of a Bucket. Uploads are in files, and a deleted object of the history takes one bit.
type store struct {
	dir      string
	pages    *lru.Cache[pageID, []byte]
	listings *lru.Cache[uint32, []namedObject] // by generation

	mu          sync.Mutex
	history     *History    // nil at first
	directories []directory // sorted by prefix
	stored      persistent.SortedMap[string, stored]
	deleted     map[objectID]*[deletedBlockSlots / 64]uint64 // by the first slot of a block
	numDeleted  int64
}

const deletedBlockSlots = 4096

// directory is the common prefix of the objects in a generation.
type directory struct {
	prefix     string
	generation uint32
}

func newStore(dir string) *store {
	return &store{
		dir: dir, pages: lru.New[pageID, []byte](), listings: lru.New[uint32, []namedObject](),
		stored: persistent.NewSortedMap[string, stored](), deleted: make(map[objectID]*[deletedBlockSlots / 64]uint64),
	}
}

func (s *store) setHistory(h *History) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.history = h
	if h.PageEntries == 0 {
		s.directories = []directory{{h.clusterID + "/", 0}}
	}
	for generation := range h.generations().Newest {
		s.directories = append(s.directories, directory{fsm.GenerationPrefix(h.clusterID, generation+1), generation + 1})
	}
	slices.SortFunc(s.directories, func(a, b directory) int { return strings.Compare(a.prefix, b.prefix) })
	for number := range h.Partitions {
		for _, id := range h.pages(number) {
			for _, name := range page.Copies(h.pageName(id)) {
				s.stored = s.stored.Set(name, stored{attributes: attributes{name, id.sizeBytes(), time.UnixMilli(h.lastTimeMs(id.To - 1))}, page: id})
			}
		}
	}
}

func (h *History) attributes(o namedObject) attributes {
	return attributes{o.name, h.layout(o.id).objectBytes(), time.UnixMilli(h.createdMs(o.id))}
}

func (id objectID) block() (first objectID, word int64, bit uint64) {
	i := id.slot % deletedBlockSlots
	return objectID{id.partition, id.slot - i}, i / 64, 1 << (i % 64)
}

func (s *store) isDeletedLocked(id objectID) bool {
	first, word, bit := id.block()
	return s.deleted[first] != nil && s.deleted[first][word]&bit != 0
}

// computedLocked returns the object of the history that has a name, unless it was deleted.
func (s *store) computedLocked(name string) (objectID, bool) {
	if s.history == nil {
		return objectID{}, false
	}
	id, ok := s.history.objectNamed(name)
	return id, ok && !s.isDeletedLocked(id)
}

// stat returns the attributes of an object, and a function that opens it.
func (s *store) stat(name string) (_ attributes, open func() (io.ReadSeekCloser, error), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.history
	if o, ok := s.stored.Get(name); ok {
		return o.attributes, func() (io.ReadSeekCloser, error) { return s.open(h, o) }, true
	}
	id, ok := s.computedLocked(name)
	if !ok {
		return attributes{}, nil, false
	}
	a := h.attributes(namedObject{name, id})
	return a, func() (io.ReadSeekCloser, error) {
		return nopCloser{io.NewSectionReader(&object{History: h, id: id}, 0, a.sizeBytes)}, nil
	}, true
}

type nopCloser struct{ io.ReadSeeker }

func (nopCloser) Close() error { return nil }

func (s *store) open(h *History, o stored) (_ io.ReadSeekCloser, err error) {
	if o.file != "" {
		return os.Open(o.file)
	}
	data, ok := s.pages.Get(o.page)
	if !ok {
		if data, err = h.encodePage(o.page); err != nil {
			return nil, err
		}
		s.pages.Add(o.page, data, len(data), pageCacheBytes)
	}
	return nopCloser{bytes.NewReader(data)}, nil
}

func (s *store) read(name string) ([]byte, error) {
	_, open, ok := s.stat(name)
	if !ok {
		return nil, &fs.PathError{Op: "read", Path: name, Err: fs.ErrNotExist}
	}
	r, err := open()
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(r)
	return data, errors.Join(err, r.Close())
}

// create stores a new object. It returns fs.ErrExist if the name is taken.
func (s *store) create(name string, body io.Reader) error {
	f, err := os.CreateTemp(s.dir, "")
	if err != nil {
		return err
	}
	sizeBytes, err := io.Copy(f, body)
	if err := errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, isStored := s.stored.Get(name)
	if _, isComputed := s.computedLocked(name); isStored || isComputed {
		return errors.Join(fs.ErrExist, os.Remove(f.Name()))
	}
	s.stored = s.stored.Set(name, stored{attributes: attributes{name, sizeBytes, time.Now()}, file: f.Name()})
	return nil
}

func (s *store) remove(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o, ok := s.stored.Get(name); ok {
		if s.stored = s.stored.Delete(name); o.file != "" {
			return os.Remove(o.file)
		}
	} else if id, ok := s.computedLocked(name); ok {
		first, word, bit := id.block()
		if s.deleted[first] == nil {
			s.deleted[first] = new([deletedBlockSlots / 64]uint64)
		}
		s.deleted[first][word] |= bit
		s.numDeleted++
	}
	return nil
}

// list returns the first objects with a prefix whose names sort behind after.
func (s *store) list(prefix, after string, limit int) (found []attributes) {
	from := prefix
	if after >= prefix {
		from = after + "\x00"
	}
	for a := range s.computedFrom(from, prefix) {
		if found = append(found, a); len(found) == limit {
			break
		}
	}
	s.mu.Lock()
	uploads := s.stored
	s.mu.Unlock()
	computed := len(found)
	for name, o := range uploads.From(from) {
		if !strings.HasPrefix(name, prefix) || len(found) == computed+limit || computed == limit && name > found[limit-1].name {
			break
		}
		found = append(found, o.attributes)
	}
	slices.SortFunc(found, func(a, b attributes) int { return strings.Compare(a.name, b.name) })
	return found[:min(len(found), limit)]
}

// computedFrom iterates in order over the history's objects that have a prefix, starting at a name with that prefix.
func (s *store) computedFrom(from, prefix string) iter.Seq[attributes] {
	s.mu.Lock()
	h, directories := s.history, s.directories
	s.mu.Unlock()
	return func(yield func(attributes) bool) {
		for _, d := range directories {
			if !strings.HasPrefix(from, d.prefix) && (d.prefix < from || !strings.HasPrefix(d.prefix, prefix)) {
				continue
			}
			objects, ok := s.listings.Get(d.generation)
			if !ok {
				objects = h.objectsIn(d.generation)
				s.listings.Add(d.generation, objects, len(objects)*listedObjectBytes, listingCacheBytes)
			}
			for _, o := range objects[sort.Search(len(objects), func(i int) bool { return objects[i].name >= from }):] {
				s.mu.Lock()
				deleted := s.isDeletedLocked(o.id)
				s.mu.Unlock()
				if !strings.HasPrefix(o.name, prefix) || !deleted && !yield(h.attributes(o)) {
					return
				}
			}
		}
	}
}
