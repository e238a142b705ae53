// Package segment writes and reads the objects that hold record batches in the object store.
//
// An object contains one or more segments, an index for each segment, and a footer that makes the object
// self-describing. A segment holds one partition's record batches for a range of offsets. It is dense if it has a
// record at every offset, and sparse if compaction has removed some or all of them. Objects are immutable.
//
// A [Writer] refers to its batches without copying them, and [Object.Body] streams them with their base offsets filled
// in. A [Reader] reads batches and looks up timestamps, given a segment's entry in the manifest. [ReadFooter] and
// [Inspect] need only the object.
//
// All data is covered by a CRC32C and is verified before it is used. A failed check returns a [CorruptError], which
// names the object and the position. The format is described in docs/internals/format/object.md.
package segment
