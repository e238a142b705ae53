package transport

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/streamhouse/streamhouse/internal/iomutex"
)

const (
	// maxAppendBytes limits the total size of the entries in one AppendEntries request. A single entry may be larger.
	maxAppendBytes = 8 << 20
	// minAppendBytes is that limit on a new connection, outside a pipeline. See appendOnce.
	minAppendBytes = 256 << 10
	// maxPooled is how many idle connections are kept for a peer.
	maxPooled = 3
	// maxInflight is how many AppendEntries requests may be in flight to one follower. The entries that wait for a slot
	// share the next request and its fsync.
	maxInflight = 8
	// rpcTimeout limits the duration of one Raft RPC. For InstallSnapshot, the timeout grows with the size of the
	// snapshot.
	rpcTimeout = 10 * time.Second
	// quickResponse is the longest response time that lets the requests to a follower grow.
	quickResponse = rpcTimeout / 10
	// deadPeerWait is how long a heartbeat keeps dialing a peer that refuses connections. The library backs off after a
	// failure, so failing fast would delay a follower that has just restarted.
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
	// GetLog reads an entry, whose data the caller must not modify.
	GetLog(index uint64, out *raft.Log) error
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
	// HeardLeaderTimeout is how long HeardLeader reports the sender of a heartbeat.
	HeardLeaderTimeout time.Duration
	// VerifySnapshot reads the data of a received snapshot, and returns an error if it must not be stored. It may be nil.
	VerifySnapshot func(io.Reader) error
	// BeforePreVote is called before Raft gets a request for a pre-vote, and can delay it. It may be nil.
	BeforePreVote func(*raft.RequestPreVoteRequest)
	// CandidateID returns the ID under which Raft gets a candidate's request for a vote or a pre-vote, except in a
	// leader transfer. It may be nil.
	CandidateID func(id []byte) []byte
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
		stream: s, cfg: cfg, localAddr: ServerAddress(cfg.ReplicaID, cfg.Addr), requests: make(chan raft.RPC), appendMu: iomutex.New(),
		served: make(chan struct{}), responses: make(map[raft.ServerID]followerResponse), progress: make(map[raft.ServerID]progress),
		idle: make(map[raft.ServerID]*appendConn), pooled: make(map[raft.ServerID][]*appendConn), queueTimeout: rpcTimeout,
		commitDelay: t.cfg.CommitDelay,
	}
	r.serving.Go(r.accept)
	return r, nil
}

// RaftTransport is the raft.Transport of one replica. It speaks the wire protocol of raft.NetworkTransport. In addition,
// it addresses each RPC to a replica id, adds checksums, and chooses the size of AppendEntries requests.
//
// Raft treats an entry as stored before it is durable, so the transport hides pending entries from the indexes that it
// reports. A leader advertises a commit index only up to its last durable entry, and a follower acknowledges only
// durable entries. See cluster/replica/DESIGN.md.
type RaftTransport struct {
	stream    *stream
	cfg       RaftConfig
	localAddr raft.ServerAddress
	// commitDelay is Config.CommitDelay.
	commitDelay func() time.Duration

	requests         chan raft.RPC
	appendMu         iomutex.Mutex  // held while a request is checked against the log and handled by Raft
	serving          sync.WaitGroup // the accept loop and one goroutine per accepted connection
	heartbeatHandler atomic.Pointer[func(raft.RPC)]
	// queueTimeout is how long a received request may wait for Raft; see enqueue.
	queueTimeout time.Duration

	member      atomic.Pointer[Member]
	served      chan struct{}          // closed when member is set
	heardLeader atomic.Pointer[Leader] // see HeardLeader

	mu        sync.Mutex
	responses map[raft.ServerID]followerResponse // guarded by mu; the last response of each follower
	progress  map[raft.ServerID]progress         // guarded by mu
	idle      map[raft.ServerID]*appendConn      // guarded by mu; see takeConn
	pooled    map[raft.ServerID][]*appendConn    // guarded by mu; see control
	grants    map[raft.ServerID]grant            // guarded by mu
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
	err := r.stream.Close()
	r.serving.Wait()
	return err
}

func (r *RaftTransport) isClosed() bool {
	select {
	case <-r.stream.conns.closed:
		return true
	default:
		return false
	}
}

// dialAddress returns the address that the stream dials for a server.
func dialAddress(id raft.ServerID, target raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "|" + target
}

// AppendEntries implements raft.Transport. It may send fewer or more entries than Raft has passed, in several requests,
// and leaves the last request in args. Raft continues after that request. After an error, the caller may retry it.
func (r *RaftTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if isHeartbeat(raft.RPC{Command: args}) {
		return r.sendHeartbeat(id, target, args, resp)
	}
	args.LeaderCommitIndex = r.cfg.Log.OnDisk(args.LeaderCommitIndex)
	for {
		var rest []*raft.Log
		err := r.observe(id, args.Term, resp, func() (err error) {
			rest, err = r.appendOnce(id, target, args, resp)
			return err
		})
		// Raft would read the rest from the disk again, so return early only if a commit may be waiting for this response.
		if err != nil || !resp.Success || len(rest) == 0 || lastIndex(args) > args.LeaderCommitIndex {
			return err
		}
		advance(args, rest)
	}
}

// observe runs an AppendEntries RPC outside a pipeline, and records what its outcome says about the follower.
func (r *RaftTransport) observe(id raft.ServerID, term uint64, resp *raft.AppendEntriesResponse, rpc func() error) error {
	sent, committed := time.Now(), r.committedIndex()
	err := rpc()
	if err != nil || !resp.Success || time.Since(r.FollowedAt(id)) >= r.cfg.RepeatInterval/2 {
		r.repeatCommitIndex(id)
	}
	if err != nil {
		return err
	}
	r.recordGrant(id, term, sent, resp)
	r.recordResponse(id, followerResponse{term: term, sentAt: sent, lastLog: resp.LastLog, newerTerm: resp.Term > term})
	if resp.Success {
		r.recordProgress(id, term, sent, committed, resp.LastLog)
	}
	return nil
}

// AppendEntriesPipeline implements raft.Transport.
func (r *RaftTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	conn, err := r.takeConn(id, target, 0)
	if err != nil {
		return nil, err
	}
	return r.openPipeline(id, conn), nil
}

// CanReach reports whether a new connection to a replica succeeds within the timeout.
func (r *RaftTransport) CanReach(id raft.ServerID, server raft.ServerAddress, timeout time.Duration) bool {
	conn, err := r.stream.dial(dialAddress(id, server), timeout, nil)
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

// DecodePeer implements raft.Transport.
func (r *RaftTransport) DecodePeer(addr []byte) raft.ServerAddress { return raft.ServerAddress(addr) }
