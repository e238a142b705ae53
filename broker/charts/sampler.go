package charts

import (
	"context"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/sampling"
	"github.com/streamhouse/streamhouse/internal/topiclabel"
)

const (
	// windowTicks is the number of intervals over which a rate is averaged. It evens out offset commits and uploads.
	windowTicks = 4
	// metricsPerTick limits the CPU time of sampling. A node whose sampled collectors return more metrics skips ticks, but
	// still samples once in each window.
	metricsPerTick = 25_000
	// maxGroupBytes limits the names that are kept. A Kafka group's name can take 32 KiB, and a history outlives its
	// group.
	maxGroupBytes = 255
	// minGap is the shortest time between two samples. A rate over a shorter time would be erratic.
	minGap = time.Second
)

// tickOf returns the number of the tick that is closest to t. Ticks are multiples of Interval since the Unix epoch, so
// all nodes sample at the same time.
func tickOf(t time.Time) int64 { return t.Add(Interval/2).UnixMilli() / Interval.Milliseconds() }

func timeOf(tick int64) time.Time { return time.UnixMilli(tick * Interval.Milliseconds()) }

// SamplerConfig configures a Sampler. The zero value is enough for a Sampler that is never run.
type SamplerConfig struct {
	// Registry holds the metrics to sample, and receives the sampler's own metric.
	Registry *Registry
	// Leads reports whether this node is the leader of a shard.
	Leads func(shard uint32) bool
	// Shards returns the shards of the cluster that should have a leader.
	Shards func() []uint32
	// LedPartitions returns the number of partitions in the shards that this node leads.
	LedPartitions func() int
	// Topics selects the topics that have their own metrics.
	Topics topiclabel.Filter
}

// Sampler keeps an hour of this node's metrics. It is safe for concurrent use.
//
// Samples are numbered by the monotonic clock, and only the newest is tied to the wall clock. If the wall clock steps,
// the whole history therefore moves with it, and no sample is lost or overwritten.
type Sampler struct {
	cfg    SamplerConfig
	memory prometheus.Gauge

	mu      sync.RWMutex // guards the remaining fields; never held while a collector runs
	tables  map[*schema]*table
	rates   recentRates
	seq     int32          // number of the newest sample
	tick    int64          // tick of the newest sample
	first   int32          // number of the first sample that covers any time
	seconds [slots]float32 // the time that each sample covers; 0 if the tick was skipped
}

// NewSampler returns a Sampler without samples.
func NewSampler(cfg SamplerConfig) *Sampler {
	if cfg.Registry == nil {
		cfg.Registry = NewRegistry(prometheus.NewRegistry())
	}
	s := &Sampler{
		cfg: cfg, tables: make(map[*schema]*table), rates: make(recentRates),
		memory: promauto.With(cfg.Registry).NewGauge(prometheus.GaugeOpts{
			Name: "streamhouse_chart_samples_bytes", Help: "Estimated memory used by the samples for the console's charts, in bytes.",
		}),
	}
	for _, f := range fieldsByID {
		if s.tables[f.schema] == nil {
			s.tables[f.schema] = newTable(f.schema)
		}
	}
	return s
}

// Run takes samples until ctx is done, and then returns nil.
func (s *Sampler) Run(ctx context.Context) error {
	last := time.Now()
	collected := s.sample(tickOf(last), 0)
	for {
		skip := time.Duration(min(collected/metricsPerTick, windowTicks-1)) * Interval
		now := time.Now()
		wait := now.Add(minGap).Truncate(Interval).Add(Interval + skip).Sub(now)
		if pause.For(ctx, wait) != nil {
			return nil //nolint:nilerr // cancellation is the normal way to stop
		}
		if time.Since(now) > wait+Interval {
			continue // the process was frozen, and may not know yet that other nodes have taken over its shards
		}
		now = time.Now()
		collected = s.sample(tickOf(now), now.Sub(last))
		last = now
	}
}

// sample takes a sample that covers the given time, and returns the number of collected metrics. The first sample
// covers no time, and only provides the counters for the second.
func (s *Sampler) sample(tick int64, covers time.Duration) (collected int) {
	seq := s.seq + max(int32((covers+Interval/2)/Interval), 1) // only this goroutine writes s.seq
	voided := make(map[*schema][]sampling.Key)
	add := func(f *Field, key sampling.Key, values ...float64) {
		if f.voids {
			voided[f.schema] = append(voided[f.schema], key)
			return
		}
		if len(key.Group) > maxGroupBytes {
			key.Group = other
		}
		if len(values) == f.width {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.tables[f.schema].add(seq, f, key, values)
		}
	}
	add(ledPartitions, sampling.Key{}, float64(s.cfg.LedPartitions()))
	shards := s.cfg.Shards()
	add(allShards, sampling.Key{}, float64(len(shards)))
	for _, shard := range shards {
		if s.cfg.Leads(shard) {
			add(ledShards, sampling.Key{}, 1)
		}
	}
	collected = s.cfg.Registry.sample(add, s.cfg.Leads)

	s.mu.Lock()
	defer s.mu.Unlock()
	for of, keys := range voided {
		s.tables[of].discard(keys)
	}
	for skipped := max(s.seq+1, seq-slots); skipped < seq; skipped++ {
		s.seconds[slotOf(skipped)] = 0
	}
	s.rates.expire(s.seq, seq)
	s.seq, s.tick, s.seconds[slotOf(seq)] = seq, tick, float32(covers.Seconds())
	if s.first == 0 && covers > 0 {
		s.first = seq
	}
	s.commitLocked()
	return collected
}

func (s *Sampler) commitLocked() {
	bytes := 0
	commit := func(t *table) {
		t.commit(s.seq, func(changed *series, increases []float64) {
			if s.first != 0 {
				s.rates.observe(s.seq, t.schema, changed, increases)
			}
		})
		bytes += t.bytes()
	}
	hourly := s.tables[hourlyHits.schema]
	for _, t := range s.tables {
		if t != hourly {
			commit(t)
		}
	}
	hourly.add(s.seq, hourlyHits, sampling.Key{}, []float64{s.lastHourLocked(cacheHits)})
	hourly.add(s.seq, hourlyMisses, sampling.Key{}, []float64{s.lastHourLocked(cacheMisses)})
	commit(hourly)
	s.memory.Set(float64(bytes + s.rates.bytes()))
}

// lastHourLocked returns the increase of a counter without labels in the last hour.
func (s *Sampler) lastHourLocked(f *Field) float64 {
	counted := s.tables[f.schema].find(sampling.Key{})
	if counted == nil {
		return 0
	}
	sum, _ := s.sumLocked(counted.history[0], s.seq-ticksPerHour, s.seq)
	return sum
}

// coversLocked returns the seconds that sample seq covers, or 0 if there is no such sample.
func (s *Sampler) coversLocked(seq int32) float32 {
	if seq < 1 || seq > s.seq || seq <= s.seq-slots {
		return 0
	}
	return s.seconds[slotOf(seq)]
}

// sumLocked returns the increase of a counter in the samples in (after, last], and the seconds that they cover.
func (s *Sampler) sumLocked(c *column, after, last int32) (sum, seconds float64) {
	for seq := after + 1; seq <= last; seq++ {
		if covers := s.coversLocked(seq); covers > 0 {
			sum += float64(c[slotOf(seq)])
			seconds += float64(covers)
		}
	}
	return sum, seconds
}
