// Package clients counts what each client of a node does, and finds the clients that keep making a mistake.
//
// A listener resolves the [Row] of a request or a connection in the node's [Table], and the operations count in that
// row. [Table.Run] samples the rows for their rates and findings. [Table.List] returns the rows of one node, and [Sum]
// combines those of all nodes into clients.
//
// The package keeps these invariants:
//
//  1. Counting never fails, and never waits for I/O. It holds the lock of one row for a few additions.
//  2. Everything counts in exactly one row. An overflow or an eviction loses detail, but no count.
//  3. The table stays below 16 MiB, whatever clients send.
//  4. A list says whether the node has started or has lost detail within the requested period.
//
// The order of the locks is Table.sampleMu, Table.mu, Row.mu.
package clients
