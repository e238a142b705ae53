package grpcserver

import (
	"errors"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// maxMessageBytes limits an error message, because it is sent in a header.
const maxMessageBytes = 2048

// reasonCodes maps every reason to its gRPC code. It must match docs/reference/errors.md.
var reasonCodes = map[reason.Reason]codes.Code{
	reason.None:                     codes.Internal,
	reason.InvalidField:             codes.InvalidArgument,
	reason.TopicNotFound:            codes.NotFound,
	reason.PartitionNotFound:        codes.NotFound,
	reason.NodeNotFound:             codes.NotFound,
	reason.ShardNotFound:            codes.NotFound,
	reason.TopicExists:              codes.AlreadyExists,
	reason.CorruptBatch:             codes.InvalidArgument,
	reason.RecordTooLarge:           codes.InvalidArgument,
	reason.RequestTooLarge:          codes.InvalidArgument,
	reason.OffsetOutOfRange:         codes.OutOfRange,
	reason.OutOfOrderSequence:       codes.FailedPrecondition,
	reason.ProducerFenced:           codes.FailedPrecondition,
	reason.UnknownProducer:          codes.FailedPrecondition,
	reason.DuplicateSequence:        codes.AlreadyExists,
	reason.NoLeader:                 codes.Unavailable,
	reason.NotLeader:                codes.Unavailable,
	reason.ShuttingDown:             codes.Unavailable,
	reason.OutcomeUnknown:           codes.Unavailable,
	reason.LogFull:                  codes.ResourceExhausted,
	reason.DiskFull:                 codes.ResourceExhausted,
	reason.TooManyInflightBytes:     codes.ResourceExhausted,
	reason.ObjectStoreUnavailable:   codes.Unavailable,
	reason.CorruptData:              codes.DataLoss,
	reason.DeadlineExceeded:         codes.DeadlineExceeded,
	reason.CannotPlaceReplicas:      codes.FailedPrecondition,
	reason.ReplicaNotReady:          codes.FailedPrecondition,
	reason.NodeIDInUse:              codes.FailedPrecondition,
	reason.WrongCluster:             codes.FailedPrecondition,
	reason.Internal:                 codes.Internal,
	reason.Canceled:                 codes.Canceled,
	reason.WrongNodeState:           codes.FailedPrecondition,
	reason.UnknownMember:            codes.FailedPrecondition,
	reason.FencedMemberEpoch:        codes.FailedPrecondition,
	reason.InstanceIDInUse:          codes.FailedPrecondition,
	reason.PartitionNotOwned:        codes.FailedPrecondition,
	reason.NothingToUndo:            codes.NotFound,
	reason.GroupNotFound:            codes.NotFound,
	reason.GroupNotEmpty:            codes.FailedPrecondition,
	reason.GroupFull:                codes.ResourceExhausted,
	reason.CoordinatorFull:          codes.ResourceExhausted,
	reason.FeatureLevelTooLow:       codes.FailedPrecondition,
	reason.StaleCommit:              codes.FailedPrecondition,
	reason.Unauthenticated:          codes.Unauthenticated,
	reason.PermissionDenied:         codes.PermissionDenied,
	reason.UserNotFound:             codes.NotFound,
	reason.TokenNotFound:            codes.NotFound,
	reason.UserExists:               codes.AlreadyExists,
	reason.NoAdministrator:          codes.FailedPrecondition,
	reason.InvalidTransactionState:  codes.FailedPrecondition,
	reason.ConcurrentTransactions:   codes.Unavailable,
	reason.TransactionAborted:       codes.Aborted,
	reason.TransactionNotFound:      codes.NotFound,
	reason.TooManyTransactions:      codes.ResourceExhausted,
	reason.OffsetConflict:           codes.Aborted,
	reason.SchemaNotFound:           codes.NotFound,
	reason.InvalidSchema:            codes.InvalidArgument,
	reason.IncompatibleSchema:       codes.FailedPrecondition,
	reason.SchemaChangeNotPermitted: codes.FailedPrecondition,
	reason.InvalidRecord:            codes.InvalidArgument,
	reason.Moved:                    codes.Unavailable,
	reason.CannotMove:               codes.FailedPrecondition,
	reason.TopicMirrored:            codes.FailedPrecondition,
	reason.TopicPromoting:           codes.Unavailable,
	reason.GroupMirrored:            codes.Unavailable,
	reason.MirrorNotFound:           codes.NotFound,
	reason.MirrorExists:             codes.AlreadyExists,
	reason.WrongMirrorState:         codes.FailedPrecondition,
	reason.MirrorSourceFailed:       codes.FailedPrecondition,
	reason.QueueExists:              codes.AlreadyExists,
	reason.WrongGroupType:           codes.FailedPrecondition,
	reason.QueueFull:                codes.FailedPrecondition,
	reason.AlreadySettled:           codes.FailedPrecondition,
	reason.LockLost:                 codes.FailedPrecondition,
	reason.TopicProtected:           codes.FailedPrecondition,
	reason.PreconditionFailed:       codes.FailedPrecondition,
	reason.ConfirmationRequired:     codes.FailedPrecondition,
}

// retryDelays holds the RetryInfo delay for each reason that maps to RESOURCE_EXHAUSTED.
var retryDelays = map[reason.Reason]time.Duration{
	reason.TooManyTransactions:  time.Second,
	reason.LogFull:              time.Second,
	reason.DiskFull:             5 * time.Second,
	reason.TooManyInflightBytes: 100 * time.Millisecond,
	reason.GroupFull:            5 * time.Second,
	reason.CoordinatorFull:      5 * time.Second,
}

// RetryDelay returns how long a client should wait before it retries after an error, if the reason has such a delay.
func RetryDelay(errReason reason.Reason) (time.Duration, bool) {
	delay, ok := retryDelays[errReason]
	return delay, ok
}

// CodeOf returns the gRPC code of a reason.
func CodeOf(errReason reason.Reason) codes.Code {
	if c, ok := reasonCodes[errReason]; ok {
		return c
	}
	return codes.Internal
}

// ReasonName returns the name of a reason as it appears in ErrorInfo.
func ReasonName(errReason reason.Reason) string {
	if errReason == reason.None {
		errReason = reason.Internal
	}
	return errReason.String()
}

// ToStatus converts an error to a gRPC status with a code, a message, ErrorInfo and, if a later retry can help,
// RetryInfo. A status that gRPC itself produced is returned unchanged. ToStatus returns nil for nil.
func ToStatus(err error) error {
	if err == nil {
		return nil
	}
	if st := nativeStatus(err); st != nil {
		return st.Err()
	}
	e := reason.Of(err)
	details := []protoadapt.MessageV1{
		&errdetails.ErrorInfo{Reason: ReasonName(e.Reason), Domain: streamhousev1.ErrorDomain, Metadata: e.Metadata},
	}
	if delay, ok := retryDelays[e.Reason]; ok {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(delay)})
	}
	st := status.New(CodeOf(e.Reason), TruncateMessage(e.Message))
	detailed, detailsErr := st.WithDetails(details...)
	if detailsErr != nil {
		return st.Err() // details cannot hold invalid UTF-8
	}
	return detailed.Err()
}

// nativeStatus returns the status of an error that gRPC itself produced, or nil for any other error.
func nativeStatus(err error) *status.Status {
	if _, hasReason := errors.AsType[*reason.Error](err); err != nil && !hasReason && reason.Of(err).Reason == reason.Internal {
		if st, ok := status.FromError(err); ok {
			return st
		}
	}
	return nil
}

// FromNativeStatus assigns a reason to the status with which gRPC itself has failed to read a request or send a
// response.
func FromNativeStatus(st *status.Status) *reason.Error {
	e := &reason.Error{Message: st.Message()}
	switch st.Code() {
	case codes.ResourceExhausted:
		e.Reason = reason.RequestTooLarge
	case codes.Canceled, codes.Unavailable: // the client has left
		e.Reason = reason.Canceled
	case codes.DeadlineExceeded:
		e.Reason = reason.DeadlineExceeded
	default: // the request is undecodable
		e.Reason = reason.InvalidField
	}
	return e
}

// TruncateMessage returns an error message as valid UTF-8 of limited length.
func TruncateMessage(text string) string {
	text = strings.ToValidUTF8(text, "?")
	if len(text) > maxMessageBytes {
		text = strings.ToValidUTF8(text[:maxMessageBytes], "") + "…"
	}
	return text
}

// FromStatus converts the status that another node returned back into the original error, so that forwarding preserves
// the code, reason and metadata. A status without a reason is a transport error. If the RPC was not sent, the node was
// unreachable. If it was sent, the outcome is unknown, unless the code shows that gRPC rejected it.
func FromStatus(err error, sent bool) error {
	if err == nil {
		return nil
	}
	st, _ := status.FromError(err)
	if info, errReason := streamhousev1.FindErrorInfo(st); info != nil && errReason != streamhousev1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		return &reason.Error{Reason: reason.Reason(errReason), Message: st.Message(), Metadata: info.GetMetadata(), Cause: err}
	}
	e := &reason.Error{Message: "request to another node failed: " + st.Message(), Cause: err}
	switch {
	case !sent:
		e.Reason = reason.NoLeader
	case st.Code() == codes.Unimplemented:
		e.Reason = reason.NotLeader
	case st.Code() == codes.ResourceExhausted:
		e.Reason = reason.RequestTooLarge // gRPC rejected the message without reading it
	default:
		e.Reason = reason.OutcomeUnknown
	}
	return e
}

// StreamError converts the error of one request in a stream to its protobuf message. The stream stays open.
func StreamError(err error) *streamhousev1.Error {
	e := reason.Of(err)
	return &streamhousev1.Error{
		Code: int32(CodeOf(e.Reason)), Reason: streamhousev1.ErrorReason(e.Reason), Message: TruncateMessage(e.Message), Metadata: e.Metadata,
	}
}
