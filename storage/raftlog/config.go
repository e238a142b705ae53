package raftlog

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Config configures a Store.
type Config struct {
	// Dir holds the store's files.
	Dir string
	// CacheBytes limits the memory for cached entries. The default is 64 MiB.
	CacheBytes int64
	// SegmentBytes is the size of a WAL segment. Segments are preallocated, and their disk space is released as a unit.
	// The default is 16 MiB. Only OpenWAL uses it.
	SegmentBytes int
	// RecordTime returns when the records in a command's data were written, or false if the command holds no records.
	// The store uses it to track their ages. It may be nil. Only OpenWAL uses it.
	RecordTime func(data []byte) (unixMs int64, ok bool)
	// MaxAge is the age by which the caller deletes records, or 0 if it does not. It determines the precision of the
	// ages, and is assumed for records of unknown age.
	MaxAge time.Duration
	// Fatal shuts down the node. It is called at most once, after a failed write or when an entry fails its CRC check
	// on read. It is required and must not block.
	Fatal func(error)
	// Writes records metrics for writes to the log. It may be nil.
	Writes *WriteMonitor
	// OnWrite is called with the duration of each write of entries, including its fsync. It may be nil.
	OnWrite func(time.Duration)
	// Disk performs the store's file operations. The default is OSDisk.
	Disk Disk
}

const (
	defaultCacheBytes   = 64 << 20
	defaultSegmentBytes = 16 << 20
)

func (c *Config) setDefaults() error {
	if c.Dir == "" || c.Fatal == nil {
		return errors.New("raftlog: Dir and Fatal are required")
	}
	if c.CacheBytes <= 0 {
		c.CacheBytes = defaultCacheBytes
	}
	if c.SegmentBytes <= 0 {
		c.SegmentBytes = defaultSegmentBytes
	}
	if c.Disk == nil {
		c.Disk = OSDisk{}
	}
	return nil
}

// recordTime returns the timestamp of the records in an entry, or false if the entry holds none.
func (c *Config) recordTime(l *raft.Log) (unixMs int64, ok bool) {
	if c.RecordTime == nil || l.Type != raft.LogCommand {
		return 0, false
	}
	return c.RecordTime(l.Data)
}
