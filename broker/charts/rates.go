package charts

import (
	"context"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sync/singleflight"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/pause"
)

// rateTicks is the number of intervals over which the rate of a topic is averaged.
const rateTicks = 6

// recentRates holds the last increases of every topic that has any, whether or not the topic has a history.
type recentRates map[string]*[rateTicks]increases

type increases struct{ recordsIn, bytesIn, recordsOut float32 }

// expire clears the slots for the samples in (after, seq], and removes the topics that have no increases left.
func (r recentRates) expire(after, seq int32) {
	for topic, ring := range r {
		for n := max(after, seq-rateTicks) + 1; n <= seq; n++ {
			ring[n%rateTicks] = increases{}
		}
		if *ring == [rateTicks]increases{} {
			delete(r, topic)
		}
	}
}

func (r recentRates) observe(seq int32, table *schema, s *series, values []float64) {
	if table != produced && table != servedRecords.schema || s.key.Topic == other {
		return
	}
	if r[s.key.Topic] == nil {
		r[s.key.Topic] = new([rateTicks]increases)
	}
	if in := &r[s.key.Topic][seq%rateTicks]; table == produced {
		in.recordsIn, in.bytesIn = float32(values[producedRecords.offset]), float32(values[producedBytes.offset])
	} else {
		in.recordsOut += float32(values[0])
	}
}

func (r recentRates) bytes() int {
	const entryBytes = 50
	return len(r) * (entryBytes + int(unsafe.Sizeof([rateTicks]increases{})))
}

// GetTopicRates serves the RPC of the same name.
func (s *Sampler) GetTopicRates() *nodev1.GetTopicRatesResponse {
	s.mu.RLock()
	defer s.mu.RUnlock()
	res := &nodev1.GetTopicRatesResponse{}
	for seq := s.seq - rateTicks + 1; seq <= s.seq; seq++ {
		res.Seconds += s.coversLocked(seq)
	}
	if res.Seconds == 0 {
		return res
	}
	res.Incomplete = max(s.tables[produced].overflowed, s.tables[servedRecords.schema].overflowed) > max(s.seq-rateTicks, 0)
	for topic, ring := range s.rates {
		var sum increases
		for _, in := range ring {
			sum = increases{sum.recordsIn + in.recordsIn, sum.bytesIn + in.bytesIn, sum.recordsOut + in.recordsOut}
		}
		res.Topics = append(res.Topics, topic)
		res.RecordsIn = append(res.RecordsIn, sum.recordsIn)
		res.BytesIn = append(res.BytesIn, sum.bytesIn)
		res.RecordsOut = append(res.RecordsOut, sum.recordsOut)
	}
	return res
}

// TopicRate is the traffic of a topic per second, averaged over the last half minute and summed over the nodes.
type TopicRate struct {
	RecordsIn, BytesIn, RecordsOut float64
}

// TopicRates holds the rates of all topics. It is shared between callers and must not be modified.
type TopicRates struct {
	// MissingNodes lists the nodes whose traffic is not included.
	MissingNodes []string

	fetched time.Time
	active  map[string]TopicRate
	// idle reports whether a topic that is not in active is known to have no traffic. It is nil if that is unknown.
	idle func(topic string) bool
}

// Of returns the rate of a topic. It returns false if the rate is unknown, because the nodes have just started, or
// because the topic has no metrics of its own.
func (r *TopicRates) Of(topic string) (TopicRate, bool) {
	if rate, ok := r.active[topic]; ok {
		return rate, true
	}
	return TopicRate{}, r.idle != nil && r.idle(topic)
}

// rateCache holds the last rates. Fetching them takes time in proportion to the active topics, so while callers keep
// asking, Cluster.Run fetches them ahead of time.
type rateCache struct {
	wanted chan struct{} // capacity 1; signals that a caller has used the rates

	fetching singleflight.Group
	last     atomic.Pointer[TopicRates]
}

// rateDelay is how long after a tick the nodes are expected to have their samples.
const rateDelay = time.Second

// TopicRates returns the rates of all topics, and never nil. They are at most two intervals old.
func (c *Cluster) TopicRates(ctx context.Context) *TopicRates {
	select {
	case c.rates.wanted <- struct{}{}:
	default:
	}
	if last := c.rates.last.Load(); last != nil && time.Since(last.fetched) < 2*Interval {
		return last
	}
	return c.refreshRates(ctx)
}

// Run keeps the rates of the topics current while they are in use. It returns when ctx is done.
func (c *Cluster) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.rates.wanted:
		}
		for range 2 { // a caller that polls once in each interval can miss one
			if pause.For(ctx, time.Until(time.Now().Add(-rateDelay).Truncate(Interval).Add(Interval+rateDelay))) == nil {
				c.refreshRates(ctx)
			}
		}
	}
}

// refreshRates fetches the rates within nodeTimeout. Concurrent callers share one fetch, so none of them can cancel it.
func (c *Cluster) refreshRates(ctx context.Context) *TopicRates {
	_, _, _ = c.rates.fetching.Do("", func() (any, error) {
		c.rates.last.Store(c.fetchRates(context.WithoutCancel(ctx)))
		return nil, nil
	})
	return c.rates.last.Load()
}

func (c *Cluster) fetchRates(ctx context.Context) *TopicRates {
	nodes := c.cfg.Nodes()
	responses := callNodes(ctx, c, nodes, func(ctx context.Context, _ int, p Peer) (*nodev1.GetTopicRatesResponse, error) {
		return p.GetTopicRates(ctx, &nodev1.GetTopicRatesRequest{})
	})
	rates := &TopicRates{fetched: time.Now(), active: make(map[string]TopicRate)}
	complete := true
	for i, res := range responses {
		seconds, n := float64(res.GetSeconds()), len(res.GetTopics())
		if seconds == 0 || len(res.GetRecordsIn()) != n || len(res.GetBytesIn()) != n || len(res.GetRecordsOut()) != n {
			rates.MissingNodes = append(rates.MissingNodes, nodes[i])
			continue
		}
		complete = complete && !res.GetIncomplete()
		for j, topic := range res.GetTopics() {
			rate := rates.active[topic]
			rate.RecordsIn += float64(res.GetRecordsIn()[j]) / seconds
			rate.BytesIn += float64(res.GetBytesIn()[j]) / seconds
			rate.RecordsOut += float64(res.GetRecordsOut()[j]) / seconds
			rates.active[topic] = rate
		}
	}
	if complete && len(rates.MissingNodes) < len(nodes) {
		rates.idle = func(topic string) bool { return c.cfg.Sampler.cfg.Topics.Label(topic) != other }
	}
	return rates
}
