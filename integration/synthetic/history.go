package synthetic

import (
	"encoding/binary"
	"path"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	// Topic is the name of the topic that has the history.
	Topic = "history"
	// startMs is the time of the first record, 2024-01-01.
	startMs = 1_704_067_200_000
	// unsweptGenerations is the most that a healthy cluster has.
	unsweptGenerations = 3
)

// History computes the segments of a Shape for the partitions of a real topic. It is immutable.
//
// All partitions have their segments at the same offsets. The position of a segment in its partition is its slot.
type History struct {
	Shape

	clusterID  string
	topicUUID  [16]byte
	partitions []partition // by number
	// cycleStarts and tailStarts hold the number of batches before each element of Settled and Tail, and their total.
	cycleStarts, tailStarts []int64
	settledSlots, slots     int64
	batchMicros             int64 // the time between two batches of a partition
}

type partition struct {
	id    uint64
	shard uint32
	// peers holds the numbers of the shard's partitions, and rank is the index of this one.
	peers []int32
	rank  int
}

// objectID identifies an object by its first segment.
type objectID struct {
	partition int32
	slot      int64
}

func newHistory(s Shape, view *fsm.View) *History {
	topic, _ := view.Topic(Topic)
	h := &History{
		Shape: s, clusterID: view.ClusterID(), topicUUID: topic.UUID, cycleStarts: starts(s.Settled), tailStarts: starts(s.Tail),
		batchMicros: batchBytes * int64(s.Partitions) * 1e6 / s.BytesPerSecond,
	}
	byShard := make(map[uint32][]int32)
	for number, id := range topic.PartitionIDs {
		p, _ := view.Partition(id)
		h.partitions = append(h.partitions, partition{id: id, shard: p.Shard, rank: len(byShard[p.Shard])})
		byShard[p.Shard] = append(byShard[p.Shard], int32(number))
	}
	for i := range h.partitions {
		h.partitions[i].peers = byShard[h.partitions[i].shard]
	}
	batches := (s.Age.Microseconds()-1)/h.batchMicros - h.tailStarts[len(s.Tail)]
	h.settledSlots = int64(sort.Search(int(batches), func(slot int) bool { return h.settledBatches(int64(slot)+1) > batches }))
	h.slots = h.settledSlots + int64(len(s.Tail))
	return h
}

func starts(kinds []Kind) []int64 {
	sums := []int64{0}
	for i, k := range kinds {
		sums = append(sums, sums[i]+k.Batches)
	}
	return sums
}

// Segments returns the number of segments in all partitions.
func (h *History) Segments() int64 { return h.slots * int64(h.Partitions) }

// Slots returns the number of segments in each partition.
func (h *History) Slots() int64 { return h.slots }

// Offset returns the base offset of a slot, or the end offset of the partitions for h.Slots().
func (h *History) Offset(slot int64) int64 { return h.firstBatch(slot) * BatchRecords }

// FirstOpenSlot returns the first slot in an open generation. Nodes do not seal it until they open another generation.
func (h *History) FirstOpenSlot() int64 { return h.firstSlot(h.generations().FirstOpen()) }

func (h *History) kind(slot int64) Kind {
	if slot >= h.settledSlots {
		return h.Tail[slot-h.settledSlots]
	}
	return h.Settled[slot%int64(len(h.Settled))]
}

func (h *History) settledBatches(slots int64) int64 {
	n := int64(len(h.Settled))
	return slots/n*h.cycleStarts[n] + h.cycleStarts[slots%n]
}

func (h *History) firstBatch(slot int64) int64 {
	return h.settledBatches(min(slot, h.settledSlots)) + h.tailStarts[max(slot-h.settledSlots, 0)]
}

// timeMs returns the timestamp of the records in a batch.
func (h *History) timeMs(batch int64) int64 { return startMs + (batch+1)*h.batchMicros/1000 }

func (h *History) lastTimeMs(slot int64) int64 { return h.timeMs(h.firstBatch(slot+1) - 1) }

func (h *History) generations() fsm.Generations {
	if h.PageEntries == 0 {
		return fsm.Generations{}
	}
	newest := uint32(h.Age / time.Hour)
	return fsm.Generations{Newest: newest, FirstUnswept: newest + 1 - unsweptGenerations}
}

func (h *History) generation(slot int64) uint32 {
	if h.PageEntries == 0 {
		return 0
	}
	return 1 + uint32((h.lastTimeMs(slot)-startMs)/time.Hour.Milliseconds())
}

// firstSlot returns the number of slots before a generation.
func (h *History) firstSlot(generation uint32) int64 {
	return int64(sort.Search(int(h.slots), func(slot int) bool { return h.generation(int64(slot)) >= generation }))
}

// sharers returns the partitions whose segments are in the same object as the given one, and its index among them.
func (h *History) sharers(number int32, slot int64) (numbers []int32, index int) {
	p, n := &h.partitions[number], h.kind(slot).Sharing
	first := p.rank / n * n
	return p.peers[first:min(first+n, len(p.peers))], p.rank - first
}

// mix is the finalizer of SplitMix64.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

func (h *History) random(id objectID) uint64 { return mix(mix(h.Seed) + id.pack()) }

// pack returns a number of 48 bits.
func (id objectID) pack() uint64 { return uint64(id.slot)<<16 | uint64(id.partition) }

// ulid returns a ULID from which objectNamed can recover the id. The id is masked with the ULID's random part, so that
// names compress as badly as real ones.
func (h *History) ulid(id objectID) ulid.ULID {
	r := h.random(id)
	var u ulid.ULID
	binary.BigEndian.PutUint64(u[8:], id.pack()^mix(r>>32))
	binary.BigEndian.PutUint32(u[6:], uint32(r>>32))
	_ = u.SetTime(uint64(h.createdMs(id))) // The time is in range.
	return u
}

func (h *History) createdMs(id objectID) int64 {
	return h.lastTimeMs(id.slot) + int64(h.random(id)%1000)
}

func (h *History) name(id objectID) string {
	shard, generation, u := h.partitions[id.partition].shard, h.generation(id.slot), h.ulid(id)
	if generation == 0 {
		return segment.Name(h.clusterID, 0, shard, u)
	}
	// segment.Name would double the time that the references take.
	b := append(append(make([]byte, 0, 96), h.clusterID...), "/g"...)
	b = append(strconv.AppendUint(b, uint64(generation), 10), '/')
	b = append(strconv.AppendUint(b, uint64(shard), 10), '/')
	var text [ulid.EncodedSize]byte
	_ = u.MarshalTextTo(text[:]) // The buffer has the right size.
	return string(append(append(b, text[:]...), segment.NameSuffix...))
}

// objectNamed is the inverse of name.
func (h *History) objectNamed(name string) (objectID, bool) {
	u, err := ulid.ParseStrict(strings.TrimSuffix(path.Base(name), segment.NameSuffix))
	packed := (binary.BigEndian.Uint64(u[8:]) ^ mix(uint64(binary.BigEndian.Uint32(u[6:])))) & (1<<48 - 1)
	id := objectID{int32(packed & 0xffff), int64(packed >> 16)}
	if err != nil || id.partition >= h.Partitions || id.slot >= h.slots {
		return id, false
	}
	_, index := h.sharers(id.partition, id.slot)
	return id, index == 0 && h.name(id) == name
}

// entry returns the entry of the manifest for a segment.
func (h *History) entry(number int32, slot int64) fsm.PageEntry {
	numbers, index := h.sharers(number, slot)
	id, kind, first := objectID{numbers[0], slot}, h.kind(slot), h.firstBatch(slot)
	l := layout{segments: int64(len(numbers)), batches: kind.Batches}
	e := fsm.PageEntry{ObjectBytes: uint64(l.objectBytes()), ObjectSegments: uint32(len(numbers)), Segment: fsm.Segment{
		Object: h.name(id), BaseOffset: first * BatchRecords, EndOffset: (first + kind.Batches) * BatchRecords,
		Position: uint64(l.position(index)), SizeBytes: uint64(l.segmentBytes()), MaxTimestampMs: h.timeMs(first + kind.Batches - 1),
		IndexPosition: uint64(l.indexPosition(index)), IndexBytes: uint64(l.indexBytes()), Level: kind.Level,
	}}
	if kind.Level > 0 {
		r := h.random(id)
		e.FirstUploadMs, e.LastUploadMs = h.timeMs(first)-int64(r>>10%1000), e.MaxTimestampMs+int64(r%1000)
	}
	return e
}

func (h *History) appendEntries(entries []fsm.PageEntry, number int32, from, to int64) []fsm.PageEntry {
	entries = slices.Grow(entries, int(to-from))
	for slot := from; slot < to; slot++ {
		entries = append(entries, h.entry(number, slot))
	}
	return entries
}

// namedObject is an element of a listing.
type namedObject struct {
	name string
	id   objectID
}

// objectsIn returns the objects of a generation, sorted by name.
func (h *History) objectsIn(generation uint32) (objects []namedObject) {
	for slot, end := h.firstSlot(generation), h.firstSlot(generation+1); slot < end; slot++ {
		for number := range h.Partitions {
			if _, index := h.sharers(number, slot); index == 0 {
				objects = append(objects, namedObject{h.name(objectID{number, slot}), objectID{number, slot}})
			}
		}
	}
	slices.SortFunc(objects, func(a, b namedObject) int { return strings.Compare(a.name, b.name) })
	return objects
}
