package queue

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

const (
	maxSettlements = 10_000
	// A Settle waits for an unavailable shard for a quarter of the lock duration, within these limits. The caller needs the
	// results of the other shards before it has to renew their locks again.
	minSettleTimeout = time.Second
	maxSettleTimeout = 5 * time.Second
)

// settlement is a settlement together with its result.
type settlement struct {
	*nodev1.RecordSettlement
	result *streamhousev1.SettleResult
}

func (st *settlement) fail(err error) {
	st.result = &streamhousev1.SettleResult{Error: grpcserver.StreamError(err)}
}

func (st *settlement) err() error {
	if e := st.result.GetError(); e != nil {
		return &reason.Error{Reason: reason.Reason(e.GetReason()), Message: e.GetMessage(), Metadata: e.GetMetadata()}
	}
	return nil
}

// Settle applies settlements, each with its own result. It does not repeat one whose outcome is unknown, because the caller
// could not tell that it has itself caused the resulting ALREADY_SETTLED or LOCK_LOST.
func (s *Service) Settle(ctx context.Context, req *streamhousev1.SettleRequest) (*streamhousev1.SettleResponse, error) {
	name := req.GetQueue()
	if err := s.mayConsume(ctx, "queue", name); err != nil {
		return nil, err
	}
	view, _, err := s.Find(ctx, name)
	if err != nil {
		return nil, err
	}
	all, err := parseSettlements(req)
	if err != nil {
		return nil, err
	}
	view, allowed := s.checkSettlements(ctx, view, name, all)
	ctx, cancel := context.WithTimeout(ctx, min(max(s.Config(name).LockDuration/4, minSettleTimeout), maxSettleTimeout))
	defer cancel()
	s.settle(ctx, name, allowed)
	res, counted := &streamhousev1.SettleResponse{Results: make([]*streamhousev1.SettleResult, len(all))}, false
	for i, st := range all {
		res.Results[i] = st.result
		if err := st.err(); err != nil && !counted && !hasReason(err, reason.AlreadySettled) {
			topic, _, _ := view.PartitionName(st.GetPartitionId())
			s.broker.CountConsumeError(topic, name, err)
			s.auth.ReportError(ctx, s.log, slog.LevelDebug, err, topic, name, nil) // The listener sees a success.
			counted = true
		}
	}
	return res, nil
}

func parseSettlements(req *streamhousev1.SettleRequest) ([]*settlement, error) {
	if n := len(req.GetSettlements()); n > maxSettlements {
		return nil, reason.Invalid("settlements", "got %d; must be at most %d", n, maxSettlements)
	}
	receipts, all := tokensOf(req.GetQueue()), make([]*settlement, len(req.GetSettlements()))
	for i, in := range req.GetSettlements() {
		st, ok := receipts.parseReceipt(in.GetReceipt())
		switch action := in.GetAction(); {
		case !ok:
			return nil, reason.Invalid("settlements.receipt", "got %.64q at index %d; must be a receipt of this queue", in.GetReceipt(), i)
		case action < streamhousev1.SettleAction_SETTLE_ACTION_ACCEPT || action > streamhousev1.SettleAction_SETTLE_ACTION_RENEW:
			return nil, reason.Invalid("settlements.action", "got %d at index %d; must be accept, release, reject or renew", action, i)
		case in.GetDelayMs() < 0:
			return nil, reason.Invalid("settlements.delay_ms", "got %d at index %d; must not be negative", in.GetDelayMs(), i)
		case in.DelayMs != nil && action != streamhousev1.SettleAction_SETTLE_ACTION_RELEASE:
			return nil, reason.Invalid("settlements.delay_ms", "is set at index %d; only a release can have a delay", i)
		}
		st.Action, st.DelayMs = in.GetAction(), in.DelayMs
		all[i] = &settlement{RecordSettlement: st}
	}
	return all, nil
}

// checkSettlements returns the settlements for the leaders, and fails the others. A receipt may come from a node with newer
// metadata, so it also returns the view that it has used.
func (s *Service) checkSettlements(ctx context.Context, view *fsm.View, queue string, all []*settlement) (*fsm.View, []*settlement) {
	isNewer := func(st *settlement) bool {
		_, known := view.Partition(st.GetPartitionId())
		return st.GetGeneration() > view.ShareGeneration() || !known && !view.PartitionDeleted(st.GetPartitionId())
	}
	current := true
	if slices.ContainsFunc(all, isNewer) {
		view, current = s.locator.CurrentView(ctx)
	}
	allowed, denials := make([]*settlement, 0, len(all)), make(map[string]error)
	for _, st := range all {
		start, ok := view.ShareStart(queue, st.GetPartitionId())
		if !ok || start.Generation != st.GetGeneration() {
			if st.fail(share.ErrLockLost); !current && isNewer(st) {
				st.fail(errStaleMetadata)
			}
			continue
		}
		topic, _, _ := view.PartitionName(st.GetPartitionId())
		if _, checked := denials[topic]; !checked {
			denials[topic] = s.auth.Authorize(ctx, access.Read, access.Topic(topic))
		}
		if err := denials[topic]; err != nil {
			st.fail(err)
			continue
		}
		allowed = append(allowed, st)
	}
	return view, allowed
}

// settle sends settlements to their shards concurrently, and sets their results. ctx must have a deadline.
func (s *Service) settle(ctx context.Context, queue string, all []*settlement) {
	view, byShard := s.meta.View(), make(map[uint32][]*settlement)
	for _, st := range all {
		if p, ok := view.Partition(st.GetPartitionId()); ok {
			byShard[p.Shard] = append(byShard[p.Shard], st)
		} else {
			st.fail(share.ErrLockLost)
		}
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for i, number := range slices.Sorted(maps.Keys(byShard)) {
		if i == len(byShard)-1 {
			s.settleInShard(ctx, queue, number, byShard[number])
		} else {
			wg.Go(func() { s.settleInShard(ctx, queue, number, byShard[number]) })
		}
	}
}

// settleInShard sends settlements to one shard. It passes those that it must retry to settle, because their partitions may
// have moved to different shards.
func (s *Service) settleInShard(ctx context.Context, queue string, shard uint32, all []*settlement) {
	wire := make([]*nodev1.RecordSettlement, len(all))
	for i, st := range all {
		wire[i] = st.RecordSettlement
	}
	var results []*streamhousev1.SettleResult
	err := s.router.OnLeader(ctx, routing.Call{Shard: shard}, func(ctx context.Context, t routing.Target) (err error) {
		results, err = t.SettleRecords(ctx, queue, wire)
		return err
	})
	retry := all[:0]
	for i, st := range all {
		if err != nil {
			st.fail(err)
		} else {
			st.result = results[i]
		}
		switch failure := st.err(); {
		case isGone(failure):
			st.fail(share.ErrLockLost)
		case failure != nil && isRetryable(reason.Of(failure).Reason):
			st.fail(routing.NoLeader(shard, failure))
			retry = append(retry, st)
		}
	}
	if len(retry) > 0 && pause.For(ctx, retryDelay) == nil {
		s.settle(ctx, queue, retry)
	}
}
