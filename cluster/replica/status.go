package replica

import (
	"slices"

	"github.com/hashicorp/raft"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
)

// Proto converts the status to its wire format.
func (s *Status) Proto() *nodev1.GetReplicaResponse {
	res := &nodev1.GetReplicaResponse{
		ReplicaId: s.ReplicaID, State: s.State, Term: s.Term, LeaderReplicaId: s.LeaderReplicaID, LastIndex: s.LastIndex,
		CommitIndex: s.CommitIndex, AppliedIndex: s.AppliedIndex, ConfigurationIndex: s.ConfigurationIndex,
		ConfigurationCurrent: s.ConfigurationCurrent, LogBytes: s.LogBytes, UploadBacklogBytes: s.UploadBacklogBytes, GivingUp: s.Discarding,
		InSync: s.InSync, TimeMs: s.TimeMs, Stalled: s.Stalled, NotServing: s.NotServing,
	}
	for _, server := range s.Servers {
		res.Servers = append(res.Servers, &nodev1.Server{ReplicaId: server.ReplicaID, Address: server.Address, Voter: server.Voter})
	}
	return res
}

// StatusFromProto converts a status from its wire format.
func StatusFromProto(res *nodev1.GetReplicaResponse) *Status {
	s := &Status{
		ReplicaID: res.GetReplicaId(), State: res.GetState(), Term: res.GetTerm(), LeaderReplicaID: res.GetLeaderReplicaId(),
		LastIndex: res.GetLastIndex(), CommitIndex: res.GetCommitIndex(), AppliedIndex: res.GetAppliedIndex(),
		ConfigurationIndex: res.GetConfigurationIndex(), ConfigurationCurrent: res.GetConfigurationCurrent(),
		LogBytes: res.GetLogBytes(), UploadBacklogBytes: res.GetUploadBacklogBytes(), Discarding: res.GetGivingUp(), InSync: res.GetInSync(),
		TimeMs: res.GetTimeMs(), Stalled: res.GetStalled(), NotServing: res.GetNotServing(),
	}
	for _, server := range res.GetServers() {
		s.Servers = append(s.Servers, Server{ReplicaID: server.GetReplicaId(), Address: server.GetAddress(), Voter: server.GetVoter()})
	}
	return s
}

// Leads reports whether the replica believes that it is the leader. It is false for a nil status, which stands for a
// replica that did not respond.
func (s *Status) Leads() bool {
	return s != nil && s.ReplicaID != "" && s.ReplicaID == s.LeaderReplicaID
}

// Lags reports whether the status is that of a leader that does not list a replica as in sync.
func (s *Status) Lags(replicaID string) bool {
	return len(s.InSync) > 0 && !slices.Contains(s.InSync, replicaID)
}

// Server is one server of a group's Raft configuration.
type Server struct {
	ReplicaID string
	Address   string
	Voter     bool
}

// Status is a replica's view of itself and its Raft group.
type Status struct {
	ReplicaID string
	// State is Leader, Follower, Candidate or Shutdown.
	State string
	Term  uint64
	// LeaderReplicaID is empty when no leader is known.
	LeaderReplicaID string
	LastIndex       uint64
	CommitIndex     uint64
	AppliedIndex    uint64
	// Servers lists the newest configuration that this replica knows to be committed, so that no decision is based on
	// one that may still be rolled back. It is empty until a configuration is known.
	Servers []Server
	// ConfigurationIndex is the log index of the configuration in Servers.
	ConfigurationIndex uint64
	// ConfigurationCurrent means that the configuration in Servers is the newest in the log. While a replica replays
	// its log after a restart, it passes through older configurations that may lack servers.
	ConfigurationCurrent bool
	// LogBytes is the total size of the entries in the log.
	LogBytes int64
	// UploadBacklogBytes is the size of the committed data that is not in the object store yet. The shard's host fills
	// in this field.
	UploadBacklogBytes int64
	// Discarding means that the replica is corrupt and about to be discarded. No other replica of the group may be
	// discarded meanwhile.
	Discarding bool
	// InSync is the result of Replica.InSync. It is empty for a follower, and for a leader of an older release.
	InSync []string
	// Stalled means that this replica is Raft's leader, but has not made progress for several seconds.
	Stalled bool
	// NotServing means that this replica is Raft's leader, but would reject a write at this moment. That is normal just
	// after an election. The replica's host fills in this field.
	NotServing bool
	// TimeMs is the wall clock of the responding node in Unix milliseconds. It is 0 for a local status, and if the node
	// runs an older release.
	TimeMs int64
}

// Status returns the replica's status.
func (r *Replica) Status() Status {
	var term uint64
	var leader string
	for again := true; again; again = term != r.raft.CurrentTerm() { // Retry if the term changed while the leader was read.
		term = r.raft.CurrentTerm()
		leader, _ = r.Leader()
	}
	conf := r.committedConfiguration()
	st := Status{
		ReplicaID: r.cfg.ID, State: r.state().String(), Term: term, LeaderReplicaID: leader,
		LastIndex: r.store.OnDisk(r.raft.LastIndex()), CommitIndex: r.raft.CommitIndex(), AppliedIndex: r.AppliedIndex(),
		ConfigurationIndex: conf.index, LogBytes: r.LogBytes(), Discarding: r.Discarding(), InSync: r.InSync(), Stalled: r.Stalled(),
	}
	if newest := r.raft.GetConfiguration(); newest.Error() == nil {
		st.ConfigurationCurrent = conf.index > 0 && st.AppliedIndex >= r.startupIndex && slices.Equal(conf.servers, newest.Configuration().Servers)
	}
	for _, s := range conf.servers {
		st.Servers = append(st.Servers, Server{ReplicaID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return st
}

// state returns the Raft state, except that a leader that has heard from its successor counts as a follower.
func (r *Replica) state() raft.RaftState {
	if state := r.raft.State(); state != raft.Leader || r.IsLeader() {
		return state
	}
	return raft.Follower
}
