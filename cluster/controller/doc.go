// Package controller reconciles the cluster with its desired state. It runs on every node but acts only on the leader
// of the metadata group.
//
// The controller creates the shards, keeps the metadata group at 1, 3 or 5 voters, and keeps each shard at three
// replicas if there are enough nodes. It replaces replicas that are lost or down for too long, moves replicas off
// draining nodes, balances replicas and leaders, and applies retention. Its janitor deletes unreferenced objects.
//
// It also follows the scaling settings. It adds shards as nodes join or on request, empties draining shards by starting
// moves, evens out the slots, cancels moves that are stuck, and shrinks the cluster to one node. The shards carry out the
// moves, and a draining shard retires itself.
//
// The metadata lists the desired replicas of a shard, and the Raft configuration lists the actual ones. A new replica
// first becomes desired. It is then added as a non-voter, catches up, and is promoted. An old replica leaves the
// configuration first, and the desired replicas last. Each change of the configuration affects one server, and is
// conditional on the observed index. The controller does not change a Raft group whose leader is unresponsive.
//
// Controller repeatedly observes the cluster, plans actions and executes them. The planner is a pure function of the
// metadata and the observation. The controller keeps no state that has to survive a leader change.
package controller
