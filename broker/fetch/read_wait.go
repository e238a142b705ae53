package fetch

import (
	"context"
	"time"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/shard"
)

// This file waits for the next record of a partition. A wait is only a hint at when to read again: it may end early,
// and it proves nothing if it times out. The guarantee that a read sees every acknowledged write rests on readNow
// alone, which reports the end of a partition only after its own query to the leader.

// pollRecheckInterval is how long a long poll waits before it reads again, which also shows whether its topic still
// exists.
const pollRecheckInterval = 5 * time.Second

// nextWait returns how long a long poll that ends at until waits before it reads again. A stream waits for its deadline
// instead of reading shortly before it, because a query that the deadline interrupts would count as an outage.
func (q readQuery) nextWait(ctx context.Context, until time.Time) time.Duration {
	d := min(time.Until(until), pollRecheckInterval)
	if q.streaming && routing.FitWait(ctx, d) < d {
		return d + pollRecheckInterval
	}
	return d
}

// awaitRecord waits for at most d, until a read at q.offset is worth repeating. A follower does not wait for its own
// replica, which learns of commits later than the leader and may lag. It fails only if ctx is done.
func (rd *Reader) awaitRecord(ctx context.Context, p *fsm.Partition, q readQuery, d time.Duration) (err error) {
	if local, leads := rd.router.LocalLeader(p.Shard); leads {
		_, err = rd.polls.Await(ctx, local, p.ID, q.isolation, q.offset, d)
	} else {
		err = rd.tails.Await(ctx, p, q.isolation, q.offset, d)
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	return pause.For(ctx, readRetryDelay) // The next read finds the cause. If it succeeds, the pause prevents a busy loop.
}

// canJoinWait reports whether a long poll may start with its wait, which saves it a query to another node. That
// requires an offset that is known to be valid, and a connection to the leader, which ends the wait if it has a record.
func (rd *Reader) canJoinWait(p *fsm.Partition, q readQuery) bool {
	if _, leads := rd.router.LocalLeader(p.Shard); leads || !rd.tails.Connected(p.Shard) {
		return false
	}
	known := rd.knownEnds(p)
	return q.offset >= q.end(p, known) && q.offset <= known.HighWatermark
}

// pushed returns the records with which the leader has ended a wait at q.offset, if the read may use them.
func (rd *Reader) pushed(p *fsm.Partition, q readQuery) (routing.FetchResult, bool) {
	if !q.following {
		return routing.FetchResult{}, false
	}
	return rd.tails.Recent(p, q.isolation, q.offset, q.maxBytes)
}

// knownEnds returns the highest ends of a partition that this node has seen.
func (rd *Reader) knownEnds(p *fsm.Partition) shard.Bounds {
	known, _ := rd.watermarks.Get(p.ID)
	if local, ok := rd.router.Local(p.Shard); ok {
		known = routing.MaxBounds(known, local.Bounds(p.ID))
	}
	return routing.MaxBounds(known, routing.ManifestBounds(p))
}

// stopsWaiting reports whether a long poll should end early, because this node is shutting down or no record can
// arrive.
func (rd *Reader) stopsWaiting(p *fsm.Partition) bool {
	return rd.polls.Ended() || rd.meta.View().PartitionClosed(p.ID)
}
