package queue

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard/share"
	"github.com/streamhouse/streamhouse/storage/record"
)

const (
	// maxFetchBytes limits a response to a Kafka consumer, apart from one batch. The memory is reserved before the size of
	// the records is known, and clients ask for 50 MiB by default.
	maxFetchBytes = 1 << 20
	// readTimeout is how long one attempt waits for memory or for the object store.
	readTimeout = 500 * time.Millisecond
)

// PartitionFetch is the part of a Kafka request that concerns one partition.
type PartitionFetch struct {
	TopicID   [16]byte
	Partition int32
	Acks      []share.Acknowledgement
	// Acquire asks for records.
	Acquire bool

	// The remaining fields are the outcome. Topic is empty if the topic is unknown or denied.
	Topic string
	// Records has one part for each batch with acquired records.
	Records  record.SharedBatches
	Acquired []share.Range
	// Err is set only with Acquire, and AckErr only with Acks or without Acquire.
	Err, AckErr error
	locate.LeaderHint

	ref   locate.PartitionRef
	claim routing.Claim
	acks  *share.Pending
}

// Source identifies the partition. It may be called only if there are records.
func (p *PartitionFetch) Source() fetch.ReadSource { return fetch.SourceOf(p.ref) }

// Limits apply to all partitions of a fetch together. A fetch acquires nothing unless both maximums are positive.
type Limits struct {
	MaxRecords, MaxBytes int
	// Exact keeps MaxRecords from being rounded up to the end of a batch.
	Exact bool
	// Without Exact, an acquired range ends with the first batch that gives it BatchSize records, if that is positive.
	BatchSize int
	Wait      time.Duration
	// Last is set for a request that closes its session.
	Last bool
}

// Fetch applies acknowledgements and then acquires records, with one commit in each shard. If there are no records, it
// waits until there are, a partition fails, or limits.Wait has elapsed. The caller must have authorized the group.
func (se *Session) Fetch(ctx context.Context, parts []PartitionFetch, limits Limits) {
	f := sessionFetch{Session: se, limits: limits, parts: parts}
	acquires, topics := limits.MaxRecords > 0 && limits.MaxBytes > 0, se.s.locator.NewTopicFinder()
	for i := range parts {
		p := &parts[i]
		err := f.resolve(ctx, topics, p)
		switch {
		case err != nil && (len(p.Acks) > 0 || !p.Acquire):
			p.AckErr = err
		case len(p.Acks) > 0:
			p.acks = p.claim.Leader.BeginAcknowledge(p.claim.Key, se.member.ID, p.Acks)
		}
		if p.Acquire {
			if p.Err = err; err == nil && acquires {
				f.wanted = append(f.wanted, p)
			}
		}
	}
	if len(f.wanted) > 0 {
		f.wanted = rotated(f.wanted, rand.IntN(len(f.wanted)))
		f.poll(ctx)
	} else if f.mayLockAhead(ctx) {
		se.ahead.plan(ctx)
		defer se.ahead.acknowledged()
	}
	f.awaitAcks(ctx)
	f.addHints(ctx)
}

// rotated returns a copy of s that starts at index i and wraps around.
func rotated[T any](s []T, i int) []T { return slices.Concat(s[i:], s[:i]) }

// sessionFetch is one call of Fetch.
type sessionFetch struct {
	*Session
	limits Limits
	parts  []PartitionFetch
	wanted []*PartitionFetch // the valid partitions that ask for records
	// oversize is the size of records that were refunded because they exceeded the reserved memory.
	oversize int
	// recheck is set if the last attempt had to pass over suspect records, and is the wait before the next one.
	recheck time.Duration
}

func (f *sessionFetch) resolve(ctx context.Context, topics *locate.TopicFinder, p *PartitionFetch) error {
	*p = PartitionFetch{TopicID: p.TopicID, Partition: p.Partition, Acks: p.Acks, Acquire: p.Acquire}
	if _, known := f.s.meta.View().TopicByUUID(p.TopicID); !known { // The finder's one barrier delays the other partitions.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, routing.QueryTimeout)
		defer cancel()
	}
	t, err := topics.FindAuthorized(ctx, access.Read, locate.TopicRef{ID: p.TopicID})
	if err != nil {
		return err
	}
	if p.Topic = t.Name; p.Partition < 0 || int(p.Partition) >= len(t.PartitionIDs) {
		return locate.PartitionNotFound(t.Name, p.Partition)
	}
	id := t.PartitionIDs[p.Partition]
	var ok bool
	if p.ref, ok = partitionByID(f.s.meta.View(), id); !ok {
		return locate.TopicNotFound(t.Name)
	}
	local, err := f.s.locator.RequireLeader(p.ref.Partition.Shard)
	if err != nil {
		return err
	}
	p.claim.Key = f.member.key(id)
	p.claim.Leader, err = routing.QueueLeader(local, id)
	return err
}

// poll acquires records until it has some, or the response is due for another reason.
func (f *sessionFetch) poll(ctx context.Context) {
	until := time.Now().Add(f.limits.Wait)
	for {
		metadataChanged := f.s.meta.Watch()
		done := f.acquire(ctx)
		f.awaitAcks(ctx)
		if done || f.failed() || !f.awaitRecords(ctx, metadataChanged, time.Until(until)) {
			return
		}
	}
}

// mayLockAhead reports whether a request that asks for no records may be followed by a successful fetch.
func (f *sessionFetch) mayLockAhead(ctx context.Context) bool {
	return len(f.parts) > 0 && !f.limits.Last && !f.failed() && f.s.auth.MaxResponseBytes(ctx, access.ConsumeBytes) > 0
}

func (f *sessionFetch) failed() bool {
	for i := range f.parts {
		if f.parts[i].Err != nil || f.parts[i].AckErr != nil {
			return true
		}
	}
	return false
}

// acquire makes one attempt in all partitions, and reports whether there is no point in another.
func (f *sessionFetch) acquire(ctx context.Context) (done bool) {
	maxBytes := min(f.limits.MaxBytes, maxFetchBytes, f.s.auth.MaxResponseBytes(ctx, access.ConsumeBytes))
	if maxBytes == 0 || share.IsRedriveGroup(f.member.Group) {
		return true
	}
	if need := max(maxBytes, f.oversize); !inflight.TryReserve(ctx, need) {
		f.flushAcks()
		if reserve(ctx, need) != nil {
			return true
		}
	}
	claims := make([]*routing.Claim, len(f.wanted))
	for i, p := range f.wanted {
		p.claim.Err, claims[i] = nil, &p.claim
	}
	req := share.AcquireRequest{
		Holder: f.member.ID, Session: true, MaxRecords: f.limits.MaxRecords, MaxBytes: maxBytes, WholeBatches: !f.limits.Exact,
	}
	planned, ok := f.ahead.take(claims, req)
	if ok {
		f.s.log.Debug("using the records that were locked ahead")
	} else {
		planned = f.beginGuardedClaims(ctx, claims, req)
	}
	fits := inflight.Resize(ctx, planned)
	f.flushAcks()
	routing.AwaitClaims(ctx, claims)
	open, bytes := f.remember(f.wanted), 0
	for _, p := range f.wanted {
		if err := p.claim.Err; !errors.Is(err, share.ErrNotSubscribed) && !errors.Is(err, routing.ErrSlowRead) {
			p.Err = err
		}
		if p.claim.Records == 0 {
			continue
		}
		if p.Err = cmp.Or(f.s.stillMayRead(ctx, access.Group(f.member.Group)), f.s.stillMayRead(ctx, access.Topic(p.Topic))); p.Err != nil {
			p.claim.Refund()
		}
		for _, b := range p.claim.Batches {
			bytes += len(b)
		}
	}
	if bytes > 0 && fits && open && ctx.Err() == nil && f.s.auth.TryCharge(ctx, access.ConsumeBytes, bytes) {
		f.deliver(ctx)
		return true
	}
	for _, c := range claims {
		c.Refund()
	}
	inflight.ReleaseReservation(ctx)
	f.oversize = planned
	if !open {
		f.Close(ctx, true)
	}
	return !open
}

// reserve waits briefly for the memory of a response.
func reserve(ctx context.Context, bytes int) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return inflight.Reserve(ctx, bytes)
}

func (f *sessionFetch) deliver(ctx context.Context) {
	for _, p := range f.wanted {
		if p.claim.Records == 0 {
			continue
		}
		p.Acquired, p.Records.Parts = p.claim.Ranges, make([][]byte, len(p.claim.Batches))
		for i, b := range p.claim.Batches {
			p.Records.Parts[i], p.Records.End = b, b.NextOffset()
			p.Records.Bytes += len(b)
			p.Records.Records += b.DataRecords()
		}
		if !f.limits.Exact && f.limits.BatchSize > 0 && p.claim.Records > f.limits.BatchSize {
			p.Acquired = splitRanges(p.Acquired, p.claim.Batches, int64(f.limits.BatchSize))
		}
		f.s.reader.CountDelivered(p.ref, f.member.Group, p.claim.Records, p.Records.Bytes)
		auth.ClientRow(ctx).CountRead(p.ref.Topic.Name, p.Records.Bytes, p.claim.Records)
		p.claim.Batches = nil // The listener frees the records of a response that its client does not read.
	}
}

// splitRanges splits ranges between batches, wherever the part before has reached the given size.
func splitRanges(ranges []share.Range, batches []record.Batch, size int64) (out []share.Range) {
	for _, r := range ranges {
		for ; len(batches) > 0 && batches[0].NextOffset() <= r.Last; batches = batches[1:] {
			if next := batches[0].NextOffset(); next-r.First >= size {
				out = append(out, share.Range{First: r.First, Last: next - 1, Deliveries: r.Deliveries})
				r.First = next
			}
		}
		out = append(out, r)
	}
	return out
}

// awaitRecords waits until another attempt is worthwhile. It returns false if the response is due first.
func (f *sessionFetch) awaitRecords(ctx context.Context, metadataChanged <-chan struct{}, wait time.Duration) bool {
	polls := f.s.reader.Polls()
	if wait <= 0 || polls.Ended() || ctx.Err() != nil {
		return false
	}
	var subscribed <-chan struct{}
	var leaders []*share.Leader
	keys := make(map[*share.Leader][]share.Key)
	for _, p := range f.wanted {
		c := &p.claim
		if errors.Is(c.Err, share.ErrNotSubscribed) {
			subscribed = metadataChanged
			continue
		}
		if keys[c.Leader] == nil {
			leaders = append(leaders, c.Leader)
		}
		keys[c.Leader] = append(keys[c.Leader], c.Key)
	}
	ready := make(chan struct{}, 1)
	watch := (*share.Leader).Watch
	var recheck <-chan time.Time
	if f.recheck > 0 {
		watch, recheck = (*share.Leader).WatchSkippingSuspect, time.After(f.recheck)
	}
	for _, leader := range leaders {
		defer watch(leader, keys[leader], ready)()
	}
	ctx, cancel := polls.WithTimeout(ctx, wait)
	defer cancel()
	select {
	case <-ready:
	case <-recheck:
	case <-subscribed:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (f *sessionFetch) flushAcks() {
	for i := range f.parts {
		if p := &f.parts[i]; p.acks != nil {
			p.acks.Flush()
		}
	}
}

func (f *sessionFetch) awaitAcks(ctx context.Context) {
	f.flushAcks()
	for i := range f.parts {
		p := &f.parts[i]
		if p.acks == nil {
			continue
		}
		if p.AckErr, p.acks = p.acks.Wait(ctx), nil; errors.Is(p.AckErr, share.ErrNotSubscribed) {
			p.AckErr = share.ErrLockLost
		}
	}
}

// addHints names the leaders of the partitions that this node does not lead. It first gives open moves time to finish,
// because the hint would otherwise send the client straight back.
func (f *sessionFetch) addHints(ctx context.Context) {
	if !f.failed() {
		return
	}
	moveCtx, cancel := context.WithTimeout(ctx, locate.MoveTimeout)
	defer cancel()
	hints := make(locate.LeaderHints)
	for i := range f.parts {
		p := &f.parts[i]
		if p.ref.Partition == nil {
			continue
		}
		id := p.ref.Partition.ID
		if locate.IsMoved(p.Err) || locate.IsMoved(p.AckErr) {
			f.s.router.AwaitMove(moveCtx, routing.PartitionShard(id), p.ref.Partition.Shard)
		}
		hints.Add(id, &p.LeaderHint, p.Err)
		hints.Add(id, &p.LeaderHint, p.AckErr)
	}
	f.s.locator.FillLeaderHints(ctx, hints)
}
