package node

import (
	"context"

	"github.com/streamhouse/streamhouse/broker/routing"
	"github.com/streamhouse/streamhouse/mirror"
	"github.com/streamhouse/streamhouse/mirror/copier"
	"github.com/streamhouse/streamhouse/mirror/source"
)

// newMirrorSources creates the pool of connections to the sources of mirrors. It is closed after the shards, whose
// coordinators use it to take consumer groups over.
func (n *Node) newMirrorSources(_ context.Context, st *stack) error {
	n.sources = source.NewPool(source.Dialer{SecretsDir: n.cfg.MirrorSecretsDir, Dial: n.env.Dial})
	st.push("mirror sources", func() error { n.sources.Close(); return nil })
	return nil
}

// newMirrors creates the copier and the controller of mirrors without starting them, so that the servers can refer to
// them.
func (n *Node) newMirrors(router *routing.Router) {
	n.copier = copier.New(copier.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Bucket: n.bucket, Sources: n.sources, LedShards: n.ledShards, Connections: n.store.Connections,
		Scheduler: n.uploads, MemoryBytes: n.cfg.MirrorMemory, MaxBatchBytes: n.cfg.MaxRequestBytes, CountIn: n.meter.CountIn,
		Pages: n.pages, Logger: n.log, Registerer: n.reg,
	})
	n.mirrors = mirror.New(mirror.Config{
		NodeID: n.cfg.NodeID, Metadata: n.group, Commands: n.group, Router: router, Sources: n.sources,
		Registry: n.broker.Registry(), Problems: n.copier.Report, Alive: n.alive, Logger: n.log, Registerer: n.reg,
		MaxRecordBytes: n.cfg.MaxRecordBytes, CheckClock: n.clock.Check,
	})
}

// awaitMirroredSchemas lets the registry call the controller, which is created after it.
func (n *Node) awaitMirroredSchemas(ctx context.Context) error { return n.mirrors.AwaitSchemas(ctx) }

// startMirrors starts copying the mirrored partitions that this node leads. The controller supervises mirrors only while
// this node leads the metadata group.
func (n *Node) startMirrors(ctx context.Context, st *stack) error {
	st.push("mirror copier", serve(ctx, "mirror copier", n.fatal, n.copier.Run).stop)
	st.push("mirror controller", serve(ctx, "mirror controller", n.fatal, n.mirrors.Run).stop)
	return nil
}
