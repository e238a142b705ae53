package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// sumValues returns the sum of the values in m.
func sumValues(m map[string]float64) float64 {
	sum := 0.0
	for _, n := range m {
		sum += n
	}
	return sum
}

// scriptPlusLoad returns a function that adds the load's current count to the script's final count.
func scriptPlusLoad(script float64, load func() float64) func(context.Context) (float64, error) {
	return func(context.Context) (float64, error) { return script + load(), nil }
}

// notDeleted is a label matcher that excludes the topic that the script deleted. The script's counts no longer include
// that topic.
const notDeleted = `topic!="short-lived",`

// attemptTimeout is a node's timeout for a single S3 request.
const attemptTimeout = 30 * time.Second

// counterBounds returns an upper bound for each counter in contractMetrics, based on what the script and the load have
// counted.
func (w *workload) counterBounds(l *countedLoad, ps *processes) []counterBound {
	w.t.Helper()
	survivor := l.survivors[0]
	// Each batch is sent only once, so it is stored at most once.
	maxStored := func(script map[string]float64, perBatch float64) func(context.Context) (float64, error) {
		return func(ctx context.Context) (float64, error) {
			ends, err := survivor.HighWatermarks(ctx, "feed")
			return sumValues(script) + perBatch*float64(ends[0]+ends[1])/loadRecords, err
		}
	}
	// The latency of the script's requests comes from the last scrape. For the load's requests, the client-side latency
	// is an upper bound for the latency on the leader.
	scriptLatency, err := ps.total(w.t.Context(), "streamhouse_producer_latency_seconds_sum", notDeleted)
	require.NoError(w.t, err)
	const processStarts = 2 // the node that reads history is restarted once
	bounds := []counterBound{
		{"streamhouse_producer_records_total", notDeleted, maxStored(w.records, loadRecords)},
		{"streamhouse_producer_bytes_total", notDeleted, maxStored(w.bytes, loadRecords*loadValueBytes)},
		{"streamhouse_producer_batch_size_count", notDeleted, maxStored(w.batches, 1)},
		{"streamhouse_producer_batch_size_sum", notDeleted, maxStored(w.records, loadRecords)},
		{"streamhouse_producer_latency_seconds_count", notDeleted, maxStored(w.acks, 1)},
		{"streamhouse_producer_latency_seconds_sum", notDeleted, scriptPlusLoad(scriptLatency, l.writes.seconds)},
		{"streamhouse_producer_errors_total", notDeleted, scriptPlusLoad(sumValues(w.produceErrors), func() float64 { return l.writes.maxFailed() + l.invalidWrites.maxFailed() })},
		{"streamhouse_consumer_records_total", notDeleted, scriptPlusLoad(sumValues(w.consumed), func() float64 { return l.reads.maxServed(loadMaxReadRecords) + l.history.maxServed(archiveRecords) })},
		{"streamhouse_consumer_errors_total", notDeleted, scriptPlusLoad(sumValues(w.consumeErrors), func() float64 { return l.reads.maxFailed() + l.history.maxFailed() + l.invalidReads.maxFailed() })},
		{"streamhouse_consumer_rebalances_total", "", sumGroupEpochs(survivor)},
		{"streamhouse_segment_writes_total", notDeleted, scriptPlusLoad(sumValues(w.writes), l.maxSegmentsWritten)},
		{"streamhouse_segment_flushes_total", notDeleted, l.maxSegmentsStored},
		{"streamhouse_cache_hits_total", "", scriptPlusLoad(w.hits, func() float64 { return (l.history.total() + l.newObjectGets()) * cacheReadsPerSegment })},
		{"streamhouse_cache_misses_total", "", scriptPlusLoad(w.misses, func() float64 { return (processStarts + l.newObjectGets()) * cacheReadsPerSegment })},
	}
	return append(bounds, w.s3Bounds()...)
}

// followers returns the nodes that have a follower replica of the shard.
func (w *workload) followers() []*harness.Node {
	others := w.c.Others(w.c.ShardLeader(0))
	return slices.DeleteFunc(others, func(n *harness.Node) bool { return n == w.nonReplica })
}

// sumGroupEpochs returns a function that sums the epochs of the consumer groups. Each membership change starts a new
// epoch.
func sumGroupEpochs(n *harness.Node) func(context.Context) (float64, error) {
	return func(ctx context.Context) (float64, error) {
		sum := 0.0
		for _, group := range []string{groupName, "churn"} {
			err := harness.Retry(ctx, []*harness.Client{n.Client}, func(ctx context.Context, c *harness.Client) error {
				res, err := c.DescribeGroup(ctx, &streamhousev1.DescribeGroupRequest{Group: group})
				sum += float64(res.GetEpoch())
				return err
			})
			if err != nil {
				return 0, err
			}
		}
		return sum, nil
	}
}

// uploadedKeys returns the keys of all segment objects that were sent to S3, including failed uploads.
func (w *workload) uploadedKeys() map[string]bool {
	keys := make(map[string]bool)
	for _, r := range w.c.Proxy.Requests() {
		if r.Method == http.MethodPut && strings.HasSuffix(r.Key, ".seg") {
			keys[r.Key] = true
		}
	}
	return keys
}

// countStoredObjects returns the number of segment objects in S3.
func (w *workload) countStoredObjects(ctx context.Context) (int, error) {
	objects, err := w.c.Gateway.Objects(ctx, harness.Bucket, "")
	n := 0
	for key := range objects {
		if strings.HasSuffix(key, ".seg") {
			n++
		}
	}
	return n, err
}

// maxSegmentsWritten returns an upper bound for the number of object segments that were written during the load. An
// object has at most one segment for each of the two partitions.
func (l *countedLoad) maxSegmentsWritten() float64 {
	return 2 * float64(len(l.w.uploadedKeys())-len(l.keysBefore))
}

// newObjectGets returns the number of GET requests for objects that were uploaded during the load. A replica reads
// these objects if it lags behind the uploads. One GET fetches a whole object.
func (l *countedLoad) newObjectGets() float64 {
	n := 0.0
	for _, r := range l.w.c.Proxy.Requests() {
		if r.Method == http.MethodGet && strings.HasSuffix(r.Key, ".seg") && !l.keysBefore[r.Key] {
			n++
		}
	}
	return n
}

// maxSegmentsStored returns an upper bound for the number of object segments in S3.
func (l *countedLoad) maxSegmentsStored(ctx context.Context) (float64, error) {
	n, err := l.w.countStoredObjects(ctx)
	return sumValues(l.w.flushes) + 2*float64(n-l.objectsBefore), err
}

// s3Bounds returns the bounds for the S3 metrics, based on the requests that the proxy recorded.
func (w *workload) s3Bounds() []counterBound {
	var bounds []counterBound
	for _, op := range s3Operations {
		labels := fmt.Sprintf("operation=%q,", op)
		countRequests := func(matches func(harness.Request) bool) func(context.Context) (float64, error) {
			return func(context.Context) (float64, error) {
				n := 0.0
				for _, r := range w.c.Proxy.Requests() {
					if r.Method == op && matches(r) {
						n++
					}
				}
				return n, nil
			}
		}
		countAll := countRequests(func(harness.Request) bool { return true })
		// A request without a response may have failed. Statuses 404 and 412 only mean that an object is missing or
		// already exists, so they are not errors.
		countFailed := countRequests(func(r harness.Request) bool {
			return r.Status != http.StatusNotFound && r.Status != http.StatusPreconditionFailed && (r.Status == 0 || r.Status >= http.StatusBadRequest)
		})
		maxSeconds := func(ctx context.Context) (float64, error) {
			n, err := countAll(ctx)
			return n * attemptTimeout.Seconds(), err
		}
		bounds = append(bounds,
			counterBound{"streamhouse_s3_requests_total", labels, countAll},
			counterBound{"streamhouse_s3_latency_seconds_count", labels, countAll},
			counterBound{"streamhouse_s3_latency_seconds_sum", labels, maxSeconds},
			counterBound{"streamhouse_s3_errors_total", labels, countFailed})
	}
	return bounds
}
