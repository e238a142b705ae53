package clienttest

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// group is a consumer group. The sessions of its members expire only through Cluster.Expire.
type group struct {
	epoch   int32
	members map[string]*member
}

type member struct {
	spec           *streamhousev1.GroupHeartbeatRequest
	epoch          int32
	commitSequence int64 // sequence number of the last stored commit
	owned          map[topicPartition]bool
	assigned       []topicPartition // the assignment in the last response
}

type topicPartition struct {
	topic     string
	partition int32
}

func compareTopicPartitions(a, b topicPartition) int {
	return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
}

func groupError(reason streamhousev1.ErrorReason, message string) error {
	return Error(codes.FailedPrecondition, reason, message, nil)
}

// Expire expires the sessions of the given members of a group, or of all members if none are given.
func (c *Cluster) Expire(name string, members ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.groups[name]
	if g == nil {
		return
	}
	for id := range g.members {
		if len(members) == 0 || slices.Contains(members, id) {
			delete(g.members, id)
		}
	}
	g.epoch++
}

// Members returns the sorted IDs of a group's members.
func (c *Cluster) Members(name string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.groups[name] == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(c.groups[name].members))
}

// runAnsweringHook runs the Answering hook. Callers defer it before they lock the cluster, so that the hook runs after
// the cluster is unlocked.
func (n *Node) runAnsweringHook(method string) {
	if n.Answering != nil {
		n.Answering(method)
	}
}

// GroupHeartbeat admits members and assigns partitions round-robin in the order of the member IDs. A partition moves to
// its new owner only after the previous owner has released it.
func (n *Node) GroupHeartbeat(_ context.Context, r *streamhousev1.GroupHeartbeatRequest) (*streamhousev1.GroupHeartbeatResponse, error) {
	defer n.runAnsweringHook("GroupHeartbeat")
	if err := n.beginRequestAndLock("GroupHeartbeat"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if n.c.queues[r.GetGroup()] != nil {
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_WRONG_GROUP_TYPE, strconv.Quote(r.GetGroup())+" is a queue")
	}
	g := n.c.groups[r.GetGroup()]
	if g == nil {
		g = &group{members: make(map[string]*member)}
		n.c.groups[r.GetGroup()] = g
	}
	m := g.members[r.GetMemberId()]
	switch {
	case r.GetMemberEpoch() == 0:
		g.epoch++
		joined := &member{spec: r, owned: make(map[topicPartition]bool)}
		if m != nil {
			joined.commitSequence = m.commitSequence
		}
		m = joined
		g.members[r.GetMemberId()] = m
	case m == nil:
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_UNKNOWN_MEMBER, "no such member")
	case r.GetMemberEpoch() != m.epoch:
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_FENCED_MEMBER_EPOCH, "stale epoch")
	default:
		m.release(r.GetOwned())
	}
	m.epoch = g.epoch
	m.assigned = nil
	for _, tp := range g.target(n.c, r.GetMemberId()) {
		if owner := g.owner(tp); owner == nil || owner == m {
			m.owned[tp] = true
			m.assigned = append(m.assigned, tp)
		}
	}
	return &streamhousev1.GroupHeartbeatResponse{MemberEpoch: m.epoch, HeartbeatIntervalMs: 10, Assigned: n.c.withIDsLocked(protoPartitions(m.assigned))}, nil
}

// withIDsLocked fills in the partition IDs.
func (c *Cluster) withIDsLocked(list []*streamhousev1.TopicPartitions) []*streamhousev1.TopicPartitions {
	for _, tp := range list {
		for _, number := range tp.GetPartitions() {
			tp.PartitionIds = append(tp.PartitionIds, c.topics[tp.GetTopic()].info.GetPartitions()[number].GetId())
		}
	}
	return list
}

// release removes the partitions that the member no longer reports as owned, except those in its last assignment.
func (m *member) release(owned []*streamhousev1.TopicPartitions) {
	stillOwned := make(map[topicPartition]bool)
	for _, tp := range owned {
		for _, p := range tp.GetPartitions() {
			stillOwned[topicPartition{tp.GetTopic(), p}] = true
		}
	}
	for tp := range m.owned {
		if !stillOwned[tp] && !slices.Contains(m.assigned, tp) {
			delete(m.owned, tp)
		}
	}
}

func (g *group) owner(tp topicPartition) *member {
	for _, m := range g.members {
		if m.owned[tp] {
			return m
		}
	}
	return nil
}

// target returns the target assignment of a member.
func (g *group) target(c *Cluster, id string) []topicPartition {
	var all []topicPartition
	for _, name := range g.members[id].spec.GetTopics() {
		if t := c.topics[name]; t != nil {
			for p := range t.partitions {
				all = append(all, topicPartition{name, int32(p)})
			}
		}
	}
	slices.SortFunc(all, compareTopicPartitions)
	ids := slices.Sorted(maps.Keys(g.members))
	var out []topicPartition
	for i, tp := range all {
		if ids[i%len(ids)] == id {
			out = append(out, tp)
		}
	}
	return out
}

func protoPartitions(list []topicPartition) []*streamhousev1.TopicPartitions {
	byTopic := make(map[string]*streamhousev1.TopicPartitions)
	var out []*streamhousev1.TopicPartitions
	for _, tp := range list {
		if byTopic[tp.topic] == nil {
			byTopic[tp.topic] = &streamhousev1.TopicPartitions{Topic: tp.topic}
			out = append(out, byTopic[tp.topic])
		}
		byTopic[tp.topic].Partitions = append(byTopic[tp.topic].Partitions, tp.partition)
	}
	return out
}

// LeaveGroup removes a member.
func (n *Node) LeaveGroup(_ context.Context, r *streamhousev1.LeaveGroupRequest) (*streamhousev1.LeaveGroupResponse, error) {
	if err := n.beginRequestAndLock("LeaveGroup"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if g := n.c.groups[r.GetGroup()]; g != nil {
		delete(g.members, r.GetMemberId())
		g.epoch++
	}
	return &streamhousev1.LeaveGroupResponse{}, nil
}

// CommitOffset stores offsets. A member may commit only for its own partitions, and stale commits are rejected.
func (n *Node) CommitOffset(_ context.Context, r *streamhousev1.CommitOffsetRequest) (*streamhousev1.CommitOffsetResponse, error) {
	defer n.runAnsweringHook("CommitOffset")
	if err := n.beginRequestAndLock("CommitOffset"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	m, err := n.c.committerLocked(r)
	if err != nil {
		return nil, err
	}
	if m != nil && r.GetCommitSequence() > 0 && r.GetCommitSequence() == m.commitSequence {
		return &streamhousev1.CommitOffsetResponse{}, nil // a retry of a stored commit
	}
	if err := m.checkCommit(r); err != nil {
		return nil, err
	}
	for _, o := range r.GetOffsets() {
		if err := n.c.checkIDLocked(r.GetTopic(), o.GetPartition(), o.GetPartitionId()); err != nil {
			return nil, err
		}
	}
	for _, o := range r.GetOffsets() {
		n.c.offsets[offsetKey{r.GetGroup(), r.GetTopic(), o.GetPartition()}] = o
	}
	if m != nil {
		m.commitSequence = max(m.commitSequence, r.GetCommitSequence())
	}
	return &streamhousev1.CommitOffsetResponse{}, nil
}

// committerLocked returns the committing member, or nil for a commit to a group without members.
func (c *Cluster) committerLocked(r *streamhousev1.CommitOffsetRequest) (*member, error) {
	g := c.groups[r.GetGroup()]
	if r.GetMemberId() == "" {
		if g != nil && len(g.members) > 0 {
			return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_GROUP_NOT_EMPTY, "the group has members")
		}
		return nil, nil
	}
	if g == nil || g.members[r.GetMemberId()] == nil {
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_UNKNOWN_MEMBER, "no such member")
	}
	return g.members[r.GetMemberId()], nil
}

// checkCommit rejects a commit that is stale or includes partitions that m does not own. A nil member may commit any
// partition.
func (m *member) checkCommit(r *streamhousev1.CommitOffsetRequest) error {
	if m == nil {
		return nil
	}
	if sequence := r.GetCommitSequence(); sequence > 0 && sequence < m.commitSequence {
		return groupError(streamhousev1.ErrorReason_ERROR_REASON_STALE_COMMIT, "a newer commit is already stored")
	}
	if m.epoch != r.GetMemberEpoch() {
		return groupError(streamhousev1.ErrorReason_ERROR_REASON_FENCED_MEMBER_EPOCH, "stale epoch")
	}
	for _, o := range r.GetOffsets() {
		if !m.owned[topicPartition{r.GetTopic(), o.GetPartition()}] {
			return groupError(streamhousev1.ErrorReason_ERROR_REASON_PARTITION_NOT_OWNED, "the member does not own the partition")
		}
	}
	return nil
}

// GetOffset returns the stored offsets.
func (n *Node) GetOffset(_ context.Context, r *streamhousev1.GetOffsetRequest) (*streamhousev1.GetOffsetResponse, error) {
	if err := n.beginRequestAndLock("GetOffset"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	resp := &streamhousev1.GetOffsetResponse{}
	for k, o := range n.c.offsets {
		if k.group == r.GetGroup() && k.topic == r.GetTopic() && (len(r.GetPartitions()) == 0 || slices.Contains(r.GetPartitions(), k.partition)) {
			resp.Offsets = append(resp.Offsets, o)
		}
	}
	slices.SortFunc(resp.Offsets, func(a, b *streamhousev1.CommittedOffset) int { return cmp.Compare(a.GetPartition(), b.GetPartition()) })
	return resp, nil
}

// groupNamesLocked returns the sorted names of the groups that have members or offsets.
func (c *Cluster) groupNamesLocked() []string {
	names := make(map[string]bool)
	for name, g := range c.groups {
		names[name] = names[name] || len(g.members) > 0
	}
	for k := range c.offsets {
		names[k.group] = true
	}
	maps.DeleteFunc(names, func(_ string, known bool) bool { return !known })
	return slices.Sorted(maps.Keys(names))
}

func (c *Cluster) groupStateLocked(name string) (streamhousev1.GroupState, int32) {
	g := c.groups[name]
	if g == nil || len(g.members) == 0 {
		return streamhousev1.GroupState_GROUP_STATE_EMPTY, 0
	}
	return streamhousev1.GroupState_GROUP_STATE_STABLE, int32(len(g.members))
}

// ListGroups lists groups with members or offsets.
func (n *Node) ListGroups(context.Context, *streamhousev1.ListGroupsRequest) (*streamhousev1.ListGroupsResponse, error) {
	if err := n.beginRequestAndLock("ListGroups"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	resp := &streamhousev1.ListGroupsResponse{}
	for _, name := range n.c.groupNamesLocked() {
		state, members := n.c.groupStateLocked(name)
		resp.Groups = append(resp.Groups, &streamhousev1.GroupListing{Group: name, State: state, Members: members, Shard: 2})
	}
	return resp, nil
}

func groupNotFound(name string) error {
	return Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_GROUP_NOT_FOUND, "group "+strconv.Quote(name)+" does not exist", nil)
}

// DescribeGroup returns a group's members and lag.
func (n *Node) DescribeGroup(_ context.Context, r *streamhousev1.DescribeGroupRequest) (*streamhousev1.DescribeGroupResponse, error) {
	if err := n.beginRequestAndLock("DescribeGroup"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if !slices.Contains(n.c.groupNamesLocked(), r.GetGroup()) {
		return nil, groupNotFound(r.GetGroup())
	}
	state, _ := n.c.groupStateLocked(r.GetGroup())
	resp := &streamhousev1.DescribeGroupResponse{Group: r.GetGroup(), State: state, Epoch: 1, Shard: 2, Coordinator: "n1"}
	owners := make(map[topicPartition]string)
	if g := n.c.groups[r.GetGroup()]; g != nil {
		resp.Epoch = g.epoch
		for _, id := range slices.Sorted(maps.Keys(g.members)) {
			m := g.members[id]
			owned := slices.SortedFunc(maps.Keys(m.owned), compareTopicPartitions)
			for _, tp := range owned {
				owners[tp] = id
			}
			resp.Members = append(resp.Members, &streamhousev1.GroupMember{
				MemberId: id, InstanceId: m.spec.GetInstanceId(), ClientId: m.spec.GetClientId(), ClientHost: "127.0.0.1", Protocol: "grpc",
				MemberEpoch: m.epoch, Topics: m.spec.GetTopics(), Assigned: protoPartitions(owned),
			})
		}
	}
	resp.Partitions = n.c.groupPartitionsLocked(r.GetGroup(), owners)
	if changes := n.c.changes[r.GetGroup()]; len(changes) > 0 {
		resp.Undoable = changes[len(changes)-1].info
	}
	return resp, nil
}

func (c *Cluster) groupPartitionsLocked(name string, owners map[topicPartition]string) []*streamhousev1.GroupPartition {
	subscribed := make(map[string]bool) // topics that the group subscribes to or has offsets for; empty if it never had members
	if g := c.groups[name]; g != nil {
		for _, m := range g.members {
			for _, topic := range m.spec.GetTopics() {
				subscribed[topic] = true
			}
		}
		for key := range c.offsets {
			subscribed[key.topic] = subscribed[key.topic] || key.group == name
		}
	}
	var out []*streamhousev1.GroupPartition
	for _, topic := range slices.Sorted(maps.Keys(c.topics)) {
		for i, p := range c.topics[topic].partitions {
			o := c.offsets[offsetKey{name, topic, int32(i)}]
			owner := owners[topicPartition{topic, int32(i)}]
			if o == nil && owner == "" && !subscribed[topic] {
				continue
			}
			end := p.start + int64(len(p.records))
			gp := &streamhousev1.GroupPartition{Topic: topic, Partition: int32(i), CommittedOffset: -1, LogStartOffset: p.start, HighWatermark: end, Lag: end - p.start, MemberId: owner}
			if o != nil {
				gp.CommittedOffset, gp.Metadata, gp.Lag = o.GetOffset(), o.GetMetadata(), end-max(o.GetOffset(), p.start)
			}
			gp.LagSeconds = new(lagSeconds(p.records[len(p.records)-int(max(gp.GetLag(), 0)):]))
			out = append(out, gp)
		}
	}
	return out
}

// lagSeconds returns the age of the first unread record that compaction has not removed.
func lagSeconds(unread []*streamhousev1.ConsumedRecord) float64 {
	for _, r := range unread {
		if r != nil {
			return max(time.Since(time.UnixMilli(r.GetTimestampMs())).Seconds(), 0)
		}
	}
	return 0
}

// DeleteGroup deletes a group without members.
func (n *Node) DeleteGroup(_ context.Context, r *streamhousev1.DeleteGroupRequest) (*streamhousev1.DeleteGroupResponse, error) {
	if err := n.beginRequestAndLock("DeleteGroup"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if !slices.Contains(n.c.groupNamesLocked(), r.GetGroup()) {
		return nil, groupNotFound(r.GetGroup())
	}
	if g := n.c.groups[r.GetGroup()]; g != nil && len(g.members) > 0 {
		return nil, groupError(streamhousev1.ErrorReason_ERROR_REASON_GROUP_NOT_EMPTY, "the group has members")
	}
	delete(n.c.groups, r.GetGroup())
	for _, t := range n.c.trash {
		maps.DeleteFunc(t.offsets, func(k offsetKey, _ *streamhousev1.CommittedOffset) bool { return k.group == r.GetGroup() })
	}
	deleted := make(groupOffsets)
	for k := range n.c.offsets {
		if k.group == r.GetGroup() {
			deleted[topicPartition{k.topic, k.partition}] = nil
		}
	}
	n.c.replaceOffsetsLocked(r.GetGroup(), streamhousev1.GroupAction_GROUP_ACTION_DELETE_GROUP, deleted)
	return &streamhousev1.DeleteGroupResponse{}, nil
}
