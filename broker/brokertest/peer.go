package brokertest

import (
	"context"
	"errors"
	"net"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
)

// ErrUnreachable is the error of requests to a node that is down.
var ErrUnreachable = errors.New("connection refused")

// Peers holds the other nodes by id.
type Peers map[string]*Peer

// Client implements routing.Peers.
func (p Peers) Client(nodeID string) (nodev1.NodeServiceClient, error) {
	peer, ok := p[nodeID]
	if !ok {
		return nil, ErrUnreachable
	}
	return peer, nil
}

// Peer is another node. It runs the real NodeService, which is called in-process.
type Peer struct {
	nodev1.NodeServiceClient

	Node   string
	Shards map[uint32]*Replica
	// Clients holds the rows that the node lists. Nothing counts in it by itself.
	Clients *clients.Table
	// Reaches holds the nodes to which this one can relay a query. It is empty at first.
	Reaches Peers
	Down    bool
	// Stalled makes GetHighWatermark, ProbePartitions, GetUsage, GetReplica and GetReplicas hang.
	Stalled bool
	// Delay is added to each request.
	Delay time.Duration
	// TimePerByte simulates a narrow link, for responses and for the messages of streams.
	TimePerByte time.Duration
	// Frozen makes all requests hang.
	Frozen atomic.Bool
	// ExtraServers lists the servers that each Raft group has in addition to n1 and n2.
	ExtraServers []replica.Server
	// Replaying simulates a leader that has not applied its configuration yet.
	Replaying bool
	// OldRelease simulates a release that does not report in-sync replicas, and lacks GetReplicas, GetEvents and
	// GetUsage.
	OldRelease bool
	// Unimplemented lists the methods that fail as they do on an older release.
	Unimplemented []string
	// BeforeResponse holds hooks by method name. Each hook runs once, after the next call of its method is served and
	// before the response is returned.
	BeforeResponse map[string]func()

	service any
	mu      sync.Mutex
	calls   []string
}

// NewPeer returns a node without replicas.
func NewPeer(node string) *Peer {
	p := &Peer{Node: node, Shards: make(map[uint32]*Replica), Reaches: make(Peers), Clients: clients.New(clients.Config{})}
	s, err := routing.NewServer(p.ServerConfig())
	if err != nil {
		panic(err) // unreachable: the config is complete
	}
	s.Register(p)
	p.NodeServiceClient = nodev1.NewNodeServiceClient(p)
	return p
}

// ServerConfig returns the configuration of the node's NodeService.
func (p *Peer) ServerConfig() routing.ServerConfig {
	return routing.ServerConfig{
		Replicas: p, Groups: groups{p}, Metadata: noMetadata{}, Joiner: noMetadata{}, Digests: noMetadata{}, Peers: p.Reaches, Clients: p.Clients,
	}
}

// RegisterService implements grpc.ServiceRegistrar.
func (p *Peer) RegisterService(_ *grpc.ServiceDesc, impl any) {
	p.service = impl
}

// Local implements routing.Replicas.
func (p *Peer) Local(number uint32) (routing.Replica, bool) {
	r, ok := p.Shards[number]
	return r, ok
}

// Count returns how often a method was called.
func (p *Peer) Count(method string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := 0
	for _, a := range p.calls {
		if a == method {
			n++
		}
	}
	return n
}

// SetDown sets Down while requests may be running.
func (p *Peer) SetDown(down bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.Down = down
}

// Invoke implements grpc.ClientConnInterface. If the node is up, it marks the RPC as sent and calls the service.
func (p *Peer) Invoke(ctx context.Context, method string, req, res any, opts ...grpc.CallOption) error {
	name := path.Base(method)
	call := name
	if r, ok := req.(*nodev1.TransferLeadershipRequest); ok {
		call += " " + r.GetReplicaId()
	}
	p.mu.Lock()
	p.calls = append(p.calls, call)
	down := p.Down
	p.mu.Unlock()
	if down {
		return status.Error(codes.Unavailable, ErrUnreachable.Error())
	}
	for _, o := range opts {
		if po, ok := o.(grpc.PeerCallOption); ok {
			po.PeerAddr.Addr = &net.TCPAddr{}
		}
	}
	if p.OldRelease && (name == "GetReplicas" || name == "GetEvents" || name == "GetUsage") {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	if p.Frozen.Load() || p.Stalled && (name == "GetReplica" || name == "GetReplicas" || name == "GetHighWatermark" || name == "ProbePartitions" || name == "GetUsage") {
		<-ctx.Done()
	}
	if p.Delay > 0 {
		_ = pause.For(ctx, p.Delay) // ctx is checked below
	}
	if slices.Contains(p.Unimplemented, name) {
		return status.Error(codes.Unimplemented, "unknown method "+name)
	}
	if err := ctx.Err(); err != nil {
		return grpcserver.ToStatus(err)
	}
	methods := nodev1.NodeService_ServiceDesc.Methods
	i := slices.IndexFunc(methods, func(m grpc.MethodDesc) bool { return m.MethodName == name })
	result, err := methods[i].Handler(p.service, ctx, func(in any) error {
		proto.Merge(in.(proto.Message), req.(proto.Message))
		return nil
	}, nil)
	if err == nil && p.TimePerByte > 0 {
		err = pause.For(ctx, p.transferTime(result.(proto.Message)))
	}
	if err != nil {
		return grpcserver.ToStatus(err)
	}
	proto.Merge(res.(proto.Message), result.(proto.Message))
	p.mu.Lock()
	hook := p.BeforeResponse[name]
	delete(p.BeforeResponse, name)
	p.mu.Unlock()
	if hook != nil {
		hook()
	}
	return nil
}

// GetNodeReport fails as it does on an older release.
func (p *Peer) GetNodeReport(context.Context, *nodev1.GetNodeReportRequest, ...grpc.CallOption) (*nodev1.GetNodeReportResponse, error) {
	return nil, status.Error(codes.Unimplemented, "unknown method")
}

// groups implements routing.RaftGroups for a peer.
type groups struct{ *Peer }

// Status implements routing.RaftGroups.
func (g groups) Status(group transport.Group) (*replica.Status, error) {
	number, _ := group.Shard()
	r, ok := g.Shards[number]
	if !ok {
		return nil, reason.New(reason.ShardNotFound, "no replica")
	}
	leader, _ := r.Leader()
	var inSync []string
	if !g.OldRelease {
		inSync = r.InSync()
	}
	return &replica.Status{
		InSync:    inSync,
		ReplicaID: g.Node + "/r", LeaderReplicaID: leader, Term: 3, ConfigurationCurrent: !g.Replaying, AppliedIndex: CaughtUpIndex, CommitIndex: 8,
		Servers: append([]replica.Server{{ReplicaID: "n1/r", Voter: true}, {ReplicaID: "n2/r", Voter: true}}, g.ExtraServers...),
	}, nil
}

// ChangeMembership implements routing.RaftGroups.
func (groups) ChangeMembership(context.Context, transport.Group, nodev1.MembershipChange, string, uint64) (uint64, error) {
	return 9, nil
}

// TransferLeadership implements routing.RaftGroups.
func (groups) TransferLeadership(context.Context, transport.Group, string) error { return nil }

// noMetadata is the metadata group on a node that is not its leader.
type noMetadata struct{}

func (noMetadata) ProposeLocal(context.Context, []byte) (uint64, []byte, error) {
	return 0, nil, metadata.ErrNotLeader
}

func (noMetadata) ReadIndexLocal(context.Context) (uint64, error) { return 7, nil }

func (noMetadata) Join(context.Context, *nodev1.JoinRequest) (*nodev1.JoinResponse, error) {
	return nil, &fsm.Rejection{Reason: reason.WrongCluster, Message: "another cluster"}
}

func (noMetadata) DigestLog(context.Context, *nodev1.DigestLogRequest) (*nodev1.DigestLogResponse, error) {
	return nil, ErrUnreachable
}
