// Package record reads and builds Kafka v2 record batches, which are the unit of both storage and transfer.
//
// A [Batch] is a view of the bytes of one complete batch. Nothing is copied unless records are decompressed. [Parse]
// and [Split] create batches from untrusted bytes and verify their lengths and CRC32C. [Batch.Check] also validates the
// records, which a node does once before it stores a batch. [Batch.All] iterates over the records, and [Builder]
// creates batches.
//
// As in Kafka, the CRC32C does not cover the base offset or the partition leader epoch, so a broker can assign offsets
// without touching the rest of the batch.
//
// Producers must send dense batches, in which record i has offset base+i. Compaction removes records with
// [Batch.Filter], which leaves gaps in the offsets. Such a batch is sparse, and only [ParseStored] and [SplitStored]
// accept it. Every batch has a record at its last offset. The format is described in
// docs/internals/format/record-batch.md.
package record
