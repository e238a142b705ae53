package routing

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	// QueueReportTimeout is how long the description of a queue waits for a leader before it marks that part as unavailable.
	QueueReportTimeout = 3 * time.Second
	// maxReportKeys limits the share partitions in one request.
	maxReportKeys = 1000
	// reportConcurrency is how many share partitions a leader describes at a time. Each may wait for a read and a commit.
	reportConcurrency = 32
)

// queueReport is the description of one share partition in progress.
type queueReport struct {
	key    *nodev1.QueuePartitionKey
	result *streamhousev1.QueuePartition
}

// QueuePartitions describes share partitions of view, in the order of the keys. Those whose leaders do not respond in time
// are marked as unavailable, and have their saved start offsets and drops.
func (r *Router) QueuePartitions(ctx context.Context, view *fsm.View, keys []share.Key) []*streamhousev1.QueuePartition {
	return r.queuePartitions(ctx, view, keys, make([]int64, len(keys)))
}

// QueuePartitionsForReset is like QueuePartitions, for the restarts of a command. The drops that a leader reports include
// what the restart would add.
func (r *Router) QueuePartitionsForReset(ctx context.Context, view *fsm.View, c *metav1.ChangeShareGroup) []*streamhousev1.QueuePartition {
	keys, offsets := make([]share.Key, len(c.GetRestart())), make([]int64, len(c.GetRestart()))
	for i, o := range c.GetRestart() {
		keys[i], offsets[i] = share.Key{Group: c.GetGroup(), PartitionID: o.GetPartitionId()}, o.GetOffset()
	}
	return r.queuePartitions(ctx, view, keys, offsets)
}

func (r *Router) queuePartitions(ctx context.Context, view *fsm.View, keys []share.Key, resetOffsets []int64) []*streamhousev1.QueuePartition {
	ctx, cancel := context.WithTimeout(ctx, QueueReportTimeout)
	defer cancel()
	reports := make([]*queueReport, len(keys))
	for i, key := range keys {
		start, _ := view.ShareStart(key.Group, key.PartitionID)
		reports[i] = &queueReport{
			key: &nodev1.QueuePartitionKey{Group: key.Group, PartitionId: key.PartitionID, Generation: start.Generation, ResetOffset: resetOffsets[i]},
			result: &streamhousev1.QueuePartition{
				Unavailable: true, StartOffset: start.Offset, Dropped: queueDrops(start.Drops), UnusableDueTimes: start.Drops.UnusableDueTimes,
			},
		}
	}
	r.collectQueueReports(ctx, reports)
	out := make([]*streamhousev1.QueuePartition, len(keys))
	for i, report := range reports {
		out[i] = report.result
		if p, ok := view.Partition(keys[i].PartitionID); ok {
			t := view.TopicOf(p)
			out[i].Topic, out[i].Partition = t.Name, p.Number
		}
	}
	return out
}

// queueDrops returns nil if nothing was dropped.
func queueDrops(d fsm.ShareDrops) *streamhousev1.QueueDrops {
	if d.Total() == 0 {
		return nil
	}
	return &streamhousev1.QueueDrops{Failed: d.Failed, Deleted: d.Deleted, Compacted: d.Compacted, Skipped: d.Skipped, LastMs: d.LastMs}
}

// collectQueueReports queries the shards concurrently. It asks again for the partitions that were moving, until ctx is done.
func (r *Router) collectQueueReports(ctx context.Context, reports []*queueReport) {
	view, byShard := r.cfg.View(), make(map[uint32][]*queueReport)
	for _, report := range reports {
		if _, exists := view.ShareStart(report.key.GetGroup(), report.key.GetPartitionId()); exists {
			p, _ := view.Partition(report.key.GetPartitionId())
			byShard[p.Shard] = append(byShard[p.Shard], report)
		}
	}
	var wg sync.WaitGroup
	for number, reports := range byShard {
		wg.Go(func() {
			for chunk := range slices.Chunk(reports, maxReportKeys) {
				r.queryQueueReports(ctx, number, chunk)
			}
			missing := slices.DeleteFunc(reports, func(report *queueReport) bool { return !report.result.GetUnavailable() })
			if len(missing) > 0 && pause.For(ctx, maxRetryDelay) == nil {
				r.collectQueueReports(ctx, missing)
			}
		})
	}
	wg.Wait()
}

func (r *Router) queryQueueReports(ctx context.Context, number uint32, reports []*queueReport) {
	req := &nodev1.GetQueuePartitionsRequest{Shard: number}
	for _, report := range reports {
		req.Keys = append(req.Keys, report.key)
	}
	// After an error, the partitions stay unavailable.
	_ = r.OnLeader(ctx, Call{Shard: number, Idempotent: true, Read: true}, func(ctx context.Context, t Target) error {
		res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetQueuePartitions, (*service).GetQueuePartitions)
		for i, p := range res.GetPartitions() {
			if i < len(reports) && !p.GetUnavailable() {
				reports[i].result = p
			}
		}
		return err
	})
}

// queueLeader returns the leader of a shard's share partitions, once its metadata includes the generations of the keys.
func (s *service) queueLeader(ctx context.Context, number uint32, keys ...*nodev1.QueuePartitionKey) (*share.Leader, error) {
	local, err := s.local(number)
	if err != nil {
		return nil, err
	}
	if local.LedTerm() == 0 {
		id, _ := local.Leader()
		return nil, &shard.NotLeaderError{Shard: number, Leader: id}
	}
	var generation uint64
	for _, key := range keys {
		generation = max(generation, key.GetGeneration())
	}
	return local.Queues(), local.Queues().AwaitGeneration(ctx, generation)
}

// GetQueuePartitions implements nodev1.NodeServiceServer.
func (s *service) GetQueuePartitions(ctx context.Context, req *nodev1.GetQueuePartitionsRequest) (*nodev1.GetQueuePartitionsResponse, error) {
	if err := checkLength("keys", len(req.GetKeys()), maxReportKeys); err != nil {
		return nil, err
	}
	leader, err := s.queueLeader(ctx, req.GetShard(), req.GetKeys()...)
	if err != nil {
		return nil, err
	}
	res := &nodev1.GetQueuePartitionsResponse{Partitions: make([]*streamhousev1.QueuePartition, len(req.GetKeys()))}
	var eg errgroup.Group
	eg.SetLimit(reportConcurrency)
	for i, key := range req.GetKeys() {
		eg.Go(func() error {
			st, err := leader.Stats(ctx, share.Key{Group: key.GetGroup(), PartitionID: key.GetPartitionId()}, key.GetResetOffset())
			res.Partitions[i] = &streamhousev1.QueuePartition{
				Unavailable: err != nil, StartOffset: st.StartOffset, EndOffset: st.EndOffset, OldestDueAgeMs: st.OldestDueAge.Milliseconds(),
				Counts: &streamhousev1.QueueCounts{Ready: st.Ready, Locked: st.Locked, Delayed: st.Delayed, Blocked: st.Blocked, Dead: st.Dead},
				Full:   st.Full, DeadLetterError: st.DeadLetterError, BehindTransaction: st.BehindTransaction, Unexamined: st.Unexamined,
				Dropped: queueDrops(st.Drops), UnusableDueTimes: st.Drops.UnusableDueTimes,
			}
			return nil
		})
	}
	return res, eg.Wait()
}

// UnsettledQuery selects up to Limit unsettled records of a share partition, from the offset From on.
type UnsettledQuery struct {
	Group     string
	Partition *fsm.Partition
	From      int64
	State     streamhousev1.UnsettledState
	Limit     int
}

// Unsettled lists unsettled records of a share partition of view.
func (r *Router) Unsettled(ctx context.Context, view *fsm.View, q UnsettledQuery) (records []*streamhousev1.UnsettledRecord, err error) {
	ctx, cancel := context.WithTimeout(ctx, LeaderTimeout)
	defer cancel()
	start, _ := view.ShareStart(q.Group, q.Partition.ID)
	key := &nodev1.QueuePartitionKey{Group: q.Group, PartitionId: q.Partition.ID, Generation: start.Generation}
	err = r.OnLeader(ctx, ReadOf(q.Partition, QueueReportTimeout), func(ctx context.Context, t Target) error {
		req := &nodev1.GetUnsettledRequest{Shard: t.Shard, Key: key, FromOffset: q.From, State: q.State, Limit: int32(q.Limit)}
		res, err := send(ctx, t, req, nodev1.NodeServiceClient.GetUnsettled, (*service).GetUnsettled)
		records = res.GetRecords()
		return err
	})
	topic := view.TopicOf(q.Partition)
	for _, record := range records {
		record.Topic, record.Partition = topic.Name, q.Partition.Number
	}
	return records, err
}

// GetUnsettled implements nodev1.NodeServiceServer.
func (s *service) GetUnsettled(ctx context.Context, req *nodev1.GetUnsettledRequest) (*nodev1.GetUnsettledResponse, error) {
	leader, err := s.queueLeader(ctx, req.GetShard(), req.GetKey())
	if err != nil {
		return nil, err
	}
	key := share.Key{Group: req.GetKey().GetGroup(), PartitionID: req.GetKey().GetPartitionId()}
	found, err := leader.Unsettled(ctx, key, req.GetFromOffset(), share.State(req.GetState()), int(req.GetLimit()))
	res := &nodev1.GetUnsettledResponse{}
	for _, u := range found {
		res.Records = append(res.Records, &streamhousev1.UnsettledRecord{
			Offset: u.Offset, State: streamhousev1.UnsettledState(u.State), DeliveryCount: int32(u.Deliveries), Holder: u.Holder, DueMs: u.DueMs,
		})
	}
	return res, err
}
