package share

import (
	"math/bits"
	"slices"
)

// noOffset ends a list of keyLinks.
const noOffset = -1

// keyLink puts a record into the doubly linked list of the unsettled records with the same key hash. All records but the
// first of a list are blocked. The links are offsets, so the lists need no allocations and the garbage collector skips them.
type keyLink struct {
	hash           uint64
	previous, next int64
}

// link returns the link of one of the page's keyed records.
func (pg *page) link(offset int64) *keyLink {
	return &pg.links[bits.OnesCount64(pg.keyed&(chunkOf(offset).mask-1))]
}

// addKeys appends records to the lists of their keys. They must be above all other keyed records.
func (p *partition) addKeys(c chunk, hashes []uint64) {
	pg := p.pages[c.page]
	pg.keyed, pg.links = pg.keyed|c.mask, slices.Grow(pg.links, len(hashes))
	for offset := range c.offsets {
		l := keyLink{hashes[0], noOffset, noOffset}
		if last, busy := p.keys[l.hash]; busy {
			l.previous, p.pages[last/pageOffsets].link(last).next = last, offset
			pg.blocked |= chunkOf(offset).mask
		}
		p.keys[l.hash], pg.links, hashes = offset, append(pg.links, l), hashes[1:]
	}
}

// forgetKeys takes settled records out of the lists of their keys.
func (p *partition) forgetKeys(pg *page, gone uint64) {
	if gone &= pg.keyed; gone == 0 {
		return
	}
	for offset := range (chunk{pg.number, gone}).offsets {
		p.unlink(*pg.link(offset))
	}
	kept := pg.links[:0]
	for offset := range (chunk{pg.number, pg.keyed &^ gone}).offsets {
		kept = append(kept, *pg.link(offset))
	}
	pg.links, pg.keyed, pg.blocked = shrink(kept), pg.keyed&^gone, pg.blocked&^gone
}

func (p *partition) unlink(l keyLink) {
	if l.previous != noOffset { // Retention or compaction has removed a blocked record.
		p.pages[l.previous/pageOffsets].link(l.previous).next = l.next
	}
	switch {
	case l.next != noOffset:
		pg := p.pages[l.next/pageOffsets]
		if pg.link(l.next).previous = l.previous; l.previous == noOffset {
			pg.blocked &^= chunkOf(l.next).mask
			p.index.invalidate(pg)
		}
	case l.previous != noOffset:
		p.keys[l.hash] = l.previous
	default:
		delete(p.keys, l.hash)
	}
}
