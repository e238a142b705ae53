// Package clienttest provides an in-memory StreamHouse cluster for testing applications that use package client. Its
// nodes are real gRPC servers on the loopback interface, and they all share the same state. Hooks on each [Node] inject
// faults.
//
// Unlike in a real cluster, sessions never expire on their own, static membership is not supported, and transactions
// leave no gaps between offsets. Retention deletes nothing, and deletion protection rejects only deletions and trims.
//
// Queues have locks, backoff, delays, order by key, dead letters and redrive, and [Cluster.AdvanceQueues] skips their
// waits. They do not limit locks or bytes, do not make late deliveries smaller, and cannot start by_duration. Only
// Receive reads new records, and it reads all of them, so a delayed record counts as ready until then.
package clienttest

import (
	"context"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Cluster is the in-memory state that all nodes share. It is safe for concurrent use.
type Cluster struct {
	mu             sync.Mutex
	topics         map[string]*topic
	offsets        map[offsetKey]*streamhousev1.CommittedOffset
	groups         map[string]*group
	changes        map[string][]savedChange // by group, oldest first
	nodes          []*Node
	lastProducerID int64
	transactions   map[string]*transactionalID
	// keyedProducers holds the producer IDs of the conditional writes that have an idempotency key, by their encoding.
	keyedProducers map[string]int64
	// partitionsCreated counts all partitions ever created, to give each a unique ID.
	partitionsCreated uint64
	topicsDeleted     uint32
	cordoned          map[string]bool
	upgradeHeld       bool
	nodeState         map[string]streamhousev1.NodeState
	calls             []string

	// trash has the most recently deleted topic first. It may include expired ones.
	trash          []*trashedTopic
	undeleteWindow time.Duration

	queues map[string]*queue
	// redriven has queue.redriven by the name of the queue.
	redriven map[string]map[letterPosition]bool
	// lastQueueID is the last number that was used for a generation or a lock.
	lastQueueID      uint64
	queueClockOffset time.Duration
}

type topic struct {
	info       *streamhousev1.Topic
	partitions []*partition
}

type partition struct {
	start int64
	// records holds the record at each offset from start on, or nil if compaction has removed it.
	records []*streamhousev1.ConsumedRecord
	// sessions holds the producer state, by producer ID.
	sessions map[int64]*session
}

func newPartition() *partition { return &partition{sessions: make(map[int64]*session)} }

// createdMs is the fixed creation time of all topics: 2026-01-01 00:00 UTC.
const createdMs = 1767225600000

// New returns a cluster with no topics and no running nodes.
func New() *Cluster {
	return &Cluster{
		topics: make(map[string]*topic), offsets: make(map[offsetKey]*streamhousev1.CommittedOffset), groups: make(map[string]*group),
		queues:         make(map[string]*queue),
		cordoned:       make(map[string]bool),
		undeleteWindow: time.Hour,
		changes:        make(map[string][]savedChange),
		nodeState: map[string]streamhousev1.NodeState{
			"n1": streamhousev1.NodeState_NODE_STATE_ACTIVE,
			"n2": streamhousev1.NodeState_NODE_STATE_ACTIVE,
		},
	}
}

// Node is one gRPC server of a [Cluster]. Set its hooks before the first request.
type Node struct {
	streamhousev1.UnimplementedStreamHouseServiceServer
	streamhousev1.UnimplementedClusterServiceServer
	streamhousev1.UnimplementedQueueServiceServer
	c *Cluster
	// Before runs before each request. It also runs before each write in a stream, with the method name "write". If it
	// returns an error, the node responds with that error.
	//
	// Each read of a partition has the method name "Consume", whichever RPC it is for. A stream of a consumer reads its
	// partitions one at a time, and checks them for new records every 20 ms. An error fails only that partition, but a
	// hook that blocks also holds up the stream's other partitions and its heartbeats, as a frozen node would.
	Before func(method string) error
	// Appended runs after each write, including a committed transaction. If it returns an error, the node responds with
	// that error even though the write was stored.
	Appended func() error
	// Answering runs after a heartbeat or a commit has been handled, before the response is sent.
	Answering func(method string)
	// QuotaTime is reported in the response to each write in a stream, as if a quota throttled the user. It does not
	// slow the node down.
	QuotaTime time.Duration
	// Clients returns the response to ListClients, because the node does not count its clients.
	Clients func(*streamhousev1.ListClientsRequest) *streamhousev1.ListClientsResponse

	// Legacy makes the node act as an older release, which has no ConsumePartitions, so that consumers use long polls.
	// It may change at any time, and affects only new streams.
	Legacy atomic.Bool
	// Unfit makes the heartbeats of ConsumePartitions report that the node is sick. It may change at any time.
	Unfit atomic.Bool

	addr    string
	server  *grpc.Server
	stopped chan struct{} // closed when the server has stopped
}

// Start starts a node on a loopback port. The node stops when the test ends.
func (c *Cluster) Start(tb testing.TB) *Node {
	tb.Helper()
	n, err := c.start(tb.Context())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(n.Kill)
	return n
}

// Run starts a single-node cluster, for use in examples. It panics if it cannot listen on a loopback port.
func Run() (n *Node, stop func()) {
	n, err := New().start(context.Background())
	if err != nil {
		panic(err)
	}
	return n, n.Kill
}

func (c *Cluster) start(ctx context.Context) (*Node, error) {
	n := &Node{c: c, stopped: make(chan struct{})}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	n.addr = l.Addr().String()
	n.server = grpc.NewServer(grpc.MaxRecvMsgSize(64 << 20))
	streamhousev1.RegisterStreamHouseServiceServer(n.server, n)
	streamhousev1.RegisterClusterServiceServer(n.server, n)
	streamhousev1.RegisterQueueServiceServer(n.server, n)
	go func() { // Kill waits for this goroutine
		defer close(n.stopped)
		_ = n.server.Serve(l) // returns after Stop
	}()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes = append(c.nodes, n)
	return n, nil
}

// addressesLocked returns the addresses of the nodes, which are named n1, n2 and so on in start order.
func (c *Cluster) addressesLocked() []*streamhousev1.NodeAddress {
	var out []*streamhousev1.NodeAddress
	for i, n := range c.nodes {
		out = append(out, &streamhousev1.NodeAddress{NodeId: "n" + strconv.Itoa(i+1), GrpcAddr: n.addr})
	}
	return out
}

func (n *Node) idLocked() string { return "n" + strconv.Itoa(slices.Index(n.c.nodes, n)+1) }

// Move puts partition p of the named topic into a shard that a node leads. Nodes are numbered as for [Cluster.Lead].
func (c *Cluster) Move(name string, p int, shard uint32, node int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.topics[name]
	t.info = proto.CloneOf(t.info) // a response that is being sent may use the previous value
	t.info.Partitions[p].Shard, t.info.Partitions[p].Leader = shard, "n"+strconv.Itoa(node+1)
}

// MoveAll is like [Cluster.Move] for all partitions of the named topic. Initially, each has its own shard.
func (c *Cluster) MoveAll(name string, shard uint32, node int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.topics[name]
	t.info = proto.CloneOf(t.info)
	for _, p := range t.info.GetPartitions() {
		p.Shard, p.Leader = shard, "n"+strconv.Itoa(node+1)
	}
}

// Lead makes a node the leader of partition p of the named topic. Nodes are numbered from 0 in start order.
func (c *Cluster) Lead(name string, p, node int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[name].info.Partitions[p].Leader = "n" + strconv.Itoa(node+1)
}

// Addr returns the address that the node listens on.
func (n *Node) Addr() string { return n.addr }

// Kill closes all connections and stops the node.
func (n *Node) Kill() {
	n.server.Stop()
	<-n.stopped // wait for Serve, which closes the listener if Stop ran before it started
}

// Calls returns the method names of all requests so far, in order.
func (c *Cluster) Calls() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.calls)
}

// Values returns the values of the records in partition p of the named topic.
func (c *Cluster) Values(name string, p int) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var out []string
	for _, r := range c.topics[name].partitions[p].records {
		if r != nil {
			out = append(out, string(r.GetValue()))
		}
	}
	return out
}

// Trim deletes the records below offset from partition p of the named topic.
func (c *Cluster) Trim(name string, p int, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.topics[name].partitions[p].trim(offset)
}

func (p *partition) trim(offset int64) { p.records, p.start = p.records[offset-p.start:], offset }

// Compact removes each record of partition p of the named topic whose key has a later record, as the compaction of a
// real cluster does. The remaining records keep their offsets, and tombstones stay.
func (c *Cluster) Compact(name string, p int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	records := c.topics[name].partitions[p].records
	c.topics[name].info.Partitions[p].UploadedEndOffset = int64(len(records))
	seen := make(map[string]bool)
	for i, r := range slices.Backward(records) {
		if r.GetKey() == nil {
			continue
		}
		if seen[string(r.GetKey())] {
			records[i] = nil
		}
		seen[string(r.GetKey())] = true
	}
}

// Offset returns a group's committed offset for partition p of the named topic, or -1 if there is none.
func (c *Cluster) Offset(group, name string, p int) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if o, ok := c.offsets[offsetKey{group, name, int32(p)}]; ok {
		return o.GetOffset()
	}
	return -1
}

type offsetKey struct {
	group, topic string
	partition    int32
}

// Error returns a gRPC status error with a reason, in the form that a real node returns. Hooks use it to fail a
// request.
func Error(code codes.Code, reason streamhousev1.ErrorReason, message string, metadata map[string]string) error {
	st, err := status.New(code, message).WithDetails(&errdetails.ErrorInfo{
		Reason: reason.Name(), Domain: streamhousev1.ErrorDomain, Metadata: metadata,
	})
	if err != nil {
		return err
	}
	return st.Err()
}

// beginRequestAndLock records a request and runs the Before hook. If the hook succeeds, it locks the cluster and the
// caller must unlock it.
func (n *Node) beginRequestAndLock(method string) error {
	n.c.mu.Lock()
	n.c.calls = append(n.c.calls, method)
	n.c.mu.Unlock()
	if n.Before != nil {
		if err := n.Before(method); err != nil {
			return err
		}
	}
	n.c.mu.Lock()
	return nil
}

func (c *Cluster) topicLocked(name string) (*topic, error) {
	t, ok := c.topics[name]
	if !ok {
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_TOPIC_NOT_FOUND, "topic "+strconv.Quote(name)+" does not exist", nil)
	}
	return t, nil
}

// GetClusterStatus reports one shard and the nodes n1 and n2, reflecting any cordon, drain or decommission.
func (n *Node) GetClusterStatus(
	_ context.Context, r *streamhousev1.GetClusterStatusRequest,
) (*streamhousev1.GetClusterStatusResponse, error) {
	if err := n.beginRequestAndLock("GetClusterStatus"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	resp := &streamhousev1.GetClusterStatusResponse{
		ClusterId: "01J0000000000000000000000C", ClusterName: "test", NodeId: "n1", MetadataLeader: "n1", ObjectStore: "file:///store",
		Shards: []*streamhousev1.ShardStatus{{
			Shard: 0, Leader: "n1", Term: 3, CommitIndex: 17, LogBytes: 2048, UploadBacklogBytes: 1024,
			Replicas: []*streamhousev1.ReplicaStatus{{ReplicaId: "n1/01J1", NodeId: "n1", Role: "voter", AppliedIndex: 17}},
		}},
	}
	if r.GetIncludeUpgradeHold() {
		resp.UpgradeHeld = new(n.c.upgradeHeld)
	}
	for i, id := range []string{"n1", "n2"} {
		st, ok := n.c.nodeState[id]
		if !ok {
			continue
		}
		replicas := int32(1)
		if st == streamhousev1.NodeState_NODE_STATE_DRAINING {
			replicas = 0
		}
		if st == streamhousev1.NodeState_NODE_STATE_ACTIVE && id == "n2" {
			resp.Shards[0].Replicas = append(resp.Shards[0].Replicas, &streamhousev1.ReplicaStatus{ReplicaId: "n2/01J2", NodeId: "n2", Role: "non-voter", AppliedIndex: 12})
		}
		resp.Nodes = append(resp.Nodes, &streamhousev1.NodeStatus{
			NodeId: id, Zone: "", State: st, Alive: i == 0, MetadataRole: "voter", GrpcAddr: "127.0.0.1:5005" + strconv.Itoa(i+1),
			HttpAddr: "127.0.0.1:808" + strconv.Itoa(i), RaftAddr: "127.0.0.1:700" + strconv.Itoa(i), Replicas: replicas, Leaders: int32(1 - i),
			Cordoned: n.c.cordoned[id],
		})
	}
	return resp, nil
}

// GetClusterStorage reports one shard without objects.
func (n *Node) GetClusterStorage(context.Context, *streamhousev1.GetClusterStorageRequest) (*streamhousev1.GetClusterStorageResponse, error) {
	if err := n.beginRequestAndLock("GetClusterStorage"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	return &streamhousev1.GetClusterStorageResponse{
		TimeMs: createdMs, ObjectStore: "file:///store", ObjectGraceMs: time.Hour.Milliseconds(), PurgeWithinMs: 24 * time.Hour.Milliseconds(),
		Shards: []*streamhousev1.ShardStorage{{Shard: 0, Leader: "n1"}},
		History: &streamhousev1.HistoryStatus{
			BackupBytes: new(int64(512)), NewestGeneration: 1, UnsweptGenerations: 2, ListedWhole: true, ScrubbedSegments: new(int64(0)),
		},
	}, nil
}

// changeNode calls change with the cluster locked, if the node exists.
func (n *Node) changeNode(method, id string, change func()) error {
	if err := n.beginRequestAndLock(method); err != nil {
		return err
	}
	defer n.c.mu.Unlock()
	if _, ok := n.c.nodeState[id]; !ok {
		return Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_NODE_NOT_FOUND, "node "+strconv.Quote(id)+" does not exist", nil)
	}
	change()
	return nil
}

func (n *Node) setState(method, id string, st streamhousev1.NodeState) error {
	return n.changeNode(method, id, func() {
		n.c.nodeState[id] = st
		if st == streamhousev1.NodeState_NODE_STATE_DECOMMISSIONING {
			delete(n.c.nodeState, id)
		}
	})
}

// CordonNode marks a node as cordoned. It transfers no leadership.
func (n *Node) CordonNode(_ context.Context, r *streamhousev1.CordonNodeRequest) (*streamhousev1.CordonNodeResponse, error) {
	return &streamhousev1.CordonNodeResponse{}, n.changeNode("CordonNode", r.GetNodeId(), func() { n.c.cordoned[r.GetNodeId()] = true })
}

// UncordonNode removes a node's cordon.
func (n *Node) UncordonNode(_ context.Context, r *streamhousev1.UncordonNodeRequest) (*streamhousev1.UncordonNodeResponse, error) {
	return &streamhousev1.UncordonNodeResponse{}, n.changeNode("UncordonNode", r.GetNodeId(), func() { delete(n.c.cordoned, r.GetNodeId()) })
}

// DrainNode drains a node immediately.
func (n *Node) DrainNode(_ context.Context, r *streamhousev1.DrainNodeRequest) (*streamhousev1.DrainNodeResponse, error) {
	return &streamhousev1.DrainNodeResponse{}, n.setState("DrainNode", r.GetNodeId(), streamhousev1.NodeState_NODE_STATE_DRAINING)
}

// UndrainNode makes a node active.
func (n *Node) UndrainNode(_ context.Context, r *streamhousev1.UndrainNodeRequest) (*streamhousev1.UndrainNodeResponse, error) {
	return &streamhousev1.UndrainNodeResponse{}, n.setState("UndrainNode", r.GetNodeId(), streamhousev1.NodeState_NODE_STATE_ACTIVE)
}

// DecommissionNode removes a node immediately.
func (n *Node) DecommissionNode(_ context.Context, r *streamhousev1.DecommissionNodeRequest) (*streamhousev1.DecommissionNodeResponse, error) {
	return &streamhousev1.DecommissionNodeResponse{}, n.setState("DecommissionNode", r.GetNodeId(), streamhousev1.NodeState_NODE_STATE_DECOMMISSIONING)
}

// TransferLeader succeeds for shard 0 and fails for any other shard. It changes no state.
func (n *Node) TransferLeader(_ context.Context, r *streamhousev1.TransferLeaderRequest) (*streamhousev1.TransferLeaderResponse, error) {
	if err := n.beginRequestAndLock("TransferLeader"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	if r.GetShard() != 0 {
		return nil, Error(codes.NotFound, streamhousev1.ErrorReason_ERROR_REASON_SHARD_NOT_FOUND, "there is no shard "+strconv.Itoa(int(r.GetShard())), nil)
	}
	return &streamhousev1.TransferLeaderResponse{}, nil
}

// HoldUpgrade sets or releases the hold, and reports feature level 1.
func (n *Node) HoldUpgrade(_ context.Context, r *streamhousev1.HoldUpgradeRequest) (*streamhousev1.HoldUpgradeResponse, error) {
	if err := n.beginRequestAndLock("HoldUpgrade"); err != nil {
		return nil, err
	}
	defer n.c.mu.Unlock()
	n.c.upgradeHeld = r.GetHold()
	return &streamhousev1.HoldUpgradeResponse{FeatureLevel: 1}, nil
}
