package admin

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard"
)

// bytesPerGB is the gigabyte of Config.BucketPrice.
const bytesPerGB = 1e9

// TopicSummary holds the size and the traffic of a topic.
type TopicSummary struct {
	*fsm.Topic
	// BucketBytes is the size of the topic's segments in the object store, and MonthlyCost is their price.
	BucketBytes int64
	MonthlyCost float64
	// RetainedBytes also includes the records that are not uploaded yet. It is nil if a shard did not report them.
	RetainedBytes *int64
	// Rate is nil if it is unknown.
	Rate *charts.TopicRate
	// Protected is true if deletion protection is in effect.
	Protected bool
}

// TopicDetails adds to a TopicSummary the figures that require a visit to every partition.
type TopicDetails struct {
	TopicSummary
	Segments    int64
	BucketPrice float64
	// Usage is nil if a shard did not report its part.
	Usage *TopicUsage
	Gaps  Gaps
	// UndeleteWindow is 0 if a deletion through this node would be permanent.
	UndeleteWindow time.Duration
}

// TopicUsage is the sum of shard.Usage over the partitions of a topic.
type TopicUsage struct {
	// Offsets is the number of offsets between the log start offsets and the high watermarks.
	Offsets                               int64
	PendingBytes, LocalBytes, MemoryBytes int64
}

func (a *Topics) summarizeTopic(t *fsm.Topic, bucketBytes int64, rates *charts.TopicRates) TopicSummary {
	s := TopicSummary{Topic: t, BucketBytes: bucketBytes, MonthlyCost: float64(bucketBytes) / bytesPerGB * a.cfg.BucketPrice}
	s.Protected = a.meta.View().Protected(t)
	if rate, ok := rates.Of(t.Name); ok {
		s.Rate = &rate
	}
	return s
}

// TopicDetails returns the figures of a topic within about a second, with one request to each of its shards. t must
// come from a method that authorizes the caller. A caller that has changed the topic, but may not describe it, gets
// only the figures from the metadata, as in the responses of the gRPC API.
func (a *Topics) TopicDetails(ctx context.Context, t *fsm.Topic) *TopicDetails {
	usage, rates := locate.UsageByShard{}, &charts.TopicRates{}
	hidden := a.locator.IsHidden(ctx, access.Topic(t.Name))
	if !hidden {
		usage, rates = a.queryUsageAndRates(ctx, a.locator.UsageQueriesFor(t.PartitionIDs))
	}
	view, reported := a.meta.View(), usage.ByPartition()
	d := &TopicDetails{BucketPrice: a.cfg.BucketPrice, Gaps: a.gaps(view, usage, rates.MissingNodes)}
	if !t.Mirrored() {
		d.UndeleteWindow = a.undeleteWindow(view)
	}
	var sum TopicUsage
	var bucketBytes, retainedBytes int64
	for p := range locate.PartitionsOf(view, t.PartitionIDs) {
		u := reported[p.ID]
		d.Segments += p.NumSegments()
		bucketBytes += p.SegmentBytes()
		retainedBytes += u.RetainedBytes
		sum.Offsets += p.CountOffsets(p.LogStart, u.HighWatermark)
		sum.PendingBytes += u.PendingBytes
		sum.LocalBytes += u.LocalBytes
		sum.MemoryBytes += u.MemoryBytes
	}
	d.TopicSummary = a.summarizeTopic(t, bucketBytes, rates)
	if !hidden && len(d.Gaps.Shards) == 0 {
		d.RetainedBytes, d.Usage = &retainedBytes, &sum
	}
	return d
}

// PartitionDetails describes a partition and its size.
type PartitionDetails struct {
	*fsm.Partition
	// Leader is "" if no leader responded.
	Leader   string
	Replicas []string
	// DownReplicas lists the nodes among Replicas that are not alive.
	DownReplicas []string
	// HighWatermark is the visible end, and LogEnd includes markers and the records of open and aborted transactions.
	// They and LastStable are nil if no leader responded.
	HighWatermark, LastStable, LogEnd *int64
	// RetainedBytes is also nil if the leader runs an older release.
	RetainedBytes *int64
}

func (d *PartitionDetails) setEnds(ends shard.Bounds) {
	ends = routing.MaxBounds(ends, routing.BoundsAt(d.LogStart))
	d.HighWatermark, d.LastStable, d.LogEnd = new(ends.VisibleEnd()), &ends.LastStable, &ends.HighWatermark
}

// PartitionDetails describes partitions within about a second. The ids must belong to a topic that the caller is
// authorized to describe.
func (a *Topics) PartitionDetails(ctx context.Context, ids []uint64) []PartitionDetails {
	ctx, cancel := context.WithTimeout(ctx, routing.QueryTimeout)
	defer cancel()
	usage := a.locator.QueryUsage(ctx, a.locator.UsageQueriesFor(ids))
	view, reported, responses := a.meta.View(), usage.ByPartition(), usage.Responses()
	out := make([]PartitionDetails, 0, len(ids))
	for p := range locate.PartitionsOf(view, ids) {
		d := PartitionDetails{Partition: p, Replicas: locate.ReplicaNodes(view, p.Shard)}
		for _, node := range d.Replicas {
			if !a.locator.Alive(node) {
				d.DownReplicas = append(d.DownReplicas, node)
			}
		}
		if s := responses[p.ID]; s != nil {
			if d.Leader = s.Leader; s.Reported {
				u := reported[p.ID]
				d.setEnds(u.Bounds())
				d.RetainedBytes = &u.RetainedBytes
			}
		}
		out = append(out, d)
	}
	// A leader of an older release returns only one high watermark at a time.
	for i, d := range out {
		if d.Leader != "" && d.HighWatermark == nil && ctx.Err() == nil {
			if ends, err := a.router.Ends(ctx, d.Partition); err == nil {
				out[i].setEnds(ends)
			}
		}
	}
	return out
}
