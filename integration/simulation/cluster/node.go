package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"testing/synctest"
	"time"

	"github.com/streamhouse/streamhouse/cluster/vitals"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
	"github.com/streamhouse/streamhouse/node"
	"github.com/streamhouse/streamhouse/node/config"
)

// Node is one node of a Cluster, across all of its incarnations.
type Node struct {
	// ID is n1, n2 and so on. IP does not change when the node restarts.
	ID, IP string

	c        *Cluster
	log      logOutput
	current  *incarnation // guarded by c.mu; nil while the node is down
	last     *incarnation // guarded by c.mu; the latest incarnation, running or not
	dir      string       // guarded by c.mu; the data directory for the next start
	dirCount int          // guarded by c.mu; the number of data directories used so far
}

// incarnation is one run of a node, from its start to its exit.
type incarnation struct {
	dir    string
	disk   *disk.Disk
	host   *wire.Host
	node   *node.Node
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid once done is closed
}

const (
	grpcPort, httpPort, raftPort, gossipPort, kafkaPort = 50051, 8080, 7000, 7946, 9092
)

// Addr returns the node's gRPC address.
func (n *Node) Addr() string { return n.addrWithPort(grpcPort) }

// KafkaAddr returns the address of the node's Kafka listener; see Config.Kafka.
func (n *Node) KafkaAddr() string { return n.addrWithPort(kafkaPort) }

func (n *Node) addrWithPort(port int) string { return fmt.Sprintf("%s:%d", n.IP, port) }

func (n *Node) running() *incarnation {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.current
}

// Up reports whether the node is running.
func (n *Node) Up() bool { return n.running() != nil }

// Disk returns the disk of the current incarnation, or nil if the node is down.
func (n *Node) Disk() *disk.Disk {
	if inc := n.running(); inc != nil {
		return inc.disk
	}
	return nil
}

// Metadata returns the metadata that the node has applied, or nil if it is down or has not finished starting.
func (n *Node) Metadata() *fsm.View {
	if inc := n.running(); inc != nil {
		return inc.node.Metadata()
	}
	return nil
}

// Start starts the node on the files of its previous incarnation.
func (n *Node) Start(ctx context.Context) error {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	if n.current != nil {
		return fmt.Errorf("%s is already running", n.ID)
	}
	if n.dir == "" {
		n.dir = n.nextDirLocked()
	}
	inc := &incarnation{dir: n.dir, host: n.c.Net.Host(n.IP), done: make(chan struct{})}
	inc.disk = disk.New(inc.dir, n.c.cfg.Seed+uint64(n.dirCount), HealthyDisk)
	if n.last != nil {
		if err := inc.disk.Inherit(n.last.disk); err != nil {
			return err
		}
	}
	cfg, err := config.Load(config.Sources{Flags: n.c.flags(n, inc.dir)})
	if err != nil {
		return err
	}
	inc.node, err = node.NewWithEnv(cfg, node.Env{
		Listen: inc.host.Listen, Dial: inc.host.Dial, Gossip: inc.host.Gossip, Bucket: n.c.Bucket.For(n.ID), Disk: inc.disk, Logs: &n.log,
		Intercept: n.c.cfg.Intercept, SchedulerWaits: n.schedulerWaits, CPUUsage: n.cpuUsage, MetadataCacheBytes: n.c.cfg.MetadataCacheBytes,
		ProcessUsage: func() vitals.ProcessUsage { return vitals.ProcessUsage{} }, // The real figures would keep a seed from replaying.
	})
	if err != nil {
		return err
	}
	n.c.Net.PowerOn(n.IP)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	inc.cancel = cancel
	n.current, n.last = inc, inc
	n.c.incarnations = append(n.c.incarnations, inc)
	go func() { // joined by Cluster.Close
		defer close(inc.done)
		inc.err = inc.node.Run(ctx)
		n.onExit(inc)
	}()
	return nil
}

// schedulerWaits replaces the runtime's statistics, which follow the real clock and would keep a seed from replaying. The
// CPUs are contended in the runs with odd seeds.
func (n *Node) schedulerWaits() (all, long uint64) {
	all = uint64(time.Now().UnixMilli())
	return all, all * (n.c.cfg.Seed % 2)
}

// cpuUsage replaces the host's statistics in the same way.
func (n *Node) cpuUsage() float64 { return float64(n.c.cfg.Seed % 2) }

func (n *Node) nextDirLocked() string {
	n.dirCount++
	return filepath.Join(n.c.cfg.Dir, fmt.Sprintf("%s-%d", n.ID, n.dirCount))
}

// onExit cleans up after an incarnation that exited on its own or was stopped. It resets the node's connections, as the
// kernel would.
func (n *Node) onExit(inc *incarnation) {
	n.c.mu.Lock()
	current := n.current == inc
	if current {
		n.current = nil
	}
	n.c.mu.Unlock()
	if current {
		inc.host.Kill()
		n.c.Net.Reset(n.IP)
	}
}

// Exited reports whether the latest incarnation has exited and, if so, returns the error that it exited with. The error
// is nil after a graceful shutdown.
func (n *Node) Exited() (bool, error) {
	n.c.mu.Lock()
	inc := n.last
	n.c.mu.Unlock()
	select {
	case <-inc.done:
		return true, inc.err
	default:
		return false, nil
	}
}

// Stop stops the node as SIGTERM does, and waits for it to exit.
func (n *Node) Stop() error {
	inc := n.running()
	if inc == nil {
		return nil
	}
	inc.cancel()
	<-inc.done
	if inc.err != nil {
		return fmt.Errorf("%s: %w", n.ID, inc.err)
	}
	return nil
}

// Crash simulates kill -9 if loss is disk.LoseNone, and a power cut otherwise. After kill -9, the node's connections
// are reset. A power cut loses unsynced writes, even if the node has already exited. The node stays down until Start is
// called.
//
// Crash returns how many writes were lost or torn. It must not run concurrently with another Crash.
func (n *Node) Crash(loss disk.Loss) (int, error) {
	synctest.Wait()
	n.c.mu.Lock()
	inc := n.last
	n.current = nil
	if n.dir != inc.dir { // the node has already crashed
		n.c.mu.Unlock()
		return 0, nil
	}
	n.dir = n.nextDirLocked()
	dir := n.dir
	n.c.mu.Unlock()
	lost, err := inc.disk.Crash(dir, loss)
	inc.host.Kill()
	if loss == disk.LoseNone {
		n.c.Net.Reset(n.IP)
	}
	inc.cancel() // the old incarnation shuts down in the background, without a network or a disk
	return lost, err
}

// Wipe gives the node an empty directory for its next start. The node must be down.
func (n *Node) Wipe() {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.dir = n.nextDirLocked()
}

// Dir returns the node's data directory. If the node is down, this is the directory that the next start will use.
func (n *Node) Dir() string {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	return n.dir
}

// SetDisk changes the disk behavior of the current incarnation.
func (n *Node) SetDisk(behavior disk.Behavior) {
	if inc := n.running(); inc != nil {
		inc.disk.Set(behavior)
	}
}
