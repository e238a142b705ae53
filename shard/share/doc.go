// Package share keeps track of which records a queue has delivered, locked and settled. A queue is what Kafka calls a
// share group, and its state in one partition is a share partition.
//
// Registry is the replicated state machine, which the partition's shard hosts. Leader serves the requests, and runs the
// timers and the background tasks. DESIGN.md explains both.
package share
