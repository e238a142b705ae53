package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// Groups describes, configures and deletes consumer groups.
type Groups struct {
	*core
	lagMonitor *lag.Monitor
}

// ListGroups returns the consumer groups that the caller may describe, sorted by name.
func (a *Groups) ListGroups(ctx context.Context, _ *streamhousev1.ListGroupsRequest) (*streamhousev1.ListGroupsResponse, error) {
	view, err := a.locator.ViewWithShards(ctx)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]*streamhousev1.GroupListing)
	for range listAttempts {
		err = a.collectGroups(ctx, view, byName)
		if view.CheckMoves() == nil {
			a.locator.CatchUp(ctx) // a source may have released a slot before this node has learned that the move is finished
		}
		latest := a.meta.View()
		if slots.MovedBetween(view, latest) == (slots.Set{}) {
			break
		}
		view = latest
	}
	if err != nil {
		return nil, err
	}
	groups := slices.SortedFunc(maps.Values(byName), func(x, y *streamhousev1.GroupListing) int { return cmp.Compare(x.Group, y.Group) })
	return &streamhousev1.ListGroupsResponse{Groups: groups}, nil
}

// listAttempts limits how often a listing is repeated because slots have moved, and it may have missed their groups.
const listAttempts = 3

// collectGroups adds the groups of all shards that the caller may describe to byName. Both shards of a move may list a
// group.
func (a *Groups) collectGroups(ctx context.Context, view *fsm.View, byName map[string]*streamhousev1.GroupListing) error {
	var mu sync.Mutex
	eg, egCtx := errgroup.WithContext(ctx)
	eg.SetLimit(statusConcurrency)
	for _, number := range slots.Shards(view) {
		eg.Go(func() error {
			found, _, err := a.broker.ShardGroups(egCtx, number)
			mu.Lock()
			defer mu.Unlock()
			for _, g := range found {
				if !a.locator.IsHidden(ctx, access.Group(g.Name)) {
					byName[g.Name] = &streamhousev1.GroupListing{Group: g.Name, State: groupStateToProto(&g.State), Members: int32(len(g.Members)), Shard: number}
				}
			}
			return err
		})
	}
	return eg.Wait()
}

// DescribeGroup returns a group with its members, assignments, offsets and lag.
func (a *Groups) DescribeGroup(ctx context.Context, r *streamhousev1.DescribeGroupRequest) (*streamhousev1.DescribeGroupResponse, error) {
	g, err := a.completeGroup(ctx, r.GetGroup())
	if err != nil {
		return nil, err
	}
	res := &streamhousev1.DescribeGroupResponse{
		Group: g.Name, State: groupStateToProto(&g.State), Epoch: g.Epoch, Shard: g.Shard, Coordinator: g.Coordinator, Undoable: g.Undoable,
	}
	for _, m := range g.Members {
		res.Members = append(res.Members, &streamhousev1.GroupMember{
			MemberId: m.Spec.MemberID, InstanceId: m.Spec.InstanceID, ClientId: m.Spec.ClientID, ClientHost: m.Spec.ClientHost,
			MemberEpoch: m.Epoch, Topics: m.Spec.Topics, Away: m.Away, Protocol: string(m.Spec.Protocol()),
			Assigned: PartitionsToProto(m.Assigned), Revoking: PartitionsToProto(m.Revoking),
		})
	}
	for _, p := range g.Partitions {
		res.Partitions = append(res.Partitions, &streamhousev1.GroupPartition{
			Topic: p.Topic, Partition: p.Partition, CommittedOffset: p.Committed, Metadata: p.Metadata,
			LogStartOffset: p.LogStart, HighWatermark: p.HighWatermark, Lag: p.Lag, LagSeconds: p.LagSeconds, MemberId: p.MemberID,
			LogEndOffset: p.LogEnd, Expired: p.Expired, LagUnknown: p.LacksCommit(),
		})
	}
	return res, nil
}

func groupStateToProto(g *group.State) streamhousev1.GroupState {
	switch {
	case len(g.Members) == 0:
		return streamhousev1.GroupState_GROUP_STATE_EMPTY
	case g.Reconciling:
		return streamhousev1.GroupState_GROUP_STATE_REBALANCING
	default:
		return streamhousev1.GroupState_GROUP_STATE_STABLE
	}
}

// PartitionsToProto converts an assignment to its messages.
func PartitionsToProto(list []broker.TopicPartitions) []*streamhousev1.TopicPartitions {
	var out []*streamhousev1.TopicPartitions
	for _, tp := range list {
		out = append(out, &streamhousev1.TopicPartitions{Topic: tp.Topic, Partitions: tp.Partitions, PartitionIds: tp.IDs})
	}
	return out
}

// DeleteGroup deletes an empty group and its committed offsets.
func (a *Groups) DeleteGroup(ctx context.Context, r *streamhousev1.DeleteGroupRequest) (*streamhousev1.DeleteGroupResponse, error) {
	name := r.GetGroup()
	if err := a.auth.Authorize(ctx, access.Delete, access.Group(name)); err != nil {
		return nil, err
	}
	if err := locate.CheckKafkaGroupName(name); err != nil {
		return nil, err
	}
	previous, err := a.broker.FetchCommitted(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	revision, err := a.broker.GuardGroup(ctx, name)
	if err != nil {
		return nil, err
	}
	_, err = a.broker.RunGroupCommand(ctx, group.Command{Group: name, Delete: &group.Delete{}, Revision: revision})
	if err != nil && reason.Of(err).Reason == reason.GroupNotFound {
		return nil, a.groupNotFound(ctx, name)
	}
	return &streamhousev1.DeleteGroupResponse{}, a.broker.AuditOffsets(ctx, err, name, previous, "delete group %s", name)
}

// groupNotFound returns the error for a missing group. If the name is valid only under Kafka's rules, it returns an
// invalid name error instead.
func (a *Groups) groupNotFound(ctx context.Context, name string) error {
	view, _ := a.locator.CurrentView(ctx)
	if _, isQueue := view.ShareGroup(name); isQueue {
		return group.NotConsumerGroup(name)
	}
	if err := locate.CheckGroupName(name); err != nil {
		return err
	}
	hint := ""
	if view.FeatureLevel() >= fsm.FeatureLevelUndelete {
		if _, err := a.broker.PlanUndo(ctx, name, 0); err == nil { // the group is missing whether or not this query succeeds
			hint = `; "streamhouse group undo" can restore the offsets that it had`
		}
	}
	return reason.New(reason.GroupNotFound, "consumer group %q does not exist: it has no members and no committed offsets%s", name, hint)
}
