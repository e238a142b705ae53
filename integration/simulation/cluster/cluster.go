package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/integration/simulation/bucket"
	"github.com/streamhouse/streamhouse/integration/simulation/disk"
	"github.com/streamhouse/streamhouse/integration/simulation/wire"
)

// ObjectStore is the URL under which the nodes know the simulated bucket.
const ObjectStore = "s3://simulation/s?region=r"

// Config describes a cluster.
type Config struct {
	// Dir is the parent of the nodes' data directories. An in-memory file system such as /dev/shm is fastest.
	Dir string
	// Nodes is the number of nodes that bootstrap the cluster.
	Nodes int
	Seed  uint64
	// Logs returns the writer for a node's log.
	Logs func(node string) io.Writer
	// Flags are node flags that extend or override the simulation's defaults.
	Flags map[string]string
	// UploadJitter is the longest extra time that the upload of a segment object takes.
	UploadJitter time.Duration
	// Kafka gives every node a Kafka listener, and its IP address as its zone. A follower serves only the Kafka
	// clients that name its zone.
	Kafka bool
	// Intercept, if set, wraps the RPCs that the nodes serve for each other.
	Intercept grpc.UnaryServerInterceptor
	// MetadataCacheBytes is passed to node.Env.
	MetadataCacheBytes int64
	// SourceOf, if set, is the cluster that will mirror this one. The nodes join its network, with the ids s1, s2 and so on.
	SourceOf *Cluster
}

// Cluster is a running cluster. It may only be used in the synctest bubble in which it was created. It is safe for
// concurrent use, except that calls to Node.Crash must not overlap.
type Cluster struct {
	Net    *wire.Network
	Bucket *bucket.Bucket
	Nodes  []*Node

	cfg          Config
	mu           sync.Mutex
	incarnations []*incarnation // guarded by mu; every incarnation of every node, running or not
}

// Default behaviors of the network, the disks and the object store when no fault is active.
var (
	HealthyLink   = wire.Link{Latency: 200 * time.Microsecond, Jitter: 300 * time.Microsecond}
	HealthyDisk   = disk.Behavior{Sync: time.Millisecond}
	HealthyBucket = bucket.Behavior{Latency: 20 * time.Millisecond}
)

// Start starts a cluster, and does not wait for it to become ready.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	c := &Cluster{Net: wire.New(cfg.Seed, HealthyLink), Bucket: bucket.New(cfg.Seed, HealthyBucket), cfg: cfg}
	c.Bucket.DelayUploads(cfg.UploadJitter)
	for i := range cfg.Nodes {
		n := &Node{ID: fmt.Sprintf("n%d", i+1), IP: fmt.Sprintf("127.0.0.%d", i+1), c: c}
		if cfg.SourceOf != nil {
			c.Net, n.ID, n.IP = cfg.SourceOf.Net, fmt.Sprint(SourcePrefix, i+1), SourceIP(i)
		}
		n.log.w = cfg.Logs(n.ID)
		c.Nodes = append(c.Nodes, n)
	}
	for _, n := range c.Nodes {
		if err := n.Start(ctx); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// flags returns a node's flags. They set small sizes and short intervals, so that uploads, checkpoints and expirations
// happen within seconds.
func (c *Cluster) flags(n *Node, dir string) map[string]string {
	var seeds []string
	for _, other := range c.Nodes {
		seeds = append(seeds, other.addrWithPort(gossipPort))
	}
	f := map[string]string{
		"node-id": n.ID, "data-dir": dir, "log-level": "info", "log-format": "text", "object-store": ObjectStore,
		"grpc-addr": n.addrWithPort(grpcPort), "http-addr": n.addrWithPort(httpPort), "raft-addr": n.addrWithPort(raftPort), "gossip-addr": n.addrWithPort(gossipPort),
		"join": strings.Join(seeds, ","), "bootstrap-expect": fmt.Sprint(c.cfg.Nodes), "shards": "2",
		"upload-interval": "2s", "upload-bytes": "64KiB", "checkpoint-bytes": "64KiB", "log-retain-bytes": "32KiB",
		"disk-min-free": "0", "cache-bytes": "1MiB", "tail-bytes": "16KiB", "object-grace": "10s", "replace-after": "10m",
		"log-retain-age": "0",
	}
	f["admin-socket"] = "off" // a goroutine that waits on a real socket would block the virtual clock
	if c.cfg.Kafka {
		f["kafka-addr"], f["zone"] = n.KafkaAddr(), n.IP
	}
	maps.Copy(f, c.cfg.Flags)
	if f["undelete-window"] == "" { // deleted topics must leave the bucket within a run
		f["undelete-window"] = shortest(f["object-grace"], f["purge-within"])
	}
	return f
}

// shortest returns the shorter of two durations. The second may be empty.
func shortest(a, b string) string {
	x, _ := time.ParseDuration(a) // the node reports an invalid flag
	if y, err := time.ParseDuration(b); err == nil && y < x {
		return b
	}
	return a
}

// Client returns a client on the client host with the given number, from 1 to 99. The client bootstraps from the given
// nodes, or from all nodes if none is given.
func (c *Cluster) Client(host int, log *slog.Logger, nodes ...*Node) (*client.Client, error) {
	if len(nodes) == 0 {
		nodes = c.Nodes
	}
	var addrs []string
	for _, n := range nodes {
		addrs = append(addrs, n.Addr())
	}
	return client.New(client.Config{Addrs: addrs, Dial: c.Net.Host(ClientIP(host)).Dial, Logger: log, MetadataMaxAge: 5 * time.Second})
}

// ClientIP returns the IP address of a client host.
func ClientIP(host int) string { return fmt.Sprintf("127.0.1.%d", host) }

// SourcePrefix starts the ids of a source's nodes; see Config.SourceOf.
const SourcePrefix = "s"

// SourceIP returns the IP address of the source's node with the given index.
func SourceIP(node int) string { return fmt.Sprintf("127.0.2.%d", node+1) }

// Ready returns nil if all nodes are ready.
func (c *Cluster) Ready(ctx context.Context) error {
	var errs []error
	for _, n := range c.Nodes {
		if inc := n.running(); inc == nil {
			errs = append(errs, fmt.Errorf("%s is down", n.ID))
		} else if err := inc.node.Ready(ctx); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", n.ID, err))
		}
	}
	return errors.Join(errs...)
}

// Close stops all nodes, and waits for all of their incarnations to exit.
func (c *Cluster) Close() error {
	errs := make([]error, len(c.Nodes))
	var wg sync.WaitGroup
	for i, n := range c.Nodes {
		wg.Go(func() { errs[i] = n.Stop() })
	}
	wg.Wait()
	c.AwaitExits()
	c.Bucket.Settle()
	return errors.Join(errs...)
}

func (c *Cluster) allIncarnations() []*incarnation {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.incarnations
}

// AwaitExits waits for all incarnations to exit. A crashed incarnation can still reach the bucket while it shuts down.
func (c *Cluster) AwaitExits() {
	for _, inc := range c.allIncarnations() {
		<-inc.done
	}
}

// ForgetExited releases the memory of the incarnations that have exited. Metadata and Metrics no longer include them.
func (c *Cluster) ForgetExited() {
	c.mu.Lock()
	defer c.mu.Unlock()
	var running []*incarnation
	for _, inc := range c.incarnations {
		select {
		case <-inc.done:
		default:
			running = append(running, inc)
		}
	}
	c.incarnations = running
}

// Metadata returns the newest metadata that any incarnation has applied, or nil if none has finished starting.
func (c *Cluster) Metadata() (newest *fsm.View) {
	for _, inc := range c.allIncarnations() {
		// A recovery starts a new Raft log. Its id sorts after those of all earlier recoveries.
		v := inc.node.Metadata()
		if v != nil && (newest == nil || cmp.Or(cmp.Compare(v.RecoveryID(), newest.RecoveryID()), cmp.Compare(v.Index(), newest.Index())) > 0) {
			newest = v
		}
	}
	return newest
}

// Views returns the metadata of the running nodes that have finished starting.
func (c *Cluster) Views() (views []*fsm.View) {
	for _, n := range c.Nodes {
		if v := n.Metadata(); v != nil {
			views = append(views, v)
		}
	}
	return views
}

// MissesCompaction reports whether a running node has not yet learned of a finished compaction pass over a partition.
func (c *Cluster) MissesCompaction(nodeID, topic string, number int32) bool {
	compactedEnd := func(v *fsm.View) int64 {
		if v != nil {
			id, _ := v.PartitionID(topic, number)
			if p, ok := v.Partition(id); ok {
				return p.CompactedEnd
			}
		}
		return 0
	}
	for _, n := range c.Nodes {
		if inc := n.running(); inc != nil && n.ID == nodeID {
			return compactedEnd(inc.node.Metadata()) < compactedEnd(c.Metadata())
		}
	}
	return false
}

// Metrics returns the metrics of all incarnations, running or not.
func (c *Cluster) Metrics() (all []*dto.MetricFamily, _ error) {
	for _, inc := range c.allIncarnations() {
		if gatherer := inc.node.Metrics(); gatherer != nil {
			// These collectors measure the real process, which differs between two runs of a seed.
			registry := gatherer.(prometheus.Registerer)
			registry.Unregister(collectors.NewGoCollector())
			registry.Unregister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
			families, err := gatherer.Gather()
			if err != nil {
				return nil, err
			}
			all = append(all, families...)
		}
	}
	return all, nil
}
