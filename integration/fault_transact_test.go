//go:build nightly

package integration_test

import (
	"context"
	"flag"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/internal/pause"
)

var (
	transactRecords  = flag.Int("transact-records", 1_000_000, "number of records for TestTransactMovesEachRecordOnceUnderKills")
	transactDuration = flag.Duration("transact-duration", 10*time.Minute, "duration of TestTransactMovesEachRecordOnceUnderKills")
)

// maxNativeOpen is the timeout of a native transaction, plus the 15 seconds within which the cluster must abort it.
const maxNativeOpen = 10*time.Second + 15*time.Second

// Workers copy numbered records while a node and a worker are killed every five seconds. Each input has exactly one
// output, and no transaction stays open.
func TestTransactMovesEachRecordOnceUnderKills(t *testing.T) {
	t.Parallel()
	c := startPipelineCluster(t, map[string]string{"upload-interval": "5s"})
	ctx, stop := context.WithCancel(t.Context())
	var monitors sync.WaitGroup
	defer monitors.Wait()
	defer stop()
	// A transaction is open for as long as the last stable offset stays at its first record.
	longest, samples := make([]time.Duration, pipelinePartitions), make([]int, pipelinePartitions)
	for number := range int32(pipelinePartitions) {
		monitors.Go(func() {
			openAt, since := int64(-1), time.Now()
			for pause.For(ctx, time.Second) == nil {
				sampleCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
				asked := time.Now()
				bounds, err := partitionBounds(sampleCtx, c, pipelineOutput, number)
				cancel()
				if err != nil {
					continue
				}
				samples[number]++
				switch stable := bounds.GetLastStableOffset(); stable {
				case bounds.GetLogEndOffset(): // no transaction is open
				case openAt:
					longest[number] = max(longest[number], asked.Sub(since))
				default:
					openAt, since = stable, time.Now()
				}
			}
		})
	}
	nativePipeline{records: *transactRecords, workers: 3, duration: *transactDuration, killInterval: 5 * time.Second}.run(t, c)
	stop()
	monitors.Wait()
	t.Logf("longest time that a transaction was seen open, by partition: %v; samples: %v", longest, samples)
	for number := range longest {
		require.Positive(t, samples[number])
		require.Less(t, longest[number], maxNativeOpen, "partition %d", number)
	}
}
