package kafka

import "github.com/streamhouse/streamhouse/internal/reason"

// shareFetchCode returns the error code of a partition in a ShareFetch response. Apart from a missing permission, it
// returns only codes that the Java client, librdkafka and franz-go all retry without involving the application.
func shareFetchCode(err error) int16 {
	switch code := readCode(err); {
	case err != nil && reason.Of(err).Reason == reason.TopicNotFound:
		return codeUnknownTopicID
	case code == codeUnknown, code == codeOffsetOutOfRange:
		return codeStorageError
	default:
		return code
	}
}

// acknowledgeCode returns the error code of a partition's acknowledgements. Clients may repeat them after a timeout or a
// storage error, and report the other codes to the application.
func acknowledgeCode(err error) int16 {
	if err == nil {
		return 0
	}
	switch reason.Of(err).Reason {
	case reason.LockLost, reason.AlreadySettled:
		return codeInvalidRecordState
	case reason.InvalidField:
		return codeInvalidRequest
	case reason.GroupNotFound:
		return codeUnknownTopicOrPartition
	case reason.OutcomeUnknown, reason.DeadlineExceeded, reason.Canceled, reason.PermissionDenied:
		return codeOf(err)
	default:
		return shareFetchCode(err)
	}
}
