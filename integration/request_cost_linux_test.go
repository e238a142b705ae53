//go:build nightly

package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/internal/decodecost"
)

const (
	// costRequestBytes is the node's limit on requests. It is small, because the test sends hundreds of that size.
	costRequestBytes = 1 << 20
	// costMemoryBytes is the cap on the node's memory.
	costMemoryBytes = 640 << 20
	// garbageFactor is how much more than its limit a request may allocate before the test measures its live memory. A
	// slice that grows by appending allocates five times its size, but most of that is garbage immediately.
	garbageFactor = 4
	// liveFactor allows for the request's own bytes, and for the garbage that arises during a collection.
	liveFactor = 2
	// costName is the name of the topic that exists, and the value of every string that a shape needs.
	costName = "t"
)

// shape is a request in which one list is as long as possible.
type shape struct {
	name string
	// elements is how many elements fit into a request of size bytes.
	elements, size int
	// allowance is how many bytes the node may allocate regardless of the size.
	allowance int
	// send sends a request with that many elements, padded to size. It reports whether the node has rejected the request
	// for its cost.
	send func(ctx context.Context, elements int) (tooExpensive bool)
}

// Every list in every request is filled with the shortest elements, up to the size limit. The list is then halved until
// the node decodes it, which is the most that a client can make the node spend. The shapes come from the definitions of
// the protocols, so a new request or field is covered without a change here.
func TestCostliestRequestsTakeMemoryInProportion(t *testing.T) {
	t.Parallel()
	flags := stableLeaderFlags(map[string]string{
		"shards": "1", "http-api": "true", "max-request-bytes": fmt.Sprint(costRequestBytes), "max-record-bytes": "512KiB",
	})
	// A node in a container learns its limit, but it cannot see a cap on its address space.
	env := []string{fmt.Sprint("GOMEMLIMIT=", costMemoryBytes/2)}
	c := harness.NewCluster(t, harness.Options{Nodes: 1, Plaintext: true, Flags: flags, Env: env})
	kafka, n := c.ListenKafka()[0], c.Nodes[0]
	c.Start()
	c.WaitInSync(syncTimeout)
	c.CreateTopic(costName, 1, nil)
	if os.Getenv(harness.EnvRace) != "1" { // the race detector multiplies memory usage
		require.NoError(t, unix.Prlimit(n.Process().PID(), unix.RLIMIT_DATA, &unix.Rlimit{Cur: costMemoryBytes, Max: costMemoryBytes}, nil))
	}

	allocated := func() int { return int(n.MustScrape(t).Sum("go_memstats_alloc_bytes_total", nil)) }
	check := func(t *testing.T, shapes []shape, atLeast int) {
		t.Helper()
		require.GreaterOrEqual(t, len(shapes), atLeast, "too few shapes were derived")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
		defer cancel()
		before := allocated()
		for _, s := range shapes {
			elements, requests, sent := s.elements, 1, time.Now()
			for ; s.send(ctx, elements); elements /= 2 {
				require.Positive(t, elements, "%s is rejected even without elements", s.name)
				requests++
			}
			require.True(t, n.Running(), "%s has ended the node", s.name)
			after, limit := allocated(), decodecost.MaxRatio*s.size+decodecost.AllowanceBytes+s.allowance
			t.Logf("%s: %d times its size in %d requests and %s", s.name, (after-before)/s.size, requests, time.Since(sent))
			// The node has only read the requests that it has rejected.
			if after-before > garbageFactor*limit+2*requests*s.size && os.Getenv(harness.EnvRace) != "1" {
				live := liveHeapGrowth(t, n, func() { s.send(ctx, elements) })
				t.Logf("%s: %d times its size was live", s.name, live/s.size)
				assert.Less(t, live, liveFactor*limit, "the live memory of %s", s.name)
				after = allocated()
			}
			before = after
		}
	}
	t.Run("HTTP", func(t *testing.T) { check(t, httpShapes(t, n), 30) })
	t.Run("gRPC", func(t *testing.T) { check(t, grpcShapes(t, n), 60) })
	t.Run("Kafka", func(t *testing.T) { check(t, kafkaShapes(t, kafka), 60) })

	c.CreateTopic("after", 1, nil)
	_, err := produce(callContext(t), n, "after", 0, "v", streamhousev1.Acks_ACKS_QUORUM)
	require.NoError(t, err)
}

var heapAlloc = regexp.MustCompile(`# HeapAlloc = (\d+)`)

// liveHeapGrowth makes a node collect garbage continuously while send runs, and returns the highest growth of its heap.
func liveHeapGrowth(t *testing.T, n *harness.Node, send func()) int {
	t.Helper()
	live := func() int {
		match := heapAlloc.FindSubmatch(sendBody(callContext(t), t, http.MethodGet, n.URL("/debug/pprof/heap?gc=1&debug=1"), ""))
		require.NotNil(t, match, "the heap profile has no statistics")
		bytes, err := strconv.Atoi(string(match[1]))
		require.NoError(t, err)
		return bytes
	}
	before, done := live(), make(chan struct{})
	go func() {
		defer close(done)
		send()
	}()
	defer func() { <-done }()
	for peak := before; ; peak = max(peak, live()) {
		select {
		case <-done:
			return peak - before
		default:
		}
	}
}
