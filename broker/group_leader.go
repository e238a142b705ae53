package broker

import (
	"context"
	"slices"

	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/group/classic"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// LocalGroup is a handle to a consumer group that this node coordinates. It serves listeners whose clients connect
// directly to the coordinator. Its methods act only on this group, and do not repeat the permission check of
// Broker.LocalGroup.
type LocalGroup struct {
	name        string
	broker      *Broker
	coordinator *group.Coordinator
}

// LocalGroup returns a handle to a group that this node coordinates, if the caller may perform op on it. The group need
// not exist. Its name is validated only by the methods that can create it.
func (b *Broker) LocalGroup(ctx context.Context, op access.Operation, name string) (*LocalGroup, error) {
	if err := b.auth.Authorize(ctx, op, access.Group(name)); err != nil {
		return nil, err
	}
	coordinator, err := b.localCoordinator(ctx, name)
	if err != nil {
		return nil, err
	}
	return &LocalGroup{name, b, coordinator}, nil
}

// localCoordinator returns the coordinator of a consumer group, or an error if the coordinator is not on this node.
func (b *Broker) localCoordinator(ctx context.Context, name string) (*group.Coordinator, error) {
	number, err := b.locator.GroupShard(ctx, name)
	if err != nil {
		return nil, err
	}
	sh, err := b.locator.RequireLeader(number)
	if err != nil {
		return nil, err
	}
	return sh.GroupCoordinator(), nil
}

// ListedGroup is a group that this node coordinates.
type ListedGroup struct {
	group.NamedState
	// Rebalance is set while a classic group rebalances. NamedState then describes the previous generation, if there is
	// one.
	Rebalance *classic.Description
}

// LocalGroups returns the groups that this node coordinates and that the caller may describe.
func (b *Broker) LocalGroups(ctx context.Context) ([]ListedGroup, error) {
	var all []ListedGroup
	for _, number := range slots.Shards(b.meta.View()) {
		local, leads := b.router.LocalLeader(number)
		if !leads {
			continue
		}
		rebalancing := local.GroupCoordinator().Classic().Rebalancing()
		groups, err := local.GroupCoordinator().Groups(ctx, nil)
		if err != nil {
			return nil, err
		}
		for _, g := range groups {
			listed := ListedGroup{NamedState: g}
			if rebalance, ok := rebalancing[g.Name]; ok {
				listed.Rebalance = &rebalance
				delete(rebalancing, g.Name)
			}
			all = append(all, listed)
		}
		for name, rebalance := range rebalancing {
			all = append(all, ListedGroup{group.NamedState{Name: name}, &rebalance})
		}
	}
	seen := make(map[string]bool, len(all)) // this node may lead both shards of a move
	return slices.DeleteFunc(all, func(g ListedGroup) bool {
		repeated := seen[g.Name]
		seen[g.Name] = true
		return repeated || b.locator.IsHidden(ctx, access.Group(g.Name))
	}), nil
}

// State returns the group's replicated state, or group.ErrNoGroup if the group does not exist.
func (g *LocalGroup) State(ctx context.Context) (group.NamedState, error) {
	found, err := g.coordinator.Groups(ctx, []string{g.name})
	if err != nil {
		return group.NamedState{}, err
	}
	if len(found) == 0 {
		return group.NamedState{}, group.ErrNoGroup
	}
	return found[0], nil
}

// OwnedPartitions lists the partitions that a member owns in one topic.
type OwnedPartitions struct {
	TopicUUID  [16]byte
	Partitions []int32
}

// ConsumerHeartbeat adds a KIP-848 member to the group or extends its session, and returns its assignment. It sets
// h.Owned from owned, which is nil if the member's partitions are unchanged.
func (g *LocalGroup) ConsumerHeartbeat(ctx context.Context, h *group.ConsumerHeartbeat, owned []OwnedPartitions) (*Assignment, error) {
	b := g.broker
	if owned != nil {
		var allKnown bool
		// Wait for a barrier if this node does not know a partition, because an omitted partition would count as
		// revoked.
		if h.Owned, allKnown = b.ownedIDs(owned); !allKnown {
			if err := b.meta.Barrier(ctx); err != nil {
				return nil, err
			}
			h.Owned, _ = b.ownedIDs(owned)
		}
	}
	result, err := g.coordinator.ConsumerHeartbeat(ctx, g.name, h, group.TopicAccess{
		Require: func(topic string) error { return b.auth.Authorize(ctx, access.Read, access.Topic(topic)) },
		Allows:  func(topic string) bool { return b.auth.Allows(ctx, access.Read, access.Topic(topic)) },
	})
	if err != nil {
		return nil, err
	}
	return b.newAssignment(ctx, result, h.SessionTimeoutMs)
}

// ownedIDs returns the sorted ids of the owned partitions, as a non-nil slice. allKnown is false if any partition is
// unknown to this node.
func (b *Broker) ownedIDs(owned []OwnedPartitions) (ids []uint64, allKnown bool) {
	view := b.meta.View()
	ids, allKnown = []uint64{}, true
	for _, o := range owned {
		t, known := view.TopicByUUID(o.TopicUUID)
		for _, number := range o.Partitions {
			if known && number >= 0 && int(number) < len(t.PartitionIDs) {
				ids = append(ids, t.PartitionIDs[number])
			} else {
				allKnown = false
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), allKnown
}

// LeaveConsumer removes a KIP-848 member. If temporary is set, a static member keeps its partitions until its session
// times out.
func (g *LocalGroup) LeaveConsumer(ctx context.Context, member classic.MemberRef, temporary bool) error {
	return g.coordinator.LeaveConsumer(ctx, g.name, member, temporary)
}

// Classic returns the current in-memory state of a classic group.
func (g *LocalGroup) Classic() (classic.Description, error) {
	return g.coordinator.Classic().Describe(g.name)
}

// ExpireSessions removes the classic members whose sessions have expired since the coordinator's last check.
func (g *LocalGroup) ExpireSessions(ctx context.Context) error {
	return g.coordinator.Classic().ExpireSessions(ctx, g.name)
}

// Join adds a classic member to the group; see group.Coordinator.JoinClassic.
func (g *LocalGroup) Join(ctx context.Context, j *classic.Join) (classic.JoinResult, error) {
	j.Group = g.name
	return g.coordinator.JoinClassic(ctx, j)
}

// Sync returns a classic member's assignment; see group.Coordinator.SyncClassic.
func (g *LocalGroup) Sync(ctx context.Context, member classic.MemberRef, assignments map[string][]byte) (classic.SyncResult, error) {
	return g.coordinator.SyncClassic(ctx, g.name, member, assignments)
}

// Heartbeat extends a classic member's session.
func (g *LocalGroup) Heartbeat(member classic.MemberRef) error {
	return g.coordinator.HeartbeatClassic(g.name, member)
}

// Leave removes a member of either protocol.
func (g *LocalGroup) Leave(ctx context.Context, member classic.MemberRef) error {
	return g.coordinator.RemoveMember(ctx, g.name, member)
}

// Offsets returns all committed offsets and the partitions with pending ones; see group.Coordinator.FetchKafka.
func (g *LocalGroup) Offsets(member group.Committer) (offsets []group.Offset, unstable map[uint64]bool, err error) {
	return g.coordinator.FetchKafka(g.name, member)
}

// ResumeMirrored returns the offsets of a group that a mirror copies; see group.Coordinator.ResumeMirrored.
func (g *LocalGroup) ResumeMirrored(ctx context.Context, exact bool) (offsets []group.Offset, mirrored bool, err error) {
	return g.coordinator.ResumeMirrored(ctx, g.name, exact)
}

// Subscriptions returns a function that reports whether any member subscribes to a topic; see
// group.Coordinator.Subscriptions.
func (g *LocalGroup) Subscriptions(ctx context.Context) (func(topic string) bool, error) {
	return g.coordinator.Subscriptions(ctx, g.name)
}

// DeleteOffsets deletes committed offsets.
func (g *LocalGroup) DeleteOffsets(ctx context.Context, partitionIDs []uint64) error {
	previous, err := g.coordinator.Offsets(ctx, g.name, partitionIDs)
	if err != nil {
		return err
	}
	if err = g.coordinator.DeleteOffsets(ctx, g.name, partitionIDs); len(partitionIDs) == 0 || len(previous) == 0 {
		return err
	}
	return g.broker.AuditOffsets(ctx, err, g.name, previous, "delete offsets of group %s", g.name)
}
