// Package shard implements the replicated log. A shard is one hashicorp/raft group that replicates the record batches
// of many partitions.
//
// The state machine (state) is deterministic, so every replica computes the same results from the same entries. The
// other parts are built around it:
//   - The Raft adapter (replicaFSM) applies entries and indexes the local log.
//   - The proposer coalesces queued batches into Raft entries.
//   - The reader serves batches from memory or from the local Raft log.
//   - The uploader copies committed batches to the object store.
//   - The checkpoint takes a Raft snapshot so that the local log can be truncated.
//
// DESIGN.md explains how they work together.
package shard
