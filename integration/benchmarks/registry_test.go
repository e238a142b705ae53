package benchmarks

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/streamhouse/streamhouse/integration/harness"
)

// generatedSchema returns an Avro schema of about 4.6 KB. The names and descriptions are drawn at random, so that no two
// schemas share more than real ones would.
func generatedSchema(n int) string {
	words := strings.Fields(`account address amount balance carrier category channel city code country coupon created currency customer
		date delivery device discount email event expires invoice item language level merchant method name number order origin owner parcel
		payment phone price product quantity reason refund region score session shipment source status store supplier tax time total type
		unit updated user vendor version warehouse weight zone`)
	types := []string{`"string"`, `"long"`, `"double"`, `"boolean"`, `["null","string"]`, `{"type":"long","logicalType":"timestamp-millis"}`, `{"type":"array","items":"string"}`}
	rng := rand.New(rand.NewPCG(uint64(n), 1))
	phrase := func(length int, separator string) string {
		parts := make([]string, length)
		for i := range parts {
			parts[i] = words[rng.IntN(len(words))]
		}
		return strings.Join(parts, separator)
	}
	fields := make([]string, 40)
	for i := range fields {
		fields[i] = fmt.Sprintf(`{"name":"%s_%d","type":%s,"doc":"%s"}`, phrase(2, "_"), i, types[rng.IntN(len(types))], phrase(8, " "))
	}
	return fmt.Sprintf(`{"type":"record","name":"Event%d","namespace":"com.example","fields":[%s]}`, n, strings.Join(fields, ","))
}

// filledRegistry is a cluster in which subject i has generatedSchema(i), for all i below size.
type filledRegistry struct {
	*harness.Cluster

	b    *testing.B
	size int
}

func startRegistry(b *testing.B) *filledRegistry {
	b.Helper()
	return &filledRegistry{b: b, Cluster: harness.StartCluster(b, harness.Options{Plaintext: true, Flags: flags(map[string]string{"http-api": "true"})})}
}

func generatedSubject(i int) string { return fmt.Sprintf("topic-%d-value", i) }

// fill registers schemas until there are size of them, and waits until they are saved.
func (r *filledRegistry) fill(size int) {
	r.b.Helper()
	eg, ctx := errgroup.WithContext(r.b.Context())
	eg.SetLimit(16)
	for i := r.size; i < size; i++ {
		eg.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			return harness.Poll(ctx, func(ctx context.Context) error {
				_, err := r.Nodes[i%len(r.Nodes)].RegisterAvro(ctx, generatedSubject(i), generatedSchema(i))
				return err
			})
		})
	}
	require.NoError(r.b, eg.Wait())
	r.size = size
	r.waitMetric("streamhouse_schema_unsaved_changes", func(sum float64) bool { return sum == 0 })
}

func (r *filledRegistry) waitMetric(name string, ok func(sum float64) bool) {
	r.b.Helper()
	harness.Eventually(r.b, time.Minute, name, func(ctx context.Context) error {
		sum, err := r.Sum(ctx, name, nil)
		if err == nil && !ok(sum) {
			err = fmt.Errorf("the sum is %v", sum)
		}
		return err
	})
}

// liveHeapMiB returns the heap of a node after garbage collection.
func (r *filledRegistry) liveHeapMiB(n *harness.Node) float64 {
	r.b.Helper()
	for range 2 { // Pools are emptied by the second collection.
		require.NoError(r.b, harness.CheckURL(r.b.Context(), n.URL("/debug/pprof/heap?gc=1")))
	}
	return n.MustScrape(r.b).Sum("go_memstats_heap_alloc_bytes", nil) / (1 << 20)
}

// metadataBackupBytes causes a metadata backup and returns its size.
func (r *filledRegistry) metadataBackupBytes() float64 {
	r.b.Helper()
	r.CreateTopic(fmt.Sprint("backup-", r.size), 1, nil)
	before := r.MustSum("streamhouse_metadata_checkpoints_total", nil)
	r.CreateTopic(fmt.Sprint("backup-again-", r.size), 1, nil)
	r.waitMetric("streamhouse_metadata_checkpoints_total", func(sum float64) bool { return sum > before })
	objects, err := r.Gateway.Objects(r.b.Context(), harness.Bucket, "")
	require.NoError(r.b, err)
	newest := ""
	for name := range objects {
		if strings.Contains(name, "/metadata/") {
			newest = max(newest, name)
		}
	}
	return float64(objects[newest])
}

// meanMs returns the mean latency of a number of sequential requests.
func (r *filledRegistry) meanMs(requests int, request func(r *filledRegistry, n *harness.Node) error) float64 {
	r.b.Helper()
	start := time.Now()
	for i := range requests {
		require.NoError(r.b, request(r, r.Nodes[i%len(r.Nodes)]))
	}
	return time.Since(start).Seconds() * 1000 / float64(requests)
}

// BenchmarkRegistry measures the memory of 20,000 schemas, and compares requests with those to a tenth of the schemas.
func BenchmarkRegistry(b *testing.B) {
	size := fullOrShort(20_000, 50)
	small, large := startRegistry(b), startRegistry(b)
	large.fill(1)
	backupBefore, heapBefore := large.metadataBackupBytes(), large.liveHeapMiB(large.MetadataLeader())
	small.fill(size / 10)
	large.fill(size)
	checkResult(b, "registry: growth of a metadata backup with 20,000 schemas and two topics", large.metadataBackupBytes()-backupBefore, "bytes", atMost(1000))

	// A compatibility check parses the stored schema, so these requests fill the cache of parsed schemas.
	leader := large.MetadataLeader()
	for i := range size / 4 {
		var verdict struct{}
		path := "/compatibility/subjects/" + generatedSubject(i) + "/versions/latest"
		require.NoError(b, leader.CallRegistry(b.Context(), http.MethodPost, path, map[string]string{"schema": `"int"`}, &verdict))
	}
	checkResult(b, "registry: live heap for 20,000 schemas, with a full cache", large.liveHeapMiB(leader)-heapBefore, "MiB", atMost(64))
	gauges := leader.MustScrape(b)
	b.Logf("%d bytes for a schema; %.1f MiB stored, %.1f MiB cached", len(generatedSchema(0)),
		gauges.Sum("streamhouse_schema_stored_bytes", nil)/(1<<20), gauges.Sum("streamhouse_schema_cache_bytes", nil)/(1<<20))

	for b.Loop() {
		compareRegistries(b, "fetch by ID", large, small, func(r *filledRegistry, n *harness.Node) error {
			_, err := n.SchemaByID(b.Context(), 1+rand.Int32N(int32(r.size)))
			return err
		})
		compareRegistries(b, "lookup by text", large, small, func(r *filledRegistry, n *harness.Node) error {
			i := rand.N(r.size)
			return n.CallRegistry(b.Context(), http.MethodPost, "/subjects/"+generatedSubject(i), map[string]string{"schema": generatedSchema(i)}, &harness.SchemaVersion{})
		})
		compareRegistries(b, "registration", large, small, func(r *filledRegistry, n *harness.Node) error {
			r.size++
			_, err := n.RegisterAvro(b.Context(), generatedSubject(r.size-1), generatedSchema(r.size-1))
			return err
		})
	}
}

// compareRegistries reports the ratio of the median latencies over alternating rounds.
func compareRegistries(b *testing.B, name string, large, small *filledRegistry, request func(*filledRegistry, *harness.Node) error) {
	b.Helper()
	var largeMs, smallMs []float64
	for range fullOrShort(7, 1) {
		largeMs = append(largeMs, large.meanMs(fullOrShort(60, 3), request))
		smallMs = append(smallMs, small.meanMs(fullOrShort(60, 3), request))
	}
	b.Logf("%s: %.3f : %.3f ms", name, median(largeMs), median(smallMs))
	checkResult(b, "registry: "+name+", 20,000 : 2,000 schemas", median(largeMs)/median(smallMs), "×", atMost(2))
}
