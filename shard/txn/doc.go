// Package txn coordinates transactions. Registry is the replicated state of the transactional ids that a shard
// coordinates, and Coordinator runs on the shard's leader. DESIGN.md explains the protocol.
package txn
