package benchmarks

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// quietBeforeKill exceeds franz-go's MetadataMinAge of 5 s. If a kill followed the previous leader change sooner, that
// client's pause would measure the schedule of the kills.
const quietBeforeKill = 6 * time.Second

var failoverKills = flag.Int("failover-kills", 9, "how often the Failover part kills a leader; Apache Kafka gets a third as many kills")

// failoverTimes holds the pauses of one client in seconds, with one element for each kill.
type failoverTimes struct {
	// lost and others are the pauses of a producer that writes to all partitions: in those that the killed node led, and in
	// the rest.
	lost, others []float64
	// single is the pause of a producer that writes only to partition 0. It may have no connection to another node.
	single []float64
}

// failoverCluster is a cluster of three nodes with the benchmark's topic.
type failoverCluster struct {
	addrs   []string
	clients map[string]startFunc
	// interval is the time between two records of a producer for one partition.
	interval time.Duration
	// kill and restart take an index of addrs.
	kill, restart func(node int)
	// spread is called repeatedly until every node leads a partition.
	spread func(ctx context.Context) error
}

// mainFailoverRows are the rows that the performance page shows.
var mainFailoverRows = []string{
	failoverLabel(goClientName), failoverLabel(javaName), failoverLabel(librdkafkaName), failoverLabel(franzGoName),
	kafkaFailoverLabel(javaName), kafkaFailoverLabel(librdkafkaName), kafkaFailoverLabel(franzGoName),
}

func failoverLabel(clientName string) string { return clientName + ": failover, median" }

func kafkaFailoverLabel(clientName string) string { return clientName + ": failover vs. Apache Kafka" }

// compareFailover measures how long producers with default settings pause after kill -9 of a leader. The systems run one
// after the other, because timers determine the results, and the start of a JVM would disturb the other system's election.
func compareFailover(b *testing.B) {
	var ours, theirs map[string]*failoverTimes
	b.Run("StreamHouse", func(b *testing.B) { ours = startOursForFailover(b).measure(b, fullOrShort(*failoverKills, 1)) })
	if !testing.Short() {
		b.Run("Kafka", func(b *testing.B) { theirs = startKafkaForFailover(b).measure(b, max(*failoverKills/3, 1)) })
	}
	for _, name := range slices.Sorted(maps.Keys(ours)) {
		t := ours[name]
		addResult(result{label: failoverLabel(name), value: median(t.lost), unit: "s"})
		addResult(result{label: name + ": failover, maximum", value: slices.Max(t.lost), unit: "s"})
		addResult(result{label: name + ": pause of the other partitions, median", value: median(t.others), unit: "s"})
		if name != goClientName {
			addRatio(b, name+": failover vs. the Go client", "s", atMost(1.5), t.lost, ours[goClientName].lost)
			addRatio(b, name+": failover with one partition vs. the Go client", "s", atMost(1.5), t.single, ours[goClientName].single)
		}
		if reference := theirs[name]; reference != nil {
			addRatio(b, kafkaFailoverLabel(name), "s", atMost(1), t.lost, reference.lost)
			addRatio(b, name+": pause of the other partitions vs. Apache Kafka", "s", nil, t.others, reference.others)
		}
	}
}

func startOursForFailover(b *testing.B) *failoverCluster {
	b.Helper()
	c, addrs := newComparedCluster(b, nil)
	c.CreateTopic(topicName, transferPartitions, nil)
	clients := kafkaProducers(b, addrs)
	clients[goClientName] = goClientProducer(c)
	return &failoverCluster{
		addrs: addrs, clients: clients, interval: 20 * time.Millisecond,
		kill: func(node int) { c.Nodes[node].Kill() },
		restart: func(node int) {
			n := c.Nodes[node]
			n.Start()
			c.WaitInSync(time.Minute)
			n.Stop() // A node that crashes twice without a graceful shutdown in between gets no leaders for a minute or more.
			n.Start()
			c.WaitInSync(time.Minute)
		},
		spread: func(context.Context) error { return nil }, // The controller does it.
	}
}

func startKafkaForFailover(b *testing.B) *failoverCluster {
	b.Helper()
	brokers := kafka.StartBrokers(b, kafka.Options{Brokers: 3, KeepDefaults: true})
	first := dataset{topic: topicName, partitions: transferPartitions}
	cl := first.producer(b, brokers.Addrs)
	createKafkaTopic(b, cl, topicName, transferPartitions)
	// Kafka responds before its brokers serve the partitions, and a producer with default settings may not wait for them.
	first.write(b, cl, 0, transferPartitions)
	// librdkafka sends a request for each partition, and Kafka handles the requests of a connection one at a time. They
	// queue up during a failover, and with a shorter interval, working them off would prolong the pause on a small machine.
	return &failoverCluster{
		addrs: brokers.Addrs, clients: kafkaProducers(b, brokers.Addrs), interval: 200 * time.Millisecond,
		kill:    func(node int) { brokers.Kill(node + 1) },
		restart: func(node int) { brokers.Restart(node + 1) },
		spread: func(ctx context.Context) error {
			_, err := kadm.NewClient(cl).ElectLeaders(ctx, kadm.ElectPreferredReplica, nil)
			return err
		},
	}
}

// measure repeatedly kills the leader of partition 0 while all clients write, and returns their pauses by name.
func (c *failoverCluster) measure(b *testing.B, kills int) map[string]*failoverTimes {
	b.Helper()
	times, wide, single := make(map[string]*failoverTimes), make(map[string]*steadyProducer), make(map[string]*steadyProducer)
	var producers []*steadyProducer
	for name, start := range c.clients {
		times[name], wide[name], single[name] = new(failoverTimes), c.startSteady(b, start, transferPartitions), c.startSteady(b, start, 1)
		producers = append(producers, wide[name], single[name])
	}
	awaitProducers := func() {
		for _, p := range producers {
			p.await(b)
		}
	}
	victim := -1
	for b.Loop() {
		for range kills {
			if victim >= 0 {
				c.restart(victim)
			}
			c.awaitLeaders(b)
			awaitProducers()
			sleep(b.Context(), fullOrShort(quietBeforeKill, 0))
			var lost, others []int32
			victim, lost, others = c.awaitLeaders(b)
			for _, p := range producers {
				p.reset()
			}
			b.Logf("killing %s at %s", c.addrs[victim], time.Now().Format(time.StampMilli))
			c.kill(victim)
			awaitProducers()
			for name, t := range times {
				t.lost = append(t.lost, wide[name].worst(lost).Seconds())
				t.others = append(t.others, wide[name].worst(others).Seconds())
				t.single = append(t.single, single[name].worst([]int32{0}).Seconds())
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(times)) {
		b.Logf("%s: %.2f s; other partitions %.2f s; one partition %.2f s", name, times[name].lost, times[name].others, times[name].single)
	}
	return times
}

// awaitLeaders waits until every node leads a partition and all replicas are in sync. It returns the leader of partition 0,
// the partitions of that node, and the other partitions.
func (c *failoverCluster) awaitLeaders(b *testing.B) (node int, led, others []int32) {
	b.Helper()
	cl := kafkaClient(b, c.addrs)
	defer cl.Close()
	var leaderOf [transferPartitions]int
	harness.Eventually(b, 2*time.Minute, "every node leads a partition", func(ctx context.Context) error {
		res, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(topicName)}}}).RequestWith(ctx, cl)
		if err != nil {
			return err
		}
		nodes, leading := make(map[int32]int), make(map[int32]bool)
		for _, broker := range res.Brokers {
			nodes[broker.NodeID] = slices.Index(c.addrs, fmt.Sprintf("%s:%d", broker.Host, broker.Port))
		}
		for _, p := range res.Topics[0].Partitions {
			if p.Leader < 0 || len(p.ISR) < len(c.addrs) {
				return fmt.Errorf("partition %d has leader %d and the in-sync replicas %d", p.Partition, p.Leader, p.ISR)
			}
			leaderOf[p.Partition], leading[p.Leader] = nodes[p.Leader], true
		}
		if len(leading) < len(c.addrs) {
			return errors.Join(fmt.Errorf("%d nodes lead partitions", len(leading)), c.spread(ctx))
		}
		return nil
	})
	for partition, leader := range leaderOf {
		if leader == leaderOf[0] {
			led = append(led, int32(partition))
		} else {
			others = append(others, int32(partition))
		}
	}
	return leaderOf[0], led, others
}

// steadyProducer writes to the first partitions of the topic until the benchmark ends.
type steadyProducer struct {
	ackGaps

	partitions int
}

func (c *failoverCluster) startSteady(b *testing.B, start startFunc, partitions int) *steadyProducer {
	b.Helper()
	p := &steadyProducer{partitions: partitions}
	send := start(b, &p.ackGaps)
	var wg sync.WaitGroup
	b.Cleanup(wg.Wait)
	wg.Go(func() {
		for tick := time.Tick(c.interval); b.Context().Err() == nil; <-tick {
			for partition := range int32(partitions) {
				if err := send(newLine(partition)); err != nil {
					p.observe(nil, err)
					return
				}
			}
		}
	})
	p.await(b)
	return p
}

// await waits until each partition has acknowledged a new record, and requires that no record has failed.
func (p *steadyProducer) await(b *testing.B) {
	b.Helper()
	p.awaitFirst(b, p.partitions)
	p.mu.Lock()
	defer p.mu.Unlock()
	require.NoError(b, errors.Join(p.errs...))
}
