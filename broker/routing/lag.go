package routing

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/lag"
	"github.com/streamhouse/streamhouse/shard/group"
)

// LagMonitor describes the consumer groups that a node coordinates. *lag.Monitor implements it.
type LagMonitor interface {
	// Summaries lists the groups of a shard. It does not block.
	Summaries(shard uint32, top int) (lag.List, error)
	// Report describes one group. It blocks for at most lag.ProbeTimeout.
	Report(ctx context.Context, shard uint32, name string) (lag.Report, error)
}

// GroupSummaries lists the groups of a shard, as lag.Monitor.Summaries does. It uses monitor if this node leads the
// shard. A leader with an older release returns all of its groups, without their lag.
func (r *Router) GroupSummaries(ctx context.Context, monitor LagMonitor, shard uint32, top int) (all lag.List, err error) {
	err = r.OnLeader(ctx, Call{Shard: shard, Idempotent: true, Read: true}, func(ctx context.Context, t Target) (err error) {
		if t.local == nil {
			all, err = t.groupSummaries(ctx, top)
		} else {
			all, err = monitor.Summaries(shard, top)
		}
		return err
	})
	return all, err
}

func (t Target) groupSummaries(ctx context.Context, top int) (lag.List, error) {
	res, err := call(ctx, &nodev1.GetGroupSummariesRequest{Shard: t.Shard, Top: int32(top)}, t.client.GetGroupSummaries)
	if status.Code(err) == codes.Unimplemented {
		groups, err := t.Groups(ctx, nil)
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
		for j, l := range g.GetTopics() {
			all[i].Topics[j] = lag.TopicLag{
				Topic: l.GetTopic(), Records: l.GetRecords(), Seconds: l.GetSeconds(),
				MinRecords: l.GetMinRecords(), MinSeconds: l.GetMinSeconds(), WithoutCommit: l.GetPartitionsWithoutCommit(),
			}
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
		for j, l := range g.Topics {
			topics[j] = &nodev1.TopicLag{
				Topic: l.Topic, Records: l.Records, Seconds: l.Seconds,
				MinRecords: l.MinRecords, MinSeconds: l.MinSeconds, PartitionsWithoutCommit: l.WithoutCommit,
			}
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
		if t.local == nil {
			report, err = t.groupReport(ctx, name)
		} else {
			report, err = monitor.Report(ctx, shard, name)
		}
		return err
	})
	return report, err
}

func (t Target) groupReport(ctx context.Context, name string) (lag.Report, error) {
	res, err := call(ctx, &nodev1.GetGroupReportRequest{Shard: t.Shard, Group: name}, t.client.GetGroupReport)
	if status.Code(err) == codes.Unimplemented {
		return lag.Report{}, nil
	}
	report := lag.Report{Partitions: make(map[uint64]lag.PartitionReport, len(res.GetPartitions()))}
	for _, p := range res.GetPartitions() {
		arrived := lag.Arrived{Records: p.GetArrivedRecords(), Seconds: p.GetArrivedSeconds()}
		report.Partitions[p.GetPartitionId()] = lag.PartitionReport{Seconds: p.LagSeconds, Arrived: arrived, Trend: lag.Trend{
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
			ArrivedRecords: p.Arrived.Records, ArrivedSeconds: p.Arrived.Seconds,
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
