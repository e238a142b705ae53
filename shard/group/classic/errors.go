package classic

import (
	"errors"
	"fmt"

	"github.com/streamhouse/streamhouse/internal/reason"
)

// Errors of the classic protocol. Clients handle each of them differently.
var (
	// ErrUnknownMember means that the group has no such member.
	ErrUnknownMember = reason.Sentinel(reason.UnknownMember, "the group has no such member")
	// ErrMemberIDRequired tells a new member to rejoin with the id in the result.
	ErrMemberIDRequired = errors.New("the member must rejoin with its assigned member id")
	// ErrRebalancing means that the members must rejoin.
	ErrRebalancing = reason.Sentinel(reason.FencedMemberEpoch, "the group is rebalancing")
	// ErrConverted means that the coordinator assigns the group's partitions, so that this package does not serve it.
	ErrConverted = fmt.Errorf("%w: it has members that use the consumer protocol", ErrRebalancing)
	// ErrIllegalGeneration means that the member has missed a rebalance.
	ErrIllegalGeneration = reason.Sentinel(reason.FencedMemberEpoch, "the member's generation is not the group's current generation")
	// ErrInconsistentProtocol means that the member has no protocol in common with the other members.
	ErrInconsistentProtocol = reason.Sentinel(reason.GroupNotEmpty, "the member's protocol is incompatible with the group's")
	// ErrFencedInstance means that a newer member has the instance id.
	ErrFencedInstance = reason.Sentinel(reason.InstanceIDInUse, "a newer member has this instance id")
	// ErrTooLarge means that the group's subscriptions and assignments exceed the size limit.
	ErrTooLarge = reason.Sentinel(reason.GroupFull, fmt.Sprintf("the subscriptions and assignments of the group exceed the limit of %d bytes", maxBytes))
	// ErrFull means that the group has reached the limit on members or on pending member ids.
	ErrFull = reason.Sentinel(reason.GroupFull, fmt.Sprintf("the group has reached the limit of %d members or %d pending members", maxMembers, maxPending))
	// ErrNotCoordinator means that this replica no longer leads the shard.
	ErrNotCoordinator = reason.Sentinel(reason.NotLeader, "this node is no longer the group's coordinator")
)
