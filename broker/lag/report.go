package lag

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/shard/group"
)

// Summary is a group in a list.
type Summary struct {
	group.Summary

	// Sampled is set once the coordinator has sampled the group. Topics is sorted by name, and must not be modified.
	Sampled bool
	Topics  []TopicLag
}

// Total returns the lag in all topics of the summary.
func (s *Summary) Total() (total TopicLag) {
	if !s.Sampled {
		return TopicLag{Records: -1, Seconds: -1}
	}
	for _, t := range s.Topics {
		total.Add(t)
	}
	return total
}

// CompareByLag orders groups by their lag in seconds, in descending order, and then by name. A group whose lag is
// partly unknown ranks by the part that is known.
func CompareByLag(a, b *Summary) int {
	if c := cmp.Compare(b.Total().rank(), a.Total().rank()); c != 0 {
		return c
	}
	return cmp.Compare(a.Name, b.Name)
}

// List holds groups of one shard, in no particular order.
type List struct {
	Groups []Summary
	// Omitted is the number of the shard's other groups.
	Omitted int
}

// TopicLag is the lag of a group in all partitions of a topic. A value is -1 if it is unknown for any partition.
type TopicLag struct {
	Topic string
	// Records is the sum over the partitions, and Seconds is the maximum.
	Records int64
	Seconds float64
	// MinRecords and MinSeconds are lower limits, which cover what is known.
	MinRecords int64
	MinSeconds float64
	// WithoutCommit counts the partitions that have records but no committed offset.
	WithoutCommit int32
}

// OfPartition returns the lag in one partition. records counts from the log start offset if there is no commit.
// It and seconds are -1 if they are unknown.
func OfPartition(committed bool, records int64, seconds float64, arrived Arrived) TopicLag {
	switch {
	case committed || records == 0:
		return TopicLag{Records: records, Seconds: seconds, MinRecords: max(records, 0), MinSeconds: max(seconds, 0)}
	case records < 0:
		return TopicLag{Records: -1, Seconds: -1, MinSeconds: arrived.Seconds}
	default:
		return TopicLag{Records: -1, Seconds: -1, MinRecords: arrived.Records, MinSeconds: arrived.Seconds, WithoutCommit: 1}
	}
}

func (l TopicLag) rank() float64 {
	if l.MinSeconds > 0 {
		return l.MinSeconds
	}
	return l.Seconds
}

// Add adds the lag in other partitions to l.
func (l *TopicLag) Add(other TopicLag) {
	l.MinRecords, l.MinSeconds = l.MinRecords+other.MinRecords, max(l.MinSeconds, other.MinSeconds)
	l.WithoutCommit += other.WithoutCommit
	if l.Records < 0 || other.Records < 0 {
		l.Records = -1
	} else {
		l.Records += other.Records
	}
	if l.Seconds < 0 || other.Seconds < 0 {
		l.Seconds = -1
	} else {
		l.Seconds = max(l.Seconds, other.Seconds)
	}
}

// summarizeLocked sums up a group's tracks by topic. The topics stay apart, because a caller may not be allowed to see
// all of them.
func (m *Monitor) summarizeLocked(view *fsm.View, positions *group.Positions, nowMs int64) {
	g := m.groups[positions.Group]
	if g == nil {
		return // a concurrent sample has found that the group is gone
	}
	topics := []TopicLag{}
	for id := range positions.Partitions {
		name, _, ok := view.PartitionName(id)
		if !ok {
			continue
		}
		one := TopicLag{Records: -1, Seconds: -1}
		if t := g.tracks[id]; t != nil {
			p, _ := view.Partition(id)
			if t.end >= 0 {
				one.Records = p.EmptyOffsets().CountMissing(t.at.offset, t.end)
			}
			if seconds, ok := t.seconds(t.at, nowMs); ok {
				one.Seconds = seconds
			}
			one = OfPartition(!t.at.uncommitted, one.Records, one.Seconds, t.arrived(p, nowMs))
		}
		i, found := slices.BinarySearchFunc(topics, name, func(l TopicLag, name string) int { return cmp.Compare(l.Topic, name) })
		if !found {
			topics = slices.Insert(topics, i, TopicLag{Topic: name})
		}
		topics[i].Add(one)
	}
	g.topics = topics
}

// Summaries lists the groups of a shard that this node leads. If top is positive, it lists only the first top groups in
// the order of CompareByLag. The members are current, and the lag is from the last sample. Summaries does not block.
func (m *Monitor) Summaries(shard uint32, top int) (List, error) {
	c, err := m.cfg.Coordinator(shard)
	if err != nil {
		return List{}, err
	}
	groups, err := c.Summaries()
	if err != nil {
		return List{}, err
	}
	if top <= 0 || top > len(groups) {
		top = len(groups)
	}
	kept := make([]Summary, 0, top)
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range groups {
		s := Summary{Summary: groups[i]}
		if g := m.groups[s.Name]; g != nil && g.topics != nil {
			s.Sampled, s.Topics = true, g.topics
		}
		if top == len(groups) {
			kept = append(kept, s)
		} else if len(kept) < top || CompareByLag(&s, &kept[top-1]) < 0 {
			at, _ := slices.BinarySearchFunc(kept, s, func(a, b Summary) int { return CompareByLag(&a, &b) })
			kept = slices.Insert(kept[:min(len(kept), top-1)], at, s)
		}
	}
	return List{Groups: kept, Omitted: len(groups) - top}, nil
}

// Report is what only the coordinator knows about a group.
type Report struct {
	// Partitions is keyed by partition id.
	Partitions map[uint64]PartitionReport
	// Rebalances lists the last rebalances, newest first.
	Rebalances []group.Rebalance
}

// PartitionReport describes a group in one partition.
type PartitionReport struct {
	// Seconds is the age of the oldest unread record, 0 if there is none, or nil if it is unknown.
	Seconds *float64
	Arrived Arrived
	Trend
}

// WithReportTimeout limits the wait for a coordinator's report. The description of a group is useful without the
// report, so the report gets at most half of the caller's remaining time.
func WithReportTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	timeout := ProbeTimeout * 3 / 2
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return context.WithTimeout(ctx, timeout)
}

// Report refreshes a group that this node coordinates and describes it. It waits for other nodes and for the bucket for
// at most ProbeTimeout in total, and leaves a third of the caller's time for the response. The report of a group that
// does not exist is empty.
func (m *Monitor) Report(ctx context.Context, shard uint32, name string) (Report, error) {
	c, err := m.cfg.Coordinator(shard)
	if err != nil {
		return Report{}, err
	}
	groups, err := c.Positions(name)
	if err != nil || len(groups) == 0 {
		return Report{}, err
	}
	timeout := ProbeTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)*2/3)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	items, reads := m.refresh(ctx, groups, false)
	for _, done := range reads {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	report := Report{Partitions: make(map[uint64]PartitionReport, len(items)), Rebalances: c.Rebalances(name)}
	nowMs := time.Now().UnixMilli()

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, it := range items {
		p := PartitionReport{Trend: Trend{Outlook: Unknown}, Arrived: it.track.arrived(it.partition, nowMs)}
		seconds, ok := it.track.seconds(it.at, nowMs)
		if it.end < 0 { // an earlier high watermark does not show that the group is still caught up
			seconds, ok = it.track.age.seconds(it.at.offset, nowMs)
		}
		if ok {
			p.Seconds = &seconds
		}
		if it.end >= 0 {
			// Only periodic samples extend the history, so that its size and order do not depend on requests.
			s, h := it.sample(nowMs, slices.Clone(m.ends[it.partition.ID]).add(nowMs, it.withoutGaps(it.end))), it.track.history.clone()
			h.observe(s)
			p.Trend = h.trend(s)
		}
		report.Partitions[it.partition.ID] = p
	}
	if len(reads) > 0 {
		m.summarizeLocked(m.cfg.View(), &groups[0], nowMs)
	}
	return report, nil
}
