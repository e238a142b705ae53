// Package history records the operations of clients and their results, and checks them against the guarantees of a log.
// It detects:
//   - lost, duplicated, reordered, phantom or torn records;
//   - gaps in offsets, and offsets whose record changes;
//   - a high watermark that decreases;
//   - a partition that two members of a consumer group own at the same time;
//   - lost committed offsets, and records that a group skips;
//   - leader epochs that decrease (LeaderEpochs), and errors that no fault explains (WrongError);
//   - responses that are not linearizable;
//   - gaps that neither compaction nor retention explains, and old values of deleted keys (CleanedLog);
//   - missing and leaked objects (Inventory), and uploaded records that a recovery loses (Recover);
//   - transactions that are torn, read while undecided or aborted, committed by a fenced producer or left open, and
//     inputs of a pipeline without exactly one output (Transaction);
//   - records that a queue skips, or delivers while they are locked, settled, blocked or not due (Queues).
//
// A test creates a History and records the start and the end of every operation. After the faults have ended, it reads
// all data back (ReadBack) and calls Check:
//
//	h := history.New()
//	op := h.Produce("p1", history.Partition{Topic: "t", Number: 0}, "v1", "v2")
//	op.OK(0) // the first record has offset 0
//	h.ReadBack("n1", history.Partition{Topic: "t", Number: 0}, 0, 2, records)
//	for _, v := range h.Check() { t.Error(v) }
//
// An operation has one of three outcomes: OK, Fail if it certainly had no effect, or Unknown if it may have had one. An
// operation that never ends counts as Unknown. Record values must be unique within a History.
//
// The package does not depend on the cluster, so both the simulation and the tests with real processes use it. All
// recording methods are safe for concurrent use.
package history
