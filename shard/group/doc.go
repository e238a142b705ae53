// Package group implements consumer groups: their membership, partition ownership and committed offsets.
//
// Group is the membership state machine. It follows KIP-848: the coordinator assigns the partitions, and each member
// reports the partitions that it still owns. A partition moves to a new owner only after the previous owner has
// released it or has been removed.
//
// Registry holds the groups of a shard and their offsets. Every replica of the shard applies the same commands to its
// own Registry.
//
// Coordinator serves the groups on the shard's leader, and uses the shard through the Log interface. Package classic
// implements Kafka's classic protocol, in which the members assign the partitions themselves. A group can change
// between the two protocols while it runs; see convert.go.
package group
