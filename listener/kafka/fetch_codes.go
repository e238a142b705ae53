package kafka

import (
	"errors"

	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// readCode returns the error code of a partition in a Fetch, ListOffsets or OffsetForLeaderEpoch response. It returns
// only the few codes that consumers handle. For any other code in a fetch response, even REQUEST_TIMED_OUT, the Java
// consumer throws IllegalStateException from poll.
func readCode(err error) int16 {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, locate.ErrFencedEpoch):
		return codeFencedLeaderEpoch
	case errors.Is(err, locate.ErrUnknownEpoch):
		return codeUnknownLeaderEpoch
	case reason.Of(err).Reason == reason.InvalidField: // an invalid topic name or a negative partition
		return codeUnknownTopicOrPartition
	}
	switch code := codeOf(err); code {
	case codeOffsetOutOfRange, codeUnknownTopicOrPartition, codeTopicAuthorization, codeStorageError, codeUnknown:
		return code
	case codeInvalidRecord, codeCorruptMessage: // a stored batch is corrupt
		return codeStorageError
	default:
		return codeNotLeader // the client refreshes its metadata and retries
	}
}

// fetchCode returns the result of readCode, adjusted for the given version of Fetch.
func fetchCode(err error, version int16) int16 {
	switch code := readCode(err); {
	case code == codeStorageError && version < 6: // older clients do not know this code
		return codeNotLeader
	case version >= 13 && err != nil && reason.Of(err).Reason == reason.TopicNotFound:
		return codeUnknownTopicID
	default:
		return code
	}
}
