package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/client/internal/secure"
)

// Reason identifies why the cluster rejected a request, for example "TOPIC_NOT_FOUND". The reasons are listed in
// docs/reference/errors.md. Reason implements error, so that errors.Is(err, client.ErrTopicNotFound) works for any
// error returned by this package.
type Reason string

// Error returns the reason's name.
func (r Reason) Error() string { return string(r) }

// Reasons that applications commonly handle. Any other reason is available as Error.Reason.
const (
	// ErrInvalidField means that a field of the request is invalid. Error.Metadata["field"] names the field.
	ErrInvalidField Reason = "INVALID_FIELD"
	// ErrTopicNotFound means that the topic does not exist.
	ErrTopicNotFound Reason = "TOPIC_NOT_FOUND"
	// ErrPartitionNotFound means that the topic has no partition with this number.
	ErrPartitionNotFound Reason = "PARTITION_NOT_FOUND"
	// ErrTopicExists means that a topic with this name already exists.
	ErrTopicExists Reason = "TOPIC_EXISTS"
	// ErrTopicProtected means that the topic has the config deletion.protection.enable, and that the request could
	// delete the topic or its records.
	ErrTopicProtected Reason = "TOPIC_PROTECTED"
	// ErrConfirmationRequired means that the change of a topic can delete records; see [TopicChange].Confirm.
	ErrConfirmationRequired Reason = "CONFIRMATION_REQUIRED"
	// ErrNodeNotFound means that the cluster has no node with this ID.
	ErrNodeNotFound Reason = "NODE_NOT_FOUND"
	// ErrWrongCluster means that an address leads to a node of another cluster. See [Config].ClusterID.
	ErrWrongCluster Reason = "WRONG_CLUSTER"
	// ErrCannotMove means that the state of the cluster does not allow a move, or that a move was canceled.
	ErrCannotMove Reason = "CANNOT_MOVE"
	// ErrRecordTooLarge means that a record exceeds the topic's max.message.bytes, a limit of the node, or the size of
	// the producer's buffer.
	ErrRecordTooLarge Reason = "RECORD_TOO_LARGE"
	// ErrInvalidRecord means that a record failed the topic's schema validation, so its whole batch was rejected.
	// Error.Metadata["index"] is the position of that record in the batch.
	ErrInvalidRecord Reason = "INVALID_RECORD"
	// ErrOffsetOutOfRange means that the offset is below the log start offset or above the high watermark.
	ErrOffsetOutOfRange Reason = "OFFSET_OUT_OF_RANGE"
	// ErrNoLeader means that no leader was available before the deadline. Nothing was written.
	ErrNoLeader Reason = "NO_LEADER"
	// ErrOutcomeUnknown means that the write may or may not have been applied.
	ErrOutcomeUnknown Reason = "OUTCOME_UNKNOWN"
	// ErrLogFull means that a node's local log is full because uploads to the object store are failing, or that the
	// node cannot audit a change because its audit log is blocked. Nothing was written.
	ErrLogFull Reason = "LOG_FULL"
	// ErrDiskFull means that a node's disk is full. Nothing was written.
	ErrDiskFull Reason = "DISK_FULL"
	// ErrCorruptData means that stored data is missing or failed checksum verification.
	ErrCorruptData Reason = "CORRUPT_DATA"
	// ErrUnknownMember means that the member's session has expired. A Consumer rejoins automatically.
	ErrUnknownMember Reason = "UNKNOWN_MEMBER"
	// ErrStaleCommit means that a newer commit or change is already stored. Nothing has changed.
	ErrStaleCommit Reason = "STALE_COMMIT"
	// ErrFencedMember means that the member's epoch is stale. A Consumer rejoins automatically.
	ErrFencedMember Reason = "FENCED_MEMBER_EPOCH"
	// ErrInstanceInUse means that another live member uses the same instance ID.
	ErrInstanceInUse Reason = "INSTANCE_ID_IN_USE"
	// ErrNotOwned means that the consumer does not own the partition, or has lost it.
	ErrNotOwned Reason = "PARTITION_NOT_OWNED"
	// ErrGroupNotFound means that the group has neither members nor committed offsets, or that the queue does not exist.
	ErrGroupNotFound Reason = "GROUP_NOT_FOUND"
	// ErrNothingToUndo means that the group has no saved offsets, or none for the requested change.
	ErrNothingToUndo Reason = "NOTHING_TO_UNDO"
	// ErrGroupNotEmpty means that the operation is not allowed while the group has members.
	ErrGroupNotEmpty Reason = "GROUP_NOT_EMPTY"
	// ErrGroupFull means that the group has reached the maximum number of members.
	ErrGroupFull Reason = "GROUP_FULL"
	// ErrCoordinatorFull means that the shard that coordinates the group has reached its limit of groups, members,
	// subscriptions or committed offsets.
	ErrCoordinatorFull Reason = "COORDINATOR_FULL"
	// ErrFeatureLevelTooLow means that a node of the cluster is too old to support the request. Nothing was written.
	ErrFeatureLevelTooLow Reason = "FEATURE_LEVEL_TOO_LOW"
	// ErrUnauthenticated means that the credentials are missing, unknown or expired, or that the user is disabled.
	ErrUnauthenticated Reason = "UNAUTHENTICATED"
	// ErrPermissionDenied means that the user lacks a permission. The message names the permission.
	ErrPermissionDenied Reason = "PERMISSION_DENIED"
	// ErrUserNotFound means that the user does not exist.
	ErrUserNotFound Reason = "USER_NOT_FOUND"
	// ErrUserExists means that a user with this name already exists.
	ErrUserExists Reason = "USER_EXISTS"
)

const (
	reasonNotLeader       Reason = "NOT_LEADER"
	reasonShuttingDown    Reason = "SHUTTING_DOWN"
	reasonInflight        Reason = "TOO_MANY_INFLIGHT_BYTES"
	reasonOutOfOrder      Reason = "OUT_OF_ORDER_SEQUENCE"
	reasonUnknownProducer Reason = "UNKNOWN_PRODUCER"
	reasonFencedProducer  Reason = "PRODUCER_FENCED"
	reasonDuplicate       Reason = "DUPLICATE_SEQUENCE"
)

// Errors that originate in the client.
var (
	// ErrClosed means that the Client, Producer, Consumer or Transactor is closed.
	ErrClosed = errors.New("client is closed")
	// ErrDeliveryTimeout means that a record was not acknowledged within ProducerConfig.DeliveryTimeout, measured from
	// the first record of its batch. If the error also matches ErrOutcomeUnknown, the record may have been written.
	ErrDeliveryTimeout = errors.New("delivery timed out")
	// ErrMaxPollInterval means that Poll was not called within ConsumerConfig.MaxPollInterval, so the consumer left its
	// group and lost its partitions. The next Poll rejoins the group.
	ErrMaxPollInterval = errors.New("max poll interval exceeded: the consumer has left its group")
	// ErrNoOffset means that a partition has no committed offset and ConsumerConfig.Reset is ResetNone.
	ErrNoOffset = errors.New("no committed offset and no reset policy")
)

// Error describes a request that a node rejected or that did not reach a node.
type Error struct {
	// Code is the gRPC status code.
	Code codes.Code
	// Reason is the reason that the node returned, or empty if there is none.
	Reason Reason
	// Message is a human-readable description.
	Message string
	// Metadata holds details that depend on the reason, such as "log_start_offset". They are listed in
	// docs/reference/errors.md.
	Metadata map[string]string
	// RetryDelay is the backoff that the node requested, or 0 if it requested none.
	RetryDelay time.Duration
	// NotSent reports that the request certainly did not reach a node of the cluster.
	NotSent bool
}

// Error returns the message, followed by the reason if there is one.
func (e *Error) Error() string {
	msg := e.Message
	if msg == "" {
		msg = strings.ToLower(e.Code.String())
	}
	// A well-formed record that its topic rejects shares its reason with a corrupt batch, which would mislead a reader.
	if e.Reason == "" || e.Reason == "CORRUPT_BATCH" && e.Metadata["field"] != "" {
		return msg
	}
	return msg + " (" + string(e.Reason) + ")"
}

// GRPCStatus returns the error as a gRPC status, which lets status.Code and status.FromError handle it.
func (e *Error) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// Is reports whether target is the error's [Reason]. A request that was canceled or timed out also matches
// [context.Canceled] or [context.DeadlineExceeded].
func (e *Error) Is(target error) bool {
	if r, ok := target.(Reason); ok {
		return r == e.Reason
	}
	switch e.Code {
	case codes.Canceled:
		return target == context.Canceled
	case codes.DeadlineExceeded:
		return target == context.DeadlineExceeded
	default:
		return false
	}
}

// ConfigError reports an invalid value in a [Config], [ProducerConfig], [ConsumerConfig] or [WorkerConfig].
type ConfigError struct {
	// Field is the name of the invalid field.
	Field string
	// Problem says what is wrong and which values are valid.
	Problem string
}

// Error returns the field name followed by the problem.
func (e *ConfigError) Error() string { return e.Field + ": " + e.Problem }

func configError(field, format string, args ...any) error {
	return &ConfigError{field, fmt.Sprintf(format, args...)}
}

// PartitionError is an error that affects a single partition.
type PartitionError struct {
	TopicPartition

	// Err is the underlying error.
	Err error
}

// Error returns the partition followed by the underlying error.
func (e *PartitionError) Error() string { return fmt.Sprintf("%s: %v", e.TopicPartition, e.Err) }

// Unwrap returns the underlying error.
func (e *PartitionError) Unwrap() error { return e.Err }

// RecordError reports the failure of one record passed to [Producer.ProduceSync].
type RecordError struct {
	// Index is the zero-based position of the record in the arguments.
	Index int
	// Record is the record that failed. Its offset is -1.
	Record *Record
	// Err is the underlying error.
	Err error
}

// Error returns the record's index and topic, followed by the underlying error.
func (e *RecordError) Error() string {
	return fmt.Sprintf("produce record %d to %s: %v", e.Index, e.Record.Topic, e.Err)
}

// Unwrap returns the underlying error.
func (e *RecordError) Unwrap() error { return e.Err }

// fromStatus converts a gRPC status error to an *Error. dialErr is the last dial error for addr. It is included in the
// message if the request was not sent because there was no connection.
func fromStatus(err error, addr string, sent bool, dialErr error) error {
	if err == nil {
		return nil
	}
	if _, known := errors.AsType[*Error](err); known {
		return err
	}
	st, ok := status.FromError(err)
	if !ok {
		return err // not a status error, for example io.EOF
	}
	e := &Error{Code: st.Code(), Message: st.Message(), NotSent: !sent}
	if info, _ := streamhousev1.FindErrorInfo(st); info != nil {
		e.Reason, e.Metadata = Reason(info.GetReason()), info.GetMetadata()
	}
	for _, d := range st.Details() {
		if d, ok := d.(*errdetails.RetryInfo); ok {
			e.RetryDelay = d.GetRetryDelay().AsDuration()
		}
	}
	if e.Code == codes.DeadlineExceeded && e.NotSent {
		e.Message = "timed out while connecting to " + addr
	}
	if e.Code == codes.Unavailable && e.Reason == "" {
		switch text, tlsHint := st.Message(), secure.Explain(addr, st.Message()); {
		case sent:
			e.Message = "lost the connection to " + addr
		case errors.Is(dialErr, errHandshakeTimeout):
			e.Message = addr + " accepted the connection but did not respond; the node may be paused or overloaded"
		case tlsHint != "":
			e.Message = tlsHint
		case strings.Contains(text, "server preface"), strings.Contains(text, "HTTP/1.1 header"): // grpc-go's messages for a server that does not speak HTTP/2
			e.Message = addr + " accepted the connection but does not speak gRPC; check whether it requires TLS or is the HTTP, Raft or gossip port"
		case dialErr != nil:
			e.Message = fmt.Sprintf("cannot reach %s: %s", addr, dialErr)
		default:
			e.Message = "cannot reach " + addr
		}
	}
	return e
}

// fromProto converts an error in a stream response to an *Error. It returns nil if p is nil.
func fromProto(p *streamhousev1.Error) error {
	if p == nil {
		return nil
	}
	e := &Error{Code: codes.Code(p.GetCode()), Message: p.GetMessage(), Metadata: p.GetMetadata()}
	if p.GetReason() != streamhousev1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		e.Reason = Reason(p.GetReason().Name())
	}
	return e
}

// invalidFieldError returns the same error that a node would return for an invalid field.
func invalidFieldError(field, format string, args ...any) error {
	return &Error{
		Code: codes.InvalidArgument, Reason: ErrInvalidField, Message: field + ": " + fmt.Sprintf(format, args...),
		Metadata: map[string]string{"field": field},
	}
}

// reasonOf returns the reason of err, or "" if it has none.
func reasonOf(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return ""
}

// explainUnimplemented returns ErrFeatureLevelTooLow with message if err means that the node is too old to have the
// requested method. Otherwise it returns err.
func explainUnimplemented(err error, message string) error {
	if status.Code(err) != codes.Unimplemented {
		return err
	}
	return &Error{Code: codes.Unimplemented, Reason: ErrFeatureLevelTooLow, Message: message}
}
