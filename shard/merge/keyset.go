package merge

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/bits"

	"golang.org/x/sys/unix"
)

const (
	// slotBytes is the size of a digest in a keySet.
	slotBytes = 12
	// maxLoadPercent limits how full a keySet gets, because linear probing slows down sharply beyond that.
	maxLoadPercent = 85
)

// digest is a 96-bit hash of a key. It is never zero, which marks an empty slot.
type digest struct {
	high uint64
	low  uint32
}

// keySet is a set of keys with a fixed size. It stores digests in an open-addressing table.
//
// Two keys with the same digest would cost the older of their records. The seeds are secret and differ in each pass, so
// nobody can construct such keys, and the chance that a pass over 50 million keys meets a pair is about 1 in 10^14.
type keySet struct {
	seeds [2]maphash.Seed
	// memory is mapped outside the Go heap. The garbage collector lets the heap grow to twice its live size, so a table
	// on the heap would cost twice its size.
	memory []byte
	table  []byte // the part of memory that is in use
	room   int64  // how many more keys fit
}

// tableBytes returns the size of a table for the given number of keys, or maxBytes if that is less.
func tableBytes(keys, maxBytes int64) int64 {
	slots := min(keys, maxBytes)*100/maxLoadPercent + 2
	return min(slots, maxBytes/slotBytes) * slotBytes
}

// newKeySet returns a set for the given number of keys that uses at most maxBytes. The caller must call reset before
// using it, and must close it.
func newKeySet(keys, maxBytes int64) (*keySet, error) {
	size := tableBytes(keys, maxBytes)
	memory, err := unix.Mmap(-1, 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		return nil, fmt.Errorf("allocate %d bytes for the keys: %w", size, err)
	}
	return &keySet{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, memory: memory}, nil
}

func (s *keySet) close() {
	_ = unix.Munmap(s.memory) // fails only for an address that is not mapped
	s.memory, s.table = nil, nil
}

// reset empties the set, and sizes it for the given number of keys as far as its memory allows.
func (s *keySet) reset(keys int64) {
	clear(s.table)
	s.table = s.memory[:tableBytes(keys, int64(len(s.memory)))]
	s.room = int64(len(s.table)) / slotBytes * maxLoadPercent / 100
}

func (s *keySet) digest(key []byte) digest {
	return digest{maphash.Bytes(s.seeds[0], key) | 1, uint32(maphash.Bytes(s.seeds[1], key))}
}

// find returns the slot that holds d, or the empty slot where d belongs.
func (s *keySet) find(d digest) (slot []byte, found bool) {
	slots := uint64(len(s.table) / slotBytes)
	i, _ := bits.Mul64(d.high, slots) // maps the hash to a slot without a division
	for {
		slot = s.table[i*slotBytes:][:slotBytes]
		switch high := binary.LittleEndian.Uint64(slot); {
		case high == 0:
			return slot, false
		case high == d.high && binary.LittleEndian.Uint32(slot[8:]) == d.low:
			return slot, true
		}
		if i++; i == slots {
			i = 0
		}
	}
}

// put stores d in the empty slot that find returned for it. It returns false if the set is full.
func (s *keySet) put(slot []byte, d digest) bool {
	if s.room == 0 {
		return false
	}
	s.room--
	binary.LittleEndian.PutUint64(slot, d.high)
	binary.LittleEndian.PutUint32(slot[8:], d.low)
	return true
}
