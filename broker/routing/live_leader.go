package routing

import (
	"context"
	"slices"
	"sync"
	"time"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/fsm"
)

// LeaderInfo describes the leader of a shard.
type LeaderInfo struct {
	// NodeID is "" if the leader is unknown.
	NodeID string
	// Term is 0 if the leader is unknown.
	Term uint64
	// InSync lists the ids of the replicas that the leader considers in sync. It is empty if the leader runs an older
	// release or could not be queried.
	InSync []string
}

type pollingClientKey struct{}

// ForPollingClient returns a context in which LiveLeader does not wait for an election, because the client will soon
// repeat its request. LiveLeader still waits for shortElectionWait, which covers a leader transfer, and for a query to each
// replica, so that a slow link hides no leader.
func ForPollingClient(ctx context.Context) context.Context {
	return context.WithValue(ctx, pollingClientKey{}, true)
}

// LiveLeader returns a shard's leader after confirming that the leader is up and still leads. Use it when a client will
// connect to the returned node, because a client that is sent to a dead node can take seconds to refresh its metadata.
// LiveLeader waits up to electionWait for an election to finish.
//
// It queries the presumed leader first. Without a prompt confirmation, it also has the other replicas relay the query,
// because a client may reach a leader that this node cannot. Their own opinion is not enough: a follower names a dead
// leader until its heartbeat timeout. No query waits for another, so an unresponsive node does not delay the result.
func (r *Router) LiveLeader(ctx context.Context, shard uint32) LeaderInfo {
	leader := r.localLeaderInfo(shard)
	if leader.NodeID == "" {
		leader = r.awaitConfirmation(ctx, shard)
	}
	if leader.NodeID != "" {
		r.leaders.recordWait(shard, false)
	}
	return leader
}

// localLeaderInfo returns the zero value unless this node leads the shard and is ready to serve it.
func (r *Router) localLeaderInfo(shard uint32) LeaderInfo {
	if local, ok := r.cfg.Replicas.Local(shard); ok {
		if term := local.LedTerm(); term > 0 {
			return LeaderInfo{r.cfg.NodeID, term, local.InSync()}
		}
	}
	return LeaderInfo{}
}

// heardLeaderInfo returns the leader whose heartbeats the local replica receives, or the zero value. It includes the term,
// because Kafka clients ignore a leader whose epoch is lower than one that they have seen.
func (r *Router) heardLeaderInfo(shard uint32) LeaderInfo {
	local, ok := r.cfg.Replicas.Local(shard)
	if !ok {
		return LeaderInfo{}
	}
	id, term := local.HeardLeader()
	return LeaderInfo{NodeID: fsm.NodeOf(id), Term: term}
}

// awaitConfirmation queries the replicas until a leader confirms, this node is elected, electionWait has passed, or one
// of the conditions of leaderWait holds.
func (r *Router) awaitConfirmation(ctx context.Context, shard uint32) LeaderInfo {
	w := leaderWait{
		started: time.Now(), polling: ctx.Value(pollingClientKey{}) != nil,
		previousTimedOut: r.leaders.lastWaitTimedOut(shard), awaited: r.otherNodes(shard),
	}
	q := &leaderQueries{router: r, shard: shard, inFlight: make(map[leaderQuery]bool), responses: make(chan leaderResponse)}
	defer q.wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel() // runs before wg.Wait, to cancel the remaining queries
	tick := time.NewTicker(leaderPollInterval)
	defer tick.Stop()
	for q.poll(ctx); ; {
		select {
		case res := <-q.responses:
			if leader := q.finish(res); leader.NodeID != "" {
				return leader
			}
			w.record(res)
		case <-tick.C:
			if leader := r.localLeaderInfo(shard); leader.NodeID != "" {
				return leader
			}
			switch {
			case w.clientWillAskAgain():
				return LeaderInfo{}
			case w.noReplicaResponds() && r.ownFaultBlocksQueries():
				// Heartbeats can pass a link that queries do not.
				if leader := r.heardLeaderInfo(shard); r.Healthy(leader.NodeID) {
					return leader
				}
			case w.stillLeaderless():
				return LeaderInfo{}
			}
			q.poll(ctx)
		case <-ctx.Done():
			if time.Since(w.started) >= electionWait {
				r.leaders.recordWait(shard, true)
			}
			return LeaderInfo{}
		}
	}
}

// ownFaultBlocksQueries reports whether this node, unlike most others, has a fault that explains missing responses.
func (r *Router) ownFaultBlocksQueries() bool {
	return r.Avoided(r.cfg.NodeID) && r.MayHang(r.cfg.NodeID)
}

// leaderWait holds what one LiveLeader call has learned, and names the conditions that end its wait early.
type leaderWait struct {
	started          time.Time
	polling          bool     // see ForPollingClient
	previousTimedOut bool     // an earlier call waited for all of electionWait, and none has found a leader since
	awaited          []string // the nodes whose first query has neither succeeded nor failed
	responded        bool     // at least one replica has returned its status
}

func (w *leaderWait) record(res leaderResponse) {
	w.awaited = slices.DeleteFunc(w.awaited, func(nodeID string) bool { return nodeID == res.nodeID })
	w.responded = w.responded || res.status != nil
}

// clientWillAskAgain reports whether a polling client has waited for every replica and for a leader transfer. If a
// query has timed out, the wait must run out too. Only then do later calls stop waiting for that replica.
func (w *leaderWait) clientWillAskAgain() bool {
	waited := time.Since(w.started)
	return w.polling && len(w.awaited) == 0 && waited >= shortElectionWait && waited < QueryTimeout
}

// noReplicaResponds reports whether the first queries have had their time, and none has succeeded.
func (w *leaderWait) noReplicaResponds() bool {
	return !w.responded && time.Since(w.started) >= QueryTimeout
}

// stillLeaderless reports whether the shard has already cost a caller a full wait, and the replicas have had their
// chance to name a leader. See shortElectionWait.
func (w *leaderWait) stillLeaderless() bool {
	return w.previousTimedOut && time.Since(w.started) >= shortElectionWait && (w.responded || len(w.awaited) == 0)
}

// leaderQuery identifies a query for a node's status or, if relay is set, for the status of that node's leader.
type leaderQuery struct {
	nodeID string
	relay  bool
}

type leaderResponse struct {
	leaderQuery
	status *replica.Status // nil if the query failed
}

// leaderQueries holds the queries of one LiveLeader call.
type leaderQueries struct {
	router    *Router
	shard     uint32
	wg        sync.WaitGroup
	inFlight  map[leaderQuery]bool
	responses chan leaderResponse
	relayAt   time.Time // when the other replicas are queried next
}

// poll starts the queries that are due.
func (q *leaderQueries) poll(ctx context.Context) {
	if presumed := q.router.presumedLeader(q.shard); presumed != "" {
		q.start(ctx, leaderQuery{nodeID: presumed})
		if q.relayAt.IsZero() {
			q.relayAt = time.Now().Add(searchBackoff)
		}
	}
	if time.Now().Before(q.relayAt) {
		return
	}
	q.relayAt = time.Now().Add(searchBackoff)
	for _, nodeID := range q.router.otherNodes(q.shard) {
		q.start(ctx, leaderQuery{nodeID: nodeID, relay: true})
	}
}

func (q *leaderQueries) start(ctx context.Context, to leaderQuery) {
	if q.inFlight[to] || to.nodeID == q.router.cfg.NodeID {
		return
	}
	q.inFlight[to] = true
	q.wg.Go(func() {
		req := &nodev1.GetReplicaRequest{Group: &nodev1.Group{Shard: q.shard}, RelayToLeader: to.relay}
		select {
		case q.responses <- leaderResponse{to, q.router.queryStatus(ctx, to.nodeID, req)}:
		case <-ctx.Done():
		}
	})
}

// finish updates the cache with a response, and returns the other node that it confirms as the leader, if any.
func (q *leaderQueries) finish(res leaderResponse) LeaderInfo {
	delete(q.inFlight, res.leaderQuery)
	r, s, named := q.router, res.status, ""
	if s != nil {
		named = fsm.NodeOf(s.LeaderReplicaID)
	}
	switch {
	case named != "" && named != r.cfg.NodeID:
		r.leaders.set(q.shard, named) // An older release does not relay, so the next poll queries the named node.
		if s.Leads() {
			return LeaderInfo{named, s.Term, s.InSync}
		}
	case !res.relay:
		r.leaders.forget(q.shard)
	}
	return LeaderInfo{}
}
