package node

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	clientgrpc "github.com/streamhouse/streamhouse/listener/grpc"
)

// interruptibleListener is a listener whose Accept can be interrupted without closing the listener.
type interruptibleListener interface {
	net.Listener
	SetDeadline(t time.Time) error
}

// startBootstrapServer serves gRPC clients until this node has joined a cluster, so that they can see what the node is
// waiting for. A node that has joined before skips this server, because its startup is short.
func (n *Node) startBootstrapServer(ctx context.Context, st *stack) error {
	l, ok := n.grpc.(interruptibleListener)
	if !ok || n.identity.Get().MetadataReplicaID != "" {
		return nil
	}
	service := clientgrpc.Bootstrap{NodeID: n.cfg.NodeID, State: n.bootstrapState, Auth: n.auth, Logger: n.log}
	server := service.Server(slices.Concat(clientServerOptions(), n.connectionLimits())...)
	clients := service.Listener(&clientListener{n.forClients(&borrowedListener{interruptibleListener: l}, n.ports.grpc), n.conns, callerOf})
	svc := serve(ctx, "bootstrap server", n.fatal, func(context.Context) error {
		if err := server.Serve(clients); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			return err
		}
		return nil
	})
	n.stopBootstrapServer = sync.OnceValue(func() error {
		server.Stop()
		return errors.Join(svc.stop(), ignoreClosed(l.SetDeadline(time.Time{})))
	})
	st.push("bootstrap server", n.stopBootstrapServer)
	return nil
}

// bootstrapState describes what this node is waiting for.
func (n *Node) bootstrapState() *streamhousev1.Founding {
	f := &streamhousev1.Founding{NodesExpected: int32(n.cfg.BootstrapExpect), WaitsFor: "the other nodes"}
	if dependency := n.waitingFor.Load(); dependency != nil {
		f.WaitsFor = *dependency
	}
	for _, m := range n.gossip.Members() {
		if m.Fresh && (m.BootstrapExpect == n.cfg.BootstrapExpect || m.NodeID == n.cfg.NodeID) {
			f.NodesSeen++
		}
	}
	return f
}

// borrowedListener keeps a server from closing the underlying listener, so that another server can take it over.
type borrowedListener struct {
	interruptibleListener

	returned atomic.Bool
}

// Accept implements net.Listener.
func (l *borrowedListener) Accept() (net.Conn, error) {
	c, err := l.interruptibleListener.Accept()
	if err != nil && l.returned.Load() {
		return nil, net.ErrClosed
	}
	return c, err
}

// Close interrupts Accept, but leaves the underlying listener open.
func (l *borrowedListener) Close() error {
	l.returned.Store(true)
	return ignoreClosed(l.SetDeadline(time.Now()))
}
