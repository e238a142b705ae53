package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
)

// Bucket is the name of the bucket that test clusters use.
const Bucket = "streamhouse"

// SegmentSuffix ends the names of the objects that hold records.
const SegmentSuffix = ".seg"

// Options configures a cluster.
type Options struct {
	// Nodes is the number of nodes that bootstrap the cluster. The default is 3.
	Nodes int
	// Flags are passed to every node. The names have no leading dashes.
	Flags map[string]string
	// Env is added to the environment of every node.
	Env []string
	// StoreOverHTTPS makes the nodes use [Proxy.ListenHTTPS].
	StoreOverHTTPS bool
	// Plaintext disables TLS. By default, all ports require it.
	Plaintext bool
	// Enforce makes the cluster enforce ACLs and accept clients without a certificate. The harness's own clients are
	// administrators.
	Enforce bool
	// Network routes the traffic between nodes through a [Network], so that tests can inject network partitions
	// and delays.
	Network bool
	// Hosts runs each node in its own network namespace. It cannot be combined with Network.
	Hosts bool
	// DataDir, if set, returns the data directory for a node.
	DataDir func(node string) string
	// ObjectDir, if set, is the directory in which the S3 server stores its objects.
	ObjectDir string
}

// Cluster consists of StreamHouse nodes, an S3 server, and a proxy between the nodes and that server.
type Cluster struct {
	Gateway *Gateway
	Proxy   *Proxy
	// Network is nil unless Options.Network is set.
	Network *Network
	// Hosts is nil unless Options.Hosts is set.
	Hosts *Hosts
	// Nodes lists all nodes, including stopped ones, in the order in which they were added.
	Nodes []*Node

	t          testing.TB
	opts       Options
	dir        string
	logDir     string
	storeURL   string
	nodesAdded int // number of nodes ever added
}

// NewCluster creates a cluster without starting its nodes. Call Start to start them.
func NewCluster(tb testing.TB, opts Options) *Cluster {
	tb.Helper()
	if opts.Nodes == 0 {
		opts.Nodes = 3
	}
	c := &Cluster{t: tb, opts: opts, dir: tb.TempDir(), logDir: logDir(tb)}
	c.writeUserFiles()
	c.Gateway = startGateway(tb, opts.ObjectDir)
	c.Gateway.CreateBucket(tb, Bucket)
	proxyAddr := FreeAddr(tb)
	if opts.Network {
		c.Network = newNetwork(tb)
	}
	if opts.Hosts {
		c.Hosts = newHosts(tb)
		proxyAddr = replaceHost(tb, c.Hosts.Gateway(), proxyAddr)
	}
	c.Proxy = startProxyAt(tb, proxyAddr, c.Gateway.Addr())
	c.storeURL = StoreURL(c.Proxy.Addr(), Bucket, "test")
	if opts.StoreOverHTTPS {
		store := c.Proxy.ListenHTTPS(tb)
		c.storeURL, c.opts.Env = store.URL(Bucket, "test"), slices.Concat(store.Env, opts.Env)
	}
	for range opts.Nodes {
		c.Add()
	}
	for _, n := range c.Nodes {
		n.SetFlag("bootstrap-expect", strconv.Itoa(opts.Nodes))
		n.SetFlag("join", c.gossipAddrs(n))
	}
	return c
}

// StartCluster starts a cluster and waits until all replicas are in sync.
func StartCluster(tb testing.TB, opts Options) *Cluster {
	tb.Helper()
	c := NewCluster(tb, opts)
	c.Start()
	c.WaitInSync(60 * time.Second)
	return c
}

// Add adds a node that is configured to join the others, but does not start it.
func (c *Cluster) Add() *Node {
	c.t.Helper()
	c.nodesAdded++
	n := newNode(c.t, c, fmt.Sprintf("n%d", c.nodesAdded))
	n.SetFlag("object-store", c.storeURL)
	n.SetFlag("join", c.gossipAddrs(n))
	c.Nodes = append(c.Nodes, n)
	return n
}

// ObjectStore returns the value of the nodes' --object-store flag.
func (c *Cluster) ObjectStore() string { return c.storeURL }

func (c *Cluster) gossipAddrs(except *Node) string {
	var addrs []string
	for _, n := range c.Nodes {
		if n != except {
			addrs = append(addrs, n.joinAddr)
		}
	}
	return strings.Join(addrs, ",")
}

// Start starts all nodes that are not running.
func (c *Cluster) Start() {
	c.t.Helper()
	startAll(c.Nodes...)
}

// KillAll kills all nodes at the same moment.
func (c *Cluster) KillAll() {
	c.t.Helper()
	if err := (&Kill{Nodes: c.Running()}).Start(); err != nil {
		c.t.Fatal(err)
	}
}

// Running returns the nodes whose process is running.
func (c *Cluster) Running() []*Node {
	var nodes []*Node
	for _, n := range c.Nodes {
		if n.Running() {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// Clients returns a client for each node. It includes stopped nodes, because they may restart.
func (c *Cluster) Clients() []*Client {
	clients := make([]*Client, 0, len(c.Nodes))
	for _, n := range c.Nodes {
		clients = append(clients, n.Client)
	}
	return clients
}

// Node returns the node with the given id, or fails the test.
func (c *Cluster) Node(id string) *Node {
	c.t.Helper()
	for _, n := range c.Nodes {
		if n.ID == id {
			return n
		}
	}
	c.t.Fatalf("unknown node %q", id)
	return nil
}

// WaitReady waits until /ready returns 200 on all running nodes.
func (c *Cluster) WaitReady(timeout time.Duration) {
	c.t.Helper()
	Eventually(c.t, timeout, "all running nodes are ready", c.checkReady)
}

func (c *Cluster) checkReady(ctx context.Context) error {
	for _, n := range c.Running() {
		if err := n.CheckReady(ctx); err != nil {
			return err
		}
	}
	return nil
}

// WaitInSync waits until all running nodes are ready and every shard has a leader and a full set of voters: three, or
// one per active node in a smaller cluster. It then notes each shard's commit index and waits until every voter has
// applied it. WaitInSync returns how long it waited.
func (c *Cluster) WaitInSync(timeout time.Duration) time.Duration {
	c.t.Helper()
	return c.waitInSync(timeout, func(*Node) error { return nil })
}

// WaitAllInSync is like WaitInSync, but also requires every node to be running. It calls onStopped for each stopped
// node, so that the caller can restart it.
func (c *Cluster) WaitAllInSync(timeout time.Duration, onStopped func(*Node)) time.Duration {
	c.t.Helper()
	return c.waitInSync(timeout, func(n *Node) error {
		onStopped(n)
		return fmt.Errorf("%s was not running", n.ID)
	})
}

// waitInSync implements WaitInSync and WaitAllInSync. It keeps waiting as long as onStopped returns an error for a
// stopped node.
func (c *Cluster) waitInSync(timeout time.Duration, onStopped func(*Node) error) time.Duration {
	c.t.Helper()
	var commitIndexes map[uint32]uint64
	return Eventually(c.t, timeout, "the cluster is in sync", func(ctx context.Context) error {
		for _, n := range c.Nodes {
			if n.Running() {
				continue
			}
			if err := onStopped(n); err != nil {
				return err
			}
		}
		running := c.Running()
		if len(running) == 0 {
			return errors.New("no node is running")
		}
		if err := c.checkReady(ctx); err != nil {
			return err
		}
		st, err := running[0].ClusterStatus(ctx)
		if err != nil {
			return err
		}
		if err := checkPlacement(st, len(running)); err != nil {
			return err
		}
		if commitIndexes == nil {
			commitIndexes = make(map[uint32]uint64)
			for _, s := range st.GetShards() {
				commitIndexes[s.GetShard()] = s.GetCommitIndex()
			}
		}
		return checkApplied(st, commitIndexes)
	})
}

// checkPlacement returns an error unless st describes a healthy cluster with the given number of running nodes.
func checkPlacement(st *streamhousev1.GetClusterStatusResponse, running int) error {
	alive, active := 0, 0
	for _, n := range st.GetNodes() {
		if n.GetAlive() {
			alive++
			if n.GetState() == streamhousev1.NodeState_NODE_STATE_ACTIVE {
				active++
			}
		}
	}
	if alive != running {
		return fmt.Errorf("%s reports %d live nodes, want %d", st.GetNodeId(), alive, running)
	}
	if st.GetMetadataLeader() == "" || len(st.GetShards()) == 0 {
		return errors.New("no metadata leader, or no shards")
	}
	if nodes := st.GetNodes(); len(nodes) == 3 && active == 3 { // Until all three nodes are voters, losing one can break the quorum.
		for _, n := range nodes {
			if n.GetMetadataRole() != "voter" {
				return fmt.Errorf("%s has the role %q in the metadata group, want voter", n.GetNodeId(), n.GetMetadataRole())
			}
		}
	}
	want := min(3, active)
	for _, s := range st.GetShards() {
		if s.GetLeader() == "" {
			return fmt.Errorf("shard %d has no leader", s.GetShard())
		}
		if len(s.GetReplicas()) != want {
			return fmt.Errorf("shard %d has %d replicas, want %d: %v", s.GetShard(), len(s.GetReplicas()), want, s.GetReplicas())
		}
		for _, r := range s.GetReplicas() {
			if r.GetRole() != "voter" {
				return fmt.Errorf("shard %d: replica %s has the role %q, want voter", s.GetShard(), r.GetReplicaId(), r.GetRole())
			}
		}
	}
	return nil
}

func checkApplied(st *streamhousev1.GetClusterStatusResponse, atLeast map[uint32]uint64) error {
	for _, s := range st.GetShards() {
		for _, r := range s.GetReplicas() {
			if r.GetAppliedIndex() < max(1, atLeast[s.GetShard()]) {
				return fmt.Errorf("shard %d: replica %s has applied index %d, want at least %d", s.GetShard(), r.GetReplicaId(), r.GetAppliedIndex(), atLeast[s.GetShard()])
			}
		}
	}
	return nil
}

// Status returns the cluster status. It retries until a running node responds.
func (c *Cluster) Status() *streamhousev1.GetClusterStatusResponse {
	c.t.Helper()
	var st *streamhousev1.GetClusterStatusResponse
	Eventually(c.t, time.Minute, "a node reports the cluster status", func(ctx context.Context) (err error) {
		st, err = c.TryStatus(ctx)
		return err
	})
	return st
}

// TryStatus queries each running node at most once and returns the first cluster status that it receives.
func (c *Cluster) TryStatus(ctx context.Context) (*streamhousev1.GetClusterStatusResponse, error) {
	errs := []error{errors.New("no node responded")}
	for _, n := range c.Running() {
		st, err := n.ClusterStatus(ctx)
		if err == nil {
			return st, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// MetadataLeader waits until the metadata group has a leader and returns it.
func (c *Cluster) MetadataLeader() *Node {
	c.t.Helper()
	return c.waitLeader("the metadata group", func(st *streamhousev1.GetClusterStatusResponse) string { return st.GetMetadataLeader() })
}

// ShardLeader waits for a leader of the shard and returns it.
func (c *Cluster) ShardLeader(shard uint32) *Node {
	c.t.Helper()
	return c.waitLeader(fmt.Sprintf("shard %d", shard), func(st *streamhousev1.GetClusterStatusResponse) string {
		for _, s := range st.GetShards() {
			if s.GetShard() == shard {
				return s.GetLeader()
			}
		}
		return ""
	})
}

// waitLeader waits until leaderOf finds a leader in the cluster status and that leader is running.
func (c *Cluster) waitLeader(what string, leaderOf func(*streamhousev1.GetClusterStatusResponse) string) *Node {
	c.t.Helper()
	var leader *Node
	Eventually(c.t, time.Minute, what+" has a leader", func(ctx context.Context) error {
		st, err := c.TryStatus(ctx)
		if err != nil {
			return err
		}
		id := leaderOf(st)
		if id == "" {
			return errors.New("no leader is known")
		}
		if leader = c.Node(id); !leader.Running() {
			return fmt.Errorf("the leader %s is not running", id)
		}
		return nil
	})
	return leader
}

// Others returns all nodes except the given one.
func (c *Cluster) Others(except *Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return n == except })
}

// CreateTopic creates a topic and returns it. It retries while there is no leader.
func (c *Cluster) CreateTopic(name string, partitions int32, config map[string]string) *streamhousev1.Topic {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 30*time.Second)
	defer cancel()
	err := Retry(ctx, c.Clients(), func(ctx context.Context, cl *Client) error {
		_, err := cl.CreateTopic(ctx, &streamhousev1.CreateTopicRequest{Name: name, Partitions: partitions, Config: maps.Clone(config)})
		if Reason(err) == "TOPIC_EXISTS" {
			return nil // An earlier attempt succeeded.
		}
		return err
	})
	if err != nil {
		c.t.Fatalf("create topic %s: %s", name, Describe(err))
	}
	return c.Topic(name)
}

// Topic returns the description of a topic. It retries until every partition has a leader.
func (c *Cluster) Topic(name string) *streamhousev1.Topic {
	c.t.Helper()
	var topic *streamhousev1.Topic
	Eventually(c.t, time.Minute, "a node describes topic "+name, func(ctx context.Context) (err error) {
		topic, err = c.TryTopic(ctx, name)
		return err
	})
	return topic
}

// TryTopic queries each running node at most once and returns the first description of the topic that it receives. It
// fails if a partition has no leader.
func (c *Cluster) TryTopic(ctx context.Context, name string) (*streamhousev1.Topic, error) {
	errs := []error{errors.New("no node responded")}
	for _, n := range c.Running() {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		resp, err := n.GetTopic(ctx, &streamhousev1.GetTopicRequest{Name: name})
		cancel()
		if err != nil {
			errs = append(errs, err)
			continue
		}
		for _, p := range resp.GetTopic().GetPartitions() {
			if p.GetLeader() == "" {
				return nil, fmt.Errorf("partition %d has no leader", p.GetPartition())
			}
		}
		return resp.GetTopic(), nil
	}
	return nil, errors.Join(errs...)
}

// Forget removes a node from c.Nodes. The node must be stopped and must have left the cluster permanently.
func (c *Cluster) Forget(n *Node) {
	c.t.Helper()
	if n.Running() {
		c.t.Fatalf("cannot forget %s while it is running", n.ID)
	}
	if c.Network != nil {
		c.Network.closeRelays(n.ID)
	}
	c.Nodes = slices.DeleteFunc(c.Nodes, func(other *Node) bool { return other == n })
}

// ChangeAddresses assigns new addresses to all nodes, as if they had all moved to other machines. The nodes must be
// stopped. Existing clients can no longer reach them.
func (c *Cluster) ChangeAddresses() {
	c.t.Helper()
	for _, n := range c.Nodes {
		if n.Running() {
			c.t.Fatalf("cannot change the addresses of %s while it is running", n.ID)
		}
		n.GRPCAddr, n.HTTPAddr, n.RaftAddr, n.GossipAddr = FreeAddr(c.t), FreeAddr(c.t), FreeAddr(c.t), FreeAddr(c.t)
		n.joinAddr = n.GossipAddr
		n.Client = n.Dial()
	}
	for _, n := range c.Nodes {
		n.SetFlag("join", c.gossipAddrs(n))
	}
}

// ListenKafka configures a Kafka listener on every node and returns the addresses. Call it before starting the cluster.
func (c *Cluster) ListenKafka() []string {
	addrs := make([]string, len(c.Nodes))
	for i, n := range c.Nodes {
		addrs[i] = FreeAddr(c.t)
		if c.Network != nil || c.Hosts != nil { // The node advertises an address of its own.
			addrs[i] = replaceHost(c.t, n.host(), addrs[i])
		}
		n.SetFlag("kafka-addr", addrs[i])
	}
	return addrs
}
