package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/streamhouse/streamhouse/admin"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/charts"
	"github.com/streamhouse/streamhouse/broker/host"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/broker/scrub"
	"github.com/streamhouse/streamhouse/cluster/balancer"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/changes"
	"github.com/streamhouse/streamhouse/cluster/controller"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/cluster/peer"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	"github.com/streamhouse/streamhouse/cluster/timesync"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/cluster/vitals"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/internal/clients"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/events"
	"github.com/streamhouse/streamhouse/internal/portmap"
	"github.com/streamhouse/streamhouse/listener/httpapi"
	"github.com/streamhouse/streamhouse/listener/kafka"
	"github.com/streamhouse/streamhouse/mirror"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source"
	"github.com/streamhouse/streamhouse/node/config"
	"github.com/streamhouse/streamhouse/observability"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/merge"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/cache"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/page"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// stopTimeout limits a graceful shutdown. failedStopTimeout limits the shutdown after a fatal error.
const (
	stopTimeout       = 45 * time.Second
	failedStopTimeout = 10 * time.Second
)

// ErrRejoin is returned by Run after a removed node has moved its files aside, or a wiped node has replaced its
// incarnation. The caller should then run Successor.
var ErrRejoin = errors.New("the node must join the cluster again with a new incarnation")

// Node is one StreamHouse server.
type Node struct {
	cfg    config.Config
	env    Env
	logger *observability.Logger
	log    *slog.Logger          // shorthand for logger.Logger
	audit  *observability.Logger // the same as logger without --audit-file
	// storeTimeout is how long a new node waits for the object store at startup. Tests shorten it.
	storeTimeout time.Duration

	stopping   atomic.Bool            // shutdown has started
	failed     atomic.Bool            // the shutdown was caused by a fatal error
	serving    atomic.Bool            // all components are running
	waitingFor atomic.Pointer[string] // what the node is waiting for before it can join a cluster
	// awaitedTopic explains why the topics of --create-topics do not all exist yet. It is nil once they do.
	awaitedTopic atomic.Pointer[error]
	// stopBootstrapServer stops the server that responds to clients until the node has joined a cluster.
	stopBootstrapServer func() error

	fatalErr atomic.Pointer[error] // the first fatal error
	cancel   context.CancelFunc    // set by Run

	// The remaining fields are the node's components. They are set during startup and do not change afterwards.
	reg            *charts.Registry
	sampler        *charts.Sampler
	vitals         *vitals.Monitor
	traffic        vitals.Traffic
	raftLogMetrics raftlog.Metrics
	tracing        *observability.Tracing // nil if tracing is disabled
	objectMetrics  *object.Metrics
	clientMetrics  *broker.Metrics
	events         events.Log
	clients        *clients.Table
	ports          ports
	auth           *auth.Authorizer
	metadata       lazyMetadata
	conns          prometheus.Gauge
	blockCache     *cache.Cache
	pages          *page.Cache
	identity       *bootstrap.IdentityFile
	filesSetAside  bool
	bucket         object.Bucket
	store          *object.Monitor
	uploads        *upload.Scheduler
	bucketNoRetry  object.Bucket // the object store without retries
	reporter       *host.Reporter
	meter          balancer.Meter
	balancer       *balancer.Balancer
	listeners      map[string]string       // advertised client addresses, by listener name
	kafka          map[string]net.Listener // Kafka listeners, by listener name
	portMap        portmap.Map             // from --advertise-file
	grpc           net.Listener
	transport      *transport.Transport
	commitDelay    *shard.CommitDelay
	resolver       *bootstrap.Resolver
	gossip         *gossip.Gossip
	liveness       *changes.Liveness
	peers          *peer.Pool
	group          *metadata.Group
	guard          *recovery.Guard
	checkpointer   *recovery.Checkpointer
	member         *bootstrap.Member
	shards         *host.Host
	groups         *host.Replicas
	broker         *broker.Broker
	admin          *admin.Admin
	queues         routing.QueueNode
	api            *httpapi.Server // nil without --http-api
	kafkaServer    *kafka.Server   // nil without a Kafka listener
	scrubber       *scrub.Scrubber
	controller     *controller.Controller
	clock          *timesync.Monitor
	merger         *merge.Merger
	sources        *source.Pool
	copier         *copier.Copier
	mirrors        *mirror.Controller
}

// NewWithEnv validates the settings and returns a node that is not started yet. The node uses the dependencies in env.
func NewWithEnv(cfg config.Config, env Env) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	env.setDefaults()
	logger, err := observability.NewBufferedLogger(env.Logs, cfg.LogFormat, cfg.LogLevel, cfg.NodeID)
	if err != nil {
		return nil, err
	}
	if _, isFile := env.Logs.(*os.File); isFile { // Only a file outlives a crash.
		logger.AwaitLines()
	}
	return newNode(cfg, env, logger), nil
}

// Successor returns the node to run after ErrRejoin. It shares this node's logger, and never bootstraps a cluster.
func (n *Node) Successor() *Node {
	cfg := n.cfg
	cfg.BootstrapExpect, cfg.Rejoin = 0, cfg.Rejoin && !n.filesSetAside
	next := newNode(cfg, n.env, n.logger)
	next.portMap = n.portMap // Its file is gone, and the process still has the same ports.
	return next
}

func newNode(cfg config.Config, env Env, logger *observability.Logger) *Node {
	n := &Node{
		cfg: cfg, env: env, logger: logger, audit: logger, log: logger.Logger, storeTimeout: bootstrap.StoreWait,
		stopBootstrapServer: func() error { return nil }, listeners: make(map[string]string), kafka: make(map[string]net.Listener),
	}
	if len(cfg.CreateTopics) > 0 {
		n.awaitedTopic.Store(new(errors.New("the topics of --create-topics have not been created yet")))
	}
	return n
}

// Logger returns the node's logger, for messages about the whole process.
func (n *Node) Logger() *slog.Logger { return n.log }

// Metadata returns the metadata that the node has applied, or nil if it has not finished starting.
func (n *Node) Metadata() *fsm.View {
	if !n.serving.Load() {
		return nil
	}
	return n.group.View()
}

// Metrics returns the node's metrics, or nil if it has not finished starting.
func (n *Node) Metrics() prometheus.Gatherer {
	if !n.serving.Load() {
		return nil
	}
	return n.reg
}

// Run starts the node and blocks until ctx is done or a fatal error occurs. It returns nil after a clean shutdown. Run
// must be called only once.
func (n *Node) Run(ctx context.Context) error {
	ctx, n.cancel = context.WithCancel(ctx)
	defer n.cancel()
	logs := serve(ctx, "log", n.fatal, n.logger.Run)
	defer func() { _ = logs.stop() }() // the logger stops last and never fails
	build := observability.Build()
	n.log.Info("starting node", "version", build.Version, "revision", build.Revision, "data_dir", n.cfg.DataDir, "settings", n.cfg.GivenText())
	n.events.Record(events.Event{
		Kind: events.KindNode, Node: n.cfg.NodeID, Key: "started/" + build.Version, Message: events.Witnesses + " started with version " + build.Version + ".",
	})
	n.reg = charts.NewRegistry(observability.NewRegistry(time.Now()))
	st := &stack{log: n.log}
	startErr := n.start(ctx, st)
	if startErr == nil {
		n.serving.Store(true)
		n.log.Info("node is up", "grpc", n.grpc.Addr().String(), "addresses", n.addressesText())
		<-ctx.Done()
	}
	err := disk.ExplainPermission(n.exitReason(ctx, startErr))
	n.stopping.Store(true)
	if n.cfg.Rejoin && len(n.cfg.Join) > 0 && bootstrap.WasRemoved(err) { // without --join, a new node could not find the cluster
		return n.setAside(st)
	}
	if errors.Is(err, bootstrap.ErrNewIncarnation) {
		if err = n.unwind(st); err == nil {
			return ErrRejoin
		}
		n.log.Error("node failed", "error", err)
		return err
	}
	n.failed.Store(err != nil)
	if err != nil {
		n.log.Error("node failed", "error", err)
	} else {
		n.log.Info("stopping node")
	}
	stopErr := n.unwind(st)
	if err != nil {
		if stopErr != nil {
			n.log.Warn("failed to stop some components", "error", stopErr)
		}
		return err
	}
	return stopErr
}

// setAside stops a removed node, and moves its files aside once no component can write to them.
func (n *Node) setAside(st *stack) error {
	var asideDir string
	err := n.unwind(st)
	if err == nil {
		asideDir, err = bootstrap.SetAside(n.cfg.DataDir)
	}
	if err != nil {
		err = fmt.Errorf("--rejoin: %w", err)
		n.log.Error("node failed", "error", err)
		return err
	}
	n.filesSetAside = true
	n.log.Warn("node was removed from the cluster; rejoining as a new node; the old files can be deleted", "old_files", asideDir)
	return ErrRejoin
}

// exitReason returns the error that stopped the node, or nil if the shutdown was requested.
func (n *Node) exitReason(ctx context.Context, startErr error) error {
	if err := n.fatalErr.Load(); err != nil {
		return *err
	}
	if ctx.Err() == nil {
		return startErr
	}
	return nil
}

// unwind stops all components. A component can block indefinitely on a hung disk. The process is about to exit anyway,
// so unwind waits only for a limited time.
func (n *Node) unwind(st *stack) error {
	limit := stopTimeout
	if n.failed.Load() {
		limit = failedStopTimeout
	}
	done := make(chan error, 1)
	go func() { done <- st.unwind() }()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		return fmt.Errorf("some components did not stop within %s; a disk may be hung", limit)
	}
}

// fatal shuts the node down with err. Only the first call has an effect. It does not block.
func (n *Node) fatal(err error) {
	if n.fatalErr.CompareAndSwap(nil, &err) {
		n.cancel()
	}
}

// Ready returns nil if the node is serving, or an error with the reason. It does not block.
func (n *Node) Ready(context.Context) error {
	switch {
	case n.stopping.Load():
		return errors.New("the node is shutting down")
	case !n.serving.Load():
		if dependency := n.waitingFor.Load(); dependency != nil {
			return errors.New("the node is starting: waiting for " + *dependency)
		}
		return errors.New("the node is starting")
	}
	if err := cmp.Or(n.guard.Err(), n.group.Ready()); errors.Is(err, metadata.ErrNoLeader) {
		return fmt.Errorf("%w; %s", err, n.member.Membership())
	} else if err != nil {
		return err
	}
	if n.metadata.awaitsMode() {
		return errors.New("the node has moved to the network, and has not checked the security mode yet")
	}
	if s := n.group.View().Access(); n.cfg.BootstrapAdminFile != "" && s.Mode() == access.Enforce && !s.HasAdmin() {
		return errors.New("the first administrator has not been created yet")
	}
	// A new cluster starts at level 1, and rejects most features until the controller has raised it. On a single node,
	// that takes milliseconds, in which a test that only waits for readiness would fail. More nodes may have to wait for
	// each other.
	if n.cfg.BootstrapExpect == 1 && len(n.cfg.Join) == 0 && n.group.View().FeatureLevel() == 1 {
		return errors.New("the new cluster has not reached its feature level yet")
	}
	if err := n.awaitedTopic.Load(); err != nil {
		return *err
	}
	return n.member.Ready()
}
