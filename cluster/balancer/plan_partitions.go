package balancer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
)

// negligibleRest is the fraction of a move's load below which the unreported partitions of a shard are not worth moving.
const negligibleRest = 0.1

type topicModel struct {
	name       string
	partitions int
}

// candidate is a partition that has traffic and may be moved.
type candidate struct {
	id      uint64
	topic   int // index in planner.topics
	number  int32
	traffic Traffic
	// estimated means that the partition is not among the busiest of its shard. Such partitions are assumed to have
	// equal shares of the remaining traffic.
	estimated bool
}

// listPartitions finds the candidates of every shard. It is the only part of a plan that visits all partitions.
func (p *planner) listPartitions() {
	type source struct {
		*shardModel

		reported map[uint64]Traffic
		estimate Traffic
	}
	sources := make([]source, p.view.NumShards())
	for _, s := range p.shards {
		src, rest := source{shardModel: s, reported: make(map[uint64]Traffic)}, s.Traffic
		for _, load := range s.Busiest {
			src.reported[load.ID], rest = load.Traffic, rest.minus(load.Traffic)
		}
		if others := s.Partitions - len(s.Busiest); others > 0 && rest.Total() >= 1 { // less is a rounding error
			src.estimate = rest.times(1 / float64(others))
		}
		s.byTopic, s.movable = make(map[int]int), make([]candidate, 0, s.Partitions)
		sources[s.Shard] = src
	}
	for t := range p.view.Topics() {
		topic := len(p.topics)
		p.topics = append(p.topics, topicModel{t.Name, t.NumPartitions()})
		for _, id := range t.PartitionIDs {
			partition, ok := p.view.Partition(id)
			if !ok || sources[partition.Shard].shardModel == nil {
				continue
			}
			s := sources[partition.Shard]
			s.byTopic[topic]++
			s.hasPinned = s.hasPinned || partition.Pinned
			traffic, reported := s.reported[id]
			if !reported {
				traffic = s.estimate
			}
			rested := p.now.Sub(time.UnixMilli(partition.MovedMs)).Abs() >= p.cooldown // The clock may have been ahead.
			if traffic.Total() > 0 && !partition.Pinned && rested {
				s.movable = append(s.movable, candidate{id, topic, partition.Number, traffic, !reported})
			}
		}
	}
}

// destination returns the least loaded shard that can receive partitions, on the first of the nodes that leads one. It
// returns nil if there is none.
func (p *planner) destination(nodes []*nodeModel) (best *shardModel) {
	for _, n := range nodes {
		for _, s := range n.shards {
			if s.hot == nil && p.hasSpace(s) && (best == nil || s.load() < best.load()) {
				best = s
			}
		}
		if best != nil {
			break
		}
	}
	return best
}

func (p *planner) hasSpace(s *shardModel) bool {
	desired, ok := p.view.Shard(s.Shard)
	return ok && !slices.ContainsFunc(desired.Replicas, func(r *metav1.Replica) bool { return !p.nodes[r.GetNodeId()].acceptsLoad() })
}

// movePartitions plans a move from one of a node's shards, and reports whether it found one that gains enough.
func (p *planner) movePartitions(from *nodeModel, to *shardModel) bool {
	wanted := p.wanted(from, to.node)
	var source *shardModel
	var picked []candidate
	best := p.minGain()
	consider := func(s *shardModel, partitions []candidate) {
		if g := gain(from, to.node, sum(partitions).Total()); g > best {
			source, picked, best = s, partitions, g
		}
	}
	for _, s := range from.shards {
		limit := wanted
		if !slices.ContainsFunc(from.shards, func(s *shardModel) bool { return s.hot != nil }) {
			limit = min(wanted, max(s.load()/2, 2*p.minGain())) // Emptying a shard would only move the bottleneck.
		}
		consider(s, p.pick(s, to.node, limit, Traffic.Total))
	}
	if source == nil {
		// The partitions are larger than the wanted load, but one of them may still narrow the gap.
		for _, s := range from.shards {
			for i := range s.movable {
				consider(s, s.movable[i:i+1:i+1])
			}
		}
	}
	if source != nil {
		p.addMove(source, to, slices.Clone(picked), p.explain(from, to.node))
	}
	return source != nil
}

// pick returns partitions of a shard whose weight adds up to about limit. It prefers the topics of which the destination
// leads the smallest fraction. Taking the busiest partitions first would give a new node a single topic, whose next
// peak it would then bear alone.
func (p *planner) pick(s *shardModel, to *nodeModel, limit float64, weight func(Traffic) float64) (picked []candidate) {
	type ranked struct {
		candidate

		fraction float64
	}
	led, rest := make(map[int]int), 0.0
	for _, other := range to.shards {
		for topic, n := range other.byTopic {
			led[topic] += n
		}
	}
	order := make([]ranked, len(s.movable))
	for i, c := range s.movable {
		order[i].candidate = c
		if c.estimated {
			rest += weight(c.traffic)
		}
	}
	slices.SortStableFunc(order, func(a, b ranked) int { return cmp.Compare(weight(b.traffic), weight(a.traffic)) })
	for i, c := range order {
		order[i].fraction = float64(led[c.topic]) / float64(p.topics[c.topic].partitions)
		led[c.topic]++
	}
	slices.SortStableFunc(order, func(a, b ranked) int { return cmp.Compare(a.fraction, b.fraction) })

	room := fsm.MaxMovePartitions - len(s.Busiest) // for estimated partitions, which must not crowd out the busiest
	if rest < negligibleRest*limit {
		room = 0
	}
	for _, c := range order {
		// A partition may exceed the limit a little, or noise would decide whether two of four equal ones fit.
		if load := weight(c.traffic); load > 0 && load*0.75 <= limit && (!c.estimated || room > 0) {
			picked, limit = append(picked, c.candidate), limit-load
			if c.estimated {
				room--
			}
		}
	}
	return picked
}

// isolateHotPartition moves the quiet neighbors of a hot partition to another node, and reports whether it found any.
// The move needs no gain in load, because its purpose is that their requests no longer queue behind the hot partition's.
func (p *planner) isolateHotPartition() bool {
	for _, s := range p.shards {
		if s.hot == nil || s.node.streak <= 0 {
			continue
		}
		to := p.destination(slices.DeleteFunc(p.byLoad(), func(n *nodeModel) bool {
			return n.handicap > s.node.handicap || slices.ContainsFunc(n.shards, func(s *shardModel) bool { return s.hot != nil })
		}))
		if to == nil {
			return false
		}
		var picked []candidate
		room := p.mean - to.node.load
		for _, c := range s.movable {
			if c.traffic.Total() < room && len(picked) < fsm.MaxMovePartitions {
				picked, room = append(picked, c), room-c.traffic.Total()
			}
		}
		if len(picked) > 0 {
			p.addMove(s, to, picked, fmt.Sprintf("the partitions share a shard with partition %d of topic %s, which has %.2f times the mean load of a node",
				s.hot.Partition, s.hot.Topic, s.hot.Traffic.Total()/p.mean))
			return true
		}
	}
	return false
}

func sum(partitions []candidate) (total Traffic) {
	for _, c := range partitions {
		total = total.plus(c.traffic)
	}
	return total
}

// addMove plans a move. The partitions do not become candidates of the destination, so no plan moves one twice.
func (p *planner) addMove(from, to *shardModel, partitions []candidate, reason string) {
	a := action{
		Step:   Step{Kind: StepPartitions, FromShard: from.Shard, ToShard: to.Shard, FromNode: from.node.id, ToNode: to.node.id, Traffic: sum(partitions)},
		reason: reason,
	}
	slices.SortFunc(partitions, func(a, b candidate) int {
		return cmp.Or(strings.Compare(p.topics[a.topic].name, p.topics[b.topic].name), cmp.Compare(a.number, b.number))
	})
	moved := make(map[uint64]bool, len(partitions))
	for i, c := range partitions {
		if i == 0 || c.topic != partitions[i-1].topic {
			a.Partitions = append(a.Partitions, PartitionSet{Topic: p.topics[c.topic].name})
		}
		set := &a.Partitions[len(a.Partitions)-1]
		set.Partitions, a.partitionIDs, moved[c.id] = append(set.Partitions, c.number), append(a.partitionIDs, c.id), true
		from.byTopic[c.topic]--
		to.byTopic[c.topic]++
		if c.traffic.Total() > p.mean {
			to.hot = &PartitionLoad{ID: c.id, Topic: set.Topic, Partition: c.number, Traffic: c.traffic}
		}
	}
	from.movable = slices.DeleteFunc(from.movable, func(c candidate) bool { return moved[c.id] })
	if from.hot != nil && moved[from.hot.ID] {
		from.hot = nil
	}
	from.Traffic, to.Traffic = from.Traffic.minus(a.Traffic), to.Traffic.plus(a.Traffic)
	from.node.load, to.node.load = from.node.load-a.Traffic.Total(), to.node.load+a.Traffic.Total()
	p.actions = append(p.actions, a)
}
