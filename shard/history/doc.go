// Package history moves entries of the manifest between memory and pages in the bucket, so that the metadata does not
// grow with the history. fsm/page.go describes pages and their invariants.
//
// The [Keeper] runs on the leader of the metadata group, as a step of the janitor. It seals the entries that are not
// expected to change, and unseals those that a deletion, a purge or a compaction needs. It keeps no state that has to
// survive a leader change, and safety comes from the checks of the two commands.
package history
