package benchmarks

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
)

// measureWriteAmplification measures the disk writes of the three nodes per acknowledged byte. It excludes the S3
// server.
func measureWriteAmplification(b *testing.B) {
	c, _ := newComparedCluster(b, nil)
	c.CreateTopic(topicName, 1, nil)
	w := goClientWriters(c.Client(client.Config{}))(b, options{window: 5000, recordBytes: 1 << 10})
	w.saturate(fullOrShort(10*time.Second, 0)) // warm up
	written := func() float64 {
		quiesce(b, c)
		return diskWrittenBytes(b) - processWrittenBytes(b, c.Gateway.PID())
	}
	perByte := interleave(b, 5, func() float64 {
		writtenBefore, ackedBefore := written(), w.acked.Load()
		w.saturate(roundDuration())
		return (written() - writtenBefore) / float64((w.acked.Load()-ackedBefore)<<10)
	})[0]
	b.Logf("write amplification %.2f", perByte)
	addResult(result{label: "disk write amplification of all nodes, 5000 records of 1 KiB in flight", value: median(perByte), target: atMost(3.1)})
}

// diskWrittenBytes returns the number of bytes that this machine has written to its disks.
func diskWrittenBytes(b *testing.B) float64 {
	b.Helper()
	devices, err := filepath.Glob("/sys/block/*/device") // Only physical disks have a device link.
	require.NoError(b, err)
	var sectors float64
	for _, device := range devices {
		stat, err := os.ReadFile(filepath.Join(filepath.Dir(device), "stat"))
		require.NoError(b, err)
		fields := strings.Fields(string(stat))
		require.Greater(b, len(fields), 6)
		n, err := strconv.ParseFloat(fields[6], 64)
		require.NoError(b, err)
		sectors += n
	}
	return 512 * sectors
}

// processWrittenBytes returns the number of bytes that a process has caused to be written to disk. Do not use it for a
// node: nodes overwrite their log files, and the kernel counts a whole folio for each partial overwrite.
func processWrittenBytes(b *testing.B, pid int) float64 {
	b.Helper()
	counts, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	require.NoError(b, err)
	_, rest, found := strings.Cut(string(counts), "\nwrite_bytes: ")
	require.True(b, found)
	var n float64
	_, err = fmt.Sscan(rest, &n)
	require.NoError(b, err)
	return n
}

// compareWithDownload compares consuming from the object store with downloading the same objects directly.
func compareWithDownload(b *testing.B) {
	c, _ := newComparedCluster(b, readThroughFlags())
	load(b, spreadLeaders(b, c, objectReaders), time.Minute, fullOrShort(int64(192<<20), 4<<20), 16)
	waitInObjectStore(b, c)
	d := comparison{clusters: []*harness.Cluster{c}, baselineName: "direct downloads of the same objects"}
	d.runRounds(b, "consume from the object store", "MB/s", atLeast(0.8),
		func() float64 { return readAll(b, leaders(c, c.Topic(topicName))) },
		func() float64 { return download(b, c.Gateway) })
}

// objectReaders is the number of concurrent readers of the object store, one per partition.
const objectReaders = 3

// rangeBytes is the size of the ranges in which the nodes download objects.
const rangeBytes = 8 << 20

// download reads all object segments with the same range size as the nodes, and returns the throughput in MB/s.
func download(b *testing.B, g *harness.Gateway) float64 {
	b.Helper()
	objects, err := g.Objects(b.Context(), harness.Bucket, "test")
	require.NoError(b, err)
	keys := make(chan string, len(objects))
	for key := range objects {
		if strings.HasSuffix(key, ".seg") {
			keys <- key
		}
	}
	close(keys)
	var read atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for range objectReaders {
		wg.Go(func() {
			for key := range keys {
				for from := int64(0); from < objects[key]; from += rangeBytes {
					n, err := g.Download(b.Context(), harness.Bucket, key, from, rangeBytes)
					if err != nil {
						b.Error(err)
						return
					}
					read.Add(n)
				}
			}
		})
	}
	wg.Wait()
	return float64(read.Load()) / time.Since(start).Seconds() / 1e6
}

// compareWithBare compares the produce throughput of one partition with bare Raft and with plain file writes.
func compareWithBare(b *testing.B) {
	const entryBytes = 256 << 10
	c, _ := newComparedCluster(b, nil)
	c.CreateTopic(topicName, 1, nil)
	write := func(duration time.Duration) float64 {
		bytes, took := loadBatches(b, leaders(c, c.Topic(topicName)), entryBytes>>10, duration, unbounded, 32)
		return float64(bytes) / took.Seconds() / 1e6
	}
	write(fullOrShort(10*time.Second, 0))
	ours := func() float64 { return write(roundDuration()) }
	b.Run("raft", func(b *testing.B) {
		d := comparison{clusters: []*harness.Cluster{c}, baselineName: "bare hashicorp/raft on raft-wal"}
		d.runRounds(b, "produce, 32 batches of 256 KiB in flight", "MB/s", atLeast(1), ours, func() float64 { return bareThroughput(b, 1, entryBytes, roundDuration()) })
	})
	b.Run("disk", func(b *testing.B) {
		d, dir := comparison{clusters: []*harness.Cluster{c}, baselineName: "three plain file writers with fsync"}, b.TempDir()
		d.runRounds(b, "produce, 32 batches of 256 KiB in flight", "MB/s", nil, ours, func() float64 { return diskThroughput(b, dir, 3, roundDuration()) })
	})
}

// diskThroughput runs concurrent writers that sync after every MiB, and returns their mean throughput in MB/s.
// Like the nodes, the writers overwrite existing files.
func diskThroughput(b *testing.B, dir string, writers int, duration time.Duration) float64 {
	b.Helper()
	const fileBytes = 64 << 20
	var written atomic.Int64
	var wg sync.WaitGroup
	block, start := randomBytes(1<<20), time.Now()
	for i := range writers {
		f, err := os.OpenFile(filepath.Join(dir, strconv.Itoa(i)), os.O_CREATE|os.O_WRONLY|unix.O_DSYNC, 0o600)
		require.NoError(b, err)
		wg.Go(func() {
			for at := 0; err == nil && time.Since(start) < duration; at += len(block) {
				_, err = f.WriteAt(block, int64(at%fileBytes))
				written.Add(int64(len(block)))
			}
			assert.NoError(b, errors.Join(err, f.Close()))
		})
	}
	wg.Wait()
	return float64(written.Load()) / float64(writers) / time.Since(start).Seconds() / 1e6
}

const idleLabel = "idle CPU usage of the busiest node, 1000 partitions"

func measureIdle(b *testing.B) {
	_, cpu := idleCluster(b)
	addResult(result{label: idleLabel, value: cpu, unit: "% of a core", target: atMost(3)})
}

const goFailoverLabel = "Go client: failover after kill -9 of a leader at 3000 records/s, median of 30"

func measureFailover(b *testing.B) {
	c, _ := newComparedCluster(b, nil)
	seconds := measureFailovers(b, c, fullOrShort(30, 1))
	addResult(result{label: goFailoverLabel, value: median(seconds), unit: "s", target: atMost(1)})
	addResult(result{label: "Go client: failover after kill -9 of a leader at 3000 records/s, maximum of 30", value: percentile(seconds, 100), unit: "s", target: atMost(2)})
}

// measureFailovers repeatedly kills a leader under a steady load, and returns the pause of each kill in seconds.
func measureFailovers(b *testing.B, c *harness.Cluster, times int) []float64 {
	b.Helper()
	c.CreateTopic(topicName, transferPartitions, nil)
	var s ackGaps
	defer s.write(b, c.Client(client.Config{}))()
	var seconds []float64
	for b.Loop() {
		for range times {
			seconds = append(seconds, s.failOver(b, c).Seconds())
		}
	}
	b.Logf("seconds: %.2f", seconds)
	return seconds
}

// failOver kills the node that leads the most partitions, and returns the longest time that one of them went without
// an acknowledgement. The node is in sync again when it returns.
func (s *ackGaps) failOver(b *testing.B, c *harness.Cluster) time.Duration {
	b.Helper()
	s.awaitAll(b)
	n, partitions := busiestLeader(c)
	s.reset()
	n.Kill()
	s.awaitAll(b)
	pause := s.worst(partitions)
	n.Start()
	c.WaitInSync(time.Minute)
	return pause
}
