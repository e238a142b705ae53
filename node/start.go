package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/metadata"
	"github.com/streamhouse/streamhouse/cluster/peer"
	"github.com/streamhouse/streamhouse/cluster/replica"
	"github.com/streamhouse/streamhouse/cluster/timesync"
	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/connlimit"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/observability"
	"github.com/streamhouse/streamhouse/shard"
	"github.com/streamhouse/streamhouse/shard/upload"
	"github.com/streamhouse/streamhouse/storage/cache"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

const (
	leaveTimeout    = time.Second
	handOverTimeout = 5 * time.Second
	metaCacheBytes  = 8 << 20
)

// start starts the components in dependency order. The HTTP server starts early, so that /ready can report what a
// starting node is waiting for. Background tasks that change the cluster start last.
//
// Shutdown runs in reverse order. The background tasks stop first. The node then transfers its leaderships and lets
// requests in flight finish before it stops the components that serve them.
func (n *Node) start(ctx context.Context, st *stack) error {
	steps := []func(context.Context, *stack) error{
		n.startTLS,
		n.startFiles,
		n.holdClientsIfMoved,
		n.startClients,
		n.startAccess,
		n.startTracing,
		n.startHTTP,
		n.startStore,
		n.startNetwork,
		n.writeAddresses,
		n.startBootstrapServer,
		n.awaitPortMap,
		n.startCluster,
		n.startMetadata,
		n.startClock,
		n.chooseMode,
		n.newGuard,
		n.startEvents,
		n.startSchemaBackups,
		n.startPages,
		n.newMirrorSources,
		n.startShards,
		n.startVitals,
		n.startSampler,
		n.newBalancer,
		n.startBroker,
		n.startKafka,
		n.startGRPC,
		n.startCheckpoints,
		n.startController,
		n.startBalancer,
		n.startScrubber,
		n.startMerger,
		n.startMirrors,
		n.startMember,
		n.startInitialTopics,
	}
	for _, step := range steps {
		if err := step(ctx, st); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// startFiles locks the data directory and loads the node's identity.
func (n *Node) startFiles(_ context.Context, st *stack) error {
	lock, err := bootstrap.LockDir(n.cfg.DataDir)
	if err != nil {
		return err
	}
	st.push("lock", lock.Close)
	st.push("run file", n.recordShutdown)
	if err := n.removeAddresses(); err != nil { // A node that was killed has left the file behind.
		return err
	}
	n.identity, err = bootstrap.OpenIdentity(n.cfg.DataDir, n.cfg.NodeID, n.cfg.ClusterName)
	return err
}

// startTracing exports spans if the environment sets an endpoint. It starts early and therefore stops late, so that it
// can export the spans from the shutdown of other components.
func (n *Node) startTracing(ctx context.Context, st *stack) error {
	var err error
	if n.tracing, err = observability.NewTracing(ctx, n.cfg.NodeID); err != nil {
		return err
	}
	n.tracing.WarnIfPlaintext(n.log.With("logger", "otel"))
	st.push("tracing", n.tracing.Close)
	return nil
}

// startHTTP serves metrics and health checks. They stay available until the end of the shutdown.
func (n *Node) startHTTP(ctx context.Context, st *stack) error {
	if err := observability.BridgeRaftMetrics(n.reg); err != nil {
		return err
	}
	n.resolver = bootstrap.NewResolver(n.identity)
	n.registerMetrics(ctx)
	st.push("cache", n.blockCache.Close)
	l, err := n.env.Listen(ctx, n.cfg.HTTPAddr)
	if err != nil {
		return fmt.Errorf("--http-addr: %w", err)
	}
	cfg := httpConfig{
		Gatherer: n.reg, Ready: n.Ready, Access: httpAccess{n.auth, n.httpHosts()}, MetricsPublic: n.cfg.MetricsPublic, Logger: n.log,
	}
	if n.cfg.HTTPAPI {
		n.api = n.newAPI()
		cfg.API = n.api
	}
	srv := newHTTPServer(n.forMonitoring(l, n.ports.http), cfg)
	n.listeners[fsm.ListenerHTTP] = n.cfg.Advertised(l.Addr().String())
	st.push("http", serve(ctx, "http", n.fatal, srv.Run).stop)
	return nil
}

// lazyBucket gives the cache access to the object store. The cache is created before the store is opened, but does not
// read from it until it is open.
type lazyBucket struct{ node *Node }

// Stream implements cache.Source.
func (l lazyBucket) Stream(ctx context.Context, name string, offset, length int64, dst io.ReaderFrom) error {
	return object.NewStreamer(l.node.bucketNoRetry, object.RetryConfig{Metrics: l.node.objectMetrics}).Stream(ctx, name, offset, length, dst)
}

// registerMetrics registers the metrics that must be present from the first scrape, before their components have
// started.
func (n *Node) registerMetrics(ctx context.Context) {
	n.raftLogMetrics = raftlog.NewMetrics(n.reg)
	n.objectMetrics = object.NewMetrics(n.reg)
	n.clientMetrics = broker.NewMetrics(n.reg).WithTopics(n.cfg.MetricsTopics)
	n.blockCache = cache.New(lazyBucket{n}, cache.Config{
		CapacityBytes: n.cfg.CacheBytes, Registerer: n.reg,
		MaxAge: min(n.cfg.LogRetainAge, time.Hour), // like the default --object-grace, so that blocks do not outlive their object
	})
	gossip.RegisterMetrics(n.reg, n.resolver.Gossip.Load)
	metadata.RegisterMetrics(n.reg, n.resolver.Metadata.Load, n.cfg.MetricsTopics)
	observability.RegisterDisk(n.reg, n.cfg.DataDir)
	n.registerLogMetrics()
	f := promauto.With(n.reg)
	n.conns = f.NewGauge(prometheus.GaugeOpts{Name: "streamhouse_connections_active", Help: "Number of open client connections."})
	n.ports.gate = connlimit.NewGate(n.cfg.MaxConnections, n.cfg.MaxConnectionsPerHost, n.log, n.reg)
	f.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "streamhouse_ready", Help: "Whether the node is ready (1 if /ready returns 200, otherwise 0).",
	}, func() float64 {
		if n.Ready(ctx) != nil {
			return 0
		}
		return 1
	})
	for name, setting := range map[string]struct {
		help  string
		value float64
	}{
		"streamhouse_disk_min_free_bytes":     {"Value of --disk-min-free. Produce requests are rejected while less disk space is free.", float64(n.cfg.DiskMinFree)},
		"streamhouse_log_retain_age_seconds":  {"Value of --log-retain-age, in seconds. It is 0 if records are not removed from the node by age.", n.cfg.LogRetainAge.Seconds()},
		"streamhouse_log_limit_bytes":         {"Value of --log-max-bytes. Produce requests are rejected while the shard logs exceed this total size.", float64(n.cfg.LogMaxBytes)},
		"streamhouse_upload_interval_seconds": {"Value of --upload-interval. Records are uploaded once the oldest pending record is this old.", n.cfg.UploadInterval.Seconds()},
	} {
		f.NewGauge(prometheus.GaugeOpts{Name: name, Help: setting.help}).Set(setting.value)
	}
}

// startStore opens the object store. A new node waits until the store is reachable, because bootstrapping requires it.
// A node that has already joined a cluster can start while the store is unavailable.
func (n *Node) startStore(ctx context.Context, st *stack) error {
	b, err := n.openStore(ctx)
	if err != nil {
		return fmt.Errorf("--object-store %s: %w", object.Redact(n.cfg.ObjectStore), err)
	}
	n.store = object.NewMonitor(n.log, &n.events)
	n.uploads = upload.NewScheduler(n.cfg.UploadBytesPerSecond, n.reg)
	instrumented := object.WithMonitor(object.WithMetrics(object.WithTracing(b, n.tracing.Provider()), n.objectMetrics), n.store)
	n.bucketNoRetry = instrumented
	n.bucket = object.WithRetry(instrumented, object.RetryConfig{Metrics: n.objectMetrics})
	id := n.identity.Get()
	if id.MetadataReplicaID == "" {
		waitsFor := "the object store"
		n.waitingFor.Store(&waitsFor)
		probeBucket := object.WithRetry(instrumented, object.RetryConfig{IdleTimeout: n.storeTimeout / 4}) // retries at startup are not counted in the metrics
		err := bootstrap.RetryStore(ctx, n.log.With("logger", "node"), n.cfg.ObjectStore, n.storeTimeout, func(ctx context.Context) error {
			return object.Probe(ctx, probeBucket)
		})
		if err != nil {
			return fmt.Errorf("--object-store %s: %w", object.Redact(n.cfg.ObjectStore), err)
		}
		return nil
	}
	if err := checkEncryption(ctx, b, n.cfg.ObjectStore, n.log); err != nil {
		return fmt.Errorf("--object-store %s: %w", object.Redact(n.cfg.ObjectStore), err)
	}
	storeChecker := bootstrap.NewStoreChecker(n.bucket, n.cfg.ObjectStore, id, n.log.With("logger", "node"))
	verified, err := storeChecker.CheckOnce(ctx)
	if err != nil || verified {
		return err
	}
	n.bucketNoRetry = bootstrap.GuardBucket(instrumented, n.cfg.ObjectStore, id.ClusterID)
	n.bucket = object.WithRetry(n.bucketNoRetry, object.RetryConfig{Metrics: n.objectMetrics})
	st.push("store check", serve(ctx, "object store", n.fatal, storeChecker.Run).stop)
	return nil
}

// uploadConnections returns the limit for the parallel uploads of a shard or the merger, or nil if the object store is a
// directory. A disk has no limit for each connection, and parallel writes would only take memory and delay the log's fsyncs.
func (n *Node) uploadConnections() func() int {
	if strings.HasPrefix(n.cfg.ObjectStore, "file:") {
		return nil
	}
	return n.store.Connections
}

func (n *Node) openStore(ctx context.Context) (object.Bucket, error) {
	if n.env.Bucket != nil {
		return n.env.Bucket, nil
	}
	return object.Open(ctx, n.cfg.ObjectStore, object.WithLogger(n.log), object.WithConnWrapper(n.countStoreConn))
}

// startNetwork binds the gRPC, Kafka, Raft and gossip addresses, and starts node-to-node communication.
func (n *Node) startNetwork(ctx context.Context, st *stack) error {
	err := bootstrap.WaitForDNS(ctx, n.log.With("logger", "node"), n.cfg.OwnNames())
	if err != nil {
		return err
	}
	if n.grpc, err = n.env.Listen(ctx, n.cfg.GRPCAddr); err != nil {
		return fmt.Errorf("--grpc-addr: %w", err)
	}
	st.push("grpc listener", func() error { return ignoreClosed(n.grpc.Close()) })
	n.listeners[fsm.ListenerGRPC] = n.cfg.AdvertisedClient(n.grpc.Addr().String())
	if err := n.listenKafka(ctx, st); err != nil {
		return err
	}
	n.commitDelay = shard.NewCommitDelay(n.cfg.MaxCommitDelay, n.env.CPUUsage, n.reg)
	n.transport, err = transport.Listen(ctx, transport.Config{
		Addr: n.cfg.RaftAddr, Resolver: n.resolver, Listen: n.listenForNodes, Dial: n.dialNode, TLS: n.ports.raft, Logger: n.log,
		Registerer: n.reg, CommitDelay: n.commitDelay.Current,
	})
	if err != nil {
		return fmt.Errorf("--raft-addr: %w", err)
	}
	st.push("transport", n.transport.Close)
	id := n.identity.Get()
	self := gossip.Member{
		NodeID: n.cfg.NodeID, Incarnation: id.Incarnation, Zone: n.cfg.Zone, BootstrapExpect: n.cfg.BootstrapExpect,
		RaftAddr: n.cfg.Advertised(n.transport.Addr().String()), StartedMs: uint64(time.Now().UnixMilli()),
	}
	if space, err := disk.StatSpace(n.cfg.DataDir); err == nil { // The controller may see this node before its reporter runs.
		self.RejectsWrites = space.Free < n.cfg.DiskMinFree
	}
	if id.MetadataReplicaID != "" {
		self.ClusterID = id.ClusterID
		n.transport.SetClusterID(id.ClusterID)
	}
	if n.cfg.AdvertiseAddr != "" {
		self.GossipAddr = n.cfg.Advertised(n.cfg.GossipAddr)
	}
	gossipTransport, err := n.env.Gossip(n.cfg.GossipAddr)
	if err != nil {
		return fmt.Errorf("--gossip-addr: %w", err)
	}
	n.gossip, err = gossip.New(ctx, gossip.Config{
		Self: self, ClusterName: n.cfg.ClusterName, BindAddr: n.cfg.GossipAddr, Seeds: n.cfg.Join,
		KnownPeers: n.resolver.GossipAddrs, Transport: gossipTransport, TLS: n.ports.gossip, Logger: n.log,
	})
	if err != nil {
		return fmt.Errorf("--gossip-addr: %w", err)
	}
	st.push("gossip", func() error { return n.gossip.Leave(leaveTimeout) })
	n.resolver.Gossip.Store(n.gossip)
	st.push("gossip rejoin", serve(ctx, "gossip", n.fatal, n.gossip.Run).stop)
	st.push("transport listener", serve(ctx, "transport", n.fatal, n.transport.Run).stop)
	n.peers = peer.New(peer.Config{Transport: n.transport, Resolver: n.resolver, TracerProvider: n.tracing.Provider()})
	st.push("peers", n.peers.Close)
	return nil
}

func ignoreClosed(err error) error {
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// startCluster bootstraps or joins a cluster if the node is new.
func (n *Node) startCluster(ctx context.Context, _ *stack) error {
	if err := bootstrap.EnsureMember(ctx, n.bootstrapConfig()); err != nil {
		return err
	}
	clusterID := n.identity.Get().ClusterID
	n.transport.SetClusterID(clusterID)
	return n.gossip.SetClusterID(clusterID)
}

func (n *Node) bootstrapConfig() bootstrap.Config {
	return bootstrap.Config{
		NodeID: n.cfg.NodeID, ClusterName: n.cfg.ClusterName, DataDir: n.cfg.DataDir, ObjectStore: n.cfg.ObjectStore,
		Shards: n.cfg.Shards, AutoShards: n.cfg.AutoShards, SecurityMode: n.cfg.InitialSecurity, BootstrapExpect: n.cfg.BootstrapExpect, Listeners: n.listeners,
		Identity: n.identity, Gossip: n.gossip, Peers: n.peers, Bucket: n.bucket, OnRecovery: n.holdClientsIfACLsAreIgnored,
		OnWait: func(dependency string) { n.waitingFor.Store(&dependency) }, Logger: n.log.With("logger", "node"),
	}
}

// startMetadata opens this node's replica of the metadata group.
func (n *Node) startMetadata(ctx context.Context, st *stack) error {
	cfg := n.bootstrapConfig()
	var err error
	if n.group, err = bootstrap.OpenMetadata(ctx, cfg, n.metadataConfig); err != nil {
		return err
	}
	st.push("metadata", n.group.Close)
	n.resolver.Metadata.Store(n.group)
	n.metadata.Store(n.group)
	st.push("metadata loop", serve(ctx, "metadata", n.fatal, n.group.Run).stop)
	n.member = bootstrap.NewMember(cfg, n.group)
	return nil
}

// startClock starts to compare this node's clock with the others, before any component stores a time.
func (n *Node) startClock(ctx context.Context, st *stack) error {
	n.clock = timesync.New(timesync.Config{NodeID: n.cfg.NodeID, View: n.group.View, Peers: n.peers, Logger: n.log.With("logger", "node")})
	st.push("clock", serve(ctx, "clock", n.fatal, n.clock.Run).stop)
	return nil
}

func (n *Node) metadataConfig(replicaID, dir string) metadata.Config {
	return metadata.Config{
		Replica: replica.Config{
			Dir: dir, Group: transport.Metadata, ID: replicaID,
			Addr: n.gossip.Self().RaftAddr, Store: replica.Bolt, Transport: n.transport, Timeouts: n.timeouts(metadataCommitTimeout),
			Logger: n.log, LogCacheBytes: n.env.MetadataCacheBytes, Writes: n.raftLogMetrics.Metadata, Disk: n.env.Disk, Events: &n.events,
			Fitness: n.gossip.Fitness, SuccessorRank: n.metadataSuccessorRank,
		},
		Peers: n.peers, Fatal: n.fatal, Logger: n.log,
	}
}

// Raft commit timeouts, which pace the retries of an idle leader. The metadata group uses a shorter one, because callers
// wait until its followers have caught up. Shards use a longer one, because frequent timers would waste CPU time on an
// idle node.
const (
	metadataCommitTimeout = 100 * time.Millisecond
	shardCommitTimeout    = 200 * time.Millisecond
)

func (n *Node) timeouts(commit time.Duration) replica.Timeouts {
	t := n.cfg.Raft
	t.Commit = commit
	return t
}

// startMember registers this node in the metadata and persists the addresses of the other nodes.
func (n *Node) startMember(ctx context.Context, st *stack) error {
	st.push("member", serve(ctx, "member", n.fatal, n.member.Run).stop)
	st.push("quorum log", serve(ctx, "quorum log", n.fatal, n.member.LogLeaderless).stop)
	return nil
}
