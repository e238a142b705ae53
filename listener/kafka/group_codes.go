package kafka

import (
	"errors"
	"slices"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// Clients handle a different set of error codes for each group request, and most treat any other code as fatal.
// groupCode returns the codes that all group requests share. The functions after it adjust the result for individual
// request types.

// errEmptyGroupID rejects an empty group id in the requests for which Kafka requires one.
var errEmptyGroupID = reason.Invalid("group", "the group id must not be empty")

// groupCode returns the code for an error from the group coordinator.
func groupCode(err error) int16 {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, classic.ErrMemberIDRequired):
		return codeMemberIDRequired
	case errors.Is(err, classic.ErrRebalancing):
		return codeRebalanceInProgress
	case errors.Is(err, classic.ErrIllegalGeneration):
		return codeIllegalGeneration
	case errors.Is(err, classic.ErrInconsistentProtocol):
		return codeInconsistentProtocol
	case errors.Is(err, classic.ErrFencedInstance):
		return codeFencedInstance
	}
	switch e := reason.Of(err); e.Reason {
	case reason.NoLeader, reason.NotLeader, reason.Moved, reason.ShardNotFound, reason.ShuttingDown, reason.Unauthenticated, reason.Canceled:
		return codeNotCoordinator
	case reason.ReplicaNotReady, reason.OutcomeUnknown, reason.DeadlineExceeded, reason.FeatureLevelTooLow, reason.DiskFull, reason.LogFull,
		reason.TooManyInflightBytes, reason.GroupMirrored:
		return codeCoordinatorLoading
	case reason.InvalidField:
		if e.Metadata["field"] == "group" {
			return codeInvalidGroup
		}
		return codeInvalidRequest
	case reason.GroupNotEmpty:
		return codeGroupNotEmpty
	case reason.GroupNotFound, reason.WrongGroupType:
		return codeGroupNotFound
	case reason.GroupFull, reason.CoordinatorFull:
		return codeGroupFull
	case reason.UnknownMember:
		return codeUnknownMember
	case reason.FencedMemberEpoch, reason.PartitionNotOwned:
		return codeFencedMemberEpoch
	case reason.InstanceIDInUse:
		return codeUnreleasedInstance
	default:
		return codeOf(err)
	}
}

// replaceCode maps the code from to the code to, and returns any other code unchanged.
func replaceCode(code, from, to int16) int16 {
	if code == from {
		return to
	}
	return code
}

// standardAssignors are the names that most client libraries use for their built-in assignors.
var standardAssignors = []string{"range", "roundrobin", "sticky", "cooperative-sticky"}

// joinGroupCode returns the code for JoinGroup.
//
// A consumer may wait for minutes until a mirrored group is taken over. sarama, franz-go and librdkafka 1.5 would report
// COORDINATOR_LOAD_IN_PROGRESS to the application, but they retry UNKNOWN_MEMBER_ID without a limit. They do so without a
// backoff, which is safe because the coordinator has held the join. KafkaJS 1.15 stops at that code, and is recognized by
// the name of its assignor.
func joinGroupCode(err error, protocols []classic.Protocol) int16 {
	if err != nil && reason.Of(err).Reason == reason.GroupMirrored &&
		slices.ContainsFunc(protocols, func(p classic.Protocol) bool { return slices.Contains(standardAssignors, p.Name) }) {
		return codeUnknownMember
	}
	if isWrongGroupType(err) {
		return codeInconsistentProtocol
	}
	return groupCode(err)
}

func isWrongGroupType(err error) bool {
	return err != nil && reason.Of(err).Reason == reason.WrongGroupType
}

// syncGroupCode returns the code for SyncGroup. The Java client does not handle COORDINATOR_LOAD_IN_PROGRESS in this
// response.
func syncGroupCode(err error) int16 {
	return replaceCode(groupCode(err), codeCoordinatorLoading, codeRebalanceInProgress)
}

// heartbeatCode returns the code for Heartbeat. The Java client does not handle COORDINATOR_LOAD_IN_PROGRESS in this
// response.
func heartbeatCode(err error) int16 {
	return replaceCode(groupCode(err), codeCoordinatorLoading, codeCoordinatorNotAvailable)
}

// listGroupsCode returns the code for ListGroups. The request names no group, so admin clients do not retry it after
// NOT_COORDINATOR.
func listGroupsCode(err error) int16 {
	return replaceCode(groupCode(err), codeNotCoordinator, codeCoordinatorLoading)
}

// consumerHeartbeatCode returns the code for ConsumerGroupHeartbeat and ShareGroupHeartbeat.
func consumerHeartbeatCode(err error) int16 {
	switch {
	case errors.Is(err, group.ErrInvalidPattern):
		return codeInvalidRegex
	case errors.Is(err, group.ErrClassic):
		return codeGroupNotFound // Kafka returns this code for a classic group that it cannot convert
	default:
		return replaceCode(groupCode(err), codeInvalidGroup, codeInvalidRequest)
	}
}

// commitCode returns the code for OffsetCommit. Versions below 9 predate the codes of the consumer protocol.
func commitCode(err error, version int16) int16 {
	code, noGroup := groupCode(err), errors.Is(err, group.ErrMemberOfNoGroup)
	switch {
	case version < 9 && (noGroup || code == codeFencedMemberEpoch):
		return codeIllegalGeneration
	case noGroup:
		return codeGroupNotFound
	case code == codeFencedMemberEpoch:
		return codeStaleMemberEpoch
	case errors.Is(err, group.ErrStaleCommit): // NOT_COORDINATOR would make the forwarding node repeat the commit
		return codeCoordinatorNotAvailable
	case code == codeGroupNotEmpty: // a member joined while a non-member's commit was in flight
		return codeUnknownMember
	default:
		return replaceCode(code, codeGroupFull, codeInvalidCommitSize)
	}
}

// offsetFetchCode returns the code for OffsetFetch.
func offsetFetchCode(err error) int16 {
	return replaceCode(groupCode(err), codeFencedMemberEpoch, codeStaleMemberEpoch)
}
