package copier

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
)

const (
	// leadershipInterval is how often the led shards are listed while a topic is being copied.
	leadershipInterval = 250 * time.Millisecond
	// maxStreamPartitions keeps the command that commits an object below the lowest message size limit of a node. A shard
	// with more partitions has several streams.
	maxStreamPartitions = 10_000
)

// Metadata is the part of *metadata.Group that a Copier needs. It must be safe for concurrent use.
type Metadata interface {
	upload.Proposer
	// View returns the state that this node has applied. It never blocks.
	View() *fsm.View
	// Watch returns a channel that is closed when the view changes.
	Watch() <-chan struct{}
	// Barrier blocks until View reflects everything that was committed before the call, or until ctx is done.
	Barrier(ctx context.Context) error
}

// Bucket is the part of object.Bucket that a Copier needs.
type Bucket interface {
	object.Getter
	// Put behaves like object.Bucket.Put.
	Put(ctx context.Context, name string, body io.ReadSeeker, sizeBytes int64) error
}

// Config configures a Copier. All fields are required unless noted otherwise.
type Config struct {
	NodeID   string
	Metadata Metadata
	Bucket   Bucket
	Sources  *source.Pool
	// Pages resolves the sealed history of a copy.
	Pages *page.Cache
	// LedShards returns the numbers of the shards that this node leads.
	LedShards func() []uint32
	// Connections returns how many uploads the object store currently allows a stream, which is at least 1. It must be
	// safe for concurrent use, and may be nil.
	Connections func() int
	// Scheduler decides when an upload starts. It may be nil.
	Scheduler *upload.Scheduler
	// MemoryBytes limits the batches that are being fetched or uploaded.
	MemoryBytes int64
	// MaxBatchBytes limits the size of a batch, both compressed and decompressed. A larger one stops its topic.
	MaxBatchBytes int
	// CountIn is called with the size of each committed segment. It must be safe for concurrent use.
	CountIn func(partitionID uint64, bytes int)
	// Logger and Registerer are optional.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Problem is an error that keeps a topic from being copied, and that is being retried.
type Problem struct {
	Mirror, Topic, Message string
	// AwaitsConfirmation is set if an operator can let the copy continue, by confirming that offsets are empty.
	AwaitsConfirmation bool
}

// Copier copies the mirrored partitions of the shards that its node leads.
type Copier struct {
	cfg     Config
	log     *slog.Logger
	metrics *metrics
	memory  *memory
	links   map[string]*link // by mirror ID; only Run uses it

	mu      sync.Mutex
	streams map[streamKey]*stream
}

type streamKey struct {
	mirrorID string
	shard    uint32
	part     int // see maxStreamPartitions
}

// assignment holds the partitions of a stream by their ids.
type assignment map[uint64]assigned

type assigned struct {
	topic  *fsm.Topic
	number int32
}

// New returns a Copier. Run starts it.
func New(cfg Config) *Copier {
	m := newMetrics(cfg.Registerer)
	return &Copier{
		cfg: cfg, log: cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler)).With("logger", "mirror"), metrics: m,
		memory: newMemory(cfg.MemoryBytes, m.memory), links: make(map[string]*link), streams: make(map[streamKey]*stream),
	}
}

// Report returns one problem for each topic that has any on this node, sorted by mirror and topic.
func (c *Copier) Report() (problems []Problem) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.streams {
		if own := s.problems.Load(); own != nil {
			problems = append(problems, *own...)
		}
	}
	slices.SortFunc(problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Mirror, b.Mirror), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Message, b.Message))
	})
	return firstOfEachTopic(problems)
}

// firstOfEachTopic keeps one of the adjacent problems of a topic. It prefers one that awaits a confirmation, because
// that can be given only for a topic whose status asks for it.
func firstOfEachTopic(problems []Problem) (kept []Problem) {
	for _, p := range problems {
		switch last := len(kept) - 1; {
		case last < 0 || kept[last].Mirror != p.Mirror || kept[last].Topic != p.Topic:
			kept = append(kept, p)
		case p.AwaitsConfirmation && !kept[last].AwaitsConfirmation:
			kept[last] = p
		}
	}
	return kept
}

// Run copies records until ctx is done, and then returns nil.
func (c *Copier) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	var known *fsm.View
	var knownLed []uint32
	for copying := false; ; {
		changed := c.cfg.Metadata.Watch()
		if view := c.cfg.Metadata.View(); len(view.Mirrors()) > 0 || len(c.links) > 0 {
			led := slices.Sorted(slices.Values(c.cfg.LedShards()))
			if known == nil || !view.SameMirrors(known) || !view.SameTopics(known) || !slices.Equal(led, knownLed) {
				c.updateLinks(view)
				var plan map[streamKey]assignment
				plan, copying = c.plan(view, led)
				c.updateStreams(ctx, &running, plan)
			}
			known, knownLed = view, led
		} else {
			known = nil
		}
		var tick <-chan time.Time
		if copying {
			tick = time.After(pause.Aligned(leadershipInterval))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick:
		}
	}
}

func (c *Copier) updateLinks(view *fsm.View) {
	for id, l := range c.links {
		if _, ok := l.mirror(view); !ok {
			c.metrics.remove(l.name)
			delete(c.links, id)
		}
	}
	for _, m := range view.Mirrors() {
		if c.links[m.ID] == nil {
			c.links[m.ID] = newLink(m, c.metrics)
		}
	}
}

// plan assigns the partitions of the led shards to streams, and gives this node the same share of each mirror's rate
// limit as of its partitions. It also reports whether any node has something to copy.
func (c *Copier) plan(view *fsm.View, led []uint32) (plan map[streamKey]assignment, copying bool) {
	plan = make(map[streamKey]assignment)
	for _, m := range view.Mirrors() {
		here, total, inShard := 0, 0, make(map[uint32]int)
		for t := range view.MirrorTopics(m.Name) {
			if !view.Copying(t) {
				continue
			}
			total, copying = total+t.NumPartitions(), true
			for _, id := range t.PartitionIDs {
				p, _ := view.Partition(id)
				if _, ok := slices.BinarySearch(led, p.Shard); !ok {
					continue
				}
				key := streamKey{m.ID, p.Shard, inShard[p.Shard] / maxStreamPartitions}
				if plan[key] == nil {
					plan[key] = make(assignment)
				}
				plan[key][id] = assigned{t, p.Number}
				inShard[p.Shard]++
				here++
			}
			c.links[m.ID].expectBatch(min(t.EffectiveConfig().MaxMessageBytes, int64(c.cfg.MaxBatchBytes)))
		}
		if here > 0 {
			c.links[m.ID].throttle.setRate(float64(m.Spec.GetMaxBytesPerSecond()) * float64(here) / float64(total))
		}
	}
	return plan, copying
}

func (c *Copier) updateStreams(ctx context.Context, running *sync.WaitGroup, plan map[streamKey]assignment) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.memory.streams.Store(int64(len(plan)))
	maps.DeleteFunc(c.streams, func(key streamKey, s *stream) bool {
		if plan[key] == nil {
			s.assign(nil)
		}
		return plan[key] == nil
	})
	for key, partitions := range plan {
		if c.streams[key] == nil {
			s := newStream(c, c.links[key.mirrorID], key.shard)
			c.streams[key] = s
			running.Go(func() { s.run(ctx) })
		}
		c.streams[key].assign(partitions)
	}
}
