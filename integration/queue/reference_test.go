//go:build nightly

package queue_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// startKafka starts Apache Kafka. It allows the lock durations that StreamHouse allows, and has short heartbeats because
// it needs two of them to assign a partition.
func startKafka(t *testing.T, brokers int) *kafka.Brokers {
	t.Helper()
	return kafka.StartBrokers(t, kafka.Options{Brokers: brokers, Settings: []string{
		"group.share.min.record.lock.duration.ms=1000", "group.share.max.record.lock.duration.ms=3600000",
		"group.share.min.heartbeat.interval.ms=500", "group.share.heartbeat.interval.ms=500",
	}})
}

// The scenarios that TestClients runs against StreamHouse describe Apache Kafka.
func TestScenariosDescribeKafka(t *testing.T) {
	runScenarios(t, startKafka(t, 1).Addrs, kafkaScenarios)
}

// Each library settles jobs alike on both servers. The state of a queue survives kill -9 of consumers and of all servers.
func TestLibrariesOnBothServers(t *testing.T) {
	t.Run("Kafka", func(t *testing.T) {
		b := startKafka(t, 1)
		testLibraries(t, b.Addrs, func() {
			b.Kill(1)
			b.Restart(1)
		})
	})
	t.Run("StreamHouse", func(t *testing.T) {
		c := startCalmCluster(t)
		testLibraries(t, c.addrs, func() {
			c.KillAll()
			c.start()
			c.awaitBalancedLeaders()
		})
	})
}

func testLibraries(t *testing.T, addrs []string, killAndRestart func()) {
	t.Helper()
	for _, library := range []string{"java", "librdkafka", "franz-go", "spring"} {
		t.Run(library, func(t *testing.T) {
			e := connect(t, addrs)
			e.prepareGroup(library, 3, nil)
			e.produce(library, 1500, mixedActions...)
			r := e.finish(library, e.startWorker(library, library))
			r.requireExact(t, e.produced(library))
			t.Logf("%s: %d jobs in %d deliveries; only the released ones came twice", library, len(r.counts), r.deliveries)
		})
	}
	for _, library := range []string{"java", "librdkafka"} {
		t.Run("killed "+library, func(t *testing.T) { connect(t, addrs).testKilledConsumer(library) })
	}
	runScenarios(t, addrs, []string{"BeforeKill"})
	killAndRestart()
	runScenarios(t, addrs, []string{"AfterKill"})
}

// While each of three servers in turn is dead, running consumers get every job, and none whose accept was confirmed.
func TestConsumersSurviveKilledServers(t *testing.T) {
	t.Run("Kafka", func(t *testing.T) {
		b := startKafka(t, 3)
		e := connect(t, b.Addrs)
		e.testKilledServers(func(i int) { b.Kill(i + 1) }, func(i int) {
			b.Restart(i + 1)
			e.awaitFullISRs()
		})
	})
	t.Run("StreamHouse", func(t *testing.T) {
		c := startCluster(t, harness.Options{})
		c.testKilledServers(func(i int) {
			c.awaitBalancedLeaders()
			c.Nodes[i].Kill()
		}, func(int) { c.start() })
	})
}

func (e *endpoint) testKilledServers(kill, restart func(server int)) {
	workers, longest := make(map[string]*worker), make(map[string]time.Duration)
	var stops []func()
	for _, library := range []string{"java", "librdkafka", "franz-go"} {
		// A client can drop records when it loses a session, and then depends on the default expiry.
		e.prepareGroup(library, 3, map[string]string{groupconfig.LockDurationMs: "30000"})
		e.produce(library, 3)
		workers[library] = e.startWorker(library, library)
	}
	for queue, w := range workers {
		e.awaitDelivered(queue, w)
		stops = append(stops, e.keepProducing(queue))
	}
	for server := range e.addrs {
		kill(server)
		killed, pending := time.Now(), make(map[string]int)
		for queue := range workers {
			e.produce(queue, 3)
			pending[queue] = len(e.produced(queue))
		}
		await(e.t, "all workers have caught up", func(context.Context) error {
			for queue, jobs := range pending {
				longest[queue] = max(longest[queue], time.Since(killed).Round(100*time.Millisecond))
				if reportOf(workers[queue]).firstMissing() >= jobs {
					delete(pending, queue)
				}
			}
			if len(pending) > 0 {
				return fmt.Errorf("these workers lack some of their jobs: %v", pending)
			}
			return nil
		})
		restart(server)
	}
	for _, stop := range stops {
		stop()
	}
	for queue, w := range workers {
		r := e.finish(queue, w)
		require.NotEmpty(e.t, r.confirmed, queue)
		require.Empty(e.t, r.returned, "%s got jobs again after their accept was confirmed", queue)
		e.t.Logf("%s: %d kills, %d jobs, none lost, %d repeated, none after a confirmed accept; caught up within %v",
			queue, len(e.addrs), len(r.counts), r.deliveries-len(r.counts), longest[queue])
	}
}

func (e *endpoint) awaitFullISRs() {
	await(e.t, "all replicas are in sync", func(ctx context.Context) error {
		resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, e.kafka)
		if err != nil {
			return err
		}
		for _, topic := range resp.Topics {
			for _, p := range topic.Partitions {
				if len(p.ISR) < len(p.Replicas) {
					return fmt.Errorf("%s/%d has the ISR %v", *topic.Topic, p.Partition, p.ISR)
				}
			}
		}
		return nil
	})
}
