package kafka

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
)

// After a transient failure, each request must get a code that the Java client retries.
func TestTransientGroupErrorsAreRetriable(t *testing.T) {
	failures := []error{context.Canceled, context.DeadlineExceeded, classic.ErrNotCoordinator, group.ErrLeaving, group.ErrFeatureLevel}
	for _, r := range []reason.Reason{reason.NoLeader, reason.OutcomeUnknown, reason.DiskFull, reason.LogFull, reason.ShuttingDown} {
		failures = append(failures, reason.New(r, "failed"))
	}
	movedCodes := []int16{codeCoordinatorNotAvailable, codeNotCoordinator}
	for _, err := range failures {
		require.Contains(t, movedCodes, heartbeatCode(err), err)
		require.Contains(t, append(movedCodes, codeRebalanceInProgress), syncGroupCode(err), err)
		require.Equal(t, codeCoordinatorLoading, listGroupsCode(err), err)
		for _, code := range []int16{groupCode(err), consumerHeartbeatCode(err), commitCode(err, 9), offsetFetchCode(err)} {
			require.Contains(t, append(movedCodes, codeCoordinatorLoading), code, err)
		}
	}
}

func TestPermanentGroupErrorCodes(t *testing.T) {
	require.Equal(t, codeInvalidRequest, groupCode(reason.Invalid("instance_id", "too long")))
	require.Equal(t, codeInvalidGroup, groupCode(errEmptyGroupID))
	require.Equal(t, codeInvalidCommitSize, commitCode(group.ErrTooManyOffsets, 9))
	require.Equal(t, codeIllegalGeneration, commitCode(group.ErrFencedEpoch, 8))
	require.Equal(t, codeStaleMemberEpoch, commitCode(group.ErrFencedEpoch, 9))
	require.Equal(t, codeGroupNotFound, consumerHeartbeatCode(group.ErrClassic))
}

func TestJoinOfAMirroredGroupGetsACodeThatItsClientRetries(t *testing.T) {
	err := reason.New(reason.GroupMirrored, "waiting")
	require.Equal(t, codeUnknownMember, joinGroupCode(err, []classic.Protocol{{Name: "custom"}, {Name: "range"}}))
	require.Equal(t, codeCoordinatorLoading, joinGroupCode(err, []classic.Protocol{{Name: "RoundRobinAssigner"}}))
	require.Equal(t, codeCoordinatorLoading, joinGroupCode(group.ErrLeaving, []classic.Protocol{{Name: "range"}}))
}
