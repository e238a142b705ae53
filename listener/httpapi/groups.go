package httpapi

import (
	"context"
	"net/http"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/group"
)

// GroupMembership holds the fields that the list and the description of a group share.
type GroupMembership struct {
	Name     string `json:"name" example:"billing" doc:"The name of the group."`
	State    string `json:"state" enum:"empty,rebalancing,stable" doc:"A group is empty if it has no members, and rebalancing while partitions move between members."`
	Protocol string `json:"protocol" enum:"none,grpc,classic,consumer" doc:"The members' group protocol: gRPC, Kafka's classic protocol, or Kafka's consumer protocol (KIP-848). It is none without members."`
}

// PartialLag says what is known of a lag that is absent.
type PartialLag struct {
	MinLag                  int64   `json:"min_lag,omitzero" doc:"A lower limit of the lag, if lag is absent. A partition without a commit adds the records that have arrived since the coordinator first saw it."`
	MinLagSeconds           float64 `json:"min_lag_seconds,omitzero" doc:"A lower limit of the age of the oldest unread record, if lag_seconds is absent."`
	PartitionsWithoutCommit int32   `json:"partitions_without_commit,omitzero" doc:"The number of partitions whose lag is unknown, because they have records but no committed offset."`
}

func newPartialLag(l lag.TopicLag) PartialLag {
	out := PartialLag{PartitionsWithoutCommit: l.WithoutCommit}
	if l.Records < 0 {
		out.MinLag = l.MinRecords
	}
	if l.Seconds < 0 {
		out.MinLagSeconds = l.MinSeconds
	}
	return out
}

// GroupSummary is a consumer group in a list.
type GroupSummary struct {
	GroupMembership
	PartialLag

	Members    int      `json:"members" doc:"The number of members."`
	Topics     []string `json:"topics" doc:"The topics that the group subscribes to or has committed offsets for."`
	Lag        *int64   `json:"lag,omitzero" doc:"The number of unread records, as of the coordinator's last sample. It is absent if the lag of a partition is unknown."`
	LagSeconds *float64 `json:"lag_seconds,omitzero" doc:"The age of the oldest unread record, as of the coordinator's last sample. It is absent if the age is unknown for a partition."`
}

// GroupList is one page of consumer groups.
type GroupList struct {
	Page

	Groups            []GroupSummary `json:"groups" doc:"The groups that the caller may describe."`
	UnavailableShards []uint32       `json:"unavailable_shards" doc:"The shards whose groups are missing, because their leaders did not respond."`
}

// Trend describes how the lag of a group is developing.
type Trend struct {
	ProduceRate    *float64 `json:"produce_rate,omitzero" doc:"The records written per second, over about the last minute."`
	ConsumeRate    *float64 `json:"consume_rate,omitzero" doc:"The records consumed per second, measured between commits."`
	Outlook        string   `json:"outlook" enum:"caught_up,catching_up,keeping_pace,falling_behind,stalled,no_commit,unknown" doc:"How the lag is developing. A group has the worst outlook of its partitions."`
	CatchUpSeconds *float64 `json:"catch_up_seconds,omitzero" doc:"The time until the lag reaches 0 at the current rates. It is present only while the outlook is catching_up."`
}

// Group describes a consumer group.
type Group struct {
	GroupMembership
	Trend
	PartialLag

	Epoch            int32            `json:"epoch" doc:"The group's epoch or generation, which increases with every rebalance."`
	Coordinator      string           `json:"coordinator" example:"n1" doc:"The node that coordinates the group."`
	Shard            uint32           `json:"shard" doc:"The shard that stores the group."`
	Lag              *int64           `json:"lag,omitzero" doc:"The number of unread records. It is absent if the lag of a partition is unknown."`
	LagSeconds       *float64         `json:"lag_seconds,omitzero" doc:"The age of the oldest unread record. It is absent if the age is unknown for a partition."`
	Members          []Member         `json:"members" doc:"The members."`
	Partitions       []GroupPartition `json:"partitions" doc:"The partitions that the group consumes or has consumed, sorted by topic and number."`
	Rebalances       []Rebalance      `json:"rebalances" doc:"The last rebalances since the coordinator took over the group, newest first."`
	Undoable         *GroupChange     `json:"undoable,omitzero" doc:"The latest change to the offsets that can be undone. It is absent if there is none."`
	Actions          []string         `json:"actions" enum:"reset,delete" doc:"What the caller may do with the group."`
	Revision         string           `json:"revision" doc:"A value for if_revision. It differs whenever the committed offsets do."`
	UndeleteWindowMs int64            `json:"undelete_window_ms" doc:"How long a reset or a deletion can be undone, by this node's settings. It is 0 if they are permanent."`
}

// Member is a member of a consumer group.
type Member struct {
	ID         string       `json:"id" doc:"The member id."`
	InstanceID string       `json:"instance_id,omitzero" doc:"The instance id of a static member."`
	ClientID   string       `json:"client_id" doc:"The name that the application has given itself."`
	ClientHost string       `json:"client_host" example:"10.0.0.7" doc:"The address that the member connects from."`
	Protocol   string       `json:"protocol" enum:"classic,consumer,grpc" doc:"The member's group protocol."`
	Away       bool         `json:"away" doc:"Whether the member is static and has left temporarily."`
	Topics     []string     `json:"topics" doc:"The subscribed topics."`
	Assigned   []Assignment `json:"assigned" doc:"The partitions that the member may read."`
	Revoking   []Assignment `json:"revoking" doc:"The partitions that the member has yet to release."`
}

// Assignment lists partitions of one topic.
type Assignment struct {
	Topic      string  `json:"topic" example:"orders" doc:"The name of the topic."`
	Partitions []int32 `json:"partitions" doc:"The partition numbers."`
}

// GroupPartition describes a consumer group in one partition.
type GroupPartition struct {
	Trend
	PartialLag

	Topic           string   `json:"topic" example:"orders" doc:"The name of the topic."`
	Partition       int32    `json:"partition" doc:"The partition number."`
	MemberID        string   `json:"member_id,omitzero" doc:"The member that owns the partition."`
	CommittedOffset *Offset  `json:"committed_offset,omitzero" doc:"The next offset that the group will read. It is absent if the group has committed none."`
	LogStartOffset  Offset   `json:"log_start_offset" doc:"The first retained offset."`
	HighWatermark   *Offset  `json:"high_watermark,omitzero" doc:"The offset at which the lag ends: after the last committed or non-transactional record, and after any later markers and aborted records that the group has passed. It is absent while the partition has no leader."`
	LogEndOffset    *Offset  `json:"log_end_offset,omitzero" doc:"The offset of the next record or transaction marker, which Kafka calls the high watermark. It is absent if no leader responded."`
	Lag             *int64   `json:"lag,omitzero" doc:"The number of unread records. It is absent while the partition has no leader, or has records but no committed offset."`
	MaxLag          int64    `json:"max_lag,omitzero" doc:"The number of all records in a partition without a committed offset. It is the lag of a consumer that starts at the beginning."`
	LagSeconds      *float64 `json:"lag_seconds,omitzero" doc:"The age of the oldest unread record, or 0 if there is none. It is absent if the age is unknown."`
	Expired         int64    `json:"expired,omitzero" doc:"The number of unread offsets that retention has deleted behind a job that waits in a queue. The lag excludes them."`
}

// Rebalance is a rebalance of a consumer group.
type Rebalance struct {
	TimeMs     int64  `json:"time_ms" doc:"When the rebalance started."`
	DurationMs *int64 `json:"duration_ms,omitzero" doc:"The time until the rebalance completed or the next one started. It is absent while the rebalance is in progress."`
	Epoch      int32  `json:"epoch" doc:"The epoch or generation that the rebalance produces."`
	Cause      string `json:"cause" example:"Member billing-2 joined." doc:"The cause, as a sentence."`
	Members    int    `json:"members" doc:"The number of members after the rebalance."`
	MemberID   string `json:"member_id" doc:"The member that caused the rebalance."`
	ClientHost string `json:"client_host" doc:"The address of that member."`
}

// GroupPath selects a consumer group.
type GroupPath struct {
	Group string `path:"group" example:"billing" doc:"The name of the group, percent-encoded."`
}

type listGroupsInput struct {
	Paging

	Search string `query:"search" doc:"Selects the groups whose name contains this text, ignoring case."`
	Topic  string `query:"topic" doc:"Selects the groups that consume this topic."`
	Sort   string `query:"sort" enum:"name,lag" default:"name" doc:"Sorts by name, or by the lag in seconds in descending order."`
}

func (s *Server) registerGroups() {
	handle(s, route{ID: "ListGroups", Method: http.MethodGet, Path: "/groups", Tag: "Groups", Summary: "List consumer groups"}, s.listGroups)
	handle(s, route{
		ID: "GetGroup", Method: http.MethodGet, Path: "/groups/{group}", Tag: "Groups", Summary: "Describe a consumer group",
		Description: "The response omits the topics that the caller may not describe.",
	}, s.getGroup)
	handle(s, route{
		ID: "DeleteGroup", Method: http.MethodDelete, Path: "/groups/{group}", Tag: "Groups", Summary: "Delete a consumer group and its offsets",
		Description: "The group must have no members.",
	}, s.deleteGroup)
	s.registerOffsets()
	s.registerGroupUndo()
}

func (s *Server) listGroups(ctx context.Context, in *listGroupsInput) (*GroupList, error) {
	query := admin.GroupQuery{Search: in.Search, Topic: in.Topic, ByLag: in.Sort == "lag"}
	if in.Cursor == "" {
		query.Limit = in.Limit + 1 // the extra group shows that there is another page
	}
	found, err := s.admin.FindGroups(ctx, query)
	if err != nil {
		return nil, err
	}
	var groups []*lag.Summary
	out := &GroupList{UnavailableShards: found.UnavailableShards}
	if in.Sort == "lag" {
		groups, out.Page, err = pageByIndex(in.Paging, found.Groups)
	} else {
		groups, out.Page, err = pageByKey(in.Paging, found.Groups, func(g *lag.Summary) string { return g.Name })
	}
	out.Total += found.Omitted
	out.Groups = make([]GroupSummary, len(groups))
	for i, g := range groups {
		summary, total := &out.Groups[i], g.Total()
		if len(g.Topics) == 0 && !s.seesAllTopics(ctx) {
			total = unknownLag
		}
		summary.GroupMembership, summary.Members = newGroupMembership(g.Summary), g.Members
		summary.Lag, summary.LagSeconds = unlessNegative(total.Records), unlessNegative(total.Seconds)
		summary.PartialLag = newPartialLag(total)
		for _, t := range g.Topics {
			summary.Topics = append(summary.Topics, t.Topic)
		}
	}
	return out, err
}

var unknownLag = lag.TopicLag{Records: -1, Seconds: -1}

// seesAllTopics reports whether no topic can be hidden from the caller. Otherwise, a group without visible topics may
// have any lag.
func (s *Server) seesAllTopics(ctx context.Context) bool {
	return s.auth.Scope(ctx).AllowsAll(access.Describe, access.Topics)
}

// unlessNegative returns nil for a negative value, which the broker uses for a value that is unknown.
func unlessNegative[T ~int64 | float64](v T) *T {
	if v < 0 {
		return nil
	}
	return &v
}

func newGroupMembership(g group.Summary) GroupMembership {
	m := GroupMembership{Name: g.Name, State: "stable", Protocol: string(g.Protocol)}
	if g.Rebalancing {
		m.State = "rebalancing"
	} else if g.Members == 0 {
		m.State = "empty"
	}
	return m
}

func (s *Server) getGroup(ctx context.Context, in *GroupPath) (*Group, error) {
	g, err := s.admin.PartialGroup(ctx, in.Group)
	if err != nil {
		return nil, err
	}
	total, trend := g.Totals()
	if len(g.Partitions) == 0 && !s.seesAllTopics(ctx) {
		total, trend = unknownLag, lag.Trend{Outlook: lag.Unknown}
	}
	out := &Group{
		GroupMembership: newGroupMembership(g.Summary()), Trend: newTrend(trend), PartialLag: newPartialLag(total),
		Epoch: g.Epoch, Coordinator: g.Coordinator, Shard: g.Shard,
		Lag: unlessNegative(total.Records), LagSeconds: unlessNegative(total.Seconds),
	}
	out.Revision, out.UndeleteWindowMs = g.Revision, s.admin.UndeleteWindow().Milliseconds()
	if g.Undoable != nil {
		out.Undoable = new(newGroupChange(g.Undoable))
	}
	for _, m := range g.Members {
		out.Members = append(out.Members, Member{
			ID: m.Spec.MemberID, InstanceID: m.Spec.InstanceID, ClientID: m.Spec.ClientID, ClientHost: m.Spec.ClientHost, Away: m.Away,
			Topics: m.Spec.Topics, Assigned: newAssignments(m.Assigned), Revoking: newAssignments(m.Revoking),
			Protocol: string(m.Spec.Protocol()),
		})
	}
	for _, p := range g.Partitions {
		known, maxLag := p.KnownLag(), int64(0)
		if p.LacksCommit() {
			maxLag = p.Lag
		}
		out.Partitions = append(out.Partitions, GroupPartition{
			PartialLag: newPartialLag(known), MaxLag: maxLag,
			Trend: newTrend(p.Trend), Topic: p.Topic, Partition: p.Partition, MemberID: p.MemberID,
			CommittedOffset: unlessNegative(Offset(p.Committed)), LogStartOffset: Offset(p.LogStart), HighWatermark: unlessNegative(Offset(p.LagEnd())),
			LogEndOffset: (*Offset)(p.LogEnd), Lag: unlessNegative(known.Records), LagSeconds: p.LagSeconds, Expired: p.Expired,
		})
	}
	for _, r := range g.Rebalances {
		out.Rebalances = append(out.Rebalances, newRebalance(r))
	}
	if s.auth.Allows(ctx, access.Read, access.Group(g.Name)) {
		out.Actions = append(out.Actions, "reset")
	}
	if s.auth.Allows(ctx, access.Delete, access.Group(g.Name)) {
		out.Actions = append(out.Actions, "delete")
	}
	return out, nil
}

func newTrend(t lag.Trend) Trend {
	return Trend{ProduceRate: t.ProduceRate, ConsumeRate: t.ConsumeRate, Outlook: string(t.Outlook), CatchUpSeconds: t.CatchUpSeconds}
}

func newAssignments(list []broker.TopicPartitions) (out []Assignment) {
	for _, tp := range list {
		out = append(out, Assignment{Topic: tp.Topic, Partitions: tp.Partitions})
	}
	return out
}

func newRebalance(r group.Rebalance) Rebalance {
	out := Rebalance{TimeMs: r.Started.UnixMilli(), Epoch: r.Epoch, Cause: r.Cause, Members: r.Members, MemberID: r.MemberID, ClientHost: r.ClientHost}
	if !r.Ended.IsZero() {
		out.DurationMs = new(r.Ended.Sub(r.Started).Milliseconds())
	}
	return out
}

func (s *Server) deleteGroup(ctx context.Context, in *GroupPath) (*noContent, error) {
	return withoutContent(s.admin.DeleteGroup(ctx, &streamhousev1.DeleteGroupRequest{Group: in.Group}))
}
