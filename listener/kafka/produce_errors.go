package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// magicPosition is the position of the version byte, which is the same in every message format.
	magicPosition = 16
	// The first versions of Produce that support KAFKA_STORAGE_ERROR and zstd.
	produceStorageErrorVersion = 4
	produceZstdVersion         = 7
)

// checkFraming checks that the records of a partition are exactly one batch, and that the request's version and
// transactional id permit that batch. transactions is set if the cluster supports them. On failure it returns both the
// error code and the error.
func checkFraming(r *kmsg.ProduceRequest, records []byte, transactions bool) (int16, error) {
	reject := func(code int16, format string, args ...any) (int16, error) {
		return code, reason.New(reason.CorruptBatch, format, args...)
	}
	b := record.Batch(records)
	switch {
	case r.TransactionID != nil && !transactions:
		return reject(codeUnsupportedVersion, "transactions are not supported until all nodes are upgraded")
	case len(b) > magicPosition && b[magicPosition] > 2:
		return reject(codeCorruptMessage, "records: invalid magic byte %d: must be 2", int8(b[magicPosition])) //nolint:gosec // the magic byte is signed
	case len(b) > magicPosition && b[magicPosition] < 2:
		return reject(codeInvalidRecord, "records: message format %d is not supported; expected a record batch with magic 2", b[magicPosition])
	case len(b) > magicPosition && b.SizeBytes() < record.HeaderBytes:
		return reject(codeCorruptMessage, "records: the batch declares a size of %d bytes; expected at least the header size of %d bytes", b.SizeBytes(), record.HeaderBytes)
	case len(b) < record.HeaderBytes:
		return reject(codeInvalidRecord, "records: got %d bytes; expected one record batch of at least %d bytes", len(b), record.HeaderBytes)
	case b.SizeBytes() != len(b):
		return reject(codeInvalidRecord, "records: got %d bytes, but the first batch has %d bytes; expected exactly one batch", len(b), b.SizeBytes())
	case b.Transactional() && r.TransactionID == nil:
		return reject(codeTransactionalIDAuthorization, "the batch is transactional, but the request has no transactional id")
	case r.Version < produceZstdVersion && b.Compression() == record.Zstd:
		return reject(codeUnsupportedCompression, "zstd requires Produce version %d or later; got version %d", produceZstdVersion, r.Version)
	default:
		return 0, nil
	}
}

// partitionCode returns the error code for requests that refer to existing partitions. It reports an invalid topic name
// or a negative partition as UNKNOWN_TOPIC_OR_PARTITION.
func partitionCode(err error) int16 {
	if e := reason.Of(err); e != nil && e.Reason == reason.InvalidField && (e.Metadata["field"] == "topic" || e.Metadata["field"] == "partition") {
		return codeUnknownTopicOrPartition
	}
	return codeOf(err)
}

// setProduceError fills in the error code and the record errors of a failed write. follows is set if its batch directly
// follows an unresolved batch.
func setProduceError(p *kmsg.ProduceResponseTopicPartition, r *kmsg.ProduceRequest, w *broker.PartitionWrite, follows bool) {
	// Old producers do not retry CONCURRENT_TRANSACTIONS or a coordinator's codes, so Kafka replaces them too.
	p.ErrorCode = replaceCode(partitionCode(w.Err), codeConcurrentTransactions, codeNotEnoughReplicas)
	if _, ok := errors.AsType[*broker.CoordinatorError](w.Err); ok {
		p.ErrorCode, p.LogStartOffset = participantCode(w.Err, r, codeNotEnoughReplicas), -1
	}
	if corrupt, ok := errors.AsType[*record.CorruptError](w.Err); ok && corrupt.ChecksumMismatch() {
		p.ErrorCode = codeCorruptMessage // the client retries
	}
	if invalid, ok := errors.AsType[*record.InvalidRecordsError](w.Err); ok {
		if invalid.HasInvalidTimestamp {
			p.ErrorCode = codeInvalidTimestamp
		}
		for _, r := range invalid.Records { // lets clients distinguish the invalid records from the rest of the batch
			p.ErrorRecords = append(p.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: r.Index, ErrorMessage: new(r.String())})
		}
	}
	if invalid, ok := errors.AsType[*registry.InvalidRecordsError](w.Err); ok {
		for _, r := range invalid.Records {
			p.ErrorRecords = append(p.ErrorRecords, kmsg.ProduceResponseTopicPartitionErrorRecord{RelativeOffset: r.Index, ErrorMessage: &r.Message})
		}
	}
	switch {
	case p.ErrorCode == codeUnknownProducerID && follows:
		setRetryInOrder(p) // see unresolvedBatches
	case p.ErrorCode == codeUnknownProducerID && w.Rules == shard.KafkaPipelinedRules:
		p.ErrorCode, p.ErrorMessage = codeOutOfOrderSequence, new("the first batch of a transaction must have sequence 0")
	case p.ErrorCode == codeStorageError && r.Version < produceStorageErrorVersion:
		p.ErrorCode = codeNotLeader
	}
	if producerRetries(p.ErrorCode) || p.ErrorCode == codeMessageTooLarge {
		p.LogStartOffset = -1 // as in Kafka
	}
}

// setRetryInOrder rejects a batch that has overtaken its producer's first one. Some clients treat sequence errors as fatal,
// but all clients retry this code.
func setRetryInOrder(p *kmsg.ProduceResponseTopicPartition) {
	p.ErrorCode, p.LogStartOffset = codeNotLeader, -1
	p.ErrorMessage = new("an earlier batch of this producer is not stored in the partition; retry in order")
}

// producerRetries reports whether producers resend a batch after an error code.
func producerRetries(code int16) bool {
	switch code {
	case codeCorruptMessage, codeUnknownTopicOrPartition, codeNotLeader, codeRequestTimedOut, codeNotEnoughReplicas, codeStorageError:
		return true
	default:
		return false
	}
}
