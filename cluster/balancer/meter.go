package balancer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
)

const (
	// reportedPartitions is the number of partitions that a node reports for each shard.
	reportedPartitions = 20
	// sampledPartitions is the number of partitions that a sample keeps for each shard. A partition that a sample omits
	// had less than 1/64 of the shard's traffic in that period.
	sampledPartitions = 64
	// maxSamples is enough for one interval; see samplePeriod.
	maxSamples = 61
	// recentSamples is the number of samples that describe the present.
	recentSamples = 3
)

// samplePeriod returns the resolution of the measurement, which is 5 seconds at the default interval.
func samplePeriod(interval time.Duration) time.Duration {
	return max(min(interval/10, 5*time.Second), interval/(maxSamples-1))
}

// Meter measures the bytes that a node appends as a leader, and that it serves to consumers from any source. A node
// also serves partitions that it does not lead, so the traffic of a shard is the sum over the meters of all nodes.
//
// A Meter is safe for concurrent use. CountIn and CountOut do nothing on a nil Meter. The zero value is ready to use.
type Meter struct {
	counters counters
	samples  atomic.Pointer[[]sample] // oldest first; copied on write
}

// sample holds the traffic of one period. Its values are bytes, not rates.
type sample struct {
	start, end time.Time
	// index is the index of the node's metadata at start.
	index  uint64
	shards []ShardLoad
}

// CountIn counts a batch that was appended to a partition.
func (m *Meter) CountIn(partitionID uint64, bytes int) {
	if m != nil && bytes > 0 {
		m.counters.of(partitionID).in.Add(int64(bytes))
	}
}

// CountOut counts batches that were served from a partition.
func (m *Meter) CountOut(partitionID uint64, bytes int) {
	if m != nil && bytes > 0 {
		m.counters.of(partitionID).out.Add(int64(bytes))
	}
}

// run takes a sample in each period until ctx is done.
func (m *Meter) run(ctx context.Context, period time.Duration, view func() *fsm.View) {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	start, index := time.Now(), view().Index()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		end, v := time.Now(), view()
		m.takeSample(sample{start: start, end: end, index: index}, v)
		start, index = end, v.Index()
	}
}

// takeSample fills s with the bytes that were counted since the previous sample, and stores it.
func (m *Meter) takeSample(s sample, view *fsm.View) {
	shards := make(map[uint32]ShardLoad)
	m.counters.drain(func(id uint64, bytes Traffic) {
		if p, ok := view.Partition(id); ok {
			sh := shards[p.Shard]
			shards[p.Shard] = ShardLoad{Shard: p.Shard, Traffic: sh.Traffic.plus(bytes), Busiest: append(sh.Busiest, PartitionLoad{ID: id, Traffic: bytes})}
		}
	})
	for _, sh := range shards {
		sh.Busiest = busiest(sh.Busiest, sampledPartitions)
		s.shards = append(s.shards, sh)
	}
	older := m.loadSamples()
	m.samples.Store(new(append(slices.Clone(older[max(len(older)-maxSamples+1, 0):]), s)))
}

func (m *Meter) loadSamples() []sample {
	if samples := m.samples.Load(); samples != nil {
		return *samples
	}
	return nil
}

// BusiestTopic returns the topic that had the most traffic on this node in the last periods, or "" if none had any.
// Consumers fetch in bursts, so a single period could miss them.
func (m *Meter) BusiestTopic(view *fsm.View) (busiest string) {
	samples, bytes := m.loadSamples(), make(map[string]float64)
	for _, s := range samples[max(len(samples)-recentSamples, 0):] {
		for _, sh := range s.shards {
			for _, p := range sh.Busiest {
				topic, _, ok := view.PartitionName(p.ID)
				if !ok {
					continue
				}
				bytes[topic] += p.Traffic.Total()
				if bytes[topic] > bytes[busiest] {
					busiest = topic
				}
			}
		}
	}
	return busiest
}

// measurement is the traffic that one node has measured.
type measurement struct {
	// shards has only the fields Shard, Traffic and Busiest, and its partitions have only ID and Traffic.
	shards []ShardLoad
	window time.Duration
	// index is the index of the node's metadata at the start of the window.
	index uint64
}

// measure returns the rates over the samples that started at or after since.
func (m *Meter) measure(since time.Time) measurement {
	samples := m.loadSamples()
	first := slices.IndexFunc(samples, func(s sample) bool { return !s.start.Before(since) })
	if first < 0 {
		return measurement{}
	}
	out := measurement{window: samples[len(samples)-1].end.Sub(samples[first].start), index: samples[first].index}
	if out.window <= 0 {
		return measurement{}
	}
	var loads []ShardLoad
	for _, s := range samples[first:] {
		loads = append(loads, s.shards...)
	}
	out.shards = sumByShard(loads, 1/out.window.Seconds())
	return out
}

// sumByShard adds up the loads of the same shard and multiplies them by factor. The result is sorted by shard.
func sumByShard(loads []ShardLoad, factor float64) (sums []ShardLoad) {
	byShard := make(map[uint32][]ShardLoad)
	for _, l := range loads {
		byShard[l.Shard] = append(byShard[l.Shard], l)
	}
	for _, number := range slices.Sorted(maps.Keys(byShard)) {
		sum, partitions := ShardLoad{Shard: number}, make(map[uint64]Traffic)
		for _, l := range byShard[number] {
			sum.Traffic = sum.Traffic.plus(l.Traffic.times(factor))
			for _, p := range l.Busiest {
				partitions[p.ID] = partitions[p.ID].plus(p.Traffic.times(factor))
			}
		}
		for id, traffic := range partitions {
			sum.Busiest = append(sum.Busiest, PartitionLoad{ID: id, Traffic: traffic})
		}
		sum.Busiest = busiest(sum.Busiest, reportedPartitions)
		sums = append(sums, sum)
	}
	return sums
}

// busiest sorts the partitions, and returns a copy of the n busiest so that the others can be freed.
func busiest(partitions []PartitionLoad, n int) []PartitionLoad {
	slices.SortFunc(partitions, func(a, b PartitionLoad) int {
		return cmp.Or(cmp.Compare(b.Traffic.Total(), a.Traffic.Total()), cmp.Compare(a.ID, b.ID))
	})
	return slices.Clone(partitions[:min(len(partitions), n)])
}
