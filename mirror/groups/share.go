package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// fetchStartOffsets sets the start offsets or the error of each share group.
func fetchStartOffsets(ctx context.Context, client *source.Client, groups map[string]*sourceGroup) {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(groups)), groupsPerRequest) {
		req := &kmsg.DescribeShareGroupOffsetsRequest{}
		for _, name := range names {
			wanted := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name}
			wanted.UnknownTags.Set(offsetset.KafkaTag, nil)
			req.Groups = append(req.Groups, wanted)
		}
		requestOffsets(ctx, client, req, "describe the group's start offsets", groups, names,
			func(res *kmsg.DescribeShareGroupOffsetsResponse) []kmsg.OffsetFetchResponseGroup {
				for i := range res.Groups {
					if g := groups[res.Groups[i].GroupID]; g != nil {
						g.settled = settledOf(&res.Groups[i])
					}
				}
				return startOffsetsOf(res)
			})
	}
}

// fetchShareConfigs sets the configs or the error of the share groups among groups. A group whose configs are unknown
// is not copied, because with the defaults it would deliver aborted records and drop dead letters. A value that is
// known but cannot take effect is copied, and addShareGroup reports it.
func fetchShareConfigs(ctx context.Context, client *source.Client, groups map[string]*sourceGroup) {
	share := slices.DeleteFunc(slices.Sorted(maps.Keys(groups)), func(name string) bool {
		return groups[name].groupType != typeShare || groups[name].offsets == nil
	})
	for names := range slices.Chunk(share, groupsPerRequest) {
		configs, err := client.GroupConfigs(ctx, names...)
		for _, name := range names {
			g := groups[name]
			if g.err = cmp.Or(err, configs[name].Err); g.err == nil {
				g.config, g.err = shareConfigOf(configs[name])
			}
			if g.err != nil {
				g.offsets = nil
			}
		}
	}
}

// startOffsetsOf returns the start offsets of share groups as if they were committed offsets.
func startOffsetsOf(res *kmsg.DescribeShareGroupOffsetsResponse) (groups []kmsg.OffsetFetchResponseGroup) {
	for _, g := range res.Groups {
		topics := make([]kmsg.OffsetFetchResponseGroupTopic, len(g.Topics))
		for i, t := range g.Topics {
			topics[i].Topic = t.Topic
			for _, p := range t.Partitions {
				topics[i].Partitions = append(topics[i].Partitions,
					kmsg.OffsetFetchResponseGroupTopicPartition{Partition: p.Partition, Offset: p.StartOffset, ErrorCode: p.ErrorCode})
			}
		}
		groups = append(groups, kmsg.OffsetFetchResponseGroup{Group: g.GroupID, Topics: topics, ErrorCode: g.ErrorCode})
	}
	return groups
}

// settledOf returns the settled offsets that another StreamHouse cluster reports. Ignoring a malformed set only repeats
// records.
func settledOf(g *kmsg.DescribeShareGroupOffsetsResponseGroup) map[source.TopicPartition][]byte {
	settled := make(map[source.TopicPartition][]byte)
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			p.UnknownTags.Each(func(tag uint32, value []byte) {
				if _, err := offsetset.Decode(value); tag == offsetset.KafkaTag && err == nil {
					settled[source.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = value
				}
			})
		}
	}
	return settled
}

// shareConfigOf returns the effective configs that differ from the defaults here, because the source's brokers may have
// defaults of their own.
func shareConfigOf(c source.Config) (map[string]string, error) {
	config := make(map[string]string)
	for _, e := range groupconfig.Describe(nil) {
		if value, ok := c.Values[e.Name]; ok && value != e.Default && groupconfig.AffectsQueues(e.Name) {
			var err error
			if config[e.Name], err = groupconfig.Parse(e.Name, value); err != nil {
				return nil, err
			}
		}
	}
	return config, nil
}

// shareObstacle says why a mirror does not copy a share group, or returns "".
func shareObstacle(view *fsm.View, m *fsm.Mirror, here *group.Mirrored) string {
	if err := view.CheckQueues(); err != nil {
		return "it is not copied, because " + err.Error()
	}
	if here.InUse || len(here.Offsets) > 0 {
		return "it is a share group, and is not copied, because a consumer group has its name here"
	}
	if owner, ok := otherOwner(view, m, here.Name); ok {
		return "it is left to mirror " + owner.Name + ", which also selects it"
	}
	if view.SelectsGroupsByTopic(m) && isLocalQueue(view, here.Name) {
		return "it is not copied, because a queue with its name was already in use here; select it with --groups, or exclude it from the mirror"
	}
	return ""
}

// isLocalQueue reports whether a queue has topics, and no mirror has ever set one of its start offsets. The offsets of
// the source would make it skip jobs. A redrive group counts as its queue, because the cluster creates it by itself.
func isLocalQueue(view *fsm.View, name string) bool {
	name = strings.TrimSuffix(name, fsm.RedriveSuffix)
	queue, exists := view.ShareGroup(name)
	if !exists {
		return false
	}
	topics := view.ShareTopics(queue)
	for _, t := range topics {
		for _, id := range t.PartitionIDs {
			start, _ := view.ShareStart(name, id)
			if _, copied := start.SourceOffset(); copied {
				return false
			}
		}
	}
	return len(topics) > 0
}

// otherOwner returns the mirror that copies a share group instead of m. A redrive group goes with its queue.
func otherOwner(view *fsm.View, m *fsm.Mirror, name string) (*fsm.Mirror, bool) {
	owner, ok := view.GroupMirror(strings.TrimSuffix(name, fsm.RedriveSuffix))
	if !ok {
		owner, ok = view.GroupMirror(name)
	}
	return owner, ok && owner.Name != m.Name && !owner.Finished
}

// translateStarts returns the start offsets that a queue should have here. In a promoted topic, it follows the source only
// for workers that still run there. A reset or the retention at the source would otherwise drop or repeat jobs here.
func (tm topicMap) translateStarts(name string, g *sourceGroup) (starts []*metav1.ShareOffset) {
	for tp, o := range g.offsets {
		id, end, ok := tm.partition(tp)
		start, _ := tm.view.ShareStart(name, id)
		if _, copied := start.SourceOffset(); ok && (!copied || g.running() || !tm.promoted(tp.Topic)) {
			starts = append(starts, &metav1.ShareOffset{PartitionId: id, Offset: min(o.Offset, end), Settled: g.settled[tp]})
		}
	}
	return starts
}

// storeShareGroup proposes the start offsets that have changed. The metadata decides whether they apply.
func storeShareGroup(ctx context.Context, cfg Config, m *fsm.Mirror, view *fsm.View, name string, g *sourceGroup, starts []*metav1.ShareOffset) error {
	slices.SortFunc(starts, func(a, b *metav1.ShareOffset) int { return cmp.Compare(a.GetPartitionId(), b.GetPartitionId()) })
	changed := view.NewShareCopies(&metav1.CopyShareOffsets{Mirror: m.Name, Group: name, Offsets: starts})
	for len(changed) > 0 {
		n := 0
		for bytes := 0; n < len(changed) && bytes < offsetset.MaxBytes; n++ { // The size of a command is limited.
			bytes += proto.Size(changed[n])
		}
		c := &metav1.CopyShareOffsets{Mirror: m.Name, Group: name, Config: g.config, Offsets: changed[:n]}
		if _, err := cfg.Propose(ctx, fsm.NewCommand(c)); err != nil {
			return err
		}
		changed = changed[n:]
	}
	return nil
}

func (s *Status) addShareGroup(m *fsm.Mirror, tm topicMap, g *sourceGroup, here *group.Mirrored) {
	if why := shareObstacle(tm.view, m, here); why != "" {
		owner, left := otherOwner(tm.view, m, here.Name)
		s.add(here.Name, why, !left || owner.SourceClusterID != m.SourceClusterID)
		return
	}
	out := &streamhousev1.MirrorGroup{Name: here.Name, State: StateMirroring, SourceMembers: int32(g.members)}
	s.Groups = append(s.Groups, out)
	s.describeCopy(out, m, tm, g, here)
	_, exists := tm.view.ShareGroup(here.Name)
	config := tm.view.GroupConfig(here.Name)
	for _, e := range groupconfig.Describe(g.config) {
		if e.Note != "" && (!exists || config[e.Name] == e.Value) { // The operator may have corrected the value here.
			s.notify(here.Name, "config "+e.Name+": "+e.Note)
		}
	}
	if exists && g.err == nil && groupconfig.ShareOf(g.config) != groupconfig.ShareOf(config) {
		s.notify(here.Name, "its configs differ from those at the source; they are copied only when the mirror creates the queue")
	}
}

// describeShare is like describeConsumer for share groups.
func describeShare(ctx context.Context, client *source.Client, names []string, counts map[string]int) {
	res, err := (&kmsg.ShareGroupDescribeRequest{GroupIDs: names}).RequestWith(ctx, client)
	if err != nil {
		return
	}
	for i := range res.Groups {
		if g := &res.Groups[i]; g.ErrorCode == 0 {
			counts[g.GroupID] = len(g.Members)
		}
	}
}
