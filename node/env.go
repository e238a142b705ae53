package node

import (
	"context"
	"io"
	"net"
	"os"

	"github.com/hashicorp/memberlist"
	"google.golang.org/grpc"

	"github.com/streamhouse/streamhouse/cluster/transport"
	"github.com/streamhouse/streamhouse/cluster/vitals"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/raftlog"
)

// Env holds a node's external dependencies, so that a simulation can replace them. A nil field selects the real
// implementation.
type Env struct {
	// Listen and Dial create the connections with other nodes, with clients and with the sources of mirrors.
	Listen func(ctx context.Context, addr string) (net.Listener, error)
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	// Gossip returns the gossip transport bound to addr.
	Gossip func(addr string) (memberlist.Transport, error)
	// Bucket overrides --object-store.
	Bucket object.Bucket
	// Disk writes the logs of the Raft groups.
	Disk raftlog.Disk
	// Logs receives the node's log output. It may block or fail.
	Logs io.Writer
	// Intercept wraps the RPCs that the node serves for other nodes.
	Intercept grpc.UnaryServerInterceptor
	// SchedulerWaits counts the waits of goroutines for a CPU since the process started, and the long ones among them.
	SchedulerWaits func() (all, long uint64)
	// CPUUsage returns the fraction of the available CPU time that was used since its previous call.
	CPUUsage func() float64
	// ProcessUsage returns the resources that the process has used since it started.
	ProcessUsage func() vitals.ProcessUsage
	// MetadataCacheBytes, if not 0, replaces the size of the metadata log's cache, which a simulation would never fill.
	MetadataCacheBytes int64
}

// interceptOptions returns the server options that install Intercept, if it is set.
func (e *Env) interceptOptions() []grpc.ServerOption {
	if e.Intercept == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(e.Intercept)}
}

func (e *Env) setDefaults() {
	if e.Listen == nil {
		e.Listen = transport.ListenTCP
	}
	if e.Gossip == nil {
		e.Gossip = func(string) (memberlist.Transport, error) { return nil, nil } // memberlist creates its own transport
	}
	if e.SchedulerWaits == nil {
		e.SchedulerWaits = schedulerWaits
	}
	if e.CPUUsage == nil {
		e.CPUUsage = newCPUUsage()
	}
	if e.ProcessUsage == nil {
		e.ProcessUsage = readProcessUsage
	}
	if e.MetadataCacheBytes == 0 {
		e.MetadataCacheBytes = metaCacheBytes
	}
	if e.Logs == nil {
		e.Logs = os.Stderr
	}
}
