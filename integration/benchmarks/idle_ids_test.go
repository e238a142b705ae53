package benchmarks

import (
	"flag"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/integration/harness"
)

var idleIDs = flag.Int64("idle-ids", 1_000_000, "number of transactional ids that BenchmarkIdleTransactionalIDs abandons")

// idleIDsLimitMB is the limit on the growth of resident memory that docs/reference/limits.md states for one shard.
const idleIDsLimitMB = 400

// idStarter starts new transactional ids on its own node, which has one shard.
type idStarter struct {
	b       *testing.B
	cluster *harness.Cluster
	addrs   []string
	started atomic.Int64
}

func newIDStarter(b *testing.B) *idStarter {
	b.Helper()
	// Like any other log entries, those of the ids fill the tail cache, which has its own limit.
	c := harness.NewCluster(b, harness.Options{Nodes: 1, Plaintext: true, Flags: map[string]string{"shards": "1", "tail-bytes": "16MiB"}})
	s := &idStarter{b: b, cluster: c, addrs: c.ListenKafka()}
	c.Start()
	c.WaitInSync(time.Minute)
	return s
}

func (s *idStarter) connect() *kgo.Broker { return kafkaClient(s.b, s.addrs).SeedBrokers()[0] }

// start does not retry, so a rejected id fails the benchmark.
func (s *idStarter) start(node *kgo.Broker) error {
	r := kmsg.NewPtrInitProducerIDRequest()
	r.TransactionalID, r.TransactionTimeoutMillis = new(fmt.Sprintf("sink-%059d", s.started.Add(1))), 60_000
	res, err := r.RequestWith(s.b.Context(), node)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(res.ErrorCode)
}

func (s *idStarter) timeStarts(node *kgo.Broker, n int) time.Duration {
	begin := time.Now()
	for range n {
		require.NoError(s.b, s.start(node))
	}
	return time.Since(begin)
}

// BenchmarkIdleTransactionalIDs compares the start of an id on a shard that is full of abandoned ids with that on a new
// one. It compares the total time of enough starts to include two rounds of evictions.
func BenchmarkIdleTransactionalIDs(b *testing.B) {
	b.Setenv("GOGC", "100") // the nodes inherit it, and the limit on memory applies to this default
	full, empty := newIDStarter(b), newIDStarter(b)
	count, pid := fullOrShort(*idleIDs, 500), full.cluster.Nodes[0].Process().PID()
	before := residentMB(b, pid)
	var subtasks errgroup.Group
	for range 64 {
		node := full.connect()
		subtasks.Go(func() (err error) {
			for err == nil && full.started.Load() < count {
				err = full.start(node)
			}
			return err
		})
	}
	require.NoError(b, subtasks.Wait())
	grown := residentMB(b, pid) - before

	var onFull, onEmpty time.Duration
	fullNode, emptyNode := full.connect(), empty.connect()
	for range fullOrShort(70, 1) {
		onFull += full.timeStarts(fullNode, 100)
		onEmpty += empty.timeStarts(emptyNode, 100)
	}
	checkResult(b, fmt.Sprintf("start of a transactional id: after %d idle ids vs. on a new cluster", count), onFull.Seconds()/onEmpty.Seconds(), "", atMost(2))
	checkResult(b, fmt.Sprintf("memory of %d idle transactional ids", count), grown, "MB", atMost(idleIDsLimitMB))
}
