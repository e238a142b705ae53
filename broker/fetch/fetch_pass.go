package fetch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/buffers"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// stragglerWait is how long a response that has its first records from the object store waits for more. The GETs of one
// request start together, so most of them respond at nearly the same time.
const stragglerWait = 10 * time.Millisecond

// readPass reads all partitions of a request once, without waiting for new records.
//
// The GETs for all partitions start before the first partition is read. The pass then takes the records that this node
// has, in the order of the request. It waits for the object store only if that leaves the response empty. Otherwise,
// the client's next request finds the remaining records in the cache.
type readPass struct {
	*Reader

	maxBytes  int
	throttled bool          // the caller is over its quota, so no records are read
	bytes     int           // bytes read so far
	full      bool          // a batch did not fit into what is left of maxBytes
	wait      time.Duration // how long the request may wait in total; the pass may shorten it
	// movesUntil is when the pass stops waiting for moves. It is zero until the first wait.
	movesUntil time.Time
}

func (p *readPass) readAll(ctx context.Context, reads []PartitionRead, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for i := range reads {
		r := &reads[i]
		if err := p.resolveAcrossMoves(ctx, r); err != nil {
			r.Err = reason.Of(err)
		}
	}
	deferred := p.prepareHistory(ctx, reads)
	for i := range reads {
		if r := &reads[i]; r.replica != nil && !r.deferred {
			p.serve(ctx, r)
		}
	}
	if p.bytes == 0 && len(deferred) > 0 {
		p.awaitPages(ctx, deferred)
		p.awaitHistory(ctx, deferred)
	}
	for i := range reads {
		switch r := &reads[i]; {
		case r.follower && r.Redirect != "":
			p.wait = min(p.wait, redirectDelay)
		case r.Err != nil || r.Redirect != "" || r.Diverged || r.hasMore() || r.deferred && r.Bytes() == 0 && p.bytes > 0 || p.throttled:
			p.wait = 0
		case r.follower:
			p.wait = min(p.wait, maxFollowerWait)
		}
	}
}

// prepareHistory starts fetching the records that are only in the object store. It marks and returns the reads whose
// records are not in memory yet.
func (p *readPass) prepareHistory(ctx context.Context, reads []PartitionRead) (deferred []*PartitionRead) {
	var reqs []prefetch.Request
	var owners []*PartitionRead
	for i := range reads {
		r := &reads[i]
		if req, ok := p.historyRequest(r); ok {
			r.inHistory = true
			reqs, owners = append(reqs, req), append(owners, r)
		}
	}
	if len(reqs) == 0 {
		return nil
	}
	for i, ready := range p.cfg.History.Prepare(ctx, reqs, max(p.maxBytes, 1)) {
		if !ready {
			owners[i].deferred = true
			deferred = append(deferred, owners[i])
		}
	}
	return deferred
}

// historyRequest returns the request for a read, or false if it needs nothing from the object store. It does not wait
// for a page, but starts to download it.
func (p *readPass) historyRequest(r *PartitionRead) (prefetch.Request, bool) {
	partition := r.ref.Partition
	if r.replica == nil || r.Offset >= partition.UploadedEnd {
		return prefetch.Request{}, false
	}
	end := p.endOfHistory(partition)
	if r.Offset >= end {
		return prefetch.Request{}, false
	}
	s, ok := p.cfg.Pages.Peek(partition, r.Offset)
	offset := r.Offset
	for ok && s.SizeBytes == 0 && !fsm.IsLost(s.Object) { // The read will skip the segments that compaction has emptied.
		offset = s.EndOffset
		s, ok = p.cfg.Pages.Peek(partition, offset)
	}
	if !ok || fsm.IsLost(s.Object) {
		return prefetch.Request{}, false
	}
	return prefetch.Request{Partition: partition, Segment: s, Offset: offset, MaxBytes: max(min(r.MaxBytes, p.maxBytes), 1), End: end}, true
}

// awaitPages waits for the page of the first deferred read if it is sealed, and for another stragglerWait for the other
// pages. It then starts the GETs for the records together. Otherwise, each would start only when its read is served.
func (p *readPass) awaitPages(ctx context.Context, deferred []*PartitionRead) {
	await := func(ctx context.Context, r *PartitionRead) (sealed bool, err error) {
		s, ok := r.ref.Partition.FindSegment(r.Offset)
		if sealed = ok && s.Sealed(); sealed {
			_, err = p.resolveSealed(ctx, r.ref.Partition, s, r.Offset)
		}
		return sealed, err
	}
	sealed, err := await(ctx, deferred[0])
	if ctx.Err() != nil && err != nil && reason.IsOutage(err) {
		deferred[0].Stalled = err
	}
	if !sealed || ctx.Err() != nil {
		return
	}
	stragglers, cancel := context.WithTimeout(ctx, stragglerWait)
	defer cancel()
	var reqs []prefetch.Request
	for i, r := range deferred {
		if i > 0 && stragglers.Err() == nil {
			_, _ = await(stragglers, r) // The read reports an error.
		}
		if req, ok := p.historyRequest(r); ok {
			reqs = append(reqs, req)
		}
	}
	p.cfg.History.Prepare(ctx, reqs, max(p.maxBytes, 1))
}

// awaitHistory serves deferred reads in order. It waits for the object store until one of them has records, and then
// for another stragglerWait.
func (p *readPass) awaitHistory(ctx context.Context, deferred []*PartitionRead) {
	for ; len(deferred) > 0 && p.bytes == 0 && ctx.Err() == nil; deferred = deferred[1:] {
		p.serve(ctx, deferred[0])
	}
	if len(deferred) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stragglerWait)
	defer cancel()
	for ; len(deferred) > 0 && ctx.Err() == nil; deferred = deferred[1:] {
		p.serve(ctx, deferred[0])
	}
}

// serve adds the records of one read to the response.
func (p *readPass) serve(ctx context.Context, r *PartitionRead) {
	lease := inflight.Lease(ctx)
	inUse := lease.Len()
	err := p.readRecords(ctx, r.replica, r)
	readBytes := r.Bytes()
	for err == nil && r.HideFillers && r.passFiller() && r.Offset < r.end() {
		lease.Truncate(inUse)
		err = p.readRecords(ctx, r.replica, r)
		readBytes = r.Bytes()
	}
	if err == nil && r.Bytes() > 0 {
		err = p.applyIsolation(ctx, r)
	}
	if err != nil {
		r.Err = reason.Of(err)
	}
	// No reservation covers the batches that were read and then left out.
	switch {
	case r.Bytes() == 0 || r.standIn:
		lease.Truncate(inUse)
	case r.Bytes() < readBytes/2 && lease.Len() > inUse:
		r.Records.Parts = [][]byte{buffers.Join(r.Records.Parts)}
		lease.Truncate(inUse)
	}
	p.bytes += r.Bytes()
}

// passFiller drops the batches from the first filler onwards. If that leaves none, it moves the read past the filler,
// and returns true.
func (r *PartitionRead) passFiller() bool {
	for h := range r.Records.Headers() {
		if h.Control() && h.ProducerID() == record.FillerProducerID {
			if r.Records = r.Records.Before(h.BaseOffset()); r.Bytes() == 0 {
				r.Offset = h.NextOffset()
			}
			return r.Bytes() == 0
		}
	}
	return false
}

// applyIsolation updates the ends, because the log may have grown during the read. For a committed read, it also drops
// the records from the last stable offset onwards, and finds the aborted ranges.
func (p *readPass) applyIsolation(ctx context.Context, r *PartitionRead) error {
	partition := r.ref.Partition
	if !r.Committed {
		r.raiseEnds(r.replica.Bounds(partition.ID))
		return nil
	}
	live := r.replica.Aborted(partition.ID, r.Offset, r.Records.End)
	r.raiseEnds(live.Bounds)
	if r.Records = r.Records.Before(r.LastStable); r.Bytes() == 0 {
		if r.Offset < r.LastStable {
			r.Records, r.standIn = markerBefore(r.LastStable), true
		}
		return nil
	}
	var err error
	if r.Aborted, err = p.abortedRanges(ctx, partition, live, r.Offset, r.Records); err == nil {
		return nil
	}
	r.Records = record.SharedBatches{}
	if errors.Is(err, errReadAgain) || ctx.Err() != nil {
		p.wait = 0
		return nil //nolint:nilerr // the client fetches again
	}
	return err
}

// markerBefore returns a marker that moves a client to the given offset. It stands in for the batches before an open
// transaction if compaction has removed them, because a Kafka client advances only by the batches that it receives.
// Clients skip a commit marker, and this one has no producer.
func markerBefore(offset int64) record.SharedBatches {
	marker := record.NewMarker(-1, -1, true, -1)
	marker.SetBaseOffset(offset - 1)
	return record.Share(marker)
}

// resolve checks a read, and fills in its outcome except for the records and the error.
func (p *readPass) resolve(ctx context.Context, r *PartitionRead) error {
	ref, err := p.locator.FindPartition(ctx, access.Read, r.Topic, r.Partition)
	if err != nil {
		return err
	}
	if r.TopicID != [16]byte{} && r.TopicID != ref.Topic.UUID {
		return locate.TopicNotFound(r.Topic)
	}
	r.ref, r.LogStart, r.Offset = ref, ref.Partition.LogStart, ref.Partition.ReadOffset(r.Offset)
	local, err := p.locator.RequireLeader(ref.Partition.Shard)
	if err == nil {
		return p.resolveOnLeader(ctx, local, r)
	}
	if follower, ok := p.router.Local(ref.Partition.Shard); ok && r.AnyReplica {
		return p.resolveOnFollower(ctx, follower, r, err)
	}
	return err
}

func (p *readPass) resolveOnLeader(ctx context.Context, local routing.Replica, r *PartitionRead) error {
	ends, err := local.LeaderBounds(r.ref.Partition.ID)
	if err == nil && r.Offset > ends.HighWatermark { // the client may have the offset from the manifest of a mirrored partition
		if err = local.CatchUp(ctx, r.ref.Partition.ID); err == nil {
			ends, err = local.LeaderBounds(r.ref.Partition.ID)
		}
	}
	if err != nil {
		return err
	}
	r.raiseEnds(ends)
	readable := leaderRange(ends, r.ref.Partition)
	epoch := int32(-1)
	if r.CurrentEpoch > 0 || r.LastEpoch > 0 {
		epoch = p.locator.LocalLeaderEpoch(local, r.ref.Partition)
	}
	if err := locate.CompareEpochs(r.CurrentEpoch, epoch); err != nil {
		return err
	}
	hasLast := r.LastEpoch > 0 && epoch > 0
	switch source := readable.source(r.Offset); {
	case source == pastEnd && hasLast && r.LastEpoch <= epoch:
		r.Diverged = true
		return nil
	case source == beforeStart, source == pastEnd, hasLast && r.LastEpoch > epoch:
		return OutOfRange(r.Offset, r.LogStart, r.HighWatermark)
	}
	if len(r.PreferredNodes) > 0 {
		inSync := local.InSync()
		if i := slices.IndexFunc(r.PreferredNodes, func(node string) bool { return locate.HasReplicaOn(inSync, node) }); i >= 0 {
			r.Redirect = r.PreferredNodes[i]
			return nil
		}
	}
	p.accept(local, r)
	return nil
}

// resolveOnFollower checks a read from the local follower. notLeader is the error to return if the follower cannot
// serve the client. Epochs are not checked, because a follower cannot tell its leader's term. Instead, the follower
// queries the leader before it reports an offset as out of range.
func (p *readPass) resolveOnFollower(ctx context.Context, local routing.Replica, r *PartitionRead, notLeader error) error {
	partition := r.ref.Partition
	if !local.Holds(partition.ID) {
		return shard.ErrMoved
	}
	ends := local.Bounds(partition.ID)
	source := replicaRange(ends, partition, ReadUncommitted).source(r.Offset)
	r.follower = true
	r.raiseEnds(routing.MaxBounds(ends, routing.ManifestBounds(partition)))
	if p.isStale(ctx, partition.Shard, local) {
		// Prefer a redirect to an error, because older Java clients keep using a follower for five minutes after it has
		// returned an error.
		if leader, ok := local.Leader(); ok {
			r.Redirect = fsm.NodeOf(leader)
			return nil
		}
		if r.Offset >= r.end() {
			return notLeader
		}
	}
	if source == pastEnd {
		if end, err := p.router.HighWatermark(ctx, partition); err == nil && r.Offset > end {
			return OutOfRange(r.Offset, r.LogStart, end)
		}
		r.OffsetNotReached = true
		return nil
	}
	if source == beforeStart {
		return OutOfRange(r.Offset, r.LogStart, r.HighWatermark)
	}
	p.accept(local, r)
	return nil
}

// accept schedules a valid read, unless there is nothing to return.
func (p *readPass) accept(local routing.Replica, r *PartitionRead) {
	if r.Offset < r.end() && !p.throttled {
		r.replica = local
	}
}

// readRecords reads from an offset within the log, as far as the request's limits and the node's memory allow.
func (p *readPass) readRecords(ctx context.Context, local routing.Replica, r *PartitionRead) error {
	limit := min(r.MaxBytes, p.maxBytes-p.bytes)
	// Trying every remaining partition for a batch that fits into the last few bytes would read and verify far more
	// than it returns.
	if p.bytes > 0 && limit <= 0 || p.full && r.inHistory {
		return nil
	}
	limit = max(limit, 1)
	if !inflight.TryReserve(ctx, p.bytes+limit) {
		if r.Records = p.readTail(local, r, limit); r.Bytes() > 0 || !p.awaitMemory(ctx, limit) {
			return nil
		}
	}
	found, err := p.readBatches(ctx, local, r.ref, r.Offset, limit)
	if found.Bytes > limit && p.bytes == 0 && !inflight.TryReserve(ctx, found.Bytes) {
		// The first batch must be returned even if it exceeds the limit. Drop it while waiting for memory, and then
		// read it again.
		if limit = found.Bytes; !p.awaitMemory(ctx, limit) {
			return nil
		}
		found, err = p.readBatches(ctx, local, r.ref, r.Offset, limit)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		if reason.IsOutage(err) {
			r.Stalled = err
		}
		return nil // the read timed out, and the client retries
	case p.bytes == 0 || found.Bytes <= limit: // otherwise the batch is left for a later response
		r.Records = found
		if found.Bytes > 0 {
			r.HighWatermark = max(r.HighWatermark, found.End)
		}
	default:
		p.full = p.full || limit < r.MaxBytes
	}
	return err
}

// readTail returns all records from the offset to the end of the log, provided that they are in memory and fit within
// limit and tailBytes. Otherwise it returns none.
func (p *readPass) readTail(local routing.Replica, r *PartitionRead, limit int) record.SharedBatches {
	if limit = min(limit, tailBytes-p.bytes); limit > 0 {
		if found, ok := local.ReadShared(r.ref.Partition.ID, r.Offset, limit); ok && found.Bytes <= limit && found.End >= r.end() {
			r.HighWatermark = max(r.HighWatermark, found.End)
			return found
		}
	}
	return record.SharedBatches{}
}

// awaitMemory blocks until it has reserved n bytes or ctx is done, and reports whether it succeeded. It fails
// immediately if the response already has records, because responses that hold memory while waiting for more could
// deadlock.
func (p *readPass) awaitMemory(ctx context.Context, n int) bool {
	if p.bytes > 0 {
		return false
	}
	inflight.ReleaseReservation(ctx)
	return inflight.Reserve(ctx, n) == nil
}
