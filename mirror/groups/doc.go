// Package groups copies the committed offsets of consumer groups from the source of a mirror.
//
// A Copier runs on the metadata leader, and repeats rounds of these steps:
//
//  1. It reads the copies and their versions from the coordinators here.
//  2. It reads the committed offsets at the source.
//  3. It reads the source's high watermarks.
//  4. It waits until the mirrored partitions have reached those high watermarks.
//  5. If the source has meanwhile deleted records that may not have been copied, it repeats steps 3 to 5.
//  6. It sends the offsets that have changed to the coordinators.
//
// An application writes its output before it commits its input, so step 4 covers the output for every offset of step 2.
// After a failover, a group may thus repeat input, but never skips input whose output was lost. It would not be enough to
// wait for the partitions that the group reads, or for the last stable offsets, which another producer's transaction can
// hold below the output.
//
// Step 4 includes the topics that are paused, stopped or missing here, until an operator promotes, deletes or excludes them.
// Step 5 is needed because a mirror skips the records that Kafka Streams has purged from a repartition topic. The group
// cannot repeat those, and their output is newer than the high watermarks of step 3.
//
// Two things do not wait for a round. A group gets a placeholder at the start of each partition in which it has no offset
// here. And the trim limits follow the source's log start offsets, as far as no copied group still needs the records.
//
// A mirror without group patterns reads all groups of the source in step 2, and keeps those that have offsets in its
// topics.
//
// The start offsets of share groups take the same steps, but are stored in the metadata, and need no takeover.
//
// Takeovers runs on every node, and tells its coordinators when a group has left the source. Package group holds the
// replicated state.
package groups
