package fsm

import (
	"iter"
	"slices"
	"strings"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/internal/offsetset"
	"github.com/streamhouse/streamhouse/internal/persistent"
	"github.com/streamhouse/streamhouse/internal/reason"
)

func init() {
	declare((*mutation).changeShareGroup, commandRules{level: FeatureLevelQueues, subject: queuesSubject})
}

// Share groups never expire, so these limits cap the memory that clients can consume on every node.
const (
	maxShareGroups = 10_000
	// maxSharePartitions is checked when a group adds a topic. It does not keep a topic from growing.
	maxSharePartitions = 200_000
	// maxDeletedShareTopics limits ShareGroup.DeletedTopics. The oldest name is evicted.
	maxDeletedShareTopics = 20
)

// RedriveSuffix ends the name of the share group through which the redrives of a queue consume its dead letters.
const RedriveSuffix = ".redrive"

// ShareGroup holds the topics of a queue and where it starts in their partitions. The state of individual records is in
// the shards of those partitions. It is immutable once it is in a View.
type ShareGroup struct {
	Name string

	// DeletedTopics names the topics that were deleted while the group consumed them, until the group adds a topic of that
	// name or forgets it. Callers must not modify the slice.
	DeletedTopics []string
	// changeID identifies the last ChangeShareGroup that was applied.
	changeID uint64
	// topics maps the UUID of each topic to the generation of its subscription.
	topics persistent.SortedMap[string, uint64]
	// trashed is like topics, for the subscriptions that resume if their topic is restored. They keep their starts.
	trashed persistent.SortedMap[string, uint64]
	// starts is keyed by partition id. A partition without an entry starts at 0, in the generation of its topic.
	starts persistent.Map[uint64, ShareStart]
}

func newShareGroup(name string) *ShareGroup {
	none := persistent.NewSortedMap[string, uint64]()
	return &ShareGroup{Name: name, topics: none, trashed: none, starts: persistent.NewMap[uint64, ShareStart]()}
}

// generation returns the generation in which the group has added a topic, or 0 if it does not consume the topic.
func (g *ShareGroup) generation(topic topicKey) uint64 {
	generation, _ := g.topics.Get(string(topic))
	return generation
}

func (g *ShareGroup) addTopic(topic topicKey, generation uint64) {
	g.topics = g.topics.Set(string(topic), generation)
}

// HasTopic reports whether the group consumes a topic.
func (g *ShareGroup) HasTopic(uuid [16]byte) bool { return g.generation(topicKey(uuid[:])) != 0 }

// Start returns where the group starts in a partition. ok is false unless the group consumes the partition's topic.
func (g *ShareGroup) Start(p *Partition) (start ShareStart, ok bool) {
	generation := g.generation(p.topic)
	if start, ok = g.starts.Get(p.ID); ok && generation != 0 {
		return start, true
	}
	return ShareStart{Generation: generation}, generation != 0
}

func (g *ShareGroup) removeTopic(t *Topic) {
	g.topics, g.trashed = g.topics.Delete(string(t.key())), g.trashed.Delete(string(t.key()))
	for _, id := range t.PartitionIDs {
		g.starts = g.starts.Delete(id)
	}
}

func (g *ShareGroup) noteDeletedTopic(name string) {
	newest := g.DeletedTopics[max(0, len(g.DeletedTopics)-maxDeletedShareTopics+1):]
	g.DeletedTopics = append(slices.Clip(newest), name)
}

func (g *ShareGroup) forgetDeletedTopics(names ...string) {
	if len(g.DeletedTopics) > 0 {
		g.DeletedTopics = slices.DeleteFunc(slices.Clone(g.DeletedTopics), func(name string) bool { return slices.Contains(names, name) })
	}
}

// ShareGroup returns a share group by its name.
func (v *View) ShareGroup(name string) (*ShareGroup, bool) { return v.shareGroups.Get(name) }

// ShareGroups iterates over the share groups whose names are at or after from, sorted by name.
func (v *View) ShareGroups(from string) iter.Seq[*ShareGroup] {
	return persistent.Values(v.shareGroups.From(from))
}

// NumShareGroups returns how many share groups exist.
func (v *View) NumShareGroups() int { return v.shareGroups.Len() }

// ShareTopics returns the topics of a share group, sorted by name.
func (v *View) ShareTopics(g *ShareGroup) []*Topic {
	topics := make([]*Topic, 0, g.topics.Len())
	for uuid := range g.topics.All() {
		if t, ok := v.TopicByUUID([16]byte([]byte(uuid))); ok {
			topics = append(topics, t)
		}
	}
	slices.SortFunc(topics, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics
}

// ShareStart is like ShareGroup.Start for a group and a partition that need not exist.
func (v *View) ShareStart(group string, partitionID uint64) (start ShareStart, ok bool) {
	g, hasGroup := v.ShareGroup(group)
	p, hasPartition := v.Partition(partitionID)
	if !hasGroup || !hasPartition {
		return start, false
	}
	return g.Start(p)
}

// ShareGeneration returns the last generation that was issued. A view says nothing about a share partition with a higher
// generation.
func (v *View) ShareGeneration() uint64 { return v.shareGeneration }

// SameShareGroups reports whether two views have the same share groups, apart from the offsets that were saved or copied.
func (v *View) SameShareGroups(other *View) bool {
	if v.shareGroups == other.shareGroups {
		return true
	}
	for name, g := range v.shareGroups.All() {
		if o, ok := other.ShareGroup(name); !ok || o.changeID != g.changeID || o.topics.Len() != g.topics.Len() {
			return false
		}
	}
	return v.NumShareGroups() == other.NumShareGroups()
}

// CheckQueues returns a *Rejection if the cluster is below the feature level of share groups.
func (v *View) CheckQueues() error {
	if v.featureLevel < FeatureLevelQueues {
		return LevelTooLow(queuesSubject, FeatureLevelQueues, v.featureLevel)
	}
	return nil
}

const queuesSubject = "a queue"

// QueueNotFound returns the rejection for a share group that does not exist.
func QueueNotFound(name string) *Rejection {
	return reject(reason.GroupNotFound, "queue %s does not exist", quoteShort(name))
}

func (m *mutation) changeShareGroup(c *metav1.ChangeShareGroup) *Rejection {
	name := c.GetGroup()
	switch known, exists := m.ShareGroup(name); {
	case c.GetId() == 0:
		return invalid("id", "must not be 0")
	case exists && known.changeID == c.GetId(), !exists && c.GetDelete():
		return nil
	case exists && c.GetMustNotExist():
		return reject(reason.QueueExists, "queue %s already exists", quoteShort(name))
	case !exists && c.GetMustExist():
		return QueueNotFound(name)
	}
	if r := m.alterGroupConfig(&metav1.AlterGroupConfig{
		Group: name, SetConfig: c.GetSetConfig(), UnsetConfig: c.GetUnsetConfig(), ConfigChecksum: c.GetConfigChecksum(),
	}); r != nil {
		return r
	}
	if c.GetDelete() {
		m.shareGroups = m.shareGroups.Delete(name)
		return nil
	}
	g, r := m.editShareGroup(name)
	if r != nil {
		return r
	}
	g.changeID = c.GetId()
	g.forgetDeletedTopics(c.GetForgetTopics()...)
	for t := range m.TrashedShareTopics(g) {
		if slices.Contains(c.GetForgetTopics(), t.Name) {
			g.removeTopic(t)
		}
	}
	for _, b := range c.GetUnsubscribe() {
		uuid, r := parseUUID(b)
		if r != nil {
			return r
		}
		if t, ok := m.TopicByUUID(uuid); ok {
			g.removeTopic(t)
		}
	}
	if r := m.subscribe(g, c.GetSubscribe()); r != nil {
		return r
	}
	return m.restartSharePartitions(g, c.GetRestart())
}

// editShareGroup returns a group that the mutation may change, and issues the generation for those changes. It creates
// the group if necessary.
func (m *mutation) editShareGroup(name string) (*ShareGroup, *Rejection) {
	g, exists := m.ShareGroup(name)
	if !exists {
		if m.isShareGroupLimitReached(name) {
			return nil, reject(reason.GroupFull, "the cluster has reached the limit of %d queues; delete unused ones", maxShareGroups)
		}
		if r := checkGroupName(name); r != nil {
			return nil, r
		}
		g = newShareGroup(name)
	}
	g = new(*g)
	m.shareGroups = m.shareGroups.Set(name, g)
	m.shareGeneration++
	return g, nil
}

// isShareGroupLimitReached reports whether a new group would exceed maxShareGroups. Any queue may need a redrive group
// for its first letter, so from FeatureLevelSafeDefaults on, the limit applies to each of the two kinds.
func (v *View) isShareGroupLimitReached(name string) bool {
	n := v.NumShareGroups()
	if n >= maxShareGroups && v.featureLevel >= FeatureLevelSafeDefaults {
		for other := range v.shareGroups.All() {
			if strings.HasSuffix(other, RedriveSuffix) != strings.HasSuffix(name, RedriveSuffix) {
				n--
			}
		}
	}
	return n >= maxShareGroups
}

// subscribe adds topics to a group. Members race to add the same topic, and only the first may choose the offsets.
func (m *mutation) subscribe(g *ShareGroup, offsets []*metav1.ShareOffset) *Rejection {
	before := g.topics.Len()
	for _, o := range offsets {
		p, r := m.partitionOf(o)
		if r != nil {
			return r
		}
		if generation := g.generation(p.topic); generation == 0 || generation == m.shareGeneration {
			g.addTopic(p.topic, m.shareGeneration)
			m.startAt(g, p, o)
			g.forgetDeletedTopics(m.TopicOf(p).Name)
		}
	}
	if g.topics.Len() == before {
		return nil
	}
	if n := m.countSharePartitions(); n > maxSharePartitions {
		return reject(reason.GroupFull, "the queues would consume %d partitions in total; the limit is %d", n, maxSharePartitions)
	}
	return nil
}

func (m *mutation) restartSharePartitions(g *ShareGroup, offsets []*metav1.ShareOffset) *Rejection {
	for _, o := range offsets {
		p, r := m.partitionOf(o)
		if r != nil {
			return r
		}
		if t := m.TopicOf(p); !g.HasTopic(t.UUID) {
			return invalid("topic", "queue %s does not consume topic %s", quoteShort(g.Name), t.Name)
		}
		m.startAt(g, p, o)
	}
	return nil
}

func (m *mutation) startAt(g *ShareGroup, p *Partition, o *metav1.ShareOffset) {
	start, _ := g.Start(p)
	start.Drops = start.Drops.Max(ShareDropsOf(o.GetDrops()))
	compactedEnd, gone := p.CompactedEnd, p.Expired()
	if g.generation(p.topic) != m.shareGeneration { // After a reset, the removed records that were still unsettled count as dropped.
		compactedEnd = max(start.CompactedEnd, min(compactedEnd, start.Offset))
		gone = gone.Intersect(start.Settled())
	}
	g.starts = g.starts.Set(p.ID, m.restartShare(start, offsetset.Below(o.GetOffset()).Union(gone), compactedEnd))
}

func (v *View) partitionOf(o *metav1.ShareOffset) (*Partition, *Rejection) {
	p, ok := v.OpenPartition(o.GetPartitionId())
	switch {
	case !ok:
		return nil, reject(reason.TopicNotFound, "the topic of partition id %d has been deleted", o.GetPartitionId())
	case o.GetOffset() < 0:
		return nil, invalid("offset", "got %d; must not be negative", o.GetOffset())
	}
	return p, nil
}

func (v *View) countSharePartitions() (n int) {
	for _, g := range v.shareGroups.All() {
		for uuid := range g.topics.All() {
			if t, ok := v.topicsByUUID.Get(uuid); ok {
				n += t.NumPartitions()
			}
		}
	}
	return n
}
