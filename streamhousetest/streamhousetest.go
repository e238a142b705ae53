// Package streamhousetest runs a real StreamHouse node inside a test's process. The node serves Kafka clients, gRPC,
// the HTTP API and the schema registry on random loopback ports, so it needs no container and tests can run in
// parallel.
//
//	node := streamhousetest.Start(t, streamhousetest.Topic("orders", 3))
//	producer, err := kgo.NewClient(kgo.SeedBrokers(node.KafkaAddr))
//
// The node is the same code as "streamhouse server", with --low-memory and --group-initial-delay 0s. It ignores the
// STREAMHOUSE_* variables of the environment. It does export traces if the OTEL_* variables ask for that, and it
// replaces the process's global sink of hashicorp/go-metrics. To inject errors into the Go client instead, use package
// clienttest.
//
// This package is stable: a later version does not change or remove its exported names.
package streamhousetest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/node"
	"github.com/streamhouse/streamhouse/node/config"
)

const (
	// startTimeout only ends a hang. A node usually starts in a fraction of a second.
	startTimeout = time.Minute
	pollInterval = 5 * time.Millisecond
	// maxLogBytes limits the end of the log that is shown after a failure.
	maxLogBytes = 16 << 10
)

// Node is a running node, which is a complete cluster.
type Node struct {
	// KafkaAddr is the bootstrap address for Kafka clients, and GRPCAddr is the address for the Go client. Both are
	// HOST:PORT.
	KafkaAddr, GRPCAddr string
	// URL is the base URL of the schema registry, the HTTP API and the console, such as http://127.0.0.1:41234.
	URL string

	dir    string
	log    *os.File
	cancel context.CancelFunc
	done   chan struct{}
	err    error // why the node has stopped; valid once done is closed

	closeOnce sync.Once
	closeErr  error
	logTail   string // set by release
}

// Option configures a node.
type Option func(*options)

type options struct {
	topics   []string
	settings map[string]string
	err      error
}

// Topic creates a topic before the node is returned. Each config has the form KEY=VALUE, such as
// cleanup.policy=compact.
func Topic(name string, partitions int, configs ...string) Option {
	return func(o *options) {
		if err := fsm.ValidateName(name); err != nil { // A separator in the name would otherwise create other topics.
			o.err = fmt.Errorf("topic name: %w", err)
		}
		o.topics = append(o.topics, strings.Join(append([]string{name, fmt.Sprint(partitions)}, configs...), ":"))
	}
}

// Setting sets a flag of "streamhouse server". The name has no leading dashes, as in Setting("kafka-partitions", "3").
func Setting(name, value string) Option {
	return func(o *options) { o.settings[name] = value }
}

// Start starts a node and returns once it is ready. When the test ends, Start stops the node and deletes its data. If
// the test has failed, it also prints the end of the node's log.
func Start(tb testing.TB, opts ...Option) *Node {
	tb.Helper()
	n, err := Launch(tb.Context(), opts...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := n.Close(); err != nil {
			tb.Error(err)
		}
		if tb.Failed() {
			tb.Logf("streamhousetest: the node's log ends with:\n%s", n.logTail)
		}
	})
	return n
}

// Launch is like Start for callers without a test, such as a TestMain whose tests share one node. ctx limits only the
// start. The caller must call [Node.Close].
func Launch(ctx context.Context, opts ...Option) (*Node, error) {
	dir, err := os.MkdirTemp("", "streamhousetest")
	if err != nil {
		return nil, fmt.Errorf("streamhousetest: %w", err)
	}
	n := &Node{dir: dir, done: make(chan struct{})}
	if err := n.start(ctx, opts); err != nil {
		err = errors.Join(err, n.release())
		return nil, fmt.Errorf("streamhousetest: start the node: %w\n%s", err, n.logTail)
	}
	return n, nil
}

func (n *Node) start(ctx context.Context, opts []Option) error {
	cfg, err := loadConfig(n.dir, opts)
	if err != nil {
		return err
	}
	if n.log, err = os.Create(filepath.Join(n.dir, "node.log")); err != nil {
		return err
	}
	server, err := node.NewWithEnv(cfg, node.Env{Logs: n.log})
	if err != nil {
		return err
	}
	runCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	n.cancel = cancel
	go func() { // release waits for done
		defer close(n.done)
		n.err = server.Run(runCtx)
	}()
	if err := n.awaitReady(ctx, server); err != nil {
		return err
	}
	addrs, scheme := server.Addresses(), "http://"
	if cfg.TLS.CertFile != "" {
		scheme = "https://"
	}
	n.KafkaAddr, n.GRPCAddr, n.URL = addrs[fsm.ListenerKafka], addrs[fsm.ListenerGRPC], scheme+addrs[fsm.ListenerHTTP]
	return nil
}

func loadConfig(dir string, opts []Option) (config.Config, error) {
	const anyPort = "127.0.0.1:0"
	o := options{settings: map[string]string{
		"node-id": "n1", "data-dir": filepath.Join(dir, "data"), "low-memory": "true", "http-api": "true",
		"grpc-addr": anyPort, "kafka-addr": anyPort, "http-addr": anyPort, "raft-addr": anyPort, "gossip-addr": anyPort,
		"group-initial-delay": "0s",                 // Each new group would delay its test.
		"disk-min-free":       "0",                  // The temporary directory of a CI machine can be small.
		"admin-socket":        config.NoAdminSocket, // Its path can be too long for a socket.
	}}
	for _, opt := range opts {
		opt(&o)
	}
	if o.err != nil {
		return config.Config{}, o.err
	}
	o.settings["create-topics"] = strings.Join(append(o.topics, o.settings["create-topics"]), ",")
	known := config.Settings()
	for _, name := range slices.Sorted(maps.Keys(o.settings)) {
		if !slices.ContainsFunc(known, func(s config.Setting) bool { return s.Name == name }) {
			return config.Config{}, fmt.Errorf("%q is not a known setting; see streamhouse server --help, and omit the dashes", name)
		}
	}
	cfg, err := config.Load(config.Sources{Flags: o.settings})
	if _, given := o.settings["undelete-window"]; !given { // Tests delete many topics, whose records would fill the disk.
		cfg.UndeleteWindow = min(cfg.UndeleteWindow, time.Hour)
	}
	return cfg, err
}

func (n *Node) awaitReady(ctx context.Context, server *node.Node) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		notReady := checkReady(ctx, server)
		if notReady == nil {
			return nil
		}
		select {
		case <-n.done:
			return n.err
		default:
		}
		if err := pause.For(ctx, pollInterval); err != nil {
			return fmt.Errorf("%w: %w", err, notReady)
		}
	}
}

// checkReady also waits for the shards. Clients would retry without them, but only after a backoff.
func checkReady(ctx context.Context, server *node.Node) error {
	if err := server.Ready(ctx); err != nil {
		return err
	}
	shards := server.Metadata().Shards()
	if len(shards) == 0 || slices.ContainsFunc(shards, func(s *fsm.Shard) bool { return s.Initial != "" }) {
		return errors.New("the shards have not started yet")
	}
	return nil
}

// Close stops the node and deletes its data. It returns an error if the node has failed. A further call waits for the
// first, and returns the same result.
func (n *Node) Close() error {
	n.closeOnce.Do(func() {
		releaseErr := n.release()
		if err := errors.Join(n.err, releaseErr); err != nil {
			n.closeErr = fmt.Errorf("streamhousetest: %w", err)
		}
	})
	return n.closeErr
}

// release stops the node if it was started, and deletes its files.
func (n *Node) release() error {
	if n.cancel != nil {
		n.cancel()
		<-n.done
	}
	var err error
	if n.log != nil {
		n.logTail = readTail(n.log)
		err = n.log.Close()
	}
	return errors.Join(err, os.RemoveAll(n.dir))
}

func readTail(log *os.File) string {
	info, err := log.Stat()
	if err != nil {
		return err.Error()
	}
	text := make([]byte, min(info.Size(), maxLogBytes))
	read, _ := log.ReadAt(text, info.Size()-int64(len(text))) // A part of the log is still useful.
	return string(text[:read])
}
