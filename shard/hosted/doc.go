// Package hosted defines what a shard needs from a state machine that shares its log, snapshots and leader.
//
// A Machine is the replicated state, and its Leader is the part that runs only on the shard's leader. A machine keys its
// state by partition, by slot or by both. The shard takes every registered machine through snapshots, moves and the
// deletion of topics; see "Hosted state machines" in shard/DESIGN.md.
package hosted
