// Package registry implements the operations of the schema registry in Go types, with their permissions. The listeners
// only translate them. The state is in fsm/schemas, and the schema languages are in schema.
//
// Every node serves every operation. To make a change, a node checks it against its own copy of the metadata and
// proposes it with that copy's revision. If the subject has changed in the meantime, the node checks again.
//
// A read waits until the node has caught up with the metadata leader, so that a client never misses what another node
// has acknowledged. There are two exceptions, which keep applications running without a leader. A schema ID that the
// node knows is served from memory at once. A request that names one existing version, by its number or by its schema,
// is served from memory if the leader does not respond within a second.
package registry
