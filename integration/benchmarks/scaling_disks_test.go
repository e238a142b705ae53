package benchmarks

import (
	"context"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/client"
	"github.com/streamhouse/streamhouse/integration/harness"
	"github.com/streamhouse/streamhouse/integration/harness/faultydisk"
)

const (
	// diskRate is the write rate of each node's disk in bytes per second. Two cores can saturate nine such disks.
	diskRate = 4e6
	// bulkRecordBytes is large enough that the log's padding of each write to a page hardly matters.
	bulkRecordBytes = 32 << 10
	// pacedRecordBytes is the size of records at a limited rate. With fewer and larger records, the load of a partition
	// would differ from one balanceInterval to the next.
	pacedRecordBytes = 7 << 10
	// balanceInterval replaces the default of several minutes.
	balanceInterval = 2 * time.Second
)

// limitedCluster is a cluster in which each node has a disk of its own that writes at diskRate.
type limitedCluster struct {
	*harness.Cluster
	disks []*faultydisk.Disk
}

func startLimitedCluster(b *testing.B, nodes int) *limitedCluster {
	b.Helper()
	if os.Geteuid() != 0 {
		b.Skip("the disks with a rate limit require root")
	}
	// The sizes of the logs are scaled down like the disks, so that a new replica has little to copy.
	f := flags(map[string]string{
		"shards": strconv.Itoa(2 * nodes), "balance-interval": balanceInterval.String(), "upload-interval": "2s",
		"checkpoint-bytes": "4MiB", "log-retain-bytes": "4MiB", "tail-bytes": "32MiB",
	})
	c := &limitedCluster{}
	c.Cluster = harness.NewCluster(b, harness.Options{Nodes: nodes, Plaintext: true, Flags: f, DataDir: func(string) string {
		disk := faultydisk.New(b)
		disk.LimitWriteRate(diskRate)
		c.disks = append(c.disks, disk)
		return disk.Dir
	}})
	bypassProxy(c.Cluster)
	c.Start()
	c.WaitInSync(2 * time.Minute)
	return c
}

// writtenBytes returns the bytes that were written to all disks.
func (c *limitedCluster) writtenBytes() (total int64) {
	for _, disk := range c.disks {
		total += disk.WrittenBytes()
	}
	return total
}

// bulkLoad is a set of writers that each have one record in flight.
type bulkLoad struct {
	topic   string
	writers int
	// partition returns the partition for a writer's next record. It is called concurrently.
	partition func(writer int) int32
	// bytesPerSecond limits the rate of all writers together. If it is 0, they saturate the cluster.
	bytesPerSecond float64
}

// start starts the writers. The returned function stops them, and returns the bytes that were acknowledged.
func (l bulkLoad) start(b *testing.B, cl *client.Client) (stop func() float64) {
	b.Helper()
	producer, err := client.NewProducer(cl, client.ProducerConfig{Partitioner: client.Manual})
	require.NoError(b, err)
	var interval time.Duration
	size := bulkRecordBytes
	if l.bytesPerSecond > 0 {
		size = pacedRecordBytes
		interval = time.Duration(float64(l.writers*size) / l.bytesPerSecond * float64(time.Second))
	}
	var (
		wg    sync.WaitGroup
		acked atomic.Int64
	)
	b.Cleanup(wg.Wait)
	running, cancel := context.WithCancel(b.Context())
	value := randomBytes(size)
	for writer := range l.writers {
		wg.Go(func() {
			sleep(running, interval*time.Duration(writer)/time.Duration(l.writers))
			for running.Err() == nil {
				next := time.Now().Add(interval)
				record := &client.Record{Topic: l.topic, Partition: l.partition(writer), Value: value}
				if err := producer.ProduceSync(b.Context(), record); err != nil { //nolint:contextcheck // stopping must not cancel a record in flight
					if b.Context().Err() == nil {
						b.Error(err)
					}
					return
				}
				acked.Add(int64(size))
				sleep(running, time.Until(next))
			}
		})
	}
	return func() float64 {
		cancel()
		wg.Wait()
		require.NoError(b, producer.Close(b.Context()))
		return float64(acked.Load())
	}
}
