package replica

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/fitness"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// Store is the kind of a replica's log store.
type Store int

const (
	// WAL is a write-ahead log of fixed-size files. Shards use it.
	WAL Store = iota
	// Bolt is raft-boltdb, for the metadata group.
	Bolt
)

// Timeouts are a group's Raft timeouts.
type Timeouts struct {
	// Heartbeat is how long a follower waits without hearing from the leader before it starts an election.
	Heartbeat time.Duration
	// Election is how long a candidate waits for votes.
	Election time.Duration
	// Lease is how long a leader remains the leader without reaching a quorum.
	Lease time.Duration
	// Commit is how long an idle leader waits before it continues to replicate: it replaces a failed pipeline, or sends
	// a commit index that no commit notice has covered. Jitter can double it.
	Commit time.Duration
}

// repeatInterval returns how often an idle leader repeats its commit index, or 0 if it must send all of Raft's requests
// because heartbeats alone are too rare. They can be a fifth of their timeout apart, which may exceed a short lease.
// While an operator raises the timeouts one node at a time, it may also exceed the default timeout of a follower.
func (t Timeouts) repeatInterval() time.Duration {
	if t.Lease < t.Heartbeat/2 || t.Heartbeat > 2*time.Second {
		return 0
	}
	return t.Heartbeat
}

// Config describes a replica. All fields are required unless noted otherwise.
type Config struct {
	// Dir holds the replica's files and nothing else.
	Dir string
	// Group is the Raft group.
	Group transport.Group
	// ID is the replica's id, in the form <node id>/<ULID>. It is also the Raft ServerID.
	ID string
	// Addr is the advertised Raft address of this node.
	Addr string
	// Store is the kind of log store.
	Store Store
	// FSM applies the group's entries.
	FSM raft.FSM
	// VerifySnapshot returns an error unless the FSM can restore a snapshot that is arriving from the leader. It runs
	// concurrently with the FSM, and may be nil.
	VerifySnapshot func(io.Reader) error
	// Transport carries the group's RPCs.
	Transport *transport.Transport
	Timeouts  Timeouts
	// Fatal stops the node. It must not block.
	Fatal func(error)
	// Reopen requests that the replica be closed and reopened. It must not block. If it is nil, Fatal is called
	// instead.
	Reopen func(error)
	// SuccessorRank orders the replicas to which a leader that steps down offers its leadership, lowest first. It must
	// not block, and may be nil.
	SuccessorRank func(replicaID string) int
	// Fitness returns what a node has announced about its fitness to lead. It must not block, and may be nil.
	Fitness func(nodeID string) fitness.State
	// RetainBytes is how much of the log is kept after a checkpoint.
	RetainBytes int64
	// LogCacheBytes limits the cache of recent entries. Default 16 MiB.
	LogCacheBytes int64
	// SegmentBytes is the size of a WAL segment. See raftlog.Config.
	SegmentBytes int
	// RecordTime and MaxAge let the log track the age of its records. See raftlog.Config. Both are optional.
	RecordTime func(data []byte) (unixMs int64, ok bool)
	MaxAge     time.Duration
	// Writes monitors the writes to the log. May be nil.
	Writes *raftlog.WriteMonitor
	// Disk writes the log. It defaults to the operating system's file system.
	Disk raftlog.Disk
	// Events receives the changes of leader. It may be nil.
	Events *events.Log
	// Logger may be nil.
	Logger *slog.Logger
}

// Validate returns an error that names the first missing or invalid field.
func (c *Config) Validate() error {
	switch {
	case c.Dir == "" || c.ID == "" || c.Addr == "":
		return errors.New("replica: Dir, ID and Addr are required")
	case c.FSM == nil || c.Transport == nil || c.Fatal == nil:
		return errors.New("replica: FSM, Transport and Fatal are required")
	case c.Timeouts.Heartbeat <= 0 || c.Timeouts.Election <= 0 || c.Timeouts.Lease <= 0 || c.Timeouts.Commit <= 0:
		return fmt.Errorf("replica: timeouts must be positive, got %+v", c.Timeouts)
	case c.RetainBytes < 0:
		return fmt.Errorf("replica: RetainBytes %d must not be negative", c.RetainBytes)
	}
	return nil
}

const (
	// maxAppendEntries is how many entries Raft writes and sends in one batch.
	maxAppendEntries = transport.BatchEntries
	// keptSnapshots is how many snapshots stay on disk. Only the newest is used; the other is kept for manual recovery,
	// until RemoveOldSnapshots is called.
	keptSnapshots = 2
	// never is a snapshot interval that is long enough to disable hashicorp/raft's periodic snapshots. Only Checkpoint
	// takes snapshots.
	never = 365 * 24 * time.Hour
)

func (c *Config) raftConfig(log *slog.Logger) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.ID)
	rc.HeartbeatTimeout = c.Timeouts.Heartbeat
	rc.ElectionTimeout = c.Timeouts.Election
	rc.LeaderLeaseTimeout = c.Timeouts.Lease
	rc.CommitTimeout = c.Timeouts.Commit
	rc.MaxAppendEntries = maxAppendEntries
	rc.BatchApplyCh = true
	rc.SnapshotInterval = never
	rc.SnapshotThreshold = 1 << 62
	rc.NoLegacyTelemetry = true
	rc.ShutdownOnRemove = false
	rc.Logger = newHCLog(log)
	return rc
}
