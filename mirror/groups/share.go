package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/group"
)

// fetchShareGroups sets the start offsets and the configs of each share group, or its error. A group whose configs are
// unknown is not copied, because with the defaults it would deliver aborted records and drop dead letters. A value that
// is known but cannot take effect is copied, and addShareGroup reports it.
func fetchShareGroups(ctx context.Context, client *source.Client, groups map[string]*sourceGroup) {
	for names := range slices.Chunk(slices.Sorted(maps.Keys(groups)), groupsPerRequest) {
		req := &kmsg.DescribeShareGroupOffsetsRequest{}
		for _, name := range names {
			req.Groups = append(req.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: name})
		}
		requestOffsets(ctx, client, req, "describe the group's start offsets", groups, names, startOffsetsOf)
		configs, err := client.GroupConfigs(ctx, names...)
		for _, name := range names {
			g := groups[name]
			if g.err = cmp.Or(g.err, err, configs[name].Err); g.err == nil {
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
	if owner, ok := view.GroupMirror(here.Name); ok && owner.Name != m.Name && !owner.Finished {
		return "it is left to mirror " + owner.Name + ", which also selects it"
	}
	return ""
}

// storeShareGroup proposes the start offsets that have changed. The metadata decides whether they apply.
func storeShareGroup(ctx context.Context, cfg Config, m *fsm.Mirror, tm topicMap, name string, g *sourceGroup) error {
	c := &metav1.CopyShareOffsets{Mirror: m.Name, Group: name, Config: g.config}
	for _, o := range tm.translate(g, nil) {
		c.Offsets = append(c.Offsets, &metav1.ShareOffset{PartitionId: o.PartitionID, Offset: o.Offset})
	}
	if len(tm.view.NewShareCopies(c)) == 0 {
		return nil
	}
	_, err := cfg.Propose(ctx, fsm.NewCommand(c))
	return err
}

func (s *Status) addShareGroup(m *fsm.Mirror, tm topicMap, g *sourceGroup, here *group.Mirrored) {
	if why := shareObstacle(tm.view, m, here); why != "" {
		s.notify(here.Name, why)
		return
	}
	s.Groups = append(s.Groups, &streamhousev1.MirrorGroup{Name: here.Name, State: StateMirroring, SourceMembers: int32(g.members)})
	if notice := copyNotice(g, tm); notice != "" {
		s.notify(here.Name, notice)
	}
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
