package fetch

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/locate"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/storage/record"
)

// This file serves fetches from clients that connect directly to partition leaders, as Kafka clients do. Requests are
// not forwarded, so a client learns immediately that a partition has moved.

// PartitionRead is the part of a fetch request that concerns one partition.
type PartitionRead struct {
	Topic string
	// TopicID, if not zero, is the topic's UUID. The read then fails if the topic was recreated.
	TopicID   [16]byte
	Partition int32
	Offset    int64
	// MaxBytes limits the total size of the batches from this partition. The first batch of a response may exceed it.
	MaxBytes int
	// CurrentEpoch is the leader epoch that the client knows, and LastEpoch is the epoch of the last record that it
	// read. Each is ignored unless it is positive.
	CurrentEpoch, LastEpoch int32
	// HasRack means that the client has named its zone, and thus follows redirects.
	HasRack bool
	// AnyReplica lets this node's replica serve the read even if it is a follower, which may lag slightly.
	AnyReplica bool
	// PreferredNodes are closer to the client than this node. If one of them has an in-sync replica, the leader
	// redirects the client to it.
	PreferredNodes []string
	// Committed stops the read at the last stable offset, and requests the aborted ranges.
	Committed bool
	// HideFillers is for a client that may take a marker for a record. It gets the first record after a filler instead.
	HideFillers bool

	ReadOutcome

	ref locate.PartitionRef
	// watchedShard is the shard whose replica wakes the request if the partition gets new records.
	watchedShard uint32
}

// ReadOutcome is the result of a PartitionRead.
type ReadOutcome struct {
	// Records are whole batches. They may share memory with other readers, or belong to a pooled inflight.Response.
	Records                             record.SharedBatches
	HighWatermark, LastStable, LogStart int64
	// Aborted lists the aborted transactions among the records of a committed read, sorted by first offset.
	Aborted []record.AbortedRange
	// Redirect, if set, is the node from which the client should read instead. Records is empty in that case.
	Redirect string
	// OffsetNotReached means that the local follower has not reached the requested offset yet.
	OffsetNotReached bool
	// Diverged means that the client's offset is past the end that the log had in LastEpoch. Only a cluster recovery
	// can cause this.
	Diverged bool
	locate.LeaderHint
	Err error
	// Stalled is set if the read timed out in an outage. It counts as a failure, but the client just gets no records.
	Stalled error

	follower  bool            // the local replica is a follower
	replica   routing.Replica // set if the read is valid and there are records to return
	inHistory bool            // the records are only in the object store
	deferred  bool            // the records were not in the cache when the pass began
	standIn   bool            // a marker has replaced the records; see markerBefore
}

// ReadSource identifies the partition of a read, for Reread.
type ReadSource struct {
	Topic     string
	Partition int32

	id uint64
}

// Source identifies the partition that was read. It may be called only if the read returned records.
func (r *PartitionRead) Source() ReadSource {
	return ReadSource{r.Topic, r.Partition, r.ref.Partition.ID}
}

// Bytes returns the size of the batches.
func (r *PartitionRead) Bytes() int { return r.Records.Bytes }

// hasMore reports whether the partition has more records than were read, so that there is no point in waiting for new
// ones.
func (r *PartitionRead) hasMore() bool { return r.Bytes() > 0 && r.Records.End < r.end() }

// end returns the offset at which the partition ends for this read.
func (r *PartitionRead) end() int64 {
	if r.Committed {
		return r.LastStable
	}
	return r.HighWatermark
}

// raiseEnds raises the ends that the response reports. Retention ignores transactions, so the log can start after the
// first offset of an open one.
func (r *PartitionRead) raiseEnds(ends shard.Bounds) {
	r.HighWatermark = max(r.HighWatermark, ends.HighWatermark)
	r.LastStable = min(max(r.LastStable, ends.LastStable, r.LogStart), r.HighWatermark)
}

const (
	// minReadTimeout is how long a fetch that does not wait for new records may wait for memory and for the object
	// store.
	minReadTimeout = 500 * time.Millisecond
	// maxFollowerWait limits the wait for new records at a follower, so that the client soon learns if the follower is
	// lagging.
	maxFollowerWait = 2 * time.Second
	// redirectDelay delays a redirect from a follower to the leader, because the leader sends the client straight back
	// if it runs an older release, or still considers the follower in sync.
	redirectDelay = 100 * time.Millisecond
	// tailBytes is how much a consumer at the end of the log can read without reserving memory, so that it never waits
	// for other consumers to release memory.
	tailBytes = 64 << 10
)

// ReadPartitions reads partitions that this node leads, or follows if AnyReplica is set. It returns when it has read
// minBytes in total, a partition fails, or wait has elapsed. The total is at most maxBytes, unless the first batch is
// larger. If the read of a partition times out, this response has no records for that partition, and the next request
// finds the records in the cache. A caller that is over its quota gets no records.
func (rd *Reader) ReadPartitions(ctx context.Context, reads []PartitionRead, minBytes, maxBytes int, wait time.Duration) {
	bytes := rd.poll(ctx, reads, minBytes, maxBytes, wait)
	rd.accountFetch(ctx, reads)
	hints := make(locate.LeaderHints)
	for i := range reads {
		r := &reads[i]
		if r.ref.Partition != nil && !errors.Is(r.Err, locate.ErrUnknownEpoch) {
			hints.Add(r.ref.Partition.ID, &r.LeaderHint, r.Err)
		}
	}
	rd.locator.FillLeaderHints(ctx, hints)
	redirected := false
	for i := range reads {
		redirected = rd.redirectFromFormerReplica(&reads[i]) || redirected
	}
	if redirected && bytes == 0 {
		rd.awaitChange(ctx, nil, min(wait, redirectDelay))
	}
}

// poll reads the partitions until there are enough records or the wait is over, and returns the size of the records.
func (rd *Reader) poll(ctx context.Context, reads []PartitionRead, minBytes, maxBytes int, wait time.Duration) int {
	started := time.Now()
	changed := make(chan struct{}, 1)
	stop := func() {}
	defer func() { stop() }()
	for first := true; ; first = false {
		allowance := rd.auth.MaxResponseBytes(ctx, access.ConsumeBytes)
		pass := readPass{Reader: rd, maxBytes: min(maxBytes, allowance), throttled: allowance == 0, wait: wait}
		pass.readAll(ctx, reads, max(wait-time.Since(started), minReadTimeout))
		wait = pass.wait
		remaining := wait - time.Since(started)
		if pass.bytes >= min(minBytes, max(pass.maxBytes, 1)) || remaining <= 0 || len(reads) == 0 || rd.polls.Ended() || ctx.Err() != nil {
			return pass.bytes
		}
		dropRecords(ctx, reads) // the client chooses how long to wait, so hold no memory until the next pass
		if first || slices.ContainsFunc(reads, func(r PartitionRead) bool { return r.ref.Partition.Shard != r.watchedShard }) {
			stop()
			stop = rd.watch(reads, changed)
			continue // read again, in case records arrived before the watch was set
		}
		if !rd.awaitChange(ctx, changed, remaining) && pass.bytes == 0 {
			return 0
		}
	}
}

func dropRecords(ctx context.Context, reads []PartitionRead) {
	for i := range reads {
		reads[i].Records, reads[i].Aborted = record.SharedBatches{}, nil
	}
	inflight.ReleaseReservation(ctx)
}

// readBatches reads from memory without copying if it can, and otherwise from the local log or the object store. local
// may be nil.
func (rd *Reader) readBatches(ctx context.Context, local routing.Replica, ref locate.PartitionRef, offset int64, maxBytes int) (record.SharedBatches, error) {
	if local != nil {
		if found, ok := local.ReadShared(ref.Partition.ID, offset, maxBytes); ok {
			return found, nil
		}
	}
	found, err := rd.read(ctx, ref, offset, maxBytes)
	if next, gap := endOfGap(err); gap { // Kafka clients continue after lost records, as in a compacted topic
		found, err = rd.read(ctx, ref, next, maxBytes)
	}
	return record.Share(found.Batches), err
}

// Reread rereads n bytes of batches that ReadPartitions returned earlier, starting with the batch at offset. It
// works even if leadership has moved, and it neither checks permissions nor counts the records again. If records were
// deleted or compacted in the meantime, it fails or returns different batches.
func (rd *Reader) Reread(ctx context.Context, from ReadSource, offset int64, n int) (record.SharedBatches, error) {
	ref, err := rd.locator.PartitionWithID(ctx, from.Topic, from.Partition, from.id)
	if err != nil {
		return record.SharedBatches{}, err
	}
	local, ok := rd.router.Local(ref.Partition.Shard)
	if !ok {
		local = nil
	}
	var all record.SharedBatches
	for offset = max(offset, ref.Partition.LogStart); all.Bytes < n; { // the log may start inside the first batch
		found, err := rd.readBatches(ctx, local, ref, offset, n-all.Bytes) // a read stops at a segment boundary, which the original read may have crossed
		if err != nil || found.Bytes == 0 {
			return all, err
		}
		all = record.SharedBatches{
			Parts: append(all.Parts, found.Parts...), Bytes: all.Bytes + found.Bytes, Records: all.Records + found.Records, End: found.End,
		}
		offset = found.End
	}
	return all, nil
}

// watch sends on the channel changed whenever one of the partitions gets new records.
func (rd *Reader) watch(reads []PartitionRead, changed chan<- struct{}) (stop func()) {
	byShard := make(map[uint32][]uint64)
	for i := range reads {
		p := reads[i].ref.Partition
		byShard[p.Shard], reads[i].watchedShard = append(byShard[p.Shard], p.ID), p.Shard
	}
	var stops []func()
	for number, ids := range byShard {
		if local, ok := rd.router.Local(number); ok {
			stops = append(stops, local.Watch(ids, changed))
		}
	}
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

// awaitChange waits for new records or a leader change. It returns false if wait elapses, ctx is done or EndPolls is
// called.
func (rd *Reader) awaitChange(ctx context.Context, changed <-chan struct{}, wait time.Duration) bool {
	ctx, cancel := rd.polls.WithTimeout(ctx, wait)
	defer cancel()
	select {
	case <-changed:
		return true
	case <-ctx.Done():
		return false
	}
}
