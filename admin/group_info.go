package admin

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/shard/group"
)

// FilterTopics returns a copy of a group without the topics and partitions that the caller may not describe.
func (a *Groups) FilterTopics(ctx context.Context, g group.NamedState) group.NamedState {
	view := a.meta.View()
	hidden := func(topic string) bool { return a.locator.IsHidden(ctx, access.Topic(topic)) }
	g.Members = slices.Clone(g.Members)
	for i := range g.Members {
		m := &g.Members[i]
		m.Spec.Topics = slices.DeleteFunc(slices.Clone(m.Spec.Topics), hidden)
		m.Spec.Names = slices.DeleteFunc(slices.Clone(m.Spec.Names), hidden)
		for _, ids := range []*[]uint64{&m.Assigned, &m.Revoking, &m.Target} {
			*ids = slices.DeleteFunc(slices.Clone(*ids), func(id uint64) bool {
				topic, _, _ := view.PartitionName(id)
				return hidden(topic)
			})
		}
	}
	return g
}

// GroupInfo describes a group.
type GroupInfo struct {
	group.NamedState

	Shard       uint32
	Coordinator string
	Members     []MemberInfo
	Partitions  []GroupPartition
	// Rebalances lists the last rebalances, newest first.
	Rebalances []group.Rebalance
	// Undoable is the latest change to the offsets that can be undone, or nil.
	Undoable *streamhousev1.GroupChange
	// Revision is the group.Revision of all committed offsets, including those that the caller may not see.
	Revision string
}

// Summary summarizes the group's membership.
func (g *GroupInfo) Summary() group.Summary {
	s := g.NamedState.Summary()
	if len(g.Rebalances) > 0 && g.Rebalances[0].Ended.IsZero() {
		s.Rebalancing = true // the replicated state does not show the rebalance of a classic group
	}
	return s
}

// MemberInfo describes a member of a group.
type MemberInfo struct {
	group.Member

	Assigned, Revoking []broker.TopicPartitions
}

// GroupPartition is the progress of a group in one partition.
type GroupPartition struct {
	Topic     string
	Partition int32
	// MemberID is the partition's owner, or "" if it has none.
	MemberID string
	// Committed is -1 if nothing is committed.
	Committed int64
	Metadata  string
	LogStart  int64
	// LogEnd includes markers and uncommitted records. It is nil if the partition's leader did not report it.
	LogEnd *int64
	// HighWatermark is the data end. It and Lag are -1 if the partition's leader did not respond. Lag is
	// only an upper limit if LacksCommit is true.
	HighWatermark, Lag int64
	// Expired counts the unread offsets that retention has deleted above LogStart. Lag excludes them.
	Expired int64
	// LagSeconds is the age of the oldest unread record, 0 if there is none, or nil if it is unknown.
	LagSeconds *float64
	Trend      lag.Trend
	Arrived    lag.Arrived

	id    uint64
	shard uint32
	gaps  offsetset.Set
}

// LacksCommit reports whether the partition has records but no committed offset, so that its lag is unknown.
func (p *GroupPartition) LacksCommit() bool { return p.Committed < 0 && p.Lag > 0 }

// KnownLag returns what is known of the lag.
func (p *GroupPartition) KnownLag() lag.TopicLag {
	return lag.OfPartition(p.Committed >= 0, p.Lag, *cmp.Or(p.LagSeconds, new(-1.0)), p.Arrived)
}

// LagEnd returns the offset at which the lag ends, or -1 if it is unknown. It is beyond the data end if the group has
// passed the markers and aborted records there, as Kafka clients do.
func (p *GroupPartition) LagEnd() int64 {
	if p.HighWatermark < 0 || p.LogEnd == nil {
		return p.HighWatermark
	}
	return max(p.HighWatermark, min(p.Committed, *p.LogEnd))
}

// completeGroup returns a group with its members, assignments, offsets and lag. It fails if the leader of a partition
// does not respond, unless the group has never read that partition. In that case it omits the partition.
func (a *Groups) completeGroup(ctx context.Context, name string) (*GroupInfo, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	g, err := a.groupWithoutLag(ctx, name)
	if err != nil {
		return nil, err
	}
	probeCtx, cancel := routing.WithLeaderTimeout(ctx)
	defer cancel()
	failed := a.addLag(ctx, probeCtx, g)
	for i := range g.Partitions {
		if p := &g.Partitions[i]; failed[p.shard] != nil && (p.MemberID != "" || p.Committed >= 0) {
			return nil, failed[p.shard]
		}
	}
	g.Partitions = slices.DeleteFunc(g.Partitions, func(p GroupPartition) bool { return failed[p.shard] != nil })
	return g, nil
}

// PartialGroup is like DescribeGroup, but waits only about a second for other nodes. It includes the partitions whose
// leader did not respond, without their lag.
func (a *Groups) PartialGroup(ctx context.Context, name string) (*GroupInfo, error) {
	if err := a.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	stateCtx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	g, err := a.groupWithoutLag(stateCtx, name)
	if err != nil {
		return nil, err
	}
	probeCtx, cancel := context.WithTimeout(ctx, lag.ProbeTimeout)
	defer cancel()
	a.addLag(ctx, probeCtx, g)
	return g, nil
}

// groupState returns a group with only its replicated state, its shard and its coordinator.
func (a *Groups) groupState(ctx context.Context, name string) (*GroupInfo, error) {
	if err := locate.CheckKafkaGroupName(name); err != nil {
		return nil, err
	}
	number, err := a.locator.GroupShard(ctx, name)
	if err != nil {
		return nil, err
	}
	groups, coordinator, err := a.broker.ShardGroups(ctx, number, name)
	if err != nil {
		return nil, err
	}
	if len(groups) == 0 {
		return nil, a.groupNotFound(ctx, name)
	}
	return &GroupInfo{NamedState: groups[0], Shard: number, Coordinator: coordinator}, nil
}

// groupWithoutLag returns the members and the partitions of a group, without the topics that the caller may not
// describe.
func (a *Groups) groupWithoutLag(ctx context.Context, name string) (*GroupInfo, error) {
	g, err := a.groupState(ctx, name)
	if err != nil {
		return nil, err
	}
	offsets, err := a.broker.FetchCommitted(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	if g.LatestChange != nil {
		g.Undoable = groupChangeToProto(*g.LatestChange)
	}
	g.Revision = group.Revision(offsets)
	g.NamedState = a.FilterTopics(ctx, g.NamedState)
	g.Partitions = a.groupPartitions(ctx, &g.NamedState, offsets)
	for _, m := range g.State.Members {
		g.Members = append(g.Members, MemberInfo{m, a.broker.TopicPartitions(m.Assigned), a.broker.TopicPartitions(m.Revoking)})
	}
	return g, nil
}

// groupPartitions lists every partition that a group consumes or has consumed, including those that no member has
// started to read.
func (a *Groups) groupPartitions(ctx context.Context, g *group.NamedState, offsets []group.Offset) []GroupPartition {
	view := a.meta.View()
	all := make(map[uint64]*GroupPartition)
	partition := func(id uint64) *GroupPartition {
		if all[id] == nil {
			all[id] = &GroupPartition{Committed: -1, HighWatermark: -1, Lag: -1}
		}
		return all[id]
	}
	topics := make(map[string]bool)
	for _, m := range g.Members {
		for _, topic := range m.Spec.Topics {
			topics[topic] = true
		}
		for _, id := range slices.Concat(m.Assigned, m.Revoking) {
			partition(id).MemberID = m.Spec.MemberID
		}
	}
	for _, o := range offsets {
		p := partition(o.PartitionID)
		p.Committed, p.Metadata = o.Offset, o.Metadata
	}
	if g.HadMembers() {
		for _, id := range group.UnstartedPartitions(view, slices.Collect(maps.Keys(all))) {
			partition(id)
		}
	}
	for topic := range topics {
		if t, ok := view.Topic(topic); ok {
			for _, id := range t.PartitionIDs {
				partition(id)
			}
		}
	}
	var out []GroupPartition
	for id, p := range all {
		var ok bool
		if p.Topic, p.Partition, ok = view.PartitionName(id); !ok || a.locator.IsHidden(ctx, access.Topic(p.Topic)) {
			continue
		}
		stored, _ := view.Partition(id)
		p.id, p.shard, p.LogStart, p.gaps = id, stored.Shard, stored.LogStart, stored.EmptyOffsets()
		if p.Committed >= 0 {
			p.Expired = stored.Expired().Within(p.Committed, math.MaxInt64).Count()
		}
		out = append(out, *p)
	}
	slices.SortFunc(out, func(x, y GroupPartition) int {
		return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Partition, y.Partition))
	})
	return out
}
