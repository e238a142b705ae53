package benchmarks

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	streamhousev1 "github.com/streamhouse/streamhouse/api/streamhouse/v1"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/synthetic"
)

var (
	historyDays  = flag.Int("history-days", 365, "age of the long history in BenchmarkHistory; the short one has a tenth of it")
	historyGrace = flag.Duration("history-grace", 4*time.Minute, "--object-grace while BenchmarkHistory measures deletions")
)

// storeDelay is the time that the synthetic bucket takes for each request, unless a row needs another.
const storeDelay = 30 * time.Millisecond

// BenchmarkHistory measures a node that has a year of history at 100 MB/s in a synthetic bucket. With -update-docs,
// each part publishes its own table.
func BenchmarkHistory(b *testing.B) {
	pages := newPublisher(b)
	for _, part := range []struct {
		name    string
		measure func(*testing.B, int32)
	}{
		{"Size", measureManifestSize},
		{"Merges", measureMergesBesideHistory},
		{"Reads", measureSealedReads},
		{"Recovery", measureHistoryRecovery},
		{"Deletion", measureHistoryDeletion},
	} {
		first := len(report.results)
		ok := b.Run(part.name, func(b *testing.B) {
			for _, partitions := range fullOrShort([]int32{48, 100, 2000}, []int32{100}) {
				b.Run(fmt.Sprintf("partitions=%d", partitions), func(b *testing.B) { part.measure(b, partitions) })
			}
		})
		if ok && pages != nil {
			s := section{resultsPage, "history-" + strings.ToLower(part.name), "make bench-history PART=" + part.name}
			pages.publish(b, s, report.results[first:])
		}
	}
}

func longAge() time.Duration {
	return fullOrShort(time.Duration(*historyDays)*24*time.Hour, 12*time.Hour)
}

func shortAge() time.Duration {
	return fullOrShort(time.Duration(*historyDays/10)*24*time.Hour, 6*time.Hour)
}

func yearLabel(partitions int32) string { return fmt.Sprintf("a year in %d partitions: ", partitions) }

// agedNode is a cluster of one node on a synthetic bucket. Every node of a larger one would hold the same manifest.
type agedNode struct {
	*synthetic.Cluster

	node       *harness.Node
	kafkaAddrs []string
}

// newAgedNode returns a stopped node. With an age of 0, it has no history.
func newAgedNode(b *testing.B, partitions int32, age time.Duration, extraFlags map[string]string) *agedNode {
	b.Helper()
	f := map[string]string{"log-level": "warn"}
	maps.Copy(f, extraFlags)
	c := synthetic.NewCluster(b, harness.Options{Nodes: 1, Plaintext: true, Flags: f})
	a := &agedNode{c, c.Nodes[0], c.ListenKafka()}
	if age > 0 {
		c.AddHistory(synthetic.Busy(partitions, age))
	}
	return a
}

// start returns the time until the node is ready and all its shards have a leader.
func (a *agedNode) start() time.Duration {
	a.Start()
	return a.WaitInSync(synthetic.Timeout)
}

// startAndBackUp starts the node, and waits for the backup that every new metadata leader writes.
func (a *agedNode) startAndBackUp(b *testing.B) (ready time.Duration) {
	b.Helper()
	ready = a.start()
	harness.Eventually(b, synthetic.Timeout, "the node has written a backup", func(ctx context.Context) error {
		if backups, err := a.Sum(ctx, "streamhouse_metadata_checkpoints_total", nil); err != nil || backups == 0 {
			return errors.Join(errors.New("there is none"), err)
		}
		return nil
	})
	return ready
}

var heapAllocLine = regexp.MustCompile(`\n# HeapAlloc = (\d+)\n`)

// liveHeapMiB returns the node's whole heap after a garbage collection.
func liveHeapMiB(b *testing.B, n *harness.Node) float64 {
	b.Helper()
	req, err := http.NewRequestWithContext(b.Context(), http.MethodGet, n.URL("/debug/pprof/heap?gc=1&debug=1"), http.NoBody)
	require.NoError(b, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(b, err)
	text, err := io.ReadAll(resp.Body)
	require.NoError(b, errors.Join(err, resp.Body.Close()))
	match := heapAllocLine.FindSubmatch(text)
	require.NotNil(b, match, "the heap profile has no total; status: %s", resp.Status)
	bytes, err := strconv.ParseFloat(string(match[1]), 64)
	require.NoError(b, err)
	return bytes / (1 << 20)
}

// checkRatio is like addRatio, but fails the benchmark if the ratio misses its target.
func checkRatio(b *testing.B, label, unit string, want *target, ours, theirs []float64) {
	b.Helper()
	addRatio(b, label, unit, want, ours, theirs)
	if ratio := median(ours) / median(theirs); want.fails(ratio) && !testing.Short() {
		b.Errorf("%s: got %.4g, want %s", label, ratio, want)
	}
}

// measureManifestSize compares the costs that are proportional to the manifest, for a long and a short history.
func measureManifestSize(b *testing.B, partitions int32) {
	b.Helper()
	type costs struct{ heapMiB, restartSeconds, backupMB []float64 }
	var long, short costs
	side := func(age time.Duration, c *costs) func() float64 {
		a := newAgedNode(b, partitions, age, nil)
		b.Logf("%v are %d segments", age, a.History.Segments())
		return func() float64 {
			c.restartSeconds = append(c.restartSeconds, a.startAndBackUp(b).Seconds())
			c.heapMiB = append(c.heapMiB, liveHeapMiB(b, a.node))
			_, backup, err := a.NewestBackup()
			require.NoError(b, err)
			c.backupMB = append(c.backupMB, float64(len(backup))/1e6)
			a.node.Kill()
			return 0
		}
	}
	interleave(b, 3, side(longAge(), &long), side(shortAge(), &short))
	label := yearLabel(partitions)
	checkResult(b, label+"live heap", median(long.heapMiB), "MiB", atMost(1024))
	checkRatio(b, label+"live heap vs. 36 days", "MiB", atMost(2), long.heapMiB, short.heapMiB)
	checkRatio(b, label+"restart vs. 36 days", "s", atMost(2), long.restartSeconds, short.restartSeconds)
	checkRatio(b, label+"size of a backup vs. 36 days", "MB", atMost(2), long.backupMB, short.backupMB)
}

// measureMergesBesideHistory compares the rates at which two nodes merge the same uploads of another topic. The jobs
// have a sixteenth of their usual size, so that a cost of the history for each job weighs 16 times as much.
func measureMergesBesideHistory(b *testing.B, partitions int32) {
	b.Helper()
	side := func(age time.Duration) func() float64 {
		a := newAgedNode(b, partitions, age, map[string]string{
			"upload-bytes": fullOrShort("1MiB", "64KiB"), "upload-interval": "1s", "merge-memory": "16MiB", "scrub-bytes-per-second": "0",
		})
		return func() float64 { return a.mergeBacklog(b) }
	}
	rates := interleave(b, 3, side(longAge()), side(0))
	checkRatio(b, yearLabel(partitions)+"merge rate vs. an empty cluster", "MB/s", atLeast(0.8), rates[0], rates[1])
}

// mergeBacklog fills a topic while merges are off, and returns the MB/s that merges then write.
func (a *agedNode) mergeBacklog(b *testing.B) float64 {
	b.Helper()
	d := dataset{"backlog", 48, fullOrShort[int64](*datasetMiB<<10, 16<<10)}
	a.SetFlag("merge-bytes-per-second", "0")
	a.start()
	cl := d.producer(b, a.kafkaAddrs)
	createKafkaTopic(b, cl, d.topic, d.partitions)
	// Small steps give every upload records of all its shard's partitions, so that each of them has enough for a merge.
	for from, step := int64(0), fullOrShort[int64](1536, 192); from < d.records; from += step {
		d.write(b, cl, from, min(from+step, d.records))
	}
	cl.Close()
	a.WaitUploaded(d.topic, synthetic.Timeout)
	a.node.Stop()
	a.SetFlag("merge-bytes-per-second", "1GiB")
	quiesce(b)
	a.startAndBackUp(b)
	// The time starts with the first job that is seen to finish, and ends before the backlog can run out.
	awaitWritten := func(least float64) (bytes float64) {
		harness.Eventually(b, 3*synthetic.Timeout, "merges make progress", func(ctx context.Context) (err error) {
			if bytes, err = a.Sum(ctx, "streamhouse_merge_bytes_total", harness.Labels{"direction": "written"}); err == nil && bytes < least {
				err = fmt.Errorf("%.0f of %.0f bytes are written", bytes, least)
			}
			sleep(ctx, 200*time.Millisecond) // A scrape takes CPU time from the merges.
			return err
		})
		return bytes
	}
	rate := profiled(b, a.Cluster.Cluster, func() float64 {
		first, start := awaitWritten(1), time.Now()
		last := awaitWritten(fullOrShort(0.75*float64(d.bytes()), 1))
		require.True(b, last > first || testing.Short(), "the merges ended before the measurement started; raise -dataset-mib")
		return (last - first) / 1e6 / time.Since(start).Seconds()
	})()
	a.deleteTopic(b, d.topic)
	a.node.Stop()
	return rate
}

// deleteTopic skips the trash, so that the node starts to delete the objects.
func (a *agedNode) deleteTopic(b *testing.B, topic string) {
	b.Helper()
	_, err := a.node.DeleteTopicPermanently(b.Context(), &streamhousev1.DeleteTopicPermanentlyRequest{Name: topic})
	require.NoError(b, err)
}

// measureHistoryRecovery measures the time from the start of `cluster recover` until a new node delivers the first
// record.
func measureHistoryRecovery(b *testing.B, partitions int32) {
	b.Helper()
	a := newAgedNode(b, partitions, longAge(), nil)
	a.Bucket.SetDelay(storeDelay)
	for b.Loop() {
		before, start := a.Bucket.Requests(), time.Now()
		a.Recover(fullOrShort(nil, []string{"--settle", "0s"})...)
		requests := a.Bucket.Requests().Since(before)
		b.Logf("the command took %v, and made the requests %+v", time.Since(start), requests)
		a.start()
		require.NoError(b, a.CheckRecords(b.Context(), a.node, partitions-1, 0))
		checkResult(b, yearLabel(partitions)+"recovery at 30 ms for each request", time.Since(start).Seconds(), "s", atMost(600))
		addResult(result{label: yearLabel(partitions) + "requests of that recovery", value: float64(requests.Total())})
		require.NoError(b, a.CheckRecords(b.Context(), a.node, 0, a.History.Slots()))
		a.node.Stop()
	}
}

// slope returns the slope of the least-squares line through some points.
func slope(x, y []float64) float64 {
	var sumX, sumY, sumXX, sumXY float64
	for i := range x {
		sumX, sumY, sumXX, sumXY = sumX+x[i], sumY+y[i], sumXX+x[i]*x[i], sumXY+x[i]*y[i]
	}
	n := float64(len(x))
	return (n*sumXY - sumX*sumY) / (n*sumXX - sumX*sumX)
}

// measureHistoryDeletion deletes the topic, and watches the node until it has deleted objects for 1.5 grace periods.
// From a grace period of four minutes on, the janitor's rounds have their default interval.
func measureHistoryDeletion(b *testing.B, partitions int32) {
	b.Helper()
	grace := fullOrShort(*historyGrace, time.Second)
	a := newAgedNode(b, partitions, longAge(), map[string]string{"object-grace": grace.String()})
	a.Bucket.SetDelay(storeDelay)
	a.startAndBackUp(b)
	var peakMiB float64
	var seconds, deleted []float64
	for b.Loop() {
		a.deleteTopic(b, synthetic.Topic)
		deletedAt := time.Now()
		for len(seconds) < 2 || seconds[len(seconds)-1]-seconds[0] < 1.5*grace.Seconds() {
			peakMiB = max(peakMiB, liveHeapMiB(b, a.node))
			if n := a.Bucket.DeletedObjects(); n > 0 {
				seconds, deleted = append(seconds, time.Since(deletedAt).Seconds()), append(deleted, float64(n))
			}
			require.True(b, len(seconds) > 0 || time.Since(deletedAt) < grace+2*synthetic.Timeout, "the node deletes nothing")
			sleep(b.Context(), grace/48)
		}
	}
	b.Logf("%.0f objects were deleted after %.0f s", deleted, seconds)
	checkResult(b, yearLabel(partitions)+"highest live heap while it is deleted", peakMiB, "MiB", atMost(1024))
	addResult(result{label: yearLabel(partitions) + "objects deleted, at 30 ms for each request", value: slope(seconds, deleted), unit: "per second"})
}
