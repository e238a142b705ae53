package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/streamhouse/streamhouse/internal/pause"
)

// A consumer fetches through one ConsumePartitions stream for each node, so an idle partition costs no goroutine, timer
// or request. A partition is read by one cursor at a time:
//
//  1. fetchLocked creates the cursor, and adds it to the next round of its topic.
//  2. The round gets the topic's metadata and any missing start offsets for all its cursors together (fetch_start.go).
//     It then passes each cursor to the feed of the partition's leader.
//  3. The feed opens the cursor on its stream and buffers the responses (feed.go). Poll takes the records from the
//     buffer (consumer_buffer.go), which lets the feed give the node credit for more.
//
// A cursor is never changed or repaired. A seek, a pause, an error (fetch_errors.go) or a new leader (feed_watchdog.go)
// closes it, and the partition starts again at step 1. Whatever arrives for a closed cursor is discarded, so records
// enter the buffer only in order and only once. Pause does not use the protocol's pause, because it drops the
// prefetched records, and so has to move the cursor back anyway.

const (
	// If FetchBytes is not set, a response has up to smallFetchBytes, and a partition prefetches up to largeFetchBytes.
	smallFetchBytes = 1 << 20
	largeFetchBytes = 4 << 20
	// minFetchShare is the size of a response that any number of partitions leaves for each of them.
	minFetchShare = 64 << 10
	// fetchGrace is added to FetchMaxWait to get the time after which a node that has not responded counts as failed.
	fetchGrace = 5 * time.Second
)

// cursor is one attempt to follow a partition from its fetchOffset. Consumer.mu guards it.
type cursor struct {
	p     *partition
	avoid *conn // the node at which the previous cursor has failed, or nil

	// The remaining fields are set once the cursor has a feed.
	feed      *feed
	id        uint64
	startedAt time.Time
	opened    bool // the feed has sent the request that opens it
	changed   bool // it is in feed.changed
	credit    int  // the bytes that the node may still send; negative after a response that exceeded the credit
}

func (c *cursor) isClosed() bool { return c.p.cursor != c }

// closeCursor stops fetching the partition. The prefetched records stay.
func (p *partition) closeCursor() {
	if c := p.cursor; c != nil && c.feed != nil {
		delete(c.feed.cursors, c.id)
		c.feed.markChangedLocked(c)
	}
	p.cursor = nil
}

// fetchLocked fetches more of a partition, if its state and its buffer allow that. It must follow any change that may
// have made them do so.
func (r *Consumer) fetchLocked(p *partition) {
	switch c := p.cursor; {
	case c == nil:
		r.addCursorLocked(p, nil)
	case c.opened && r.creditDueLocked(c) > 0:
		c.feed.markChangedLocked(c)
	}
}

// capacityLocked returns how many more bytes of a partition may be prefetched.
func (r *Consumer) capacityLocked(p *partition) int {
	return cmp.Or(r.cfg.FetchBytes, largeFetchBytes) - p.batchBytes
}

// creditDueLocked returns the credit to give to a cursor now.
func (r *Consumer) creditDueLocked(c *cursor) int {
	return batchCredit(r.capacityLocked(c.p)-c.credit, cmp.Or(r.cfg.FetchBytes, largeFetchBytes))
}

// batchCredit returns credit if it is at least a quarter of the window, and 0 otherwise. A consumer that follows the
// tail would otherwise send a request for each record.
func batchCredit(credit, window int) int {
	if credit <= 0 || credit < window/4 {
		return 0
	}
	return credit
}

// round identifies the cursors that wait for the same backoff, and then start together. However many partitions of a
// topic fail, they therefore cause only a few requests for metadata, and they delay no partition that has not failed.
type round struct {
	topic   string
	retries int
}

// maxCountedRetries is the number of retries from which the backoff is maxBackoff.
const maxCountedRetries = 6

// addCursorLocked gives a cursor to a partition that has none, unless the partition must not be fetched now.
func (r *Consumer) addCursorLocked(p *partition, avoid *conn) {
	if r.closed || !p.started || p.paused || p.revoked || p.failure != nil || r.capacityLocked(p) <= 0 {
		return
	}
	p.cursor = &cursor{p: p, avoid: avoid}
	next := round{p.Topic, p.retries}
	if r.rounds[next] == nil {
		r.wg.Go(func() { r.runRound(r.ctx, next) })
	}
	r.rounds[next] = append(r.rounds[next], p.cursor)
}

// runRound starts the cursors that have joined a round by the end of its backoff.
func (r *Consumer) runRound(ctx context.Context, rd round) {
	if rd.retries > 0 {
		r.c.startRefresh(rd.topic)
		_ = pause.For(ctx, backoffAfter(rd.retries-1)) // topicWith checks ctx
	}
	r.mu.Lock()
	cursors := r.rounds[rd]
	delete(r.rounds, rd)
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, r.cfg.FetchMaxWait+fetchGrace)
	defer cancel()
	last := slices.MaxFunc(cursors, func(a, b *cursor) int { return cmp.Compare(a.p.Partition, b.p.Partition) })
	t, err := r.topicWith(ctx, last.p.TopicPartition)
	if r.ctx.Err() != nil {
		return
	}
	r.findStartOffsets(ctx, t, r.startCursors(cursors, t, err), rd.retries)
}

// topicWith returns the metadata of the partition's topic. It refreshes the metadata if the cached copy lacks the
// partition.
func (r *Consumer) topicWith(ctx context.Context, tp TopicPartition) (*topicMeta, error) {
	t, err := r.c.topic(ctx, tp.Topic)
	if err == nil && int(tp.Partition) >= len(t.shards) {
		return r.c.refresh(ctx, tp.Topic)
	}
	return t, err
}

// startCursors passes the cursors of a round to their feeds, given the result of the request for their topic. It
// returns those that first need a start offset.
func (r *Consumer) startCursors(cursors []*cursor, t *topicMeta, topicErr error) (withoutOffset []*cursor) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range cursors {
		switch p := c.p; {
		case c.isClosed():
		case topicErr != nil:
			r.handleMetadataErrorLocked(c, topicErr)
		case p.Partition < 0 || int(p.Partition) >= len(t.ids):
			r.handleMetadataErrorLocked(c, &Error{Reason: ErrPartitionNotFound, Message: fmt.Sprintf("the topic has partitions 0 to %d", len(t.ids)-1)})
		case p.isReplacedIn(t) && r.restartLocked(p):
		default:
			if p.id = cmp.Or(p.id, t.ids[p.Partition]); p.fetchOffset == unknownOffset {
				withoutOffset = append(withoutOffset, c)
			} else {
				r.routeLocked(c, t)
			}
		}
	}
	return withoutOffset
}

// isReplacedIn reports whether t is a later topic than the one that the partition belongs to. Incarnations and
// partition IDs come from one counter. A topic whose incarnation is lower than p.id comes from a lagging node that has
// not seen the recreated topic yet.
func (p *partition) isReplacedIn(t *topicMeta) bool {
	id := t.ids[p.Partition]
	return p.isRecreated(id) && p.id < max(t.incarnation, id)
}

// routeLocked passes a cursor to the feed of its partition's leader, or to that of another node if it avoids the
// leader.
func (r *Consumer) routeLocked(c *cursor, t *topicMeta) {
	node, err := r.c.leader(t.shards[c.p.Partition], c.avoid)
	if err != nil || r.closed { // The client or the consumer is closed.
		return
	}
	f := r.feeds[node]
	if f == nil {
		f = newFeed(r, node)
		r.feeds[node] = f
		r.wg.Go(f.run)
	}
	f.addLocked(c)
}
