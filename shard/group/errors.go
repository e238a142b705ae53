package group

import (
	"fmt"
	"strconv"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/reason"
)

var (
	// ErrUnknownMember means that the member never joined, has left, or was removed after its session expired. The
	// member owns no partitions, and may rejoin with epoch 0.
	ErrUnknownMember = reason.Sentinel(reason.UnknownMember, "the group has no such member")
	// ErrFencedEpoch means that the member's epoch does not match the coordinator's. The member must drop its
	// partitions and rejoin with epoch 0.
	ErrFencedEpoch = reason.Sentinel(reason.FencedMemberEpoch, "the member's epoch is stale")
	// ErrInstanceInUse means that another live member has this instance id.
	ErrInstanceInUse = reason.Sentinel(reason.InstanceIDInUse, "another live member has this instance id")
	// ErrNotOwned means that a member tried to commit an offset for a partition that it does not own.
	ErrNotOwned = reason.Sentinel(reason.PartitionNotOwned, "the member does not own the partition")
	// ErrStaleCommit means that a newer commit from the member is already stored. Nothing has changed.
	ErrStaleCommit = reason.Sentinel(reason.StaleCommit, "a newer commit from this member is already stored")
	// ErrFull means that the group has reached maxMembers.
	ErrFull = reason.Sentinel(reason.GroupFull, "the group has reached its member limit")
	// ErrNotEmpty means that the operation requires a group without members.
	ErrNotEmpty = reason.Sentinel(reason.GroupNotEmpty, "the group has members")
	// ErrClassic is wrapped by the error for a member that joins a classic group which cannot be converted. It has the
	// same reason as ErrNotEmpty.
	ErrClassic = reason.Sentinel(reason.GroupNotEmpty, "the group has members that use Kafka's classic protocol")
	// errMixedGroupsLevel explains why a member was rejected for its protocol.
	errMixedGroupsLevel = fmt.Errorf("a running group can change its protocol from feature level %d", fsm.FeatureLevelMixedGroups)
	// errClassicTooLarge reports maxClassicBytes.
	errClassicTooLarge = reason.Sentinel(reason.GroupFull,
		fmt.Sprintf("the subscriptions of the group's classic members exceed the limit of %d bytes", maxClassicBytes))
	// errStaleConversion means that a classic group has changed since its Conversion was prepared. The member may retry.
	errStaleConversion = reason.Sentinel(reason.ReplicaNotReady, "the classic group rebalanced while it was being converted")
	// ErrNoGroup means that the group does not exist.
	ErrNoGroup = reason.Sentinel(reason.GroupNotFound, "the group does not exist")
	// ErrPartitionDeleted means that the topic of a partition was deleted.
	ErrPartitionDeleted = reason.Sentinel(reason.PartitionNotFound, "partition was deleted")
	// ErrLeaving means that a member tried to rejoin after its session expired but before its removal was committed.
	// The member may retry.
	ErrLeaving = reason.Sentinel(reason.ReplicaNotReady, "the member's previous session expired and its removal is still in progress")
)

// InstanceInUseError wraps ErrInstanceInUse and identifies the member that holds the instance id.
type InstanceInUseError struct {
	// Member is the member that holds the instance id.
	Member Spec
	// Wait is the remaining time of that member's session. If the member is dead, it is removed after this time.
	Wait time.Duration
}

// Error names the member and explains how to free the instance id.
func (e *InstanceInUseError) Error() string {
	return fmt.Sprintf("%s: member %q (client %q on %q); make it leave the group or, if it is dead, wait %s for its session to expire",
		ErrInstanceInUse, e.Member.MemberID, e.Member.ClientID, e.Member.ClientHost, e.Wait)
}

// ErrorReason implements reason.Carrier.
func (e *InstanceInUseError) ErrorReason() (reason.Reason, map[string]string) {
	return reason.InstanceIDInUse, map[string]string{
		"member_id": e.Member.MemberID, "wait_ms": strconv.FormatInt(e.Wait.Milliseconds(), 10),
	}
}

// Unwrap returns ErrInstanceInUse.
func (e *InstanceInUseError) Unwrap() error { return ErrInstanceInUse }

// ErrFeatureLevel means that some nodes may be too old to apply the entry. Nothing was written.
var ErrFeatureLevel = reason.Sentinel(reason.FeatureLevelTooLow, "consumer group membership requires a higher feature level")
