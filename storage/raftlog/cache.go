package raftlog

import (
	"reflect"

	"github.com/hashicorp/raft"
)

// cache is a ring buffer of the newest entries. Their indexes are contiguous, and their total size is at most maxBytes.
type cache struct {
	maxBytes int64
	bytes    int64
	first    uint64 // Raft index of the oldest entry
	ring     []raft.Log
	head, n  int // ring position of the oldest entry, and the number of entries
}

// entryOverhead approximates the memory that an entry uses in addition to its data.
const entryOverhead = 128

func cachedBytes(l *raft.Log) int64 { return int64(cap(l.Data)+cap(l.Extensions)) + entryOverhead }

// memoryBytes returns the memory that the cache uses. Unlike bytes, it includes the unused slots of the ring.
func (c *cache) memoryBytes() int64 {
	return c.bytes - int64(c.n)*entryOverhead + int64(len(c.ring))*int64(reflect.TypeFor[raft.Log]().Size())
}

func (c *cache) at(i int) *raft.Log { return &c.ring[(c.head+i)%len(c.ring)] }

func (c *cache) add(l *raft.Log) {
	if c.n > 0 && l.Index != c.first+uint64(c.n) {
		c.clear()
	}
	size := cachedBytes(l)
	c.evictFor(size)
	if size > c.maxBytes {
		return
	}
	if c.n == 0 {
		c.first = l.Index
	}
	if c.n == len(c.ring) {
		c.resize(max(64, 2*c.n))
	}
	c.n++
	*c.at(c.n - 1) = *l
	c.bytes += size
}

// evictFor evicts the oldest entries until size more bytes fit.
func (c *cache) evictFor(size int64) {
	for c.n > 0 && c.bytes+size > c.maxBytes {
		c.dropFirst()
	}
}

func (c *cache) get(index uint64) *raft.Log {
	if index < c.first || index >= c.first+uint64(c.n) {
		return nil
	}
	return c.at(int(index - c.first))
}

func (c *cache) resize(size int) {
	ring := make([]raft.Log, size)
	for i := range c.n {
		ring[i] = *c.at(i)
	}
	c.ring, c.head = ring, 0
}

func (c *cache) clear() { *c = cache{maxBytes: c.maxBytes} }

func (c *cache) dropFirst() {
	c.bytes -= cachedBytes(c.at(0))
	*c.at(0) = raft.Log{}
	c.head, c.n, c.first = (c.head+1)%len(c.ring), c.n-1, c.first+1
	if len(c.ring) > 1024 && c.n < len(c.ring)/4 {
		c.resize(len(c.ring) / 2)
	}
}

// dropFrom removes the entries at and after index.
func (c *cache) dropFrom(index uint64) {
	for c.n > 0 && c.first+uint64(c.n)-1 >= index {
		c.bytes -= cachedBytes(c.at(c.n - 1))
		*c.at(c.n - 1) = raft.Log{}
		c.n--
	}
}

// dropThrough removes the entries up to and including index.
func (c *cache) dropThrough(index uint64) {
	for c.n > 0 && c.first <= index {
		c.dropFirst()
	}
}
