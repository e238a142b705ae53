package routing

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/shard/group"
	"github.com/streamhouse/streamhouse/storage/record"
)

// maxWatermarkQueries limits the concurrent queries to a node whose release does not serve probes.
const maxWatermarkQueries = 32

var errProbeCount = errors.New("the leader's result count does not match the probe count")

// LagMonitor describes the consumer groups that a node coordinates. *lag.Monitor implements it.
type LagMonitor interface {
	// Summaries lists the groups of a shard. It does not block.
	Summaries(shard uint32, top int) (lag.List, error)
	// Report describes one group. It blocks for at most lag.ProbeTimeout.
	Report(ctx context.Context, shard uint32, name string) (lag.Report, error)
}

// Probe implements Leader.
func (l local) Probe(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error) {
	return lag.ServeProbes(ctx, l, probes)
}

// LeaderDataEnd implements lag.Replica.
func (l local) LeaderDataEnd(partitionID uint64) (int64, error) {
	ends, err := l.LeaderBounds(partitionID)
	return ends.DataEnd, err
}

// AbortedRanges implements lag.Replica.
func (l local) AbortedRanges(partitionID uint64, from, to int64) []record.AbortedRange {
	return l.Aborted(partitionID, from, to).Ranges
}

// Probe implements Leader. A node with an older release returns no timestamps.
func (r *remote) Probe(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error) {
	req := &nodev1.ProbePartitionsRequest{Shard: r.shard, Probes: make([]*nodev1.PartitionProbe, len(probes))}
	for i, p := range probes {
		req.Probes[i] = &nodev1.PartitionProbe{PartitionId: p.PartitionID, Offset: p.Offset}
	}
	res, err := call(ctx, req, r.client.ProbePartitions)
	switch {
	case status.Code(err) == codes.Unimplemented:
		return r.queryWatermarks(ctx, probes)
	case err != nil:
		return nil, err
	case len(res.GetResults()) != len(probes):
		return nil, errProbeCount
	}
	results := make([]lag.ProbeResult, len(probes))
	for i, p := range res.GetResults() {
		results[i] = lag.ProbeResult{HighWatermark: p.GetHighWatermark(), Found: p.GetFound(), TimestampMs: p.GetTimestampMs(), Skipped: p.GetSkipped()}
	}
	return results, nil
}

// queryWatermarks serves probes with one query for each partition.
func (r *remote) queryWatermarks(ctx context.Context, probes []lag.Probe) ([]lag.ProbeResult, error) {
	byPartition := make(map[uint64][]int)
	for i, p := range probes {
		byPartition[p.PartitionID] = append(byPartition[p.PartitionID], i)
	}
	results := make([]lag.ProbeResult, len(probes))
	eg, ctx := errgroup.WithContext(ctx)
	eg.SetLimit(maxWatermarkQueries)
	for id, indexes := range byPartition {
		eg.Go(func() error {
			ends, err := r.Ends(ctx, id)
			for _, i := range indexes {
				results[i].HighWatermark = ends.DataEnd
			}
			return err
		})
	}
	return results, eg.Wait()
}

// ProbePartitions implements nodev1.NodeServiceServer.
func (s *service) ProbePartitions(ctx context.Context, req *nodev1.ProbePartitionsRequest) (*nodev1.ProbePartitionsResponse, error) {
	local, err := s.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	probes := make([]lag.Probe, len(req.GetProbes()))
	for i, p := range req.GetProbes() {
		probes[i] = lag.Probe{PartitionID: p.GetPartitionId(), Offset: p.GetOffset()}
	}
	results, err := local.Probe(ctx, probes)
	res := &nodev1.ProbePartitionsResponse{Results: make([]*nodev1.PartitionProbeResult, len(results))}
	for i, r := range results {
		res.Results[i] = &nodev1.PartitionProbeResult{HighWatermark: r.HighWatermark, Found: r.Found, TimestampMs: r.TimestampMs, Skipped: r.Skipped}
	}
	return res, err
}

// GroupSummaries lists the groups of a shard, as lag.Monitor.Summaries does. It uses monitor if this node leads the
// shard. A leader with an older release returns all of its groups, without their lag.
func (r *Router) GroupSummaries(ctx context.Context, monitor LagMonitor, shard uint32, top int) (all lag.List, err error) {
	err = r.OnLeader(ctx, Call{Shard: shard, Idempotent: true, Read: true}, func(ctx context.Context, t Target) (err error) {
		if peer, ok := t.Leader.(*remote); ok {
			all, err = peer.groupSummaries(ctx, top)
		} else {
			all, err = monitor.Summaries(shard, top)
		}
		return err
	})
	return all, err
}

func (r *remote) groupSummaries(ctx context.Context, top int) (lag.List, error) {
	res, err := call(ctx, &nodev1.GetGroupSummariesRequest{Shard: r.shard, Top: int32(top)}, r.client.GetGroupSummaries)
	if status.Code(err) == codes.Unimplemented {
		groups, err := r.Groups(ctx, nil)
		all := make([]lag.Summary, len(groups))
		for i := range groups {
			all[i].Summary = groups[i].Summary()
		}
		return lag.List{Groups: all}, err
	}
	all := make([]lag.Summary, len(res.GetGroups()))
	for i, g := range res.GetGroups() {
		all[i] = lag.Summary{
			Summary: group.Summary{Name: g.GetName(), Protocol: group.Protocol(g.GetProtocol()), Members: int(g.GetMembers()), Rebalancing: g.GetRebalancing()},
			Sampled: g.GetSampled(), Topics: make([]lag.TopicLag, len(g.GetTopics())),
		}
		for j, t := range g.GetTopics() {
			all[i].Topics[j] = lag.TopicLag{Topic: t.GetTopic(), Records: t.GetRecords(), Seconds: t.GetSeconds()}
		}
	}
	return lag.List{Groups: all, Omitted: int(res.GetOmitted())}, err
}

// GetGroupSummaries implements nodev1.NodeServiceServer.
func (s *service) GetGroupSummaries(ctx context.Context, req *nodev1.GetGroupSummariesRequest) (*nodev1.GetGroupSummariesResponse, error) {
	if s.cfg.Lag == nil {
		return s.UnimplementedNodeServiceServer.GetGroupSummaries(ctx, req)
	}
	all, err := s.cfg.Lag.Summaries(req.GetShard(), int(req.GetTop()))
	res := &nodev1.GetGroupSummariesResponse{Groups: make([]*nodev1.GroupSummary, len(all.Groups)), Omitted: int32(all.Omitted)}
	for i, g := range all.Groups {
		topics := make([]*nodev1.TopicLag, len(g.Topics))
		for j, t := range g.Topics {
			topics[j] = &nodev1.TopicLag{Topic: t.Topic, Records: t.Records, Seconds: t.Seconds}
		}
		res.Groups[i] = &nodev1.GroupSummary{
			Name: g.Name, Protocol: string(g.Protocol), Members: int32(g.Members), Rebalancing: g.Rebalancing, Sampled: g.Sampled, Topics: topics,
		}
	}
	return res, err
}

// GroupReport returns the coordinator's report of a group. It uses monitor if this node leads the shard. The report of
// a coordinator with an older release is empty.
func (r *Router) GroupReport(ctx context.Context, monitor LagMonitor, shard uint32, name string) (report lag.Report, err error) {
	err = r.OnLeader(ctx, Call{Shard: shard, Idempotent: true, Read: true}, func(ctx context.Context, t Target) (err error) {
		if peer, ok := t.Leader.(*remote); ok {
			report, err = peer.groupReport(ctx, name)
		} else {
			report, err = monitor.Report(ctx, shard, name)
		}
		return err
	})
	return report, err
}

func (r *remote) groupReport(ctx context.Context, name string) (lag.Report, error) {
	res, err := call(ctx, &nodev1.GetGroupReportRequest{Shard: r.shard, Group: name}, r.client.GetGroupReport)
	if status.Code(err) == codes.Unimplemented {
		return lag.Report{}, nil
	}
	report := lag.Report{Partitions: make(map[uint64]lag.PartitionReport, len(res.GetPartitions()))}
	for _, p := range res.GetPartitions() {
		report.Partitions[p.GetPartitionId()] = lag.PartitionReport{Seconds: p.LagSeconds, Trend: lag.Trend{
			Outlook: lag.Outlook(p.GetOutlook()), ProduceRate: p.ProduceRate, ConsumeRate: p.ConsumeRate, CatchUpSeconds: p.CatchUpSeconds,
		}}
	}
	for _, b := range res.GetRebalances() {
		out := group.Rebalance{
			Started: time.UnixMilli(b.GetStartedMs()), Epoch: b.GetEpoch(), Members: int(b.GetMembers()), Cause: b.GetCause(),
			MemberID: b.GetMemberId(), ClientHost: b.GetClientHost(),
		}
		if b.GetEndedMs() != 0 {
			out.Ended = time.UnixMilli(b.GetEndedMs())
		}
		report.Rebalances = append(report.Rebalances, out)
	}
	return report, err
}

// GetGroupReport implements nodev1.NodeServiceServer.
func (s *service) GetGroupReport(ctx context.Context, req *nodev1.GetGroupReportRequest) (*nodev1.GetGroupReportResponse, error) {
	if s.cfg.Lag == nil {
		return s.UnimplementedNodeServiceServer.GetGroupReport(ctx, req)
	}
	report, err := s.cfg.Lag.Report(ctx, req.GetShard(), req.GetGroup())
	res := &nodev1.GetGroupReportResponse{}
	for id, p := range report.Partitions {
		res.Partitions = append(res.Partitions, &nodev1.GroupPartitionReport{
			PartitionId: id, LagSeconds: p.Seconds, Outlook: string(p.Outlook), ProduceRate: p.ProduceRate, ConsumeRate: p.ConsumeRate, CatchUpSeconds: p.CatchUpSeconds,
		})
	}
	for _, b := range report.Rebalances {
		out := &nodev1.GroupRebalance{
			StartedMs: b.Started.UnixMilli(), Epoch: b.Epoch, Members: int32(b.Members), Cause: b.Cause, MemberId: b.MemberID, ClientHost: b.ClientHost,
		}
		if !b.Ended.IsZero() {
			out.EndedMs = b.Ended.UnixMilli()
		}
		res.Rebalances = append(res.Rebalances, out)
	}
	return res, err
}
