package benchmarks

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/kafka"
)

// BenchmarkTopicAdmin measures how the cost of creating and deleting topics scales with their number, and compares the
// latency with Apache Kafka.
func BenchmarkTopicAdmin(b *testing.B) {
	b.Run("one-request", benchmarkTopicsInOneRequest)
	b.Run("request-each", benchmarkTopicsOneByOne)
	b.Run("Kafka", compareTopicAdminWithKafka)
}

// topicNames returns names that no earlier call has returned.
func topicNames(count int) []string {
	names, run := make([]string, count), time.Now().UnixNano()
	for i := range names {
		names[i] = fmt.Sprintf("admin-%x-%d", run, i)
	}
	return names
}

func createInOneRequest(b *testing.B, cl kmsg.Requestor, names []string) {
	b.Helper()
	r := &kmsg.CreateTopicsRequest{TimeoutMillis: 60_000}
	for _, name := range names {
		r.Topics = append(r.Topics, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 3})
	}
	res, err := r.RequestWith(b.Context(), cl)
	require.NoError(b, err)
	require.Len(b, res.Topics, len(names))
	for i := range res.Topics {
		require.NoError(b, kerr.ErrorForCode(res.Topics[i].ErrorCode))
	}
}

func deleteInOneRequest(b *testing.B, cl kmsg.Requestor, names []string) {
	b.Helper()
	r := &kmsg.DeleteTopicsRequest{TimeoutMillis: 60_000}
	for i := range names {
		r.Topics = append(r.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &names[i]})
	}
	res, err := r.RequestWith(b.Context(), cl)
	require.NoError(b, err)
	require.Len(b, res.Topics, len(names))
	for i := range res.Topics {
		require.NoError(b, kerr.ErrorForCode(res.Topics[i].ErrorCode))
	}
}

// backgroundWorkTime returns the time allowed for the work that follows a response: updating metric series, purging
// deleted topics and writing a metadata backup.
func backgroundWorkTime() time.Duration {
	return fullOrShort(2500*time.Millisecond, 10*time.Millisecond)
}

// cpuMeter measures the CPU time of a cluster's nodes.
type cpuMeter struct {
	cluster *harness.Cluster
	// idleRate is the CPU time that the idle cluster uses per second. Each measurement excludes this idle usage, which
	// would make the ratios look better than they are.
	idleRate float64
}

func newCPUMeter(b *testing.B, c *harness.Cluster) *cpuMeter {
	b.Helper()
	sleep(b.Context(), 2*backgroundWorkTime()) // Let the startup work finish.
	m := &cpuMeter{cluster: c}
	for _, percent := range cpuUsage(b, c, 2*backgroundWorkTime()) {
		m.idleRate += percent / 100
	}
	return m
}

// seconds calls work and returns the CPU time that the nodes spend on it, including the background work that follows.
func (m *cpuMeter) seconds(b *testing.B, work func()) float64 {
	b.Helper()
	startedAt, before := time.Now(), cpuSeconds(b, m.cluster)
	work()
	sleep(b.Context(), backgroundWorkTime())
	return max(cpuSeconds(b, m.cluster)-before-m.idleRate*time.Since(startedAt).Seconds(), 0.001)
}

// reportScaling reports the ratio of the CPU time for 5,000 topics to the median CPU time for 500 topics. The cycle
// function creates and deletes count topics, and returns the CPU time of each step.
func reportScaling(b *testing.B, mode string, cycle func(count int) (create, remove float64)) {
	b.Helper()
	var few [2][]float64
	for range fullOrShort(3, 1) {
		create, remove := cycle(fullOrShort(500, 2))
		few = [2][]float64{append(few[0], create), append(few[1], remove)}
	}
	var many [2]float64
	many[0], many[1] = cycle(fullOrShort(5000, 20))
	for i, label := range []string{"create ", "delete "} {
		addResult(result{
			label: label + mode + ", 5,000 topics vs. 500: CPU time", value: many[i] / median(few[i]), target: atMost(12),
			medians: fmt.Sprintf("%.2f : %.2f s", many[i], median(few[i])),
		})
	}
}

func benchmarkTopicsInOneRequest(b *testing.B) {
	c, addrs := newComparedCluster(b, nil)
	cl, meter := kafkaClient(b, addrs), newCPUMeter(b, c)
	cycle := func(count int) (create, remove float64) {
		names := topicNames(count)
		return meter.seconds(b, func() { createInOneRequest(b, cl, names) }), meter.seconds(b, func() { deleteInOneRequest(b, cl, names) })
	}
	for b.Loop() {
		reportScaling(b, "in one request", cycle)
	}
}

// adminCallers is the number of requests in flight. With one, the benchmark would mostly wait for fsync.
const adminCallers = 16

func benchmarkTopicsOneByOne(b *testing.B) {
	c, _ := newComparedCluster(b, nil)
	client, meter := c.MetadataLeader().Dial(), newCPUMeter(b, c)
	cycle := func(count int) (create, remove float64) {
		names := topicNames(count)
		each := func(call func(name string) error) float64 {
			return meter.seconds(b, func() {
				var callers sync.WaitGroup
				for share := range slices.Chunk(names, count/adminCallers+1) {
					callers.Go(func() {
						for _, name := range share {
							assert.NoError(b, call(name))
						}
					})
				}
				callers.Wait()
			})
		}
		create = each(func(name string) error {
			_, err := client.CreateTopic(b.Context(), &streamhousev1.CreateTopicRequest{Name: name, Partitions: 1})
			return err
		})
		return create, each(func(name string) error {
			_, err := client.DeleteTopic(b.Context(), &streamhousev1.DeleteTopicRequest{Name: name})
			return err
		})
	}
	for b.Loop() {
		reportScaling(b, "with one gRPC request each", cycle)
	}
}

func compareTopicAdminWithKafka(b *testing.B) {
	if testing.Short() {
		b.Log("skipped with -short, because the comparison requires Apache Kafka")
		return
	}
	// A client may choose any node. A follower responds only after it has learned of the commit, so the metadata leader
	// and a follower are measured separately.
	c, addrs := newComparedCluster(b, nil)
	apache := kafkaClient(b, kafka.Start(b))
	leader := slices.Index(c.Nodes, c.MetadataLeader())
	node := func(i int) kmsg.Requestor { return kafkaClient(b, addrs[i:i+1]).SeedBrokers()[0] }
	clients := [3]kmsg.Requestor{node(leader), node((leader + 1) % len(addrs)), apache}
	var create, remove [3][]float64 // milliseconds for each client
	timed := func(work func()) float64 {
		startedAt := time.Now()
		work()
		took := time.Since(startedAt)
		sleep(b.Context(), backgroundWorkTime())
		return took.Seconds() * 1000
	}
	for b.Loop() {
		// The rounds do not alternate, because Apache Kafka creates and removes its directories long after it has
		// responded.
		for i, cl := range clients {
			for range 3 {
				names := topicNames(500)
				create[i] = append(create[i], timed(func() { createInOneRequest(b, cl, names) }))
				remove[i] = append(remove[i], timed(func() { deleteInOneRequest(b, cl, names) }))
			}
		}
	}
	for i, ms := range [][3][]float64{create, remove} {
		for j, role := range []string{"the metadata leader", "a follower"} {
			ours, theirs := median(ms[j]), median(ms[2])
			label := "Apache Kafka: " + []string{"create", "delete"}[i] + " 500 topics in one request to " + role
			addResult(result{label: label, value: ours / theirs, target: atMost(1), medians: fmt.Sprintf("%s : %s ms", formatValue(ours), formatValue(theirs))})
		}
	}
}
