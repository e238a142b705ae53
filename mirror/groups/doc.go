// Package groups copies the committed offsets of consumer groups from the source of a mirror.
//
// A Copier runs on the metadata leader, and repeats rounds of these steps:
//
//  1. It reads the copies and their versions from the coordinators here.
//  2. It reads the committed offsets at the source.
//  3. It reads the source's high watermarks.
//  4. It waits until the mirrored partitions have reached those high watermarks.
//  5. It sends the offsets that have changed to the coordinators.
//
// An application writes its output before it commits its input, so step 4 covers the output for every offset of step 2.
// After a failover, a group may thus repeat input, but never skips input whose output was lost. It would not be enough to
// wait for the partitions that the group reads, or for the last stable offsets, which another producer's transaction can
// hold below the output.
//
// The start offsets of share groups take the same steps, but are stored in the metadata, and need no takeover.
//
// Takeovers runs on every node, and tells its coordinators when a group has left the source. Package group holds the
// replicated state.
package groups
