package transport

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/iomutex"
)

const (
	// maxAppendBytes limits the total size of the entries in one AppendEntries request. A single entry may be larger.
	maxAppendBytes = 8 << 20
	// maxPooled is how many idle connections are kept for a peer.
	maxPooled = 3
	// maxInflight is how many AppendEntries requests may be in flight to one follower. The entries that wait for a slot
	// share the next request and its fsync.
	maxInflight = 8
	// rpcTimeout limits the duration of one Raft RPC. For InstallSnapshot, the timeout grows with the size of the
	// snapshot.
	rpcTimeout = 10 * time.Second
	// deadPeerWait is how long AppendEntries keeps dialing a peer that refuses connections. The library doubles its
	// backoff after every failure, so failing fast would delay a follower that has just restarted.
	deadPeerWait   = time.Second
	redialInterval = 50 * time.Millisecond
)

// ServerAddress returns a replica's address for a Raft configuration: the node's address when the replica was added,
// followed by the replica's ULID. Raft rejects duplicate addresses, so the ULID is needed to distinguish two replicas
// on one node.
func ServerAddress(replicaID, addr string) raft.ServerAddress {
	_, id, _ := strings.Cut(replicaID, "/")
	return raft.ServerAddress(addr + "/" + id)
}

// Log is a replica's log, whose newest entries may not be durable yet. It must be safe for concurrent use.
type Log interface {
	// OnDisk returns index, or the last durable index if that is lower.
	OnDisk(index uint64) uint64
	// AwaitSync waits until the entry at index is durable, or until ended is closed.
	AwaitSync(ended <-chan struct{}, index uint64) error
}

// RaftConfig describes a replica's transport.
type RaftConfig struct {
	Group     Group
	ReplicaID string
	// Addr is this node's advertised address.
	Addr string
	// Log is the replica's log.
	Log Log
	// RepeatInterval is how long a pipeline drops the requests that only repeat its last one.
	RepeatInterval time.Duration
	// BeforePreVote is called before Raft gets a request for a pre-vote, and can delay it. It may be nil.
	BeforePreVote func(*raft.RequestPreVoteRequest)
	// OnDisconnect is called when another replica has closed a connection that it had used. It may be nil and must not
	// block.
	OnDisconnect func()
	// OnTimeoutNow is called when the leader tells this replica to start an election. It may be nil and must not block.
	OnTimeoutNow func()
	// Logger may be nil.
	Logger hclog.Logger
}

// Raft creates the transport for one replica and registers it with the listener. The replica must close it.
func (t *Transport) Raft(cfg RaftConfig) (*RaftTransport, error) {
	s := &stream{t: t, group: cfg.Group, replicaID: cfg.ReplicaID, conns: newConnListener(t.lis.Addr(), cfg.OnDisconnect)}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, net.ErrClosed
	}
	if other := t.streams[cfg.Group]; other != nil {
		return nil, fmt.Errorf("replica %s of %s is still running", other.replicaID, cfg.Group)
	}
	t.streams[cfg.Group] = s
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	r := &RaftTransport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Logger: cfg.Logger, Stream: dialOnly{s}, MaxPool: maxPooled, Timeout: rpcTimeout,
			MsgpackUseNewTimeFormat: true,
		}),
		stream: s, cfg: cfg, localAddr: ServerAddress(cfg.ReplicaID, cfg.Addr), requests: make(chan raft.RPC), appendMu: iomutex.New(),
		served: make(chan struct{}), responses: make(map[raft.ServerID]followerResponse), progress: make(map[raft.ServerID]progress),
		idle: make(map[raft.ServerID]*appendConn), queueTimeout: rpcTimeout,
	}
	r.serving.Go(r.accept)
	return r, nil
}

// RaftTransport is the raft.Transport of one replica. It sends RPCs through raft.NetworkTransport. In addition, it
// addresses each RPC to a replica id, limits the size of AppendEntries requests, and redials peers that are down. It
// replaces hashicorp/raft's receiver, and its sender for everything that carries entries or a commit index.
//
// Raft treats an entry as stored before it is durable, so the transport hides pending entries from the indexes that it
// reports. A leader advertises a commit index only up to its last durable entry, and a follower acknowledges only
// durable entries. See cluster/replica/DESIGN.md.
type RaftTransport struct {
	*raft.NetworkTransport
	stream    *stream
	cfg       RaftConfig
	localAddr raft.ServerAddress

	requests         chan raft.RPC
	appendMu         iomutex.Mutex  // held while a request is checked against the log and handled by Raft
	serving          sync.WaitGroup // the accept loop and one goroutine per accepted connection
	heartbeatHandler atomic.Pointer[func(raft.RPC)]
	// queueTimeout is how long a received request may wait for Raft; see enqueue.
	queueTimeout time.Duration

	member      atomic.Pointer[Member]
	served      chan struct{}          // closed when member is set
	newerLeader atomic.Pointer[Leader] // see NewerLeader

	mu        sync.Mutex
	responses map[raft.ServerID]followerResponse // guarded by mu; the last response of each follower
	progress  map[raft.ServerID]progress         // guarded by mu
	idle      map[raft.ServerID]*appendConn      // guarded by mu; see takeConn
	pipelines []*pipeline                        // guarded by mu

	announcedIndex, announcedTerm uint64 // guarded by mu; see AnnounceCommit
}

var (
	_ raft.Transport   = (*RaftTransport)(nil)
	_ raft.WithPreVote = (*RaftTransport)(nil)
	_ raft.WithClose   = (*RaftTransport)(nil)
)

// LocalAddr implements raft.Transport.
func (r *RaftTransport) LocalAddr() raft.ServerAddress { return r.localAddr }

// Close closes the replica's connections and unregisters it from the listener. It waits for any heartbeat in progress,
// so that the caller may close the log afterward. It is idempotent.
func (r *RaftTransport) Close() error {
	err := errors.Join(r.NetworkTransport.Close(), r.stream.Close())
	r.serving.Wait()
	return err
}

// dialAddress returns the address that the stream dials for a server.
func dialAddress(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "|" + target
}

// AppendEntries implements raft.Transport. It removes entries beyond maxAppendBytes from the request. The leader counts
// only the entries that remain in the request when the call returns, and sends the rest next.
func (r *RaftTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	args.Entries, _ = splitEntries(args.Entries)
	args.LeaderCommitIndex = r.cfg.Log.OnDisk(args.LeaderCommitIndex)
	deadline := time.Now().Add(deadPeerWait)
	for {
		sent, committed := time.Now(), r.committedIndex()
		err := r.appendOnce(id, target, args, resp)
		if err != nil || !resp.Success || time.Since(r.FollowedAt(id)) >= r.cfg.RepeatInterval/2 {
			r.repeatCommitIndex(id)
		}
		if err == nil {
			r.recordResponse(id, followerResponse{sentAt: sent, lastLog: resp.LastLog, newerTerm: resp.Term > args.Term})
			if resp.Success {
				r.recordProgress(id, args.Term, sent, committed, resp.LastLog)
			}
		}
		if err == nil || !errors.Is(err, syscall.ECONNREFUSED) || time.Now().After(deadline) || r.IsShutdown() {
			return err
		}
		select {
		case <-time.After(redialInterval):
		case <-r.stream.conns.closed:
			return err
		}
	}
}

// splitEntries returns the leading entries that fit in maxAppendBytes (at least one), and the rest.
func splitEntries(entries []*raft.Log) (first, rest []*raft.Log) {
	bytes := 0
	for i, e := range entries {
		bytes += len(e.Data)
		if i > 0 && bytes > maxAppendBytes {
			return entries[:i], entries[i:]
		}
	}
	return entries, nil
}

// AppendEntriesPipeline implements raft.Transport.
func (r *RaftTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	conn, err := r.takeConn(id, target, 0)
	if err != nil {
		return nil, err
	}
	return r.openPipeline(id, conn), nil
}

// RequestVote implements raft.Transport.
func (r *RaftTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return r.NetworkTransport.RequestVote(id, dialAddress(id, target), args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (r *RaftTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return r.NetworkTransport.RequestPreVote(id, dialAddress(id, target), args, resp)
}

// InstallSnapshot implements raft.Transport.
func (r *RaftTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return r.NetworkTransport.InstallSnapshot(id, dialAddress(id, target), args, resp, data)
}

// TimeoutNow implements raft.Transport.
func (r *RaftTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return r.NetworkTransport.TimeoutNow(id, dialAddress(id, target), args, resp)
}

// CanReach reports whether a new connection to a replica succeeds within the timeout.
func (r *RaftTransport) CanReach(id raft.ServerID, server raft.ServerAddress, timeout time.Duration) bool {
	conn, err := r.stream.Dial(dialAddress(id, server), timeout)
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}

// EncodePeer implements raft.Transport. It returns addr unchanged, without adding the replica id prefix that is used
// for dialing.
func (r *RaftTransport) EncodePeer(_ raft.ServerID, addr raft.ServerAddress) []byte {
	return []byte(addr)
}
