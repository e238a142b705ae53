package broker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/shard/slots"
)

// shardGroups queries a shard's leader for the named consumer groups, or for all of them if no name is given.
func (b *Broker) shardGroups(ctx context.Context, number uint32, names ...string) (groups []group.NamedState, coordinator string, err error) {
	call := routing.Call{Shard: number, Idempotent: true, Read: true, AttemptTimeout: appendAttemptTimeout}
	if len(names) == 1 {
		call.Locate = routing.GroupShard(names[0])
	}
	err = b.router.OnLeader(ctx, call, func(ctx context.Context, t routing.Target) (err error) {
		coordinator = t.NodeID
		groups, err = t.Groups(ctx, names)
		return err
	})
	for i := range groups {
		b.addClassicMembers(&groups[i])
	}
	return groups, coordinator, err
}

// addClassicMembers converts the members of a classic group and adds them to g.Members, so that callers can treat both
// protocols alike.
func (b *Broker) addClassicMembers(g *group.NamedState) {
	if g.Classic == nil || len(g.Members) > 0 {
		return
	}
	view := b.meta.View()
	g.Epoch = g.Classic.Generation
	for i := range g.Classic.Members {
		m := &g.Classic.Members[i]
		out := group.Member{Epoch: g.Epoch, Spec: group.Spec{
			MemberID: m.ID, InstanceID: m.InstanceID, ClientID: m.ClientID, ClientHost: m.ClientHost, Topics: g.Classic.Topics(m),
			SessionTimeoutMs: m.SessionTimeoutMs, RebalanceTimeoutMs: m.RebalanceTimeoutMs,
		}}
		for _, tp := range m.Assigned() {
			for _, number := range tp.Partitions {
				if id, ok := view.PartitionID(tp.Topic, number); ok {
					out.Assigned = append(out.Assigned, id)
				}
			}
		}
		g.Members = append(g.Members, out)
	}
}

// FilterTopics returns a copy of a group without the topics and partitions that the caller may not describe.
func (b *Broker) FilterTopics(ctx context.Context, g group.NamedState) group.NamedState {
	view := b.meta.View()
	hidden := func(topic string) bool { return b.locator.IsHidden(ctx, access.Topic(topic)) }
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

// GroupSummary is an entry in the list of consumer groups.
type GroupSummary struct {
	group.NamedState
	Shard uint32
}

// Groups returns the consumer groups that the caller may describe, sorted by name.
func (b *Broker) Groups(ctx context.Context) ([]GroupSummary, error) {
	view, err := b.locator.ViewWithShards(ctx)
	if err != nil {
		return nil, err
	}
	byName := make(map[string]GroupSummary)
	for range listAttempts {
		err = b.collectGroups(ctx, view, byName)
		if view.CheckMoves() == nil {
			b.locator.CatchUp(ctx) // a source may have released a slot before this node has learned that the move is finished
		}
		latest := b.meta.View()
		if slots.MovedBetween(view, latest) == (slots.Set{}) {
			break
		}
		view = latest
	}
	if err != nil {
		return nil, err
	}
	return slices.SortedFunc(maps.Values(byName), func(x, y GroupSummary) int { return cmp.Compare(x.Name, y.Name) }), nil
}

// listAttempts limits how often a listing is repeated because slots have moved, and it may have missed their groups.
const listAttempts = 3

// collectGroups adds the groups of all shards that the caller may describe to byName. Both shards of a move may list a
// group.
func (b *Broker) collectGroups(ctx context.Context, view *fsm.View, byName map[string]GroupSummary) error {
	var mu sync.Mutex
	eg, egCtx := errgroup.WithContext(ctx)
	eg.SetLimit(listConcurrency)
	for _, number := range slots.Shards(view) {
		eg.Go(func() error {
			found, _, err := b.shardGroups(egCtx, number)
			mu.Lock()
			defer mu.Unlock()
			for _, g := range found {
				if !b.locator.IsHidden(ctx, access.Group(g.Name)) {
					byName[g.Name] = GroupSummary{b.FilterTopics(ctx, g), number}
				}
			}
			return err
		})
	}
	return eg.Wait()
}

// GroupInfo describes a group.
type GroupInfo struct {
	GroupSummary

	Coordinator string
	Members     []MemberInfo
	Partitions  []GroupPartition
	// Rebalances lists the last rebalances, newest first.
	Rebalances []group.Rebalance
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

	Assigned, Revoking []TopicPartitions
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
	// HighWatermark is the data end. It and Lag are -1 if the partition's leader did not respond.
	HighWatermark, Lag int64
	// LagSeconds is the age of the oldest unread record, 0 if there is none, or nil if it is unknown.
	LagSeconds *float64
	Trend      lag.Trend

	id    uint64
	shard uint32
}

// LagEnd returns the offset at which the lag ends, or -1 if it is unknown. It is beyond the data end if the group has
// passed the markers and aborted records there, as Kafka clients do.
func (p *GroupPartition) LagEnd() int64 {
	if p.HighWatermark < 0 || p.LogEnd == nil {
		return p.HighWatermark
	}
	return max(p.HighWatermark, min(p.Committed, *p.LogEnd))
}

// Group returns a group with its members, assignments, offsets and lag. It fails if the leader of a partition does not
// respond, unless the group has never read that partition. In that case it omits the partition.
func (b *Broker) Group(ctx context.Context, name string) (*GroupInfo, error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	g, err := b.groupWithoutLag(ctx, name)
	if err != nil {
		return nil, err
	}
	probeCtx, cancel := routing.WithLeaderTimeout(ctx)
	defer cancel()
	failed := b.addLag(ctx, probeCtx, g)
	for i := range g.Partitions {
		if p := &g.Partitions[i]; failed[p.shard] != nil && (p.MemberID != "" || p.Committed >= 0) {
			return nil, failed[p.shard]
		}
	}
	g.Partitions = slices.DeleteFunc(g.Partitions, func(p GroupPartition) bool { return failed[p.shard] != nil })
	return g, nil
}

// PartialGroup is like Group, but waits only about a second for other nodes. It includes the partitions whose leader
// did not respond, without their lag.
func (b *Broker) PartialGroup(ctx context.Context, name string) (*GroupInfo, error) {
	if err := b.auth.Authorize(ctx, access.Describe, access.Group(name)); err != nil {
		return nil, err
	}
	stateCtx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	g, err := b.groupWithoutLag(stateCtx, name)
	if err != nil {
		return nil, err
	}
	probeCtx, cancel := context.WithTimeout(ctx, lag.ProbeTimeout)
	defer cancel()
	b.addLag(ctx, probeCtx, g)
	return g, nil
}

// groupState returns the replicated state of a group and the node that coordinates it.
func (b *Broker) groupState(ctx context.Context, name string) (state GroupSummary, coordinator string, err error) {
	if err := checkKafkaGroupName(name); err != nil {
		return state, "", err
	}
	number, err := b.locator.GroupShard(ctx, name)
	if err != nil {
		return state, "", err
	}
	groups, coordinator, err := b.shardGroups(ctx, number, name)
	if err != nil {
		return state, "", err
	}
	if len(groups) == 0 {
		return state, "", groupNotFound(name)
	}
	return GroupSummary{groups[0], number}, coordinator, nil
}

// groupWithoutLag returns the members and the partitions of a group, without the topics that the caller may not
// describe.
func (b *Broker) groupWithoutLag(ctx context.Context, name string) (*GroupInfo, error) {
	state, coordinator, err := b.groupState(ctx, name)
	if err != nil {
		return nil, err
	}
	offsets, err := b.fetchCommitted(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	state.NamedState = b.FilterTopics(ctx, state.NamedState)
	g := &GroupInfo{GroupSummary: state, Coordinator: coordinator, Partitions: b.groupPartitions(ctx, &state.NamedState, offsets)}
	for _, m := range state.Members {
		g.Members = append(g.Members, MemberInfo{m, b.TopicPartitions(m.Assigned), b.TopicPartitions(m.Revoking)})
	}
	return g, nil
}

// groupPartitions lists every partition that a group consumes or has consumed, including those that no member has
// started to read.
func (b *Broker) groupPartitions(ctx context.Context, g *group.NamedState, offsets []group.Offset) []GroupPartition {
	view := b.meta.View()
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
		if p.Topic, p.Partition, ok = view.PartitionName(id); !ok || b.locator.IsHidden(ctx, access.Topic(p.Topic)) {
			continue
		}
		stored, _ := view.Partition(id)
		p.id, p.shard, p.LogStart = id, stored.Shard, stored.LogStart
		out = append(out, *p)
	}
	slices.SortFunc(out, func(x, y GroupPartition) int {
		return cmp.Or(cmp.Compare(x.Topic, y.Topic), cmp.Compare(x.Partition, y.Partition))
	})
	return out
}
