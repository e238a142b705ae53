package routing

import (
	"context"
	"errors"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

// messageOverhead is the number of bytes by which a message between nodes may exceed the limit for client requests.
const messageOverhead = 1 << 20

// MetadataGroup is the part of the metadata group that serves other nodes. *metadata.Group implements it.
// Implementations must be safe for concurrent use.
type MetadataGroup interface {
	// ProposeLocal commits an encoded command and returns its index and encoded result. It works only on the leader.
	ProposeLocal(ctx context.Context, cmd []byte) (index uint64, result []byte, err error)
	// ReadIndexLocal returns an index that covers everything committed before the call. It works only on the leader.
	ReadIndexLocal(ctx context.Context) (uint64, error)
}

// Joiner adds nodes to the cluster. It works only on the metadata leader. Implementations must be safe for concurrent
// use.
type Joiner interface {
	// Join registers a node. It returns a *fsm.Rejection if the node is rejected.
	Join(ctx context.Context, req *nodev1.JoinRequest) (*nodev1.JoinResponse, error)
}

// Digests computes checksums over the logs of this node's replicas. *scrub.Scrubber implements it. Implementations must
// be safe for concurrent use.
type Digests interface {
	// DigestLog serves the RPC of the same name. It may block until it is allowed to read the log.
	DigestLog(ctx context.Context, req *nodev1.DigestLogRequest) (*nodev1.DigestLogResponse, error)
}

// RaftGroups describes and changes this node's replicas of Raft groups. *host.Replicas implements it. Implementations
// must be safe for concurrent use.
type RaftGroups interface {
	// Status returns the status of this node's replica. It fails with SHARD_NOT_FOUND if there is none.
	Status(g transport.Group) (*replica.Status, error)
	// ChangeMembership changes one server in the group's configuration. It works only on the leader.
	ChangeMembership(ctx context.Context, g transport.Group, change nodev1.MembershipChange, replicaID string, previousIndex uint64) (uint64, error)
	// TransferLeadership transfers the group's leadership to the given replica. It works only on the leader.
	TransferLeadership(ctx context.Context, g transport.Group, replicaID string) error
}

// ServerConfig configures the service that other nodes call.
type ServerConfig struct {
	// Replicas finds this node's shard replicas. Groups covers all of this node's Raft groups, including the metadata
	// group.
	Replicas Replicas
	Groups   RaftGroups
	Metadata MetadataGroup
	Joiner   Joiner
	Digests  Digests
	// View returns the latest metadata that this node has applied. If it is nil, a request may name any partitions.
	View func() *fsm.View
	// Peers relays status queries to leaders. If it is nil, a replica responds with its own status.
	Peers Peers
	// Report returns this node's report; see host.Reporter. It may be nil.
	Report func(ctx context.Context) *NodeReport
	// Lag describes the consumer groups that this node coordinates. If it is nil, requests for them fail.
	Lag LagMonitor
	// Balancer describes the load. If it is nil, requests for the load and the balance plan fail.
	Balancer Balancer
	// Mirrors describes the mirrors. If it is nil, requests about them fail.
	Mirrors Mirrors
	// Events holds this node's recent events. It may be nil.
	Events *events.Log
	// Clients counts what this node's clients do. If it is nil, requests for its rows fail.
	Clients *clients.Table
	// Sampler holds this node's samples for the charts. If nil, the node has none.
	Sampler *charts.Sampler
	// ServeKafka serves a forwarded Kafka request and returns the body of the response. It is nil on a node without a
	// Kafka listener.
	ServeKafka func(ctx context.Context, r KafkaRequest) ([]byte, error)
	// MaxInflightBytes limits the total size of other nodes' requests in flight. Clients have a separate limit. The
	// default is 64 MiB.
	MaxInflightBytes int64
	// MaxRequestBytes is the size limit of a client's request; messages between nodes may be slightly larger. The
	// default is 16 MiB.
	MaxRequestBytes int
	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// TracerProvider creates spans for RPCs that are part of a traced request. It may be nil.
	TracerProvider trace.TracerProvider
}

// DefaultMaxRequestBytes is the default size limit of a client's request.
const DefaultMaxRequestBytes = 16 << 20

// Server implements NodeService for one node.
type Server struct {
	options []grpc.ServerOption
	guard   *grpcserver.Guard
	service *service
}

// NewServer returns the service that other nodes call. To serve it, create a grpc.Server with Options and pass it to
// Register.
func NewServer(cfg ServerConfig) (*Server, error) {
	switch {
	case cfg.Replicas == nil:
		return nil, errors.New("routing: Replicas must be set")
	case cfg.Groups == nil:
		return nil, errors.New("routing: Groups must be set")
	case cfg.Metadata == nil:
		return nil, errors.New("routing: Metadata must be set")
	case cfg.Joiner == nil:
		return nil, errors.New("routing: Joiner must be set")
	case cfg.Digests == nil:
		return nil, errors.New("routing: Digests must be set")
	}
	if cfg.Report == nil {
		cfg.Report = func(context.Context) *NodeReport { return nil }
	}
	if cfg.Sampler == nil {
		cfg.Sampler = charts.NewSampler(charts.SamplerConfig{})
	}
	if cfg.MaxRequestBytes <= 0 {
		cfg.MaxRequestBytes = DefaultMaxRequestBytes
	}
	maxBytes := cfg.MaxRequestBytes + messageOverhead
	g := grpcserver.NewGuard(grpcserver.Config{
		Name: "node_rpc", Callers: "nodes", MaxInflightBytes: cfg.MaxInflightBytes, MaxRequestBytes: maxBytes, Deadline: DefaultDeadline,
		Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	s := &Server{
		options: []grpc.ServerOption{
			grpc.MaxRecvMsgSize(maxBytes), g.Codec(), grpc.InTapHandle(tracing.ExtractContext),
			grpc.ChainUnaryInterceptor(g.Unary), grpc.ChainStreamInterceptor(g.Stream),
		},
		guard:   g,
		service: &service{cfg: cfg, polls: NewPolls()},
	}
	if cfg.TracerProvider != nil {
		s.options = append([]grpc.ServerOption{grpc.ChainUnaryInterceptor(tracing.ChildUnaryServer(cfg.TracerProvider))}, s.options...)
	}
	return s, nil
}

// Options returns the options that the grpc.Server requires. Pass them after your own options.
func (s *Server) Options() []grpc.ServerOption { return s.options }

// Register registers the service.
func (s *Server) Register(r grpc.ServiceRegistrar) {
	r.RegisterService(s.guard.Service(nodev1.NodeService_ServiceDesc), s.service)
}

// EndPolls makes all current and future Fetch and AwaitTails RPCs return without waiting. It is idempotent.
func (s *Server) EndPolls() { s.service.polls.End() }
