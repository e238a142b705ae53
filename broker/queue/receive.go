package queue

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/share"
)

// Receive asks the leaders one after another, each for as many records as are still missing. If none has any, it waits at
// all of them without locking, and then asks the first that signals. Asking all leaders at once would be faster, but would
// lock records that the response has no room for.

const (
	maxReceiveRecords   = 10_000
	defaultReceiveBytes = 1 << 20
	maxReceiveWait      = 20 * time.Second
	maxWorkerBytes      = 128

	// firstLockTimeout limits a request to a leader that may be frozen. lockTimeout applies if it has just responded.
	firstLockTimeout = 2 * time.Second
	lockTimeout      = 5 * time.Second
	// maxTopUpTimeout limits a request for more records while the locks of others are already running.
	maxTopUpTimeout = 500 * time.Millisecond
)

// Receive locks records for the caller, from those topics of the queue that it may read.
func (s *Service) Receive(ctx context.Context, req *streamhousev1.ReceiveRequest) (*streamhousev1.ReceiveResponse, error) {
	if err := cmp.Or(s.mayConsume(ctx, "queue", req.GetQueue()), checkReceive(req)); err != nil {
		return nil, err
	}
	wait := time.Duration(min(req.GetMaxWaitMs(), maxReceiveWait.Milliseconds())) * time.Millisecond
	r := receiver{
		s: s, queue: req.GetQueue(), worker: req.GetWorker(), failures: make(map[uint32]error),
		skipIsolated: req.GetSkipIsolated() || req.GetSkipSuspect(), skipSuspect: req.GetSkipSuspect(),
		maxRecords: min(max(int(req.GetMaxRecords()), 1), maxReceiveRecords),
		maxBytes:   min(cmp.Or(int(req.GetMaxBytes()), defaultReceiveBytes), s.broker.NodeLimits().RequestBytes),
		until:      time.Now().Add(routing.FitWait(ctx, wait)),
	}
	if err := r.findSources(ctx); err != nil {
		return nil, err
	}
	err := r.lockAny(ctx)
	var outage error
	for err == nil && len(r.locks) == 0 {
		inflight.ReleaseReservation(ctx)
		if r.isDue() && ctx.Err() == nil {
			return r.respondEmpty()
		}
		if ctx.Err() == nil { // The cancellation itself can make a shard fail.
			_, outage = r.failure()
		}
		err = r.awaitAndLock(ctx)
	}
	if err != nil && outage != nil && reason.Of(err).Reason == reason.Canceled {
		return nil, reason.Outage(outage)
	}
	if err != nil {
		return nil, err
	}
	return r.respond(ctx)
}

func checkReceive(req *streamhousev1.ReceiveRequest) error {
	switch worker := req.GetWorker(); {
	case req.GetMaxRecords() < 0:
		return reason.Invalid("max_records", "got %d; must not be negative", req.GetMaxRecords())
	case req.GetMaxBytes() < 0:
		return reason.Invalid("max_bytes", "got %d; must not be negative", req.GetMaxBytes())
	case req.GetMaxWaitMs() < 0:
		return reason.Invalid("max_wait_ms", "got %d; must not be negative", req.GetMaxWaitMs())
	case len(worker) > maxWorkerBytes:
		return reason.Invalid("worker", "got %d bytes; must be at most %d", len(worker), maxWorkerBytes)
	case !utf8.ValidString(worker) || strings.ContainsFunc(worker, unicode.IsControl):
		return reason.Invalid("worker", "got %q; must be UTF-8 without control characters", worker)
	}
	return nil
}

// receiver is one call of Receive.
type receiver struct {
	s                         *Service
	queue, worker             string
	maxRecords, maxBytes      int
	skipIsolated, skipSuspect bool
	until                     time.Time

	view    *fsm.View
	sources []*nodev1.SharePartitions // one for each shard in view
	// failures has the error of the last request to each shard.
	failures map[uint32]error
	// failingSince is when the requests to all shards began to fail, or zero.
	failingSince time.Time

	locks          []*nodev1.LockedRecords
	records, bytes int
}

// findSources groups the partitions that the caller may read by their shards. Their order is random, so that every
// partition is first equally often. A counter could fall into step with the requests of other queues.
func (r *receiver) findSources(ctx context.Context) error {
	view, g, err := r.s.Find(ctx, r.queue)
	if err != nil {
		return err
	}
	view, g = r.s.addRecreatedTopics(ctx, view, g)
	var ids []uint64
	topics := view.ShareTopics(g)
	for _, t := range topics {
		if r.s.auth.Allows(ctx, access.Read, access.Topic(t.Name)) {
			ids = append(ids, t.PartitionIDs...)
		}
	}
	if len(ids) == 0 && len(topics) > 0 {
		if err := r.s.auth.Authorize(ctx, access.Read, access.Topic(topics[0].Name)); err != nil {
			return err
		}
	}
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	r.view, r.sources = view, groupByShard(view, g, ids)
	for _, from := range r.sources {
		from.SkipIsolated, from.SkipSuspect = r.skipIsolated, r.skipSuspect
	}
	return nil
}

// groupByShard groups partitions of a queue by their shards, and keeps their order.
func groupByShard(view *fsm.View, g *fsm.ShareGroup, ids []uint64) (all []*nodev1.SharePartitions) {
	byShard := make(map[uint32]*nodev1.SharePartitions)
	for p := range locate.PartitionsOf(view, ids) {
		from := byShard[p.Shard]
		if from == nil {
			from = &nodev1.SharePartitions{Shard: p.Shard, Queue: g.Name}
			byShard[p.Shard], all = from, append(all, from)
		}
		start, _ := g.Start(p)
		from.PartitionIds, from.Generation = append(from.PartitionIds, p.ID), max(from.GetGeneration(), start.Generation)
	}
	return all
}

// lockAny asks each responsive leader once. It waits for the object store only if that yields no records.
func (r *receiver) lockAny(ctx context.Context) error {
	if err := inflight.Reserve(ctx, r.maxBytes); err != nil {
		return err
	}
	timeout := firstLockTimeout
	var lockedAt time.Time
	for _, from := range r.sources {
		if r.failures[from.GetShard()] = r.s.checkResponsive(ctx, from); r.failures[from.GetShard()] == nil {
			r.lock(ctx, from, timeout, 0)
		}
		if len(r.locks) == 0 {
			continue
		}
		if lockedAt.IsZero() {
			lockedAt, timeout = time.Now(), min(time.Duration(r.locks[0].GetLockDurationMs())*time.Millisecond/4, maxTopUpTimeout)
		}
		if r.isFull() || time.Since(lockedAt) > timeout/2 {
			break
		}
	}
	slow := slices.IndexFunc(r.sources, func(from *nodev1.SharePartitions) bool {
		return hasReason(r.failures[from.GetShard()], reason.ObjectStoreUnavailable)
	})
	if len(r.locks) == 0 && slow >= 0 {
		r.lock(ctx, r.sources[slow], lockTimeout, readTimeout)
	}
	return nil
}

// isFull reports whether a response with records should get no more. A leader always returns its first record, so it is asked
// only if a typical one still fits. Late deliveries of suspect records are small on purpose, so another shard must not add
// to them.
func (r *receiver) isFull() bool {
	last := r.locks[len(r.locks)-1]
	late := slices.Max(last.GetDeliveryCounts()) > 2 && (len(last.GetRisks()) == 0 || share.Risk(slices.Max(last.GetRisks())) != share.Safe)
	return late || r.records >= r.maxRecords || r.bytes+r.bytes/r.records > r.maxBytes
}

// lock asks one leader for the records that are still missing.
func (r *receiver) lock(ctx context.Context, from *nodev1.SharePartitions, timeout, readTimeout time.Duration) {
	if r.records > 0 {
		from = proto.CloneOf(from)
		from.SkipIsolated = true
	}
	req := &nodev1.LockRecordsRequest{
		From: from, Worker: r.worker, ReadTimeoutMs: readTimeout.Milliseconds(),
		MaxRecords: int32(r.maxRecords - r.records), MaxBytes: int64(r.maxBytes - r.bytes),
	}
	var locks []*nodev1.LockedRecords
	err := r.s.tryLeader(ctx, from.GetShard(), timeout, func(ctx context.Context, t routing.Target) (err error) {
		locks, err = r.s.lockAt(ctx, t, req)
		return err
	})
	if isGone(err) { // The leader knows of a deletion that this node will see shortly.
		err = routing.NoLeader(from.GetShard(), err)
	}
	r.failures[from.GetShard()] = err
	for _, l := range locks {
		bytes := lockedBytes(l)
		if r.records > 0 && (r.bytes+bytes > r.maxBytes || r.riskOf(l, 0) == share.Isolated) {
			r.s.refund(ctx, r.queue, l)
			continue
		}
		r.locks, r.records, r.bytes = append(r.locks, l), r.records+len(l.GetRecords()), r.bytes+bytes
	}
}

// riskOf returns the risk of record i of a lock. An older leader does not report it, and isolates by the delivery count.
func (r *receiver) riskOf(l *nodev1.LockedRecords, i int) share.Risk {
	switch {
	case i < len(l.GetRisks()):
		return share.Risk(l.GetRisks()[i])
	case share.IsIsolated(int(l.GetDeliveryCounts()[i]), r.s.Config(r.queue).DeliveryLimit):
		return share.Isolated
	}
	return share.Safe
}

// isGone reports whether a leader has responded that a share partition does not exist.
func isGone(err error) bool {
	return hasReason(err, reason.GroupNotFound) || hasReason(err, reason.PartitionNotFound) || hasReason(err, reason.TopicNotFound)
}

func lockedBytes(l *nodev1.LockedRecords) (n int) {
	for _, rec := range l.GetRecords() {
		n += routing.DeliveryBytes(rec)
	}
	return n
}

// respond returns the locked records, or refunds them if they cannot be sent.
func (r *receiver) respond(ctx context.Context) (*streamhousev1.ReceiveResponse, error) {
	res := &streamhousev1.ReceiveResponse{Deliveries: make([]*streamhousev1.Delivery, 0, r.records)}
	receipts, err := tokensOf(r.queue), cmp.Or(ctx.Err(), r.s.stillMayRead(ctx, access.Group(r.queue)))
	for _, l := range r.locks {
		ref, _ := partitionByID(r.view, l.GetLock().GetPartitionId())
		if err == nil {
			err = r.s.auth.Authorize(ctx, access.Read, access.Topic(ref.Topic.Name))
		}
		for i, rec := range l.GetRecords() {
			risk := r.riskOf(l, i)
			res.Deliveries = append(res.Deliveries, &streamhousev1.Delivery{
				Topic: ref.Topic.Name, Partition: ref.Partition.Number, Record: rec, DeliveryCount: l.GetDeliveryCounts()[i],
				Receipt: receipts.receipt(l.GetLock(), rec.GetOffset()), LockDurationMs: l.GetLockDurationMs(),
				Suspect: risk != share.Safe, Isolated: risk == share.Isolated,
			})
		}
	}
	if err == nil && !inflight.Resize(ctx, proto.Size(res)) {
		err = inflight.ErrResponseLimit
	}
	if err != nil {
		r.s.refund(ctx, r.queue, r.locks...)
		return nil, err
	}
	r.s.auth.Charge(ctx, access.ConsumeBytes, r.bytes)
	for _, l := range r.locks {
		ref, _ := partitionByID(r.view, l.GetLock().GetPartitionId())
		r.s.reader.CountDelivered(ref, r.queue, len(l.GetRecords()), lockedBytes(l))
		auth.ClientRow(ctx).CountRead(ref.Topic.Name, routing.PayloadBytes(l.GetRecords()), len(l.GetRecords()))
	}
	return res, nil
}

// respondEmpty fails if the caller should try another node. A failure of only some shards is just counted, because the
// caller's backoff would delay the records of the others.
func (r *receiver) respondEmpty() (*streamhousev1.ReceiveResponse, error) {
	all, err := r.failure()
	switch {
	case r.s.reader.Polls().Ended():
		return nil, reason.New(reason.ShuttingDown, "the node is shutting down")
	case all:
		return nil, err
	case err != nil:
		r.s.broker.CountConsumeError("", r.queue, err)
	}
	return &streamhousev1.ReceiveResponse{}, nil
}

// failure returns the error of one shard, and whether all shards have failed.
func (r *receiver) failure() (all bool, err error) {
	all = len(r.sources) > 0
	for _, from := range r.sources {
		failure := r.failures[from.GetShard()]
		all, err = all && failure != nil, cmp.Or(err, failure)
	}
	return all, err
}

// refund unlocks records that have reached no consumer, even if ctx is done. If it fails, their locks expire.
func (s *Service) refund(ctx context.Context, queue string, locks ...*nodev1.LockedRecords) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), routing.QueryTimeout)
	defer cancel()
	for _, l := range locks {
		if p, ok := s.meta.View().Partition(l.GetLock().GetPartitionId()); ok {
			_ = s.router.OnLeader(ctx, routing.ReadOf(p, 0), func(ctx context.Context, t routing.Target) error {
				return t.RefundRecords(ctx, queue, []*nodev1.RecordLock{l.GetLock()})
			})
		}
	}
}
