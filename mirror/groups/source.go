package groups

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// groupsPerRequest limits the size of a response from the source.
const groupsPerRequest = 200

// The states of a group without members, and the types of groups, in Kafka's responses.
const (
	stateEmpty   = "Empty"
	stateDead    = "Dead"
	typeConsumer = "consumer"
	typeShare    = "share"
)

// sourceGroup is a consumer group or a share group at the source.
type sourceGroup struct {
	// groupType is empty if the source does not report it.
	groupType string
	// members is 1 for an active group whose members cannot be counted.
	members int
	// offsets have no partition ids. They are nil if err is set.
	offsets map[source.TopicPartition]group.Offset
	err     error
	// config and settled are set only for a share group. settled encodes the settled offsets above each start offset.
	config  map[string]string
	settled map[source.TopicPartition][]byte
	// ran means that the group has had members since the last round that was stored.
	ran bool
	// placed holds the ids of the partitions that have got placeholders since the offsets were read.
	placed []uint64
}

// running reports whether the group runs at the source, or has only just stopped there.
func (g *sourceGroup) running() bool { return g.members > 0 || g.ran }

// sum returns the group's group.MirrorState.SourceSum. It omits the topics whose names belong to other topics here. A mirror
// in the opposite direction may have copied those, and its copied offsets are no commits.
func (g *sourceGroup) sum(tm topicMap) (total int64) {
	for tp, o := range g.offsets {
		_, taken := tm.view.Topic(tp.Topic)
		if _, isCopy := tm.copyOf(tp.Topic); isCopy || !taken {
			total += min(o.Offset, math.MaxInt64-total)
		}
	}
	return total
}

// listGroups returns the selected groups without their offsets.
func listGroups(ctx context.Context, client *source.Client, selects func(name string, share bool) bool) (map[string]*sourceGroup, error) {
	res, err := kmsg.NewPtrListGroupsRequest().RequestWith(ctx, client)
	if err == nil {
		err = source.CodeError(res.ErrorCode, "list the consumer groups")
	}
	if err != nil {
		return nil, err
	}
	groups := make(map[string]*sourceGroup)
	var classic, consumer, share []string
	for _, listed := range res.Groups {
		g := &sourceGroup{groupType: strings.ToLower(listed.GroupType)}
		if !selects(listed.Group, g.groupType == typeShare) {
			continue
		}
		groups[listed.Group] = g
		switch {
		case strings.EqualFold(listed.GroupState, stateEmpty), strings.EqualFold(listed.GroupState, stateDead):
		case g.groupType == typeConsumer:
			g.members, consumer = 1, append(consumer, listed.Group)
		case g.groupType == typeShare:
			g.members, share = 1, append(share, listed.Group)
		default:
			g.members, classic = 1, append(classic, listed.Group)
		}
	}
	// A group that cannot be described still counts as active.
	counts := make(map[string]int)
	for names := range slices.Chunk(classic, groupsPerRequest) {
		_ = describeClassic(ctx, client, names, counts)
	}
	for names := range slices.Chunk(consumer, groupsPerRequest) {
		describeConsumer(ctx, client, names, counts)
	}
	for names := range slices.Chunk(share, groupsPerRequest) {
		describeShare(ctx, client, names, counts)
	}
	for name, g := range groups {
		if n, ok := counts[name]; ok {
			g.members = n
		}
	}
	return groups, nil
}

// describeClassic adds the number of members of each classic group to counts. Kafka responds for a group of another type
// as if it did not exist.
func describeClassic(ctx context.Context, client *source.Client, names []string, counts map[string]int) error {
	res, err := (&kmsg.DescribeGroupsRequest{Groups: names}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	for _, g := range res.Groups {
		switch {
		case g.ErrorCode != 0 && g.ErrorCode != kerr.GroupIDNotFound.Code:
			err = source.CodeError(g.ErrorCode, "describe the group")
		case g.ErrorCode == 0 && g.State != stateDead:
			counts[g.Group] = len(g.Members)
		}
	}
	return err
}

// describeConsumer is like describeClassic for the groups of KIP-848. It ignores errors, because older sources lack the
// request, and newer ones deny it if a member reads a topic that the mirror may not see.
func describeConsumer(ctx context.Context, client *source.Client, names []string, counts map[string]int) {
	res, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: names}).RequestWith(ctx, client)
	if err != nil {
		return
	}
	for _, g := range res.Groups {
		if g.ErrorCode == 0 {
			counts[g.Group] = len(g.Members)
		}
	}
}

// countMembers returns the number of members of one group, which is 0 if the group does not exist.
func countMembers(ctx context.Context, client *source.Client, name string) (int, error) {
	counts := make(map[string]int)
	if err := describeClassic(ctx, client, []string{name}, counts); err != nil {
		return 0, err
	}
	if len(counts) == 0 {
		describeConsumer(ctx, client, []string{name}, counts)
	}
	if n, ok := counts[name]; ok {
		return n, nil
	}
	// Only the list covers every type of group, such as those of Kafka Streams (KIP-1071).
	listed, err := listGroups(ctx, client, func(other string, _ bool) bool { return other == name })
	if g := listed[name]; g != nil {
		return g.members, nil
	}
	return 0, err
}

// fetchOffsets sets the offsets or the error of each group. The offsets never include those of an undecided transaction.
// With requireStable, such a transaction is an error that wraps kerr.UnstableOffsetCommit. Rounds do not set it, because
// an exactly-once application nearly always has a transaction open.
func fetchOffsets(ctx context.Context, client *source.Client, groups map[string]*sourceGroup, requireStable bool) {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(groups)), groupsPerRequest) {
		req := &kmsg.OffsetFetchRequest{RequireStable: requireStable}
		for _, name := range names {
			req.Groups = append(req.Groups, kmsg.OffsetFetchRequestGroup{Group: name, MemberEpoch: -1})
		}
		requestOffsets(ctx, client, req, "fetch the group's offsets", groups, names,
			func(res *kmsg.OffsetFetchResponse) []kmsg.OffsetFetchResponseGroup { return res.Groups })
	}
}

// requestOffsets sends a request for the offsets of the named groups, and sets the offsets or the error of each. what
// names the request in an error.
func requestOffsets[Res kmsg.Response](ctx context.Context, client *source.Client, req kmsg.Request, what string,
	groups map[string]*sourceGroup, names []string, groupsOf func(Res) []kmsg.OffsetFetchResponseGroup,
) {
	var failure error
	for _, part := range client.RequestSharded(ctx, req) { // It sends a request for each group to older sources.
		res, ok := part.Resp.(Res)
		if !ok || part.Err != nil {
			failure = part.Err
			continue
		}
		for _, fetched := range groupsOf(res) {
			if g := groups[fetched.Group]; g != nil {
				g.offsets, g.err = offsetsOf(&fetched, what)
			}
		}
	}
	for _, name := range names {
		if g := groups[name]; g.offsets == nil {
			g.err = cmp.Or(g.err, failure, source.Errorf("the source did not report the group's offsets"))
		}
	}
}

func offsetsOf(res *kmsg.OffsetFetchResponseGroup, what string) (map[source.TopicPartition]group.Offset, error) {
	if err := source.CodeError(res.ErrorCode, what); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, err
	}
	offsets := make(map[source.TopicPartition]group.Offset)
	for _, t := range res.Topics {
		for _, p := range t.Partitions {
			if err := source.CodeError(p.ErrorCode, what); err != nil {
				return nil, err
			}
			o := group.Offset{Offset: p.Offset, Kafka: true, LeaderEpoch: -1}
			if p.Metadata != nil && group.MetadataFits(*p.Metadata, fsm.FeatureLevelMirrors) { // A part of it would be corrupt.
				o.Metadata = strings.ToValidUTF8(*p.Metadata, "\uFFFD")
			}
			if o.Offset >= 0 {
				offsets[source.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = o
			}
		}
	}
	return offsets, nil
}
