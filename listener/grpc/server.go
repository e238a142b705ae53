package grpc

import (
	"errors"
	"log/slog"
	"net"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/grpcserver"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/internal/tracing"
)

const (
	// streamWindowBytes is how much a client can send on a stream before the node reserves memory for the message.
	// connWindowBytes is the flow control window of the whole connection.
	streamWindowBytes = 1 << 20
	connWindowBytes   = 16 << 20
)

// Config configures the public services.
type Config struct {
	Broker *broker.Broker
	Admin  *admin.Admin
	// ClusterID is the ID of the node's cluster. RPCs that expect another are rejected.
	ClusterID string
	// ClusterName is the name that GetSecurity reports.
	ClusterName string
	// MaxInflightBytes limits the total size of requests in flight. The same limit applies separately to unread
	// responses. The default is 64 MiB.
	MaxInflightBytes int64
	// MaxRequestBytes limits the size of a request or a stream message. The default is 16 MiB.
	MaxRequestBytes int
	// MaxWaitingBytes limits the buffered parts of requests that are waiting for memory. 0 means no limit.
	MaxWaitingBytes int64
	// Logger and Registerer may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// TracerProvider creates the spans of RPCs. It may be nil.
	TracerProvider trace.TracerProvider
}

// untracedMethods lists the health check methods, which get no span. Streams are traced separately, with one span per
// request.
var untracedMethods = []string{healthpb.Health_Check_FullMethodName, healthpb.Health_List_FullMethodName}

// Server implements the public gRPC services of one node.
type Server struct {
	options      []grpc.ServerOption
	guard        *grpcserver.Guard
	errorCounter *errorCounter
	admission    *admission
	service      *service
	clusterName  string
	// maxMessageBytes is twice the request limit, so that a slightly oversized request is read and gets a descriptive
	// error.
	maxMessageBytes int
	maxWaitingBytes int64
}

// NewServer returns the public services. To serve them, create a grpc.Server with Options and pass it to Register.
func NewServer(cfg Config) (*Server, error) {
	if cfg.Broker == nil || cfg.Admin == nil {
		return nil, errors.New("grpc: Broker and Admin must be set")
	}
	if cfg.MaxRequestBytes <= 0 {
		cfg.MaxRequestBytes = routing.DefaultMaxRequestBytes
	}
	g := grpcserver.NewGuard(grpcserver.Config{
		Name: "rpc", Callers: "clients", MaxInflightBytes: cfg.MaxInflightBytes, MaxRequestBytes: cfg.MaxRequestBytes,
		Deadline: routing.DefaultDeadline, LargeResponses: largeResponseMethods(), Auth: cfg.Broker.Auth(),
		Logger: cfg.Logger, Registerer: cfg.Registerer,
	})
	counter := &errorCounter{broker: cfg.Broker}
	own := clusterCheck{id: cfg.ClusterID, auth: cfg.Broker.Auth()}
	admit := &admission{auth: cfg.Broker.Auth(), guard: g, undecided: newSlots(maxUndecided), unauthenticated: newSlots(maxUnauthenticated)}
	s := &Server{
		guard: g, errorCounter: counter, admission: admit, service: &service{broker: cfg.Broker, Admin: cfg.Admin, guard: g},
		maxMessageBytes: 2 * cfg.MaxRequestBytes, maxWaitingBytes: cfg.MaxWaitingBytes, clusterName: cfg.ClusterName,
	}
	s.options = []grpc.ServerOption{
		grpc.InitialWindowSize(streamWindowBytes), grpc.InitialConnWindowSize(connWindowBytes),
		grpc.MaxRecvMsgSize(s.maxMessageBytes), g.Codec(), grpc.InTapHandle(own.tap(counter.tap(g, admit))),
		grpc.ChainUnaryInterceptor(own.unary, s.service.markUnfit, counter.unary, g.Unary),
		grpc.ChainStreamInterceptor(counter.stream, admit.stream, g.Stream),
	}
	if cfg.TracerProvider != nil {
		s.options = append([]grpc.ServerOption{grpc.ChainUnaryInterceptor(tracing.UnaryServer(cfg.TracerProvider, untracedMethods...))}, s.options...)
	}
	return s, nil
}

// Options returns the options that the grpc.Server requires. Pass them after your own options.
func (s *Server) Options() []grpc.ServerOption { return s.options }

// Listener wraps l for the server. Without the wrapper, a request counts toward the in-flight limit only once it is
// fully received, and client certificates are ignored.
func (s *Server) Listener(l net.Listener) net.Listener {
	return &inflight.Listener{
		Listener: l, Requests: s.guard.Requests, Responses: s.guard.Responses, MaxMessageBytes: s.maxMessageBytes, Logger: s.guard.Logger(),
		WindowBytes: streamWindowBytes, MaxWaitingBytes: s.maxWaitingBytes,
	}
}

// Limiters returns the limits on the bytes of requests and responses in flight, so that another listener can share
// them.
func (s *Server) Limiters() (requests, responses *inflight.Limiter) {
	return s.guard.Requests, s.guard.Responses
}

// Idle reports whether no client is waiting for a response.
func (s *Server) Idle() bool { return s.guard.Idle() }

// Register registers the services, including server reflection.
func (s *Server) Register(r reflection.GRPCServer) {
	r.RegisterService(s.errorCounter.service(*s.admission.service(*s.guard.Service(streamhousev1.StreamHouseService_ServiceDesc))), s.service)
	r.RegisterService(s.errorCounter.service(*s.admission.service(*s.guard.Service(streamhousev1.QueueService_ServiceDesc))), s.service)
	r.RegisterService(s.admission.service(*s.guard.Service(streamhousev1.ClusterService_ServiceDesc)), s.service)
	r.RegisterService(s.admission.service(*s.guard.Service(streamhousev1.ScalingService_ServiceDesc)), s.service)
	r.RegisterService(s.admission.service(*s.guard.Service(streamhousev1.MirrorService_ServiceDesc)), s.service)
	r.RegisterService(s.admission.service(*s.guard.Service(streamhousev1.SecurityService_ServiceDesc)),
		&securityService{admin: s.admission.auth.Admin(), clusterName: s.clusterName})
	if schemas := s.service.broker.Registry(); schemas != nil {
		r.RegisterService(s.admission.service(*s.guard.Service(streamhousev1.SchemaService_ServiceDesc)), &schemaService{registry: schemas})
	}
	reflection.Register(r)
}

// service implements StreamHouseService, ClusterService, ScalingService, MirrorService and QueueService. It translates
// the requests of the data path, and Admin serves the others directly.
type service struct {
	// Unlike the Unimplemented types, these supply no RPCs, so a missing or misnamed method does not compile.
	streamhousev1.UnsafeStreamHouseServiceServer
	streamhousev1.UnsafeClusterServiceServer
	streamhousev1.UnsafeScalingServiceServer
	streamhousev1.UnsafeMirrorServiceServer
	streamhousev1.UnsafeQueueServiceServer

	*admin.Admin
	broker *broker.Broker
	guard  *grpcserver.Guard
}

var (
	_ streamhousev1.StreamHouseServiceServer = (*service)(nil)
	_ streamhousev1.ClusterServiceServer     = (*service)(nil)
	_ streamhousev1.ScalingServiceServer     = (*service)(nil)
	_ streamhousev1.QueueServiceServer       = (*service)(nil)
	_ streamhousev1.MirrorServiceServer      = (*service)(nil)
)
