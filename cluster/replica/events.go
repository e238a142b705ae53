package replica

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/events"
)

// leaderlessTimeouts is the number of election timeouts after which a missing leader is an outage, not a slow election.
const leaderlessTimeouts = 5

// electionRecorder records the changes of leader that a replica sees. Followers record them too, so that an election
// is still known after its winner has crashed.
type electionRecorder struct {
	cfg *Config

	mu           sync.Mutex
	leader       raft.ServerID // the last known leader
	term         uint64        // the term of that leader
	lostAt       time.Time     // the last contact with that leader; zero while it still leads
	transferTerm uint64        // the term of the latest election that a leader requested
	outage       *time.Timer   // records an outage unless a leader is found first; nil while there is a leader
}

// watchElections starts recording. An observer without a channel runs only its filter, on Raft's own goroutine, so it
// sees each change in order and with the current term.
func (r *Replica) watchElections() {
	e := &r.elections
	r.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch data := o.Data.(type) {
		case raft.LeaderObservation:
			e.leaderChanged(data.LeaderID, o.Raft.CurrentTerm(), o.Raft.LastContact())
			if data.LeaderID != "" {
				r.abstainUntil.Store(nil) // The next election may need this replica.
				r.abstainIfUnfitUntil.Store(nil)
			}
		case raft.RaftState:
			r.stateChanged(data, o.Raft.CurrentTerm())
		case raft.RequestVoteRequest:
			if data.LeadershipTransfer {
				e.transferStarted(data.Term)
			}
		}
		return false
	}))
}

// askedToLead is called when the leader tells this replica to start an election, which will be for the next term.
func (r *Replica) askedToLead() {
	select {
	case <-r.opened:
		r.elections.transferStarted(r.raft.CurrentTerm() + 1)
	default:
	}
}

func (e *electionRecorder) transferStarted(term uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.transferTerm = term
}

// leaderChanged is called with an empty id when the replica no longer knows a leader.
func (e *electionRecorder) leaderChanged(leader raft.ServerID, term uint64, lastContact time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	self := raft.ServerID(e.cfg.ID)
	switch {
	case !e.lostAt.IsZero():
	case e.leader == self || lastContact.IsZero():
		e.lostAt = time.Now()
	default:
		e.lostAt = lastContact
	}
	if leader == "" {
		e.awaitLeaderLocked()
		return
	}
	e.stopLocked()
	// A replica that has just started cannot tell whether another leader is new.
	if term != e.term && (e.leader != "" || leader == self) {
		event := events.Event{Kind: events.KindElection, Election: &events.Election{
			Term: term, Leader: nodeOf(leader), Previous: nodeOf(e.leader), Planned: term == e.transferTerm, Leaderless: time.Since(e.lostAt),
		}}
		if number, ok := e.cfg.Group.Shard(); ok {
			event.Shards = []uint32{number}
		}
		e.cfg.Events.Record(event)
	}
	e.leader, e.term, e.lostAt = leader, term, time.Time{}
}

// awaitLeaderLocked records an outage if no leader appears in time. A group without a quorum holds no election, so it
// would otherwise leave no event. The message names the witness, because an isolated replica sees the same.
func (e *electionRecorder) awaitLeaderLocked() {
	if e.outage != nil {
		return
	}
	event := events.Event{Time: e.lostAt, Kind: events.KindElection, Severity: events.Error, Key: "leaderless/metadata"}
	group := "the metadata group"
	if number, ok := e.cfg.Group.Shard(); ok {
		group, event.Key, event.Shards = events.ShardList, "leaderless/shards", []uint32{number}
	}
	wait := leaderlessTimeouts * e.cfg.Timeouts.Election
	event.Message = fmt.Sprintf("%s found no leader for %s for more than %s. An election needs a majority of the replicas to be reachable.",
		events.Witnesses, group, events.FormatDuration(wait))
	e.outage = time.AfterFunc(wait, func() { e.cfg.Events.Record(event) })
}

// stop must be called after Raft has shut down, because Raft reports its shutdown as the loss of the leader.
func (e *electionRecorder) stop() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.stopLocked()
}

func (e *electionRecorder) stopLocked() {
	if e.outage != nil {
		e.outage.Stop()
		e.outage = nil
	}
}

func nodeOf(id raft.ServerID) string {
	node, _, _ := strings.Cut(string(id), "/")
	return node
}
