package dev

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/streamhouse/streamhouse/internal/certs"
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
	// GRPCPort, HTTPPort, RaftPort and GossipPort are the first node's ports. They increase by one for each further
	// node.
	GRPCPort, HTTPPort, RaftPort, GossipPort int
	// KafkaPort is the first node's Kafka port. It increases by two for each further node. Zero disables Kafka.
	KafkaPort int
	// KafkaOptional disables the Kafka listeners, instead of failing, if one of their ports is in use.
	KafkaOptional bool
	// TLS enables TLS on all ports, with generated certificates for the nodes and for User.
	TLS bool
	// ServerArgs are additional flags for every node.
	ServerArgs []string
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
	return ports
}

// Node is one node of the cluster.
type Node struct {
	ID       string
	PID      int
	GRPCAddr string
	HTTPAddr string
	// KafkaAddr is empty if the node has no Kafka listener.
	KafkaAddr string

	raftAddr, gossipAddr string
	dir, logPath         string
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

func (c *Config) nodes() []*Node {
	nodes := make([]*Node, c.Nodes)
	for i := range nodes {
		id := "n" + strconv.Itoa(i+1)
		nodes[i] = &Node{
			ID: id, GRPCAddr: loopback(c.GRPCPort + i), HTTPAddr: loopback(c.HTTPPort + i),
			raftAddr: loopback(c.RaftPort + i), gossipAddr: loopback(c.GossipPort + i),
			dir: filepath.Join(c.Dir, id), logPath: filepath.Join(c.Dir, id+".log"),
		}
		if c.KafkaPort != 0 {
			nodes[i].KafkaAddr = loopback(c.KafkaPort + 2*i)
		}
	}
	return nodes
}

// prepare creates c.Dir and sets the default object store. It fails if the directory holds a larger cluster or if a
// required port is in use.
func (c *Config) prepare(ctx context.Context, nodes []*Node) error {
	dir, err := filepath.Abs(c.Dir)
	if err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	c.Dir = dir
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("--data-dir: %w", err)
	}
	extraNodeDir := filepath.Join(dir, "n"+strconv.Itoa(c.Nodes+1))
	if _, err := os.Stat(extraNodeDir); err == nil {
		return fmt.Errorf("--nodes %d: %s holds a cluster with more nodes; specify its node count or use another --data-dir", c.Nodes, dir)
	}
	if c.ObjectStore == "" {
		c.ObjectStore = (&url.URL{Scheme: "file", Path: filepath.Join(dir, "objects")}).String()
	}
	for _, n := range nodes {
		for flag, addr := range map[string]string{
			"grpc-port": n.GRPCAddr, "http-port": n.HTTPAddr, "raft-port": n.raftAddr, "gossip-port": n.gossipAddr, "kafka-port": n.KafkaAddr,
		} {
			if addr == "" || flag == "kafka-port" && c.KafkaPort == 0 {
				continue
			}
			l, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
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
	args := []string{
		"server",
		"--node-id", n.ID,
		"--data-dir", n.dir,
		"--grpc-addr", n.GRPCAddr,
		"--http-addr", n.HTTPAddr,
		"--http-api",
		"--raft-addr", n.raftAddr,
		"--gossip-addr", n.gossipAddr,
		"--object-store", c.ObjectStore,
		"--bootstrap-expect", strconv.Itoa(len(all)),
	}
	if n.KafkaAddr != "" {
		args = append(args, "--kafka-addr", n.KafkaAddr)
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
			others = append(others, o.gossipAddr)
		}
	}
	if len(others) > 0 {
		args = append(args, "--join", strings.Join(others, ","))
	}
	return append(args, c.ServerArgs...)
}
