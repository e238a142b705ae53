package client

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// A former leader still serves its cursors, but with an extra hop, and a sick one does so slowly or not at all. A
// feed's watchdog therefore refreshes the metadata if the node is unfit, is late with a heartbeat, or no longer lists
// a shard in its heartbeats, and moves the cursors once the metadata names another leader. If the leader is unknown or
// unreachable, the cursors leave a sick node for any other. If the node stays unresponsive, the watchdog ends the feed.

const (
	// feedCheckInterval is the time between two checks of a feed.
	feedCheckInterval = 500 * time.Millisecond
	// maxHeartbeatInterval limits how long a feed takes to learn that its node is unfit or has lost a leadership.
	maxHeartbeatInterval = time.Second
	// suspectSilence is the silence after which a node counts as sick, however long FetchMaxWait is.
	suspectSilence = maxHeartbeatInterval + time.Second
	// busyGraceFactor multiplies the silence that ends a feed while its connection is busy. The limit must exist because
	// the bytes may belong to other RPCs, which a proxy can pass to other nodes.
	busyGraceFactor = 6
	// leaderReviewInterval is how often a feed compares its cursors with the metadata without a reason. That finds a
	// leader that has become reachable or is no longer avoided, and keeps the metadata fresh.
	leaderReviewInterval = 5 * time.Second
	// minProgressBytes is how much a connection must receive to count as busy, which is the size of an HTTP/2 frame.
	minProgressBytes = 16 << 10
)

// feedHealth is what a feed's watchdog knows about the node. Consumer.mu guards it.
type feedHealth struct {
	emulated  bool // the stream is a longPolls, which has no heartbeats and watches its own requests
	ledShards []uint32
	// responded and ledChanged report whether any response has arrived, and ledShards has changed, since the last check.
	responded, ledChanged bool
}

func (f *feed) handleHeartbeat(h *streamhousev1.StreamHeartbeat) {
	f.node.unfit.Store(h.GetUnfit())
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	changed := f.health.ledChanged || !slices.Equal(f.health.ledShards, h.GetLedShards())
	f.health = feedHealth{ledShards: h.GetLedShards(), responded: true, ledChanged: changed}
}

// takeHealth returns the health of the feed and its number of cursors, and starts the next interval.
func (f *feed) takeHealth() (_ feedHealth, cursors int) {
	f.r.mu.Lock()
	defer f.r.mu.Unlock()
	h := f.health
	f.health.responded, f.health.ledChanged = false, false
	return h, len(f.cursors)
}

// watch checks the feed until it should end, and returns the reason.
func (f *feed) watch(ctx context.Context) error {
	tick := time.NewTicker(feedCheckInterval)
	defer tick.Stop()
	var (
		silence           time.Duration // counts checks instead of the time, so that a pause of this process adds little
		streamSilence     time.Duration // like silence, but only a complete message of the stream resets it
		received, version uint64
		unsettled         bool
		reviewedAt        time.Time
		ledChangedAt      = time.Now()
	)
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		health, cursors := f.takeHealth()
		silence += feedCheckInterval
		streamSilence += feedCheckInterval
		if health.responded || health.emulated {
			streamSilence = 0
		}
		// On a slow link, a heartbeat can wait for a long time behind a large response.
		if total := f.node.receivedBytes.Load(); streamSilence == 0 || total-received >= minProgressBytes {
			silence, received = 0, total
		}
		overdue := silence - f.r.cfg.FetchMaxWait
		switch {
		case cursors == 0:
			return errFeedRetired
		case overdue+feedCheckInterval >= fetchGrace, // The silence began before the check that first counted it.
			streamSilence >= busyGraceFactor*(f.r.cfg.FetchMaxWait+fetchGrace):
			return &Error{Code: codes.DeadlineExceeded, Message: f.node.addr + " did not respond in time"}
		}
		sick := overdue >= feedCheckInterval || silence >= suspectSilence || f.node.unfit.Load()
		if sick {
			f.r.c.rotateFrom(f.node)
		}
		if health.ledChanged {
			ledChangedAt = time.Now()
		}
		review := time.Since(reviewedAt) >= leaderReviewInterval
		if review {
			reviewedAt = time.Now()
		}
		// Behind a load balancer, the heartbeats can disagree with the metadata forever. Unless they have changed recently,
		// only a review compares the two.
		checkLed := review || time.Since(ledChangedAt) < leaderReviewInterval
		// followLeaders visits every cursor, so it runs only if something may have changed.
		current := f.r.c.metadataVersion.Load()
		if sick || unsettled || health.ledChanged || current != version || review {
			version, unsettled = current, f.followLeaders(sick, checkLed)
		}
	}
}

// followLeaders moves the cursors whose partitions have another leader. It refreshes the metadata of the shards whose
// leader is in doubt, and reports whether there are any. If checkLed is set, that includes the shards that the node
// disowns.
func (f *feed) followLeaders(sick, checkLed bool) (unsettled bool) {
	r := f.r
	r.mu.Lock()
	defer r.mu.Unlock()
	topics, leaders := make(map[string]*topicMeta), make(map[uint32]*conn)
	for _, c := range f.cursors {
		t, ok := topics[c.p.Topic]
		if !ok {
			t = r.c.cachedTopic(c.p.Topic)
			topics[c.p.Topic] = t
		}
		if t == nil || int(c.p.Partition) >= len(t.shards) { // The topic was deleted, so the cursor is about to fail.
			continue
		}
		shard := t.shards[c.p.Partition]
		leader, ok := leaders[shard]
		if !ok {
			leader = r.c.knownLeader(shard)
			if sick || !r.c.hasLeader(shard) || checkLed && leader == f.node && f.disownsLocked(shard) {
				unsettled = true
				r.c.recheckLeaders(t.name) // The metadata of any of its topics names the shard's leader.
			}
			if sick && !isReachable(leader) {
				leader = f.fitForwarder(shard, leader)
			}
			if leader == f.node || !isReachable(leader) {
				leader = nil
			}
			leaders[shard] = leader
		}
		// A cursor returns to a leader that has failed it only after a response. Otherwise, a slow read might never finish.
		if leader != nil && (leader != c.avoid || c.p.retries == 0 && time.Since(c.startedAt) > avoidDuration) {
			c.p.closeCursor()
			r.fetchLocked(c.p)
		}
	}
	return unsettled
}

func isReachable(n *conn) bool { return n != nil && n.grpc.GetState() != connectivity.TransientFailure }

// fitForwarder returns the node that would get a new cursor of a shard whose leader is nil or unreachable. It returns
// nil if that node is unfit, because the cursors would otherwise alternate between unfit nodes.
func (f *feed) fitForwarder(shard uint32, leader *conn) *conn {
	n, err := f.r.c.leader(shard, leader)
	if err != nil || n.unfit.Load() {
		return nil
	}
	return n
}

// disownsLocked reports whether the node's last heartbeat has omitted a shard.
func (f *feed) disownsLocked(shard uint32) bool {
	_, leads := slices.BinarySearch(f.health.ledShards, shard)
	return !leads && !f.health.emulated
}
