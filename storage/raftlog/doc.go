// Package raftlog stores a Raft replica's log, term and vote.
//
//   - A shard's log is a write-ahead log (WAL) of fixed-size segment files that are reused (wal.go,
//     docs/internals/format/log-segment.md). The metadata group's log is small and is stored in raft-boltdb.
//   - Every entry has a CRC32C (docs/internals/format/log-entry-crc.md). It is verified on every read from disk, and
//     for the entire log before Raft starts.
//   - A separate file records the last durable index (docs/internals/format/durable-index.md). It distinguishes a log
//     that has lost entries from a log whose last write was torn.
//   - The newest entries are cached in memory, up to a size limit.
//   - Entries are written asynchronously, and all pending entries share one fsync (writer.go).
//   - The store tracks the age of the records in its entries (ages.go), and can erase deleted entries from its files
//     (erase.go).
//   - A failed write is fatal to the node, because the contents of the disk are unknown after a failed fsync.
package raftlog
