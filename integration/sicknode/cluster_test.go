package sicknode

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	// partitions is the number of shards, so that every topic has a partition in each.
	partitions = 6
	// timeout only ends a wait that hangs. The speed targets are those of the benchmark.
	timeout = 90 * time.Second
)

// cluster is the cluster of one row. n1 is the node that falls sick, and n3 is the one that the operator queries.
type cluster struct {
	*harness.Cluster

	tb         testing.TB
	row        row
	n1, n2, n3 *harness.Node
	kafkaAddrs []string
	cli        string
	statusLog  *os.File
	lastStatus time.Time

	writeInterval time.Duration
	writers       []*writer

	injectFault func()
	faultTime   time.Time
	repairs     []func()
}

// startCluster starts a healthy cluster in which n1 leads the metadata group and two shards.
func startCluster(tb testing.TB, r row) *cluster {
	tb.Helper()
	flags := map[string]string{"disk-min-free": "0", "http-api": "true"}
	maps.Copy(flags, r.flags)
	options := harness.Options{Hosts: true, Plaintext: !r.tls, Flags: flags, DataDir: r.dataDir}
	c := &cluster{tb: tb, row: r, Cluster: harness.NewCluster(tb, options)}
	c.n1, c.n2, c.n3 = c.Nodes[0], c.Nodes[1], c.Nodes[2]
	c.kafkaAddrs, c.cli, c.statusLog = c.ListenKafka(), harness.Binary(tb), c.createLog("status")
	c.injectFault = func() { r.inject(c) }
	if r.prepare != nil {
		c.injectFault = r.prepare(c)
	}
	c.Start()
	c.WaitInSync(timeout)
	c.waitBalanced()
	return c
}

func (c *cluster) waitBalanced() {
	c.waitStatus("n1 leads the metadata group, and each node leads two shards", func(s status) error {
		if err := s.checkOK(); err != nil {
			return err
		}
		if s.MetadataLeader != c.n1.ID { // n1 bootstraps the cluster, but can lose an election on a busy machine.
			c.restart(c.Node(s.MetadataLeader))
			return fmt.Errorf("%s leads the metadata group", s.MetadataLeader)
		}
		for _, n := range c.Nodes {
			if led := s.shardsOf(n.ID); len(led) != partitions/len(c.Nodes) {
				return fmt.Errorf("%s leads the shards %v", n.ID, led)
			}
		}
		return nil
	})
}

func (c *cluster) restart(n *harness.Node) {
	n.Stop()
	n.Start()
	c.WaitInSync(timeout)
}

func (c *cluster) createTopic(name string, config map[string]string) {
	shards := make(map[uint32]bool)
	for _, p := range c.CreateTopic(name, partitions, config).GetPartitions() {
		shards[p.GetShard()] = true
	}
	require.Len(c.tb, shards, partitions, "topic %s must have a partition in every shard", name)
}

// startWriters starts the clients, and waits until each has written to every partition.
func (c *cluster) startWriters(interval time.Duration) {
	c.writeInterval = interval
	c.startWriter("go", true, c.goClient("go", client.AcksQuorum))
	c.startWriter("franz-go", true, c.franzGo("franz-go"))
	c.startWriter("librdkafka", false, c.librdkafka("librdkafka"))
	if c.row.durable {
		c.startWriter("go-durable", true, c.goClient("go-durable", client.AcksDurable))
	}
	c.waitWrites(1)
}

// waitWrites waits until all records so far, and the given number of new ones, are acknowledged for each client and partition.
func (c *cluster) waitWrites(more int) {
	now := time.Now()
	for _, w := range c.writers {
		w.waitAcked(c.tb, now, more)
	}
}

func (c *cluster) inject() {
	c.faultTime = time.Now()
	_, _ = fmt.Fprintln(c.statusLog, timestamp()+"injecting the fault")
	c.injectFault()
}

// waitRecovered waits until the status names the fault, the leaders have moved, and every client writes again.
func (c *cluster) waitRecovered() status {
	s := c.waitStatus("the status names the fault, and the leaders have moved", c.row.checkStatus, c.row.statusFlags...)
	c.waitWrites(1)
	return s
}

// recovery returns the time from the fault until the slowest client had recovered, and a text with each client's time.
func (c *cluster) recovery() (slowest time.Duration, each string) {
	var parts []string
	for _, w := range c.writers {
		took := w.recovery(c.faultTime)
		slowest, parts = max(slowest, took), append(parts, fmt.Sprintf("%s %.1f", w.name, took.Seconds()))
	}
	return slowest, strings.Join(parts, ", ")
}

// onHeal registers a function that ends a fault. It runs once, at the latest when the test ends.
func (c *cluster) onHeal(repair func()) {
	repair = sync.OnceFunc(repair)
	c.repairs = append(c.repairs, repair)
	c.tb.Cleanup(repair)
}

func (c *cluster) heal() {
	require.NoError(c.tb, c.Hosts.Heal())
	for _, repair := range c.repairs {
		repair()
	}
}

// electionsWon returns how often the running processes have become the leader of a Raft group.
func (c *cluster) electionsWon() int {
	var sum float64
	harness.Eventually(c.tb, timeout, "all nodes serve their metrics", func(ctx context.Context) (err error) {
		sum, err = c.Sum(ctx, "streamhouse_raft_transitions_total", harness.Labels{"state": "leader"})
		return err
	})
	require.Positive(c.tb, sum, "the first elections must have been counted")
	return int(sum)
}

// background runs f until stop is called or the test ends.
func (c *cluster) background(f func(ctx context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(c.tb.Context())
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	c.tb.Cleanup(stop)
	return stop
}

// createLog creates a file beside the logs of the nodes.
func (c *cluster) createLog(name string) *os.File {
	f, err := os.Create(filepath.Join(c.tb.ArtifactDir(), name+".log"))
	require.NoError(c.tb, err)
	c.tb.Cleanup(func() { _ = f.Close() })
	return f
}

func timestamp() string { return time.Now().Format("15:04:05.000 ") }

// wait lets a time pass that is a part of the scenario. It returns false if ctx ends first.
func wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

func repositoryPath(tb testing.TB, path string) string {
	tb.Helper()
	root, err := harness.Root()
	require.NoError(tb, err)
	return filepath.Join(root, path)
}

// ownLogs keeps the logs of a cluster apart from those of the test's other clusters, whose nodes have the same names.
type ownLogs struct {
	testing.TB

	dir string
}

func withOwnLogs(tb testing.TB, name string) testing.TB {
	tb.Helper()
	return ownLogs{tb, filepath.Join(tb.ArtifactDir(), name)}
}

func (l ownLogs) ArtifactDir() string { return l.dir }
