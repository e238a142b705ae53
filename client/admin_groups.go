package client

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// GroupState is the state of a consumer group.
type GroupState string

// Consumer group states.
const (
	// GroupEmpty means that the group has committed offsets but no members.
	GroupEmpty GroupState = "empty"
	// GroupRebalancing means that some members have not reached their target assignment yet.
	GroupRebalancing GroupState = "rebalancing"
	// GroupStable means that every member has its target assignment.
	GroupStable GroupState = "stable"
)

func groupStateFrom(s streamhousev1.GroupState) GroupState {
	return GroupState(strings.ToLower(strings.TrimPrefix(s.String(), "GROUP_STATE_")))
}

// GroupSummary describes a consumer group without the details of its members and offsets.
type GroupSummary struct {
	// Name is the name of the group.
	Name string
	// State is the state of the group.
	State GroupState
	// Members is the number of members.
	Members int
	// Shard is the shard whose leader coordinates the group.
	Shard uint32
}

// Group describes a consumer group, its members and its committed offsets.
type Group struct {
	// Name is the name of the group.
	Name string
	// State is the state of the group.
	State GroupState
	// Epoch increases with every rebalance.
	Epoch int32
	// Coordinator is the ID of the node that leads Shard.
	Coordinator string
	// Shard is the shard that stores the group. A hash of the group's name determines the shard.
	Shard uint32
	// Members is sorted by member ID.
	Members []GroupMember
	// Partitions lists every partition of the topics that the group subscribes to or has committed offsets for, sorted
	// by topic and number. For a group that never had members, it lists only the partitions with a committed offset.
	Partitions []GroupPartition
	// Undoable is the latest change to the offsets that [Admin.UndoGroup] can revert, or nil if there is none.
	Undoable *GroupChange
}

// GroupMember describes one member of a consumer group.
type GroupMember struct {
	// ID is the member ID, which the consumer generates when it is created.
	ID string
	// InstanceID is the instance ID of a static member, and empty for other members.
	InstanceID string
	// ClientID is the member's Config.ClientID.
	ClientID string
	// Host is the address that the member connects from.
	Host string
	// Epoch is the group epoch that the member has reached.
	Epoch int32
	// Topics lists the subscribed topics, sorted by name.
	Topics []string
	// Assigned lists the partitions assigned to the member. Revoking lists the partitions that it has yet to release.
	Assigned, Revoking []TopicPartition
	// Away is true for a static member that has left temporarily. It keeps its partitions until its session expires.
	Away bool
	// Protocol is "classic" or "consumer" for the two protocols of Kafka clients, and "grpc" for other members. It is
	// empty if the node is too old to report it.
	Protocol string
}

// GroupPartition describes a consumer group's progress in one partition.
type GroupPartition struct {
	TopicPartition

	// Committed is the committed offset, or nil if there is none.
	Committed *Committed
	// LogStartOffset is the first retained offset. HighWatermark is the offset after the last record that consumers can
	// read.
	LogStartOffset, HighWatermark int64
	// LogEndOffset also includes the transaction markers and uncommitted records after HighWatermark. It equals
	// HighWatermark if the cluster does not report it.
	LogEndOffset int64
	// Lag is the number of records between the committed offset and the high watermark. It is counted from the log
	// start offset instead if that is higher. If LagUnknown is set, Lag is only an upper limit.
	Lag int64
	// LagUnknown means that the partition has records, but no committed offset. A consumer may have started anywhere,
	// so Lag counts all records, and LagTime is nil.
	LagUnknown bool
	// Expired is the number of unread offsets that retention has deleted behind a job that waits in a queue. The group
	// passes them without an error, and Lag excludes them.
	Expired int64
	// LagTime is the age of the oldest unread record, or 0 if there is none. It is nil if the cluster does not know the
	// age, or if its release does not report it.
	LagTime *time.Duration
	// MemberID identifies the member that owns the partition, and is empty if there is no owner.
	MemberID string
}

// Lag returns the total lag of the group over all its partitions. It is only an upper limit unless [Group.LagKnown]
// returns true.
func (g Group) Lag() int64 {
	sum := int64(0)
	for _, p := range g.Partitions {
		sum += p.Lag
	}
	return sum
}

// LagKnown reports whether the lag of every partition is known.
func (g Group) LagKnown() bool {
	return !slices.ContainsFunc(g.Partitions, func(p GroupPartition) bool { return p.LagUnknown })
}

// LagTime returns the age of the group's oldest unread record, or 0 if there is none. It returns false if the age is
// unknown for any partition.
func (g Group) LagTime() (time.Duration, bool) {
	var oldest time.Duration
	for _, p := range g.Partitions {
		if p.LagTime == nil {
			return 0, false
		}
		oldest = max(oldest, *p.LagTime)
	}
	return oldest, true
}

// ListGroups returns all consumer groups, sorted by name.
func (a *Admin) ListGroups(ctx context.Context) ([]GroupSummary, error) {
	res, err := request(ctx, a.c, idempotent, api.ListGroups, &streamhousev1.ListGroupsRequest{})
	if err != nil {
		return nil, err
	}
	out := make([]GroupSummary, 0, len(res.GetGroups()))
	for _, g := range res.GetGroups() {
		out = append(out, GroupSummary{Name: g.GetGroup(), State: groupStateFrom(g.GetState()), Members: int(g.GetMembers()), Shard: g.GetShard()})
	}
	return out, nil
}

// DescribeGroup returns a consumer group with its members, offsets and lag, or [ErrGroupNotFound].
func (a *Admin) DescribeGroup(ctx context.Context, name string) (Group, error) {
	res, err := request(ctx, a.c, idempotent, api.DescribeGroup, &streamhousev1.DescribeGroupRequest{Group: name})
	if err != nil {
		return Group{}, err
	}
	g := Group{Name: res.GetGroup(), State: groupStateFrom(res.GetState()), Epoch: res.GetEpoch(), Coordinator: res.GetCoordinator(), Shard: res.GetShard()}
	if c := res.GetUndoable(); c != nil {
		g.Undoable = new(groupChangeFrom(c))
	}
	for _, m := range res.GetMembers() {
		g.Members = append(g.Members, GroupMember{
			ID: m.GetMemberId(), InstanceID: m.GetInstanceId(), ClientID: m.GetClientId(), Host: m.GetClientHost(), Epoch: m.GetMemberEpoch(),
			Topics: m.GetTopics(), Assigned: partitionsFrom(m.GetAssigned()), Revoking: partitionsFrom(m.GetRevoking()), Away: m.GetAway(),
			Protocol: m.GetProtocol(),
		})
	}
	for _, p := range res.GetPartitions() {
		gp := GroupPartition{
			TopicPartition: TopicPartition{p.GetTopic(), p.GetPartition()}, LogStartOffset: p.GetLogStartOffset(),
			HighWatermark: p.GetHighWatermark(), LogEndOffset: max(p.GetLogEndOffset(), p.GetHighWatermark()),
			Lag: p.GetLag(), Expired: p.GetExpired(), MemberID: p.GetMemberId(),
			LagUnknown: p.GetCommittedOffset() < 0 && p.GetLag() > 0, // not every release sets lag_unknown
		}
		if p.LagSeconds != nil && !gp.LagUnknown {
			gp.LagTime = new(time.Duration(p.GetLagSeconds() * float64(time.Second)).Round(time.Millisecond))
		}
		if p.GetCommittedOffset() >= 0 {
			gp.Committed = &Committed{p.GetCommittedOffset(), p.GetMetadata()}
		}
		g.Partitions = append(g.Partitions, gp)
	}
	return g, nil
}

func partitionsFrom(list []*streamhousev1.TopicPartitions) []TopicPartition {
	var out []TopicPartition
	for _, tp := range list {
		for _, number := range tp.GetPartitions() {
			out = append(out, TopicPartition{tp.GetTopic(), number})
		}
	}
	return sortPartitions(out)
}

// DeleteGroup deletes a consumer group and its committed offsets. It returns [ErrGroupNotFound] if the group does not
// exist and [ErrGroupNotEmpty] if it has members.
func (a *Admin) DeleteGroup(ctx context.Context, name string) error {
	_, err := request(ctx, a.c, nonIdempotent, api.DeleteGroup, &streamhousev1.DeleteGroupRequest{Group: name})
	return err
}

// CommittedOffsets returns a group's committed offsets for the given partitions of a topic, or for all partitions if
// none are given. The result is keyed by partition number.
func (a *Admin) CommittedOffsets(ctx context.Context, group, topic string, partitions ...int32) (map[int32]Committed, error) {
	offsets, err := a.c.getOffsets(ctx, group, topic, partitions...)
	if err != nil {
		return nil, err
	}
	out := make(map[int32]Committed, len(offsets))
	for _, o := range offsets {
		out[o.GetPartition()] = Committed{o.GetOffset(), o.GetMetadata()}
	}
	return out, nil
}

// CommitOffsets atomically sets a group's committed offsets for a topic. It returns [ErrGroupNotEmpty] if the group has
// members and [ErrOffsetOutOfRange] if an offset is above the high watermark. To move a group as an operator, use
// [Admin.ResetOffsets], which can always be undone.
func (a *Admin) CommitOffsets(ctx context.Context, group, topic string, offsets map[int32]Committed) error {
	req := &streamhousev1.CommitOffsetRequest{Group: group, Topic: topic}
	for _, p := range slices.Sorted(maps.Keys(offsets)) {
		req.Offsets = append(req.Offsets, &streamhousev1.CommittedOffset{Partition: p, Offset: offsets[p].Offset, Metadata: offsets[p].Metadata})
	}
	_, err := request(ctx, a.c, idempotent, api.CommitOffset, req)
	return err
}
