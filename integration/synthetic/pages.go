package synthetic

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// minCachedSegments is the size of a history from which its references are cached.
	minCachedSegments = 1_000_000
	// skippableFrame is the magic number of a zstd frame that decoders ignore.
	skippableFrame = 0x184d2a50
)

// pageID identifies the page with the slots in [From, To) of a partition. The fields are exported for encoding/gob.
type pageID struct {
	Partition int32
	From, To  int64
}

// sizeBytes is about the size of a real page. Pages are padded to it, so that a listing need not compress them.
func (id pageID) sizeBytes() int64 { return 512 + 56*(id.To-id.From) }

// sealedSlots returns the number of a partition's sealed segments. The janitor seals a swept generation only once that
// yields enough entries, so the partitions are at different points of a cycle of one or several generations.
func (h *History) sealedSlots(number int32) int64 {
	if h.PageEntries == 0 {
		return 0
	}
	firstUnswept := h.generations().FirstUnswept
	swept, batch := h.firstSlot(firstUnswept), int64(max(h.PageEntries/64, 2))
	cycle := uint32(1)
	for cycle < firstUnswept && swept-h.firstSlot(firstUnswept-cycle) < batch {
		cycle++
	}
	return h.firstSlot(firstUnswept - uint32(h.random(objectID{partition: number})%uint64(cycle)))
}

// pages returns the pages of a partition, of which only the last one is not full.
func (h *History) pages(number int32) (ids []pageID) {
	for from, end := int64(0), h.sealedSlots(number); from < end; from += int64(h.PageEntries) {
		ids = append(ids, pageID{number, from, min(from+int64(h.PageEntries), end)})
	}
	return ids
}

func (h *History) pageName(id pageID) string {
	generation := min(h.generation(id.To-1)+unsweptGenerations, h.generations().Newest)
	return fsm.GenerationPrefix(h.clusterID, generation) + "pages/" + h.ulid(objectID{id.Partition, id.To - 1}).String() + fsm.PageSuffix
}

func (h *History) encodePage(id pageID) ([]byte, error) {
	data := bytes.NewBuffer(make([]byte, 0, id.sizeBytes()))
	if err := fsm.WritePage(data, h.partitions[id.Partition].id, h.appendEntries(nil, id.Partition, id.From, id.To)); err != nil {
		return nil, err
	}
	padding := id.sizeBytes() - int64(data.Len()) - 8
	if padding < 0 {
		return nil, fmt.Errorf("page %v has %d bytes; the limit is %d", id, data.Len(), id.sizeBytes()-8)
	}
	b := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(data.Bytes(), skippableFrame), uint32(padding))
	return append(b, make([]byte, padding)...), nil
}

// references returns the page references of each partition.
func (h *History) references(ctx context.Context) ([][]*metav1.SegmentRef, error) {
	refs := make([][]*metav1.SegmentRef, h.Partitions)
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(runtime.GOMAXPROCS(0))
	for number := range h.Partitions {
		eg.Go(func() (err error) {
			refs[number], err = h.partitionReferences(ctx, number)
			return err
		})
	}
	return refs, eg.Wait()
}

func (h *History) partitionReferences(ctx context.Context, number int32) (refs []*metav1.SegmentRef, _ error) {
	file, err := h.cacheFile(number)
	if err != nil {
		return nil, err
	}
	cached := readCache(file)
	known := len(cached)
	var entries []fsm.PageEntry
	for _, id := range h.pages(number) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if cached[id] == nil {
			entries = h.appendEntries(entries[:0], number, id.From, id.To)
			if cached[id], err = proto.Marshal(new(fsm.NewReference("", entries)).Ref(h.partitions[number].id)); err != nil {
				return nil, err
			}
		}
		ref := new(metav1.SegmentRef)
		if err := proto.Unmarshal(cached[id], ref); err != nil {
			return nil, fmt.Errorf("decode a reference in %s: %w", file, err)
		}
		ref.Object = h.pageName(id)
		refs = append(refs, ref)
	}
	if file == "" || len(cached) == known {
		return refs, nil
	}
	return refs, writeCache(file, cached)
}

// cacheFile returns the path of a partition's cached references, or "" if they are not cached. The name depends on the
// reference to the first entries, so that a change to the entries or to the format of references selects another file.
func (h *History) cacheFile(number int32) (string, error) {
	if h.Segments() < minCachedSegments || h.PageEntries == 0 {
		return "", nil
	}
	dir, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	first := fsm.NewReference("", h.appendEntries(nil, number, 0, 2*int64(len(h.Settled))))
	key, err := proto.MarshalOptions{Deterministic: true}.Marshal(first.Ref(h.partitions[number].id))
	return filepath.Join(dir, "streamhouse", "synthetic", fmt.Sprintf("%x", sha256.Sum256(fmt.Append(key, h.batchMicros)))), err
}

// readCache treats an unreadable file as empty.
func readCache(file string) map[pageID][]byte {
	var cached map[pageID][]byte
	if data, err := os.ReadFile(file); err != nil || gob.NewDecoder(bytes.NewReader(data)).Decode(&cached) != nil {
		return make(map[pageID][]byte)
	}
	return cached
}

func writeCache(file string, cached map[pageID][]byte) error {
	var data bytes.Buffer
	if err := gob.NewEncoder(&data).Encode(cached); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return err
	}
	temporary := fmt.Sprintf("%s.%d", file, os.Getpid())
	if err := os.WriteFile(temporary, data.Bytes(), 0o600); err != nil {
		return err
	}
	return os.Rename(temporary, file)
}
