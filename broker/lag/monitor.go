package lag

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// sampleInterval is how often a Monitor samples its groups.
	sampleInterval = 5 * time.Second
	// ProbeTimeout limits the wait for the leader of a shard while a user waits for the result.
	ProbeTimeout = 800 * time.Millisecond
	// sampleTimeout limits the same wait in a periodic sample.
	sampleTimeout = 2 * time.Second
	// maxTracks limits the pairs of a group and a partition that a node tracks. The lag in seconds of further pairs is
	// unknown.
	maxTracks = 100_000
)

// Coordinator is the part of *group.Coordinator that a Monitor uses. Positions and Summaries fail unless the replica
// leads its shard. No method blocks.
type Coordinator interface {
	Positions(names ...string) ([]group.Positions, error)
	Summaries() ([]group.Summary, error)
	Rebalances(name string) []group.Rebalance
}

// Config configures a Monitor. All fields except Segments and Pages are required.
type Config struct {
	// View returns the latest metadata that this node has applied.
	View func() *fsm.View
	// Coordinator returns the coordinator of this node's replica of a shard, or an error if there is no replica.
	Coordinator func(shard uint32) (Coordinator, error)
	// Probe sends probes to the leader of a shard, and returns one result for each.
	Probe func(ctx context.Context, shard uint32, probes []Probe) ([]ProbeResult, error)
	// Segments reads from the bucket. If it is nil, the times of records that are only in the bucket are estimated.
	Segments Segments
	// Pages resolves sealed history for the reads through Segments.
	Pages *page.Cache
}

// Monitor follows the groups that this node coordinates. It is safe for concurrent use.
type Monitor struct {
	cfg   Config
	reads chan *bucketRead

	mu      sync.Mutex
	groups  map[string]*groupTracks
	tracks  int                   // total across all groups
	ends    map[uint64]watermarks // by partition id
	reading map[place]*bucketRead // the reads that are queued or running
	// refreshes counts the refreshes that have started.
	refreshes uint64
}

// groupTracks holds what a Monitor knows about one group.
type groupTracks struct {
	tracks map[uint64]*track // by partition id
	// topics summarizes the last refresh. It is replaced, never modified.
	topics []TopicLag
}

// New returns a Monitor. It starts no goroutines.
func New(cfg Config) *Monitor {
	return &Monitor{
		cfg: cfg, reads: make(chan *bucketRead, maxQueuedReads),
		groups: make(map[string]*groupTracks), reading: make(map[place]*bucketRead),
	}
}

// Run samples the groups and reads from the bucket until ctx is done.
func (m *Monitor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range readWorkers {
		wg.Go(func() { m.runReads(ctx) })
	}
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			m.sample(ctx)
		}
	}
}

// sample refreshes all groups and extends their histories. It drops what it knew about other groups and partitions.
func (m *Monitor) sample(ctx context.Context) {
	groups := m.positions()
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	items, _ := m.refresh(ctx, groups, true)
	nowMs := time.Now().UnixMilli()

	m.mu.Lock()
	defer m.mu.Unlock()
	ends := make(map[uint64]watermarks, len(m.ends))
	for _, it := range items {
		id := it.partition.ID
		if _, ok := ends[id]; !ok {
			if ends[id] = m.ends[id]; it.end >= 0 {
				ends[id] = ends[id].add(nowMs, it.withoutGaps(it.end))
			}
		}
		if it.end >= 0 {
			it.track.history.observe(it.sample(nowMs, ends[id]))
		}
	}
	m.ends = ends
	coordinated := make(map[string]bool, len(groups))
	for i := range groups {
		coordinated[groups[i].Group] = true
	}
	for name, g := range m.groups {
		if !coordinated[name] {
			m.tracks -= len(g.tracks)
			delete(m.groups, name)
		}
	}
}

// positions returns the positions of all groups that this node coordinates.
func (m *Monitor) positions() (all []group.Positions) {
	for _, number := range m.cfg.View().SlotShards() {
		if c, err := m.cfg.Coordinator(number); err == nil {
			groups, _ := c.Positions() // fails on a follower
			all = append(all, groups...)
		}
	}
	return all
}

// item is one group and partition during a refresh.
type item struct {
	group     *group.Positions
	partition *fsm.Partition
	track     *track
	at        place
	probe     Probe
	end       int64 // the high watermark, or -1 if the leader did not respond
}

// withoutGaps subtracts the offset gaps before an offset from it, so that the rates do not count them.
func (it *item) withoutGaps(offset int64) int64 {
	return min(offset, it.partition.CountOffsets(0, offset))
}

func (it *item) sample(nowMs int64, ends watermarks) sample {
	p := it.group.Partitions[it.partition.ID]
	s := sample{
		nowMs: nowMs, committed: it.withoutGaps(p.Committed), committedMs: p.CommittedMs,
		lag:     it.partition.EmptyOffsets().CountMissing(it.at.offset, it.end),
		members: it.group.Members, hadMembers: it.group.HadMembers, ends: ends,
	}
	if it.at.uncommitted && s.lag > 0 {
		s.noCommit, s.lag = true, it.track.arrived(it.partition, nowMs).Records
	}
	return s
}

// refresh updates the high watermarks and the ages in the tracks of the given groups, with one request to each shard.
// It does not wait for the reads from the bucket that it starts, and returns a channel for each of them instead.
//
// All callers share the tracks. Only a periodic refresh therefore records that a leader did not respond, because a
// request may have been canceled or may have a short deadline. Of concurrent refreshes, the one that started last wins.
func (m *Monitor) refresh(ctx context.Context, groups []group.Positions, periodic bool) (items []*item, reads []<-chan struct{}) {
	view := m.cfg.View()
	items, number := m.plan(view, groups)
	results := m.probe(ctx, items)
	nowMs := time.Now().UnixMilli()

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, it := range items {
		result, ok := results[it.probe]
		if !ok {
			result.HighWatermark = -1
		}
		it.end = result.HighWatermark
		if !ok && !periodic || it.track.refresh > number {
			continue
		}
		it.track.refresh = number
		it.track.arrivals.observe(it.at, it.group.Members, it.end, nowMs)
		if it.track.update(it.partition, it.at, result, nowMs) {
			if done := m.startReadLocked(it.track, it.at, nowMs); done != nil {
				reads = append(reads, done)
			}
		}
	}
	for i := range groups {
		m.summarizeLocked(view, &groups[i], nowMs)
	}
	return items, reads
}

// plan adds and removes the tracks of the given groups, and returns an item for each track and the number of the
// refresh. A leader reads only a limited number of records for one request, so the tracks that have waited longest come
// first.
func (m *Monitor) plan(view *fsm.View, groups []group.Positions) (items []*item, number uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range groups {
		positions := &groups[i]
		g := m.groups[positions.Group]
		if g == nil {
			g = &groupTracks{tracks: make(map[uint64]*track)}
			m.groups[positions.Group] = g
		}
		m.tracks -= len(g.tracks)
		maps.DeleteFunc(g.tracks, func(id uint64, _ *track) bool { _, ok := positions.Partitions[id]; return !ok })
		m.tracks += len(g.tracks)
		for id, position := range positions.Partitions {
			p, ok := view.OpenPartition(id)
			t := g.tracks[id]
			if !ok || t == nil && m.tracks >= maxTracks {
				continue
			}
			if t == nil {
				t = &track{end: -1}
				g.tracks[id] = t
				m.tracks++
			}
			at := placeOf(p, position.Committed)
			items = append(items, &item{group: positions, partition: p, track: t, at: at, probe: t.probe(at)})
		}
	}
	slices.SortFunc(items, func(a, b *item) int { return cmp.Compare(a.track.age.currentMs, b.track.age.currentMs) })
	m.refreshes++
	return items, m.refreshes
}

// probe sends the distinct probes of the items to all shards concurrently. The results omit the shards that failed.
func (m *Monitor) probe(ctx context.Context, items []*item) map[Probe]ProbeResult {
	byShard, seen := make(map[uint32][]Probe), make(map[Probe]bool)
	for _, it := range items {
		if !seen[it.probe] {
			seen[it.probe] = true
			byShard[it.partition.Shard] = append(byShard[it.partition.Shard], it.probe)
		}
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	all := make(map[Probe]ProbeResult, len(seen))
	for number, probes := range byShard {
		wg.Go(func() {
			results, err := m.cfg.Probe(ctx, number, probes)
			if err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for i, p := range probes {
				all[p] = results[i]
			}
		})
	}
	wg.Wait()
	return all
}
