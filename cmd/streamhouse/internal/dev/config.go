package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/streamhouse/streamhouse/internal/certs"
	"github.com/streamhouse/streamhouse/internal/disk"
	"github.com/streamhouse/streamhouse/internal/portmap"
)

// Config describes the cluster to run.
type Config struct {
	// Binary is the streamhouse binary. Each node runs its server command.
	Binary string
	// Nodes is the number of nodes.
	Nodes int
	// Dir contains a data directory and a log file for each node, and the default object store.
	Dir string
	// ObjectStore is the URL of the object store. If it is empty, a directory under Dir is used.
	ObjectStore string
	// Host is the IP address on which the nodes listen for clients. If it is empty, they listen on loopback.
	Host string
	// AdvertiseHost is the host at which clients reach the nodes. The default is Host, or loopback if Host is a wildcard.
	AdvertiseHost string
	// AdvertiseFile, if not empty, is a file of package portmap. It overrides the advertised addresses.
	AdvertiseFile string
	// GRPCPort, HTTPPort, RaftPort and GossipPort are the first node's ports. They increase by one for each further
	// node.
	GRPCPort, HTTPPort, RaftPort, GossipPort int
	// KafkaPort is the first node's Kafka port. It increases by two for each further node. Zero disables Kafka.
	KafkaPort int
	// NetworkKafkaPort is like KafkaPort for the listener that other containers use. It applies if Host is a wildcard.
	NetworkKafkaPort int
	// KafkaOptional disables the Kafka listeners, instead of failing, if one of their ports is in use.
	KafkaOptional bool
	// TLS enables TLS on all ports, with generated certificates for the nodes and for User.
	TLS bool
	// ServerArgs are additional flags for every node.
	ServerArgs []string
	// MemoryLimit is the memory that this process and the nodes share, in bytes. Zero means no limit.
	MemoryLimit int64
	// Logs receives a copy of the nodes' logs. It may be nil, and must be safe for concurrent use.
	Logs io.Writer
	// ReadyTimeout limits the wait for the nodes to become ready.
	ReadyTimeout time.Duration
	// StopTimeout limits the wait for the nodes to stop before they are killed.
	StopTimeout time.Duration
	// Restart starts the nodes that have exited again, each time it receives a value. It may be nil. RestartHint tells
	// the user how to trigger it.
	Restart     <-chan os.Signal
	RestartHint string
	// Logf prints a message for the user.
	Logf func(format string, args ...any)

	// prepareAdvertising sets these fields.
	networkHost string
	portMap     portmap.Map
}

// MaxNodes is the maximum number of nodes. The limit keeps the default port ranges from overlapping.
const MaxNodes = 32

// Validate checks the configuration. Its error names the invalid flag.
func (c *Config) Validate() error {
	if c.Nodes < 1 || c.Nodes > MaxNodes {
		return fmt.Errorf("--nodes %d: must be between 1 and %d", c.Nodes, MaxNodes)
	}
	if c.Dir == "" {
		return errors.New("--data-dir: must not be empty")
	}
	if err := c.validateHosts(); err != nil {
		return err
	}
	flagByPort := make(map[int]string)
	for _, p := range c.ports() {
		for i := range c.Nodes {
			port := p.first + p.step*i
			if port < 1 || port > 65535 {
				return fmt.Errorf("--%s %d: all ports must be between 1 and 65535", p.flag, p.first)
			}
			if other, ok := flagByPort[port]; ok {
				return fmt.Errorf("--%s %d: port %d is also used by --%s", p.flag, p.first, port, other)
			}
			flagByPort[port] = p.flag
		}
	}
	return nil
}

type portFlag struct {
	flag        string
	first, step int
}

func (c *Config) ports() []portFlag {
	ports := []portFlag{
		{"grpc-port", c.GRPCPort, 1}, {"http-port", c.HTTPPort, 1}, {"raft-port", c.RaftPort, 1}, {"gossip-port", c.GossipPort, 1},
	}
	if c.KafkaPort != 0 {
		ports = append(ports, portFlag{"kafka-port", c.KafkaPort, 2})
	}
	if c.hasNetworkListener() {
		ports = append(ports, portFlag{"network-kafka-port", c.NetworkKafkaPort, 2})
	}
	return ports
}

// Node is one node of the cluster. Its exported addresses are those that clients use.
type Node struct {
	ID       string
	PID      int
	GRPCAddr string
	HTTPAddr string
	// KafkaAddr is empty if the node has no Kafka listener. NetworkKafkaAddr is empty if it has none for other containers.
	KafkaAddr, NetworkKafkaAddr string
	// LocalGRPCAddr and localHTTPAddr are the addresses at which this process reaches the node.
	LocalGRPCAddr, localHTTPAddr string

	listen       listenAddrs
	dir, logPath string
}

// listenAddrs holds the addresses that a node binds. That of a disabled listener is empty.
type listenAddrs struct{ grpc, http, raft, gossip, kafka, networkKafka string }

func (c *Config) nodes() []*Node {
	host := c.host().String()
	local := host
	if c.host().IsUnspecified() {
		local = Loopback
	}
	nodes := make([]*Node, c.Nodes)
	for i := range nodes {
		id, grpcPort, httpPort := "n"+strconv.Itoa(i+1), c.GRPCPort+i, c.HTTPPort+i
		n := &Node{
			ID: id, GRPCAddr: c.advertised(grpcPort), HTTPAddr: c.advertised(httpPort),
			LocalGRPCAddr: hostPort(local, grpcPort), localHTTPAddr: hostPort(local, httpPort),
			listen: listenAddrs{
				grpc: hostPort(host, grpcPort), http: hostPort(host, httpPort), raft: loopback(c.RaftPort + i), gossip: loopback(c.GossipPort + i),
			},
			dir: filepath.Join(c.Dir, id), logPath: filepath.Join(c.Dir, id+".log"),
		}
		if port := c.KafkaPort + 2*i; c.KafkaPort != 0 {
			n.listen.kafka, n.KafkaAddr = hostPort(host, port), c.advertised(port)
		}
		if port := c.NetworkKafkaPort + 2*i; c.hasNetworkListener() && c.networkHost != "" {
			n.listen.networkKafka, n.NetworkKafkaAddr = hostPort(host, port), hostPort(c.networkHost, port)
		}
		nodes[i] = n
	}
	return nodes
}

// prepare creates c.Dir and sets the default object store. It fails if the directory holds a larger cluster or if a
// required port is in use.
func (c *Config) prepare(ctx context.Context) error {
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	c.Dir = dir
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("--data-dir: %w", disk.ExplainPermission(err))
	}
	extraNodeDir := filepath.Join(dir, "n"+strconv.Itoa(c.Nodes+1))
	if _, err := os.Stat(extraNodeDir); err == nil {
		return fmt.Errorf("--nodes %d: %s holds a cluster with more nodes; specify its node count or use another --data-dir", c.Nodes, dir)
	}
	if c.ObjectStore == "" {
		c.ObjectStore = (&url.URL{Scheme: "file", Path: filepath.Join(dir, "objects")}).String()
	}
	if c.needsLowMemory() {
		c.Logf("the memory limit leaves %d MiB for each node, so the nodes run with --low-memory", c.nodeMemory()>>20)
	}
	if err := c.prepareAdvertising(ctx); err != nil {
		return err
	}
	return c.checkPorts(ctx)
}

func (c *Config) checkPorts(ctx context.Context) error {
	for _, n := range c.nodes() {
		for flag, addr := range map[string]string{
			"grpc-port": n.listen.grpc, "http-port": n.listen.http, "raft-port": n.listen.raft, "gossip-port": n.listen.gossip,
			"kafka-port": n.listen.kafka, "network-kafka-port": n.listen.networkKafka,
		} {
			if addr == "" || flag == "kafka-port" && c.KafkaPort == 0 {
				continue
			}
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
			if errors.Is(err, syscall.EADDRNOTAVAIL) {
				return fmt.Errorf("--host: %w", err)
			}
			if err != nil && flag == "kafka-port" && c.KafkaOptional {
				c.Logf("%s is in use, so the Kafka listeners are disabled; choose another --kafka-port to enable them", addr)
				c.KafkaPort = 0
				continue
			}
			if err != nil {
				return fmt.Errorf("address %s for node %s is in use; stop the program that listens on it or choose another --%s", addr, n.ID, flag)
			}
			if err := l.Close(); err != nil {
				return fmt.Errorf("close %s: %w", addr, err)
			}
		}
	}
	return nil
}

// serverArgs returns the command line of a node.
func (c *Config) serverArgs(n *Node, all []*Node) []string {
	args := slices.Concat([]string{"server", "--node-id", n.ID, "--data-dir", n.dir}, c.clientArgs(n), []string{
		"--raft-addr", n.listen.raft,
		"--gossip-addr", n.listen.gossip,
		"--object-store", c.ObjectStore,
		"--bootstrap-expect", strconv.Itoa(len(all)),
	})
	if c.Nodes == 1 && os.Getenv("STREAMHOUSE_GROUP_INITIAL_DELAY") == "" { // One node usually serves tests, which each start a group.
		args = append(args, "--group-initial-delay", "0s")
	}
	if !c.choosesWindow() { // Tests delete many topics, whose records would fill the disk.
		args = append(args, "--undelete-window", "1h")
	}
	if c.TLS {
		args = append(args, "--tls-node-name", certs.DefaultNodeName(certClusterName))
		for name, path := range c.tlsDir().NodeFlags() {
			args = append(args, "--"+name, path)
		}
	}
	var others []string
	for _, o := range all {
		if o != n {
			others = append(others, o.listen.gossip)
		}
	}
	args = append(args, "--join", strings.Join(others, ",")) // Even an empty list overrides a variable that names another cluster.
	return append(args, c.ServerArgs...)
}

// choosesWindow reports whether the user has set the undelete window, or the deadline that limits its default.
func (c *Config) choosesWindow() bool {
	return os.Getenv("STREAMHOUSE_UNDELETE_WINDOW") != "" || os.Getenv("STREAMHOUSE_PURGE_WITHIN") != "" ||
		slices.ContainsFunc(c.ServerArgs, func(arg string) bool {
			return strings.HasPrefix(arg, "--undelete-window") || strings.HasPrefix(arg, "--purge-within")
		})
}
