package merge

import (
	"math"
	"slices"
	"sort"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/storage/record"
)

// compactor decides which records of one partition a pass removes. It does no I/O.
//
// It visits the records from the newest to the oldest. The first record that it meets of a key is the newest, so it
// stays and its key enters a set. Every record whose key is in the set is obsolete. This needs no offsets, unlike the
// map that Kafka builds while it reads forward. The keys below the partition's CompactedEnd are unique, so they are only
// looked up, and the set needs room only for the keys that were written since the last pass.
//
// The partition is read in chunks, each of which is a run that one job replaces. Chunks can be committed in any order,
// because a record is removed only if a newer record of its key is stored. Expired tombstones are the exception, and an
// earlier pass has removed the older records of their keys.
//
// If the set fills up, the compactor still continues to the oldest record, and then starts another round with an empty
// set at the record that did not fit. A chunk that a later round will visit again is not rewritten yet. The compactor
// keeps one bit for each of its records instead, so each chunk is written once for any number of keys.
type compactor struct {
	compaction

	// segments is the manifest up to the end of the pass, including the changes that the pass has made.
	segments []fsm.Segment
	// obsolete holds the records to remove from the segments that are not rewritten yet, by the segment's end offset.
	obsolete map[int64]bitset
	// keptTombstones is set if a tombstone or a marker remains that a later pass can remove.
	keptTombstones bool
	// undecided holds the transactions whose outcome was lost in a recovery. Their records replace no others.
	undecided record.AbortedSet

	round round
	// next is the following round. Its end is 0 unless the set has filled up in this round.
	next round

	// pending counts the chunks that were visited, but whose jobs have not finished.
	pending int
	// scanned is set once the last round has ended, and failed once a chunk could not be committed.
	scanned, failed bool
}

// round is one backward scan of the partition.
type round struct {
	// end is the offset at which the next chunk ends.
	end int64
	// ceiling is the offset from which on an earlier round has handled the keys.
	ceiling int64
	started bool
}

func newCompactor(c compaction) *compactor {
	n := c.SegmentIndex(c.end)
	return &compactor{
		compaction: c, segments: slices.Clone(c.Segments[:n]), obsolete: make(map[int64]bitset), round: round{end: c.end, ceiling: math.MaxInt64},
	}
}

// maxKeys returns an upper limit for the number of keys that the pass adds to its set.
func (c *compaction) maxKeys() int64 { return c.CountOffsets(max(c.CompactedEnd, c.LogStart), c.end) }

// chunk returns the newest run that this round has not visited, and reports whether the round ends with it. logStart is
// the current log start offset, because retention may have deleted segments since the pass started. The run is empty if
// nothing is left.
func (c *compactor) chunk(logStart, objectBytes int64) (run Run, last bool) {
	first := sort.Search(len(c.segments), func(i int) bool { return c.segments[i].EndOffset > logStart })
	to := sort.Search(len(c.segments), func(i int) bool { return c.segments[i].EndOffset > c.round.end })
	for to > first && fsm.IsLost(c.segments[to-1].Object) {
		to--
	}
	from := to
	for e := (extent{}); from > first && !fsm.IsLost(c.segments[from-1].Object); from-- {
		if e = e.with(&c.segments[from-1]); !e.fitsJob(objectBytes) || !e.fitsRetention(c.rules) {
			break
		}
	}
	p := *c.Partition
	p.LogStart = logStart
	return Run{partition: partition{&p, c.rules}, Inputs: slices.Clone(c.segments[from:to])}, from <= first
}

// entry is what the compactor needs to know about a record.
type entry struct {
	key       digest // zero if the record has no key
	offset    int64
	tombstone bool
	undecided bool
}

// visit finds the obsolete records of a chunk. batches holds the batches of each of its segments. A chunk must be
// visited only once per round, because the second visit would find all of its keys in the set.
func (c *compactor) visit(keys *keySet, run *Run, batches [][]record.Batch) error {
	if !c.round.started {
		c.round.started = true
		keys.reset(c.maxKeys())
	}
	var entries []entry
	for i, s := range slices.Backward(run.Inputs) {
		records := 0
		for _, b := range batches[i] {
			records += int(b.NumRecords())
		}
		obsolete := c.obsolete[s.EndOffset]
		for _, b := range slices.Backward(batches[i]) {
			// The key of a marker is its type, and removeMarkers decides whether it stays.
			if b.Control() {
				records -= int(b.NumRecords())
				continue
			}
			entries = entries[:0]
			undecided := c.undecided.Covers(b)
			_, err := b.Filter(func(r record.Record) bool { // Unlike All, Filter decompresses into a pooled buffer.
				e := entry{offset: r.Offset, tombstone: r.Value == nil, undecided: undecided}
				if r.Key != nil {
					e.key = keys.digest(r.Key)
				}
				entries = append(entries, e)
				return false
			})
			if err != nil {
				return &sourceError{s.Object, err}
			}
			for _, e := range slices.Backward(entries) {
				if records--; !obsolete.has(records) && c.isObsolete(keys, e, run) {
					obsolete.set(records)
				}
			}
		}
		if obsolete != nil {
			c.obsolete[s.EndOffset] = obsolete
		}
	}
	c.round.end = run.Inputs[0].BaseOffset
	return nil
}

func (c *compactor) isObsolete(keys *keySet, e entry, run *Run) bool {
	// A record without a key was written before the topic became compacted. No newer record replaces it, so it stays.
	if e.key == (digest{}) || e.offset >= c.round.ceiling {
		return false
	}
	slot, found := keys.find(e.key)
	if found {
		return true
	}
	if e.undecided { // It may be aborted, so the older records of its key must stay.
		return false
	}
	// The first segment may still hold deleted records. The set has no capacity for their keys, which replace nothing.
	if e.offset >= max(c.CompactedEnd, run.LogStart) && !c.overflowed() && !keys.put(slot, e.key) {
		_, end := run.Offsets()
		c.next = round{end: end, ceiling: e.offset + 1}
	}
	return e.tombstone && c.expires(e.offset)
}

// expires reports whether the pass removes the tombstone or marker at offset, and notes if a later pass can.
func (c *compactor) expires(offset int64) bool {
	// The last record of a partition always stays, and so does the last one before its final markers. Clients advance
	// their position only when they receive a record, so they would otherwise never reach the end of the partition.
	if offset == c.UploadedEnd-1 || offset == c.DataEnd()-1 {
		return false
	}
	expired := offset < c.tombstonesEnd
	c.keptTombstones = c.keptTombstones || !expired
	return expired
}

// overflowed reports whether another round will visit the current chunk and all older ones.
func (c *compactor) overflowed() bool { return c.next.end != 0 }

// startNextRound reports whether the pass needs another round, and starts it.
func (c *compactor) startNextRound() bool {
	c.round, c.next = c.next, round{}
	return c.round.end != 0
}

// obsoleteBytes returns the memory that the bits of the obsolete records use.
func (c *compactor) obsoleteBytes() (bytes int64) {
	for _, b := range c.obsolete {
		bytes += 8 * int64(len(b))
	}
	return bytes
}

// remove removes the obsolete records of a chunk from batches, and reports whether there were any.
func (c *compactor) remove(run *Run, batches [][]record.Batch) (removed bool, err error) {
	for i, s := range run.Inputs {
		obsolete, ok := c.obsolete[s.EndOffset]
		if !ok {
			continue
		}
		delete(c.obsolete, s.EndOffset)
		removed = true
		kept, position := batches[i][:0], 0
		for _, b := range batches[i] {
			first := position
			position += int(b.NumRecords())
			if b, err = withoutRecords(b, obsolete, first); err != nil {
				return false, &sourceError{s.Object, err}
			}
			if b != nil {
				kept = append(kept, b)
			}
		}
		batches[i] = kept
	}
	return removed, nil
}

// withoutRecords returns b without its obsolete records, or nil if none is left. first is the position of its first
// record in obsolete. The result overwrites b if it fits there, so that a job does not hold its records twice.
func withoutRecords(b record.Batch, obsolete bitset, first int) (record.Batch, error) {
	switch n := int(b.NumRecords()); obsolete.count(first, first+n) {
	case 0:
		return b, nil
	case n:
		return nil, nil
	}
	position := first - 1
	filtered, err := b.Filter(func(record.Record) bool { position++; return !obsolete.has(position) })
	if err != nil || len(filtered) > len(b) {
		return filtered, err
	}
	return b[:copy(b, filtered)], nil
}

// replace records that a job has replaced the run that ends where s does.
func (c *compactor) replace(s *fsm.Segment) {
	from := sort.Search(len(c.segments), func(i int) bool { return c.segments[i].EndOffset > s.BaseOffset })
	to := sort.Search(len(c.segments), func(i int) bool { return c.segments[i].EndOffset > s.EndOffset })
	c.segments = slices.Replace(c.segments, from, to, *s)
}

// bitset is a set of the positions of records in a segment.
type bitset []uint64

func (b bitset) has(i int) bool { return i/64 < len(b) && b[i/64]&(1<<(i%64)) != 0 }

func (b *bitset) set(i int) {
	if missing := i/64 + 1 - len(*b); missing > 0 {
		*b = append(*b, make(bitset, missing)...)
	}
	(*b)[i/64] |= 1 << (i % 64)
}

// count returns the number of positions in the set from one position up to, but not including, another.
func (b bitset) count(from, to int) (n int) {
	for i := from; i < to; i++ {
		if b.has(i) {
			n++
		}
	}
	return n
}
