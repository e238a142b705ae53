package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/demo"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/dev"
	"github.com/streamhouse/streamhouse/cmd/streamhouse/internal/output"
	"github.com/streamhouse/streamhouse/internal/cgroup"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/node/config"
)

// The variables that the container image sets. They differ from those of the server, which have never affected dev.
const (
	envDevHost    = "STREAMHOUSE_DEV_HOST"
	envDevDataDir = "STREAMHOUSE_DEV_DATA_DIR"
)

func (a *app) devCommand() *cobra.Command {
	cfg := dev.Config{ReadyTimeout: time.Minute, StopTimeout: 30 * time.Second, Logf: a.logf}
	var (
		withDemo, withLogs bool
		topics             []string
	)
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local development cluster",
		Long: `Run a cluster on this machine until you press Ctrl-C. Each node is a separate process that
listens on loopback and serves the web console.

A node that is killed stays down, and the other nodes keep running. To start it again, press
Enter or send SIGUSR1 to this command. If you run the command again with the same directory,
the cluster restarts with its data. Flags after -- are passed to every node. A single
node runs with --group-initial-delay 0s, so that a new consumer group starts immediately.
Deleted topics stay in the trash for only an hour.

The container image sets $STREAMHOUSE_DEV_HOST to 0.0.0.0. The nodes then listen on all
addresses without any security, and advertise 127.0.0.1 for ports that are published to
the host. Kafka clients in other containers use --network-kafka-port. If a memory limit
leaves less than 512 MiB for each node, the nodes run with --low-memory.

With --demo, the command also writes about 35 records per second to six topics, and reads
them in three consumer groups and a queue. One group lags, because it is slow on one
partition. Some of the queue's jobs fail, and become dead letters. One client opens a
connection for each request, which "client list" reports as a finding within a minute, because
the nodes run with --client-finding-delay 20s.`,
		Example: `  streamhouse dev
  streamhouse dev --demo
  streamhouse dev --nodes 1 --create-topics orders:3,prices:6:cleanup.policy=compact
  streamhouse dev --nodes 1 --data-dir /tmp/one -- --log-level debug`,
		RunE: a.runE(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return usagef("unexpected argument %q: put flags for the nodes after --", args[0])
			}
			binary, err := os.Executable()
			if err != nil {
				return fmt.Errorf("locate the streamhouse binary: %w", err)
			}
			cfg.Binary, cfg.ServerArgs, cfg.KafkaOptional = binary, args, !cmd.Flags().Changed("kafka-port")
			if list := strings.Join(topics, ","); list != "" {
				if _, err := config.ParseTopics(list); err != nil {
					return usagef("--create-topics: %s", err)
				}
				cfg.ServerArgs = append([]string{"--create-topics", list}, args...)
			}
			if withDemo { // Nobody waits three minutes for a demo.
				cfg.ServerArgs = append([]string{"--client-finding-delay", "20s"}, cfg.ServerArgs...)
			}
			if withLogs {
				cfg.Logs = a.stderr
			}
			if !cmd.Flags().Changed("data-dir") {
				cfg.Dir = cmp.Or(os.Getenv(envDevDataDir), cfg.Dir)
			}
			cfg.Host, cfg.MemoryLimit = cmp.Or(cfg.Host, os.Getenv(envDevHost)), cgroup.Self().MemoryLimit()
			return a.runDev(ctx, cfg, withDemo)
		}),
	}
	f := cmd.Flags()
	numberFlag(f, &cfg.Nodes, "nodes", "", 3, "number of nodes")
	f.StringVar(&cfg.Dir, "data-dir", "./data/dev", "`directory` for the data and logs of all nodes; $"+envDevDataDir+" replaces the default")
	_ = cmd.MarkFlagDirname("data-dir") // the flag exists
	f.StringVar(&cfg.ObjectStore, "object-store", "", "`url` of the object store (default: <data-dir>/objects)")
	f.BoolVar(&withDemo, "demo", false, "run a small, steady workload with a lagging consumer group and a queue")
	f.StringArrayVar(&topics, "create-topics", nil, "comma-separated `topics` to create unless they exist, each as NAME[:PARTITIONS][:KEY=VALUE]...")
	f.BoolVar(&withLogs, "logs", false, "also write the logs of the nodes to stderr")
	f.StringVar(&cfg.Host, "host", "", "IP `address` on which the nodes listen for clients (default $"+envDevHost+", or "+dev.Loopback+")")
	f.StringVar(&cfg.AdvertiseHost, "advertise-host", "", "`host` at which clients reach the nodes (default: --host, or "+dev.Loopback+" if that is 0.0.0.0)")
	f.StringVar(&cfg.AdvertiseFile, "advertise-file", "", "wait for this `file` with the output of docker port, advertise the addresses in it, and delete it")
	f.BoolVar(&cfg.TLS, "tls", false, "use TLS on all ports, with certificates in <data-dir>/tls")
	numberFlag(f, &cfg.GRPCPort, "grpc-port", "", 50051, "gRPC `port` of n1; increases by one for each further node")
	numberFlag(f, &cfg.HTTPPort, "http-port", "", 8080, "HTTP `port` of n1")
	numberFlag(f, &cfg.RaftPort, "raft-port", "", 7000, "Raft `port` of n1")
	numberFlag(f, &cfg.GossipPort, "gossip-port", "", 7946, "gossip `port` of n1")
	numberFlag(f, &cfg.KafkaPort, "kafka-port", "", 9092, "Kafka `port` of n1; increases by two for each further node; 0 disables the Kafka listeners")
	numberFlag(f, &cfg.NetworkKafkaPort, "network-kafka-port", "", 29092, "with --host 0.0.0.0, Kafka `port` of n1 for other containers; increases by two; 0 disables it")
	return cmd
}

// runDev runs the cluster, and the demo workload if withDemo is set, until ctx is done.
func (a *app) runDev(ctx context.Context, cfg dev.Config, withDemo bool) error {
	restart := make(chan os.Signal, 1)
	signal.Notify(restart, syscall.SIGUSR1)
	defer signal.Stop(restart)
	cfg.Restart, cfg.RestartHint = restart, fmt.Sprintf("run kill -USR1 %d", os.Getpid())
	if output.IsTerminal(a.stdin) {
		cfg.RestartHint = "press Enter here or " + cfg.RestartHint
		signal.Ignore(syscall.SIGTTIN)          // otherwise the read would suspend a command that runs in the background
		go signalOnEnter(ctx, a.stdin, restart) // a read from a terminal cannot be canceled, so this ends with the process
	}
	c, err := dev.New(cfg)
	if err != nil {
		return usagef("%s", err)
	}
	return c.Run(ctx, func(ctx context.Context, nodes []*dev.Node) error {
		clientCfg := client.Config{ClientID: clientID, TLSFiles: client.TLSFiles(c.UserFiles())}
		for _, n := range nodes {
			clientCfg.Addrs = append(clientCfg.Addrs, n.LocalGRPCAddr)
		}
		if err := a.waitShards(ctx, clientCfg, len(nodes), cfg.ReadyTimeout); err != nil {
			return err
		}
		if withDemo {
			w, err := demo.New(ctx, clientCfg, a.logf)
			if err != nil {
				return fmt.Errorf("start the demo: %w", err)
			}
			c.Go(ctx, w.Run)
		}
		debug.FreeOSMemory() // This process is idle from now on, and its memory counts against a container's limit.
		return a.showCluster(cfg, c, nodes, withDemo)
	})
}

// signalOnEnter sends a signal for each line that the user enters. While the command runs in the background, reads fail
// with EIO. They are retried, because the user can bring the command back to the foreground.
func signalOnEnter(ctx context.Context, terminal io.Reader, signals chan<- os.Signal) {
	for {
		lines := bufio.NewScanner(terminal)
		for lines.Scan() {
			signals <- syscall.SIGUSR1
		}
		if !errors.Is(lines.Err(), syscall.EIO) || pause.For(ctx, time.Second) != nil {
			return
		}
	}
}

// showCluster prints the nodes, some example commands and the address of the console.
func (a *app) showCluster(cfg dev.Config, c *dev.Cluster, nodes []*dev.Node, withDemo bool) error {
	var grpcAddrs []string
	rows := a.newTable("ID", "PID", "GRPC", "HTTP", "KAFKA")
	for _, n := range nodes {
		grpcAddrs = append(grpcAddrs, n.GRPCAddr)
		rows.Add(n.ID, n.PID, n.GRPCAddr, n.HTTPAddr, cmp.Or(n.KafkaAddr, "-"))
	}
	if _, err := rows.WriteTo(a.stdout); err != nil {
		return err
	}
	binaryName := "streamhouse"
	if len(os.Args) > 0 && strings.ContainsRune(os.Args[0], os.PathSeparator) && !cfg.Exposed() {
		binaryName = os.Args[0]
	}
	if nodes[0].GRPCAddr != client.DefaultAddr || len(nodes) > 1 || hasProfileFile() { // A profile would redirect the examples.
		a.logf("\n  export STREAMHOUSE_ADDR=%s", strings.Join(grpcAddrs, ","))
	}
	curlArgs := "http://" + nodes[0].HTTPAddr
	if cfg.TLS {
		a.logf("  %s", exportTLS(c.UserFiles()))
		curlArgs = fmt.Sprintf(`--cacert "$%s" --cert "$%s" --key "$%s" https://%s`, envTLSCA, envTLSCert, envTLSKey, nodes[0].HTTPAddr)
	}
	a.logf("\n  produce  seq 1000 | sed 's/$/:order/' | %[1]s produce events --create 3 --key-separator :\n"+
		"  consume  %[1]s consume events --group billing --max 400\n"+
		"  lag      %[1]s group describe billing\n"+
		"  status   %[1]s cluster status\n"+
		"  schemas  curl -s %[2]s/subjects\n"+
		"  scrape   curl -s %[2]s/metrics", binaryName, curlArgs)
	if withDemo {
		a.logf("  demo     %s group describe %s", binaryName, demo.LaggingGroup)
		a.logf("  queue    %s queue describe %s", binaryName, demo.Queue)
		a.logf("  client   %s client describe %s", binaryName, demo.MisbehavingClient)
	}
	if last := nodes[len(nodes)-1]; len(nodes) > 1 && !cfg.Exposed() { // A container's process IDs mean nothing outside it.
		a.logf("  fail     kill -9 %d (node %s); to start it again, %s", last.PID, last.ID, cfg.RestartHint)
	}
	a.logf("  stop     Ctrl-C; logs and data are in %s\n", cfg.Dir)
	if nodes[0].NetworkKafkaAddr != "" {
		a.logf("Kafka clients in other containers connect to %s, or to that port at this container's name.", nodes[0].NetworkKafkaAddr)
	}
	if cfg.Exposed() && !cfg.TLS {
		a.logf("Warning: this cluster has no security. Whoever can reach its ports can read and delete all data.")
	}
	a.logf("Open the console at %s\n", c.ConsoleURL(nodes[0]))
	_, err := fmt.Fprintln(a.stdout, "cluster ready")
	return err
}

// waitShards waits until all nodes are registered, every shard has a leader and all its replicas, and the leaders are
// balanced. Otherwise leaders would move while the first clients connect. Missing replicas or unbalanced leaders at the
// timeout cause only a warning, because a node may be drained.
func (a *app) waitShards(ctx context.Context, cfg client.Config, nodes int, timeout time.Duration) error {
	cl, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer func() { _ = cl.Close() }() // all requests have completed
	admin := client.NewAdmin(cl)
	waitCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		c, err := admin.ClusterStatus(waitCtx)
		if err == nil {
			err = checkLeaders(c, nodes)
		}
		if err == nil && isReplicated(c, min(3, nodes)) && isBalanced(c) {
			return nil
		}
		if pause.For(waitCtx, statusPollInterval/5) == nil {
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("the cluster was not ready after %s: %w", timeout, err)
		}
		if isReplicated(c, min(3, nodes)) {
			a.logf("shard leaders are not balanced yet; see streamhouse cluster status")
		} else {
			a.logf("some shards have fewer than %d replicas; see streamhouse cluster status", min(3, nodes))
		}
		return nil
	}
}

// checkLeaders returns an error unless all nodes are registered, all features are enabled, and every shard has a
// leader.
func checkLeaders(c client.Cluster, nodes int) error {
	if len(c.Nodes) < nodes {
		return fmt.Errorf("%d of %d nodes are registered", len(c.Nodes), nodes)
	}
	if c.FeatureLevel == 1 {
		return errors.New("the new cluster has not reached its feature level yet")
	}
	if len(c.Shards) == 0 {
		return errors.New("there are no shards")
	}
	for _, sh := range c.Shards {
		if sh.Leader == "" {
			return fmt.Errorf("shard %d has no leader", sh.Number)
		}
	}
	return nil
}

// isReplicated reports whether the metadata group and every shard have at least the given number of voters.
func isReplicated(c client.Cluster, voters int) bool {
	metadata := 0
	for _, n := range c.Nodes {
		if n.MetadataRole == client.RoleVoter {
			metadata++
		}
	}
	for _, sh := range c.Shards {
		n := 0
		for _, r := range sh.Replicas {
			if r.Role == client.RoleVoter {
				n++
			}
		}
		if n < voters {
			return false
		}
	}
	return metadata >= voters
}

// isBalanced reports whether the shard leaders are balanced. The controller moves a leader if its node leads at least two
// more shards than another active node with a replica of the shard.
func isBalanced(c client.Cluster) bool {
	leaders, active := make(map[string]int), make(map[string]bool)
	for _, n := range c.Nodes {
		active[n.ID] = n.Alive && n.State == client.NodeActive
	}
	for _, sh := range c.Shards {
		leaders[sh.Leader]++
	}
	for _, sh := range c.Shards {
		for _, r := range sh.Replicas {
			if active[r.Node] && leaders[sh.Leader]-leaders[r.Node] >= 2 {
				return false
			}
		}
	}
	return true
}
