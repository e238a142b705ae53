package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/streamhouse/streamhouse/admin"
	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/host"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/broker/registry"
	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/cluster/bootstrap"
	"github.com/streamhouse/streamhouse/cluster/controller"
	"github.com/streamhouse/streamhouse/cluster/gossip"
	"github.com/streamhouse/streamhouse/cluster/recovery"
	clientgrpc "github.com/streamhouse/streamhouse/listener/grpc"
	"github.com/streamhouse/streamhouse/mirror/groups"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/segment"
)

// lagIndexCacheBytes limits the segment indexes that are cached for finding the lag of consumer groups in seconds.
const lagIndexCacheBytes = 1 << 20

// startShards runs the shard replicas that the metadata assigns to this node.
func (n *Node) startShards(ctx context.Context, st *stack) error {
	if n.cfg.LogRetainAge > 0 {
		if err := bootstrap.RemoveAsideRecords(n.cfg.DataDir); err != nil {
			n.log.Warn("failed to delete the records of the removed node; retrying at the next start", "error", err)
		}
	}
	n.shards = host.New(host.Config{
		NodeID: n.cfg.NodeID, Dir: filepath.Join(n.cfg.DataDir, "shards"), RaftAddr: n.gossip.Self().RaftAddr,
		Metadata: n.group, Peers: n.peers, Transport: n.transport, Uploads: n.bucket, Timeouts: n.timeouts(shardCommitTimeout),
		Settings: n.cfg.Settings, UploadConnections: n.uploadConnections(), Scheduler: n.uploads, CommitDelay: n.commitDelay,
		Groups:    &recovery.GroupBackups{Bucket: n.bucket, Grace: n.cfg.ObjectGrace, Logger: n.log},
		LogWrites: n.raftLogMetrics.Shards, Disk: n.env.Disk, TracerProvider: n.tracing.Provider(),
		Events: &n.events, Fatal: n.fatal, Logger: n.log, Registerer: n.reg, MetricsTopics: n.cfg.MetricsTopics, MetricsLagSeries: n.cfg.MetricsLagSeries,
		OnAppend: n.meter.CountIn, Alive: n.alive, Fitness: n.gossip.Fitness, MetadataReplica: n.group.Replica(),
		GroupSource: groups.NewTakeovers(n.group, n.sources, n.reg), Queues: &n.queues, AwaitClock: n.clock.Await,
	})
	shards := serve(ctx, "shards", n.fatal, n.shards.Run)
	st.push("shards", shards.stop)
	n.startGuard(ctx, st, shards)
	n.newMerger()
	n.startReporter(ctx, st)
	return nil
}

// startBroker starts the broker, which serves client requests from the shards and the object store.
func (n *Node) startBroker(ctx context.Context, st *stack) error {
	n.groups = host.NewReplicas(n.group.Replica(), n.shards, n.group.View)
	router, err := routing.New(routing.Config{
		NodeID: n.cfg.NodeID, View: n.group.View, Replicas: n.shards, Peers: n.peers, Fitness: n.gossip.Fitness, TracerProvider: n.tracing.Provider(),
	})
	if err != nil {
		return err
	}
	n.broker, err = broker.New(broker.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Commands: n.group, Auth: n.auth, Router: router,
		Registry:       registry.New(registry.Config{Metadata: n.group, Auth: n.auth, Registerer: n.reg, AwaitMirror: n.awaitMirroredSchemas}),
		History:        prefetch.New(n.blockCache, n.pages),
		Pages:          n.pages,
		CountBytes:     n.meter.CountOut,
		Alive:          n.alive,
		MaxRecordBytes: n.cfg.MaxRecordBytes, MaxRequestBytes: n.cfg.MaxRequestBytes,
		Logger: n.log, Metrics: n.clientMetrics, TracerProvider: n.tracing.Provider(),
	})
	if err != nil {
		return err
	}
	st.push("broker", serve(ctx, "broker", n.fatal, n.broker.Run).stop)
	n.newMirrors(router)
	return n.startAdmin(ctx, st, router)
}

func (n *Node) upgradeHeld(ctx context.Context) (bool, error) {
	return recovery.UpgradeHeld(ctx, n.bucket, n.group.View().ClusterID())
}

// startAdmin starts the component that serves the requests of operators.
func (n *Node) startAdmin(ctx context.Context, st *stack, router *routing.Router) (err error) {
	n.admin, err = admin.New(admin.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Commands: n.group, Broker: n.broker, Router: router,
		Segments:    segment.NewReader(object.RangeReader{Getter: n.bucket}, lagIndexCacheBytes),
		Status:      n.groups.Status,
		FreshNodes:  n.freshNodes,
		Membership:  n.member.Membership,
		ObjectStore: object.Redact(n.cfg.ObjectStore),
		Report:      n.reporter.Report,
		Balance:     n.balancer.Report,
		Mirrors:     n.mirrors,
		Events:      &n.events,
		MergePolicy: n.mergePolicy(),
		BucketPrice: n.cfg.ObjectStorePrice,
		HoldUpgrade: func(ctx context.Context, hold bool) error {
			return recovery.HoldUpgrade(ctx, n.bucket, n.group.View().ClusterID(), hold)
		},
		UpgradeHeld:    n.upgradeHeld,
		UndeleteWindow: n.cfg.UndeleteWindow,

		Fitness:   n.gossip.Fitness,
		DownSince: n.liveness.DownSince,
		CurrentAt: n.group.CurrentAt,
		CanLeave:  n.canLeave,
		Sampler:   n.sampler,
		Logger:    n.log,
	})
	if err != nil {
		return err
	}
	n.queues.Set(n.admin.QueueService())
	st.push("queues", func() error { n.admin.QueueService().Wait(); return nil })
	n.reg.MustRegister(n.admin.LagMonitor().Collector(n.cfg.MetricsLagSeries))
	st.push("admin", serve(ctx, "admin", n.fatal, n.admin.Run).stop)
	return nil
}

// alive reports whether gossip sees the node as up and not leaving.
func (n *Node) alive(nodeID string) bool {
	m, ok := n.gossip.Member(nodeID)
	return ok && !m.Leaving
}

func (n *Node) canLeave(nodeID string) error {
	return n.group.View().CheckDrain(nodeID, n.alive)
}

// startGRPC starts the gRPC servers, first for other nodes and then for clients. On shutdown, leaderships are
// transferred first, while requests are still being served and forwarded.
func (n *Node) startGRPC(ctx context.Context, st *stack) error {
	peerServer, err := routing.NewServer(routing.ServerConfig{
		Replicas: n.shards, Groups: n.groups, Metadata: n.group, Joiner: n.member.Joiner(), Digests: n.scrubber, Report: n.reporter.Report,
		MaxInflightBytes: n.cfg.MaxInflightBytes, MaxRequestBytes: n.cfg.MaxRequestBytes, Logger: n.log,
		Lag: n.admin.LagMonitor(), ServeKafka: n.forwardedKafka(), TracerProvider: n.tracing.Provider(), Registerer: n.reg,
		Events: &n.events, Sampler: n.sampler, Balancer: n.balancer, Mirrors: n.mirrors, Peers: n.peers, Clients: n.clients, View: n.group.View,
	})
	if err != nil {
		return err
	}
	nodeServer := grpc.NewServer(slices.Concat(nodeServerOptions(), peerServer.Options(), n.env.interceptOptions())...)
	peerServer.Register(nodeServer)
	n.serveGRPC(ctx, st, "node gRPC server", nodeServer, nodeGracePeriod, func() bool { return false }, n.transport.RPCListener())
	st.push("node polls", func() error { peerServer.EndPolls(); return nil })

	clientServer, err := clientgrpc.NewServer(clientgrpc.Config{
		Broker: n.broker, Admin: n.admin, MaxInflightBytes: n.cfg.MaxInflightBytes, MaxRequestBytes: n.cfg.MaxRequestBytes, MaxWaitingBytes: n.maxWaitingBytes(),
		ClusterID: n.identity.Get().ClusterID, ClusterName: n.cfg.ClusterName,
		Logger: n.log, TracerProvider: n.tracing.Provider(), Registerer: n.reg,
	})
	if err != nil {
		return err
	}
	if err := n.stopBootstrapServer(); err != nil {
		return err
	}
	grpcServer := grpc.NewServer(slices.Concat(clientServerOptions(), n.connectionLimits(), clientServer.Options())...)
	clientServer.Register(grpcServer)
	hs := newHealthServer(ctx, n.Ready,
		"", streamhousev1.StreamHouseService_ServiceDesc.ServiceName, streamhousev1.ClusterService_ServiceDesc.ServiceName)
	healthpb.RegisterHealthServer(grpcServer, hs)
	listeners := []net.Listener{clientServer.Listener(&clientListener{n.forClients(n.grpc, n.ports.grpc), n.conns, callerOf})}
	socket, err := n.listenAdmin(ctx)
	if err != nil {
		return err
	}
	if socket != nil {
		listeners = append(listeners, clientServer.Listener(socket))
	}
	n.serveGRPC(ctx, st, "client gRPC server", grpcServer, clientGracePeriod, clientServer.Idle, listeners...)
	n.startAPI(ctx, st, clientServer)
	st.push("long polls", func() error { n.broker.Reader().EndPolls(); return nil })
	st.push("leader transfer", n.handOver)
	st.push("grpc health", serve(ctx, "grpc health", n.fatal, hs.run).stop)
	return nil
}

// serveGRPC runs a server until it is stopped.
func (n *Node) serveGRPC(ctx context.Context, st *stack, name string, s *grpc.Server, grace time.Duration, idle func() bool, listeners ...net.Listener) {
	for _, l := range listeners {
		st.push(name+" listener", serve(ctx, name, n.fatal, func(context.Context) error {
			if err := s.Serve(l); !errors.Is(err, grpc.ErrServerStopped) {
				return err
			}
			return nil
		}).stop)
	}
	st.push(name, func() error { //nolint:contextcheck // the node's context is already canceled
		gracefulStop(s, n.gracePeriod(grace), idle)
		return nil
	})
}

// handOver transfers this node's leaderships to other nodes where possible. After a fatal error, it only announces the
// failure.
func (n *Node) handOver() error {
	if n.failed.Load() {
		return n.gossip.SetFailed()
	}
	ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
	defer cancel()
	if err := n.gossip.SetLeaving(); err != nil {
		return fmt.Errorf("announce that this node is leaving: %w", err)
	}
	n.shards.HandOver(ctx)
	if n.group.IsLeader() {
		if err := n.group.Replica().HandOver(ctx); err != nil {
			n.log.Info("failed to transfer leadership of the metadata group", "error", err)
		}
	}
	if n.kafkaServer != nil {
		n.kafkaServer.RedirectMembers(ctx)
	}
	return nil
}

// stayingNodes hides the gossip members that are about to leave, so that the controller does not make them leaders.
type stayingNodes struct{ *gossip.Gossip }

// IncarnationAlive reports whether this incarnation of the node is up and not leaving.
func (s stayingNodes) IncarnationAlive(nodeID, incarnation string) bool {
	return slices.ContainsFunc(s.Members(), func(m gossip.Member) bool {
		return m.NodeID == nodeID && m.Incarnation == incarnation && !m.Leaving
	})
}

// startCheckpoints starts writing metadata backups to the object store. Only the leader of the metadata group writes
// them.
func (n *Node) startCheckpoints(ctx context.Context, st *stack) error {
	c, err := recovery.NewCheckpointer(recovery.Config{
		Metadata: n.group, Bucket: n.bucket, Guard: n.guard, Grace: n.cfg.ObjectGrace, OnSuperseded: func(err error) {
			n.fatal(fmt.Errorf("%w; empty --data-dir %s to let this node join as a new node", err, n.cfg.DataDir))
		}, Logger: n.log, Registerer: n.reg,
	})
	if err != nil {
		return err
	}
	n.checkpointer = c
	st.push("last metadata checkpoint", func() error {
		if !n.failed.Load() {
			c.Flush(context.WithoutCancel(ctx))
		}
		return nil
	})
	st.push("metadata checkpoints", serve(ctx, "metadata checkpoints", n.fatal, c.Run).stop)
	return nil
}

// startSchemaBackups starts saving the schema registry to the object store while this node leads the metadata group. It
// stops after the shards, because their uploads wait for it.
func (n *Node) startSchemaBackups(ctx context.Context, st *stack) error {
	saver := recovery.NewSchemaSaver(recovery.SchemaSaverConfig{Metadata: n.group, Bucket: n.bucket, Logger: n.log, Registerer: n.reg})
	st.push("schema backups", serve(ctx, "schema backups", n.fatal, saver.Run).stop)
	return nil
}

// startController starts the controller. It is active only while this node leads the metadata group.
func (n *Node) startController(ctx context.Context, st *stack) error {
	c := controller.New(controller.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Gossip: stayingNodes{n.gossip}, Peers: n.peers, Bucket: n.bucket, Clock: n.clock,
		LastBackup: n.checkpointer.LastBackup, CheckCurrent: n.guard.Check, DeleteConnections: n.store.DeleteConnections,
		GenerationInterval: n.cfg.GenerationInterval, History: n.newKeeper(), Pages: n.pages, OnMissing: n.reportMissing,
		UpgradeHeld:    n.upgradeHeld,
		BootstrapNodes: n.cfg.BootstrapExpect, ReplaceAfter: n.cfg.ReplaceAfter, ObjectGrace: n.cfg.ObjectGrace, PurgeWithin: n.cfg.PurgeWithin,
		Logger: n.log, Registerer: n.reg,
	})
	n.controller = c
	st.push("controller", serve(ctx, "controller", n.fatal, c.Run).stop)
	return nil
}
