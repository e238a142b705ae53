// Package mirror controls the mirrors of a cluster, which copy topics from another cluster so that every record keeps
// its offset.
//
// The Controller of any node serves an operator's requests, by checking them against the source and proposing metadata
// commands. On the metadata leader, it also runs a supervisor for each mirror. The supervisor discovers topics, measures
// the lag, stops topics that are orphaned or stale, drives promotions, and has the subpackages copy offsets, ACLs and
// schemas. Every decision is stored in the metadata, so a new leader loses only measurements.
//
// Records do not pass through this package. The leader of each shard copies them with package copier. DESIGN.md
// explains how the parts work together.
package mirror
