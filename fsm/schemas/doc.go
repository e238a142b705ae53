// Package schemas is the part of the metadata state machine that holds the schema registry: contexts, subjects,
// versions, IDs and settings.
//
// The state machine never parses a schema, so its results do not depend on the version of a parser. The node that
// receives a request checks the schema against the state at some revision, and proposes a command that names that
// revision. Apply rejects the command if the relevant state has changed in the meantime, and the node checks again.
//
// Apply turns a command into an edit, which is unconditional. Snapshots and the backups in the bucket consist of edits
// too, so one function maintains all indexes. The state keeps each edit until the bucket holds it.
package schemas
