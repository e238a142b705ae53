// Package fsm is the state machine of the metadata group. It holds the nodes, the shards and their desired replicas,
// the topics and partitions, and the manifest of the object store.
//
// The state machine is pure. State.Apply takes a command and returns a result. It uses no clock, randomness or I/O;
// every timestamp and id arrives in the command. All replicas that apply the same log therefore have the same state.
//
// An invalid command is rejected: its Result carries the reason, and the state is unchanged. A command that this binary
// does not know is an error. The node must then stop, because skipping the command would make this replica diverge.
//
// The file of each subject declares its commands, with their feature levels; see declare.
//
// Commands are idempotent, because a proposer retries when it loses the response. The duplicate succeeds and changes
// nothing.
//
// A View is an immutable version of the state. It is built on persistent maps, so a reader or a snapshot can hold one
// without copying the state or blocking Apply.
package fsm
