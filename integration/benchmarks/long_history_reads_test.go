package benchmarks

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streamhouse/streamhouse/integration/synthetic"
)

// measureSealedReads compares reads of sealed history with reads of the newest generations, which have segments of the
// same size. Each read uses partitions whose pages, indexes and blocks no earlier one has brought into a cache.
func measureSealedReads(b *testing.B, partitions int32) {
	b.Helper()
	a := newAgedNode(b, partitions, longAge(), map[string]string{"scrub-bytes-per-second": "0"})
	h, label := a.History, yearLabel(partitions)
	// A replay of sealed history starts just before the end of a page, so that it has to go on to the next one.
	sealedSlot, unsealedSlot := min(int64(h.PageEntries), h.FirstOpenSlot()/2)-2, h.FirstOpenSlot()
	b.Run("seek", func(b *testing.B) {
		a.startAndBackUp(b)
		defer a.node.Kill()
		var partition int32
		// The delay is so long that the number of round trips stands out from the time for which the node computes.
		roundTrip := fullOrShort(500*time.Millisecond, storeDelay)
		seek := func(slot int64, delay time.Duration) func() float64 {
			return func() float64 {
				partition++
				a.Bucket.SetDelay(delay)
				untilFirst, _ := a.read(b, partition, 1, slot, 1, slot == sealedSlot)
				return untilFirst.Seconds() * 1e3
			}
		}
		ms := interleave(b, 7,
			seek(sealedSlot, roundTrip), seek(unsealedSlot, roundTrip), seek(sealedSlot, storeDelay), seek(unsealedSlot, storeDelay))
		more := math.Round((median(ms[0]) - median(ms[1])) / (roundTrip.Seconds() * 1e3))
		b.Logf("at %v for each request: %.0f : %.0f ms", roundTrip, ms[0], ms[1])
		checkResult(b, label+"first record after a seek, sealed minus unsealed", more, "round trips", atMost(1))
		addRatio(b, label+"first record after a seek at 30 ms for each request, sealed vs. unsealed", "ms", nil, ms[2], ms[3])
	})
	b.Run("replay", func(b *testing.B) {
		a.Bucket.SetDelay(storeDelay)
		const width = 4 // Two hours of one of 2,000 partitions are only 360 MB.
		records := fullOrShort[int64](*datasetMiB<<10, 1<<10) / width
		replay := func(slot int64) func() float64 {
			var first int32
			return func() float64 {
				_, rate := a.read(b, first, width, slot, records, slot == sealedSlot) // The seek has its own row.
				first += width
				return rate
			}
		}
		a.startAndBackUp(b)
		defer a.node.Kill()
		rates := interleave(b, 11, profiled(b, a.Cluster.Cluster, replay(sealedSlot)), replay(unsealedSlot))
		checkRatio(b, label+"replay after the seek at 30 ms for each request, sealed vs. unsealed", "MB/s", atLeast(0.95), rates[0], rates[1])
	})
}

// read makes a new Kafka client read and verify some records of consecutive partitions. It returns the time until the
// first response, and the rate of the later ones.
func (a *agedNode) read(
	b *testing.B, firstPartition, partitions int32, slot, recordsEach int64, sealed bool,
) (untilFirst time.Duration, mbPerSecond float64) {
	b.Helper()
	ctx, cancel := context.WithTimeout(b.Context(), 2*time.Minute)
	defer cancel()
	from := a.History.Offset(slot)
	offsets, next := make(map[int32]kgo.Offset), make(map[int32]int64)
	for p := firstPartition; p < firstPartition+partitions; p++ {
		offsets[p], next[p] = kgo.NewOffset().At(from), from
		a.PreparePages(p, from, a.History.Offset(slot+2)+recordsEach) // The node reads ahead.
	}
	before, start := a.Bucket.Requests(), time.Now()
	cl := kafkaClient(b, a.kafkaAddrs, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{synthetic.Topic: offsets}))
	defer cl.Close()
	laterRecords := 0
	for left := int64(partitions) * recordsEach; left > 0; {
		fetches := cl.PollFetches(ctx)
		require.NoError(b, fetches.Err())
		if untilFirst == 0 {
			untilFirst = time.Since(start)
		} else {
			laterRecords += fetches.NumRecords()
		}
		for r := range fetches.RecordsAll() {
			err := synthetic.CheckValue(r.Partition, r.Offset, r.Value)
			if r.Offset != next[r.Partition] {
				err = fmt.Errorf("partition %d delivered offset %d; expected %d", r.Partition, r.Offset, next[r.Partition])
			}
			if err != nil {
				b.Fatal(err)
			}
			next[r.Partition]++
			left--
		}
	}
	mbPerSecond = float64(laterRecords*synthetic.ValueBytes) / 1e6 / (time.Since(start) - untilFirst).Seconds()
	if sealed {
		require.Positive(b, a.Bucket.Requests().Since(before).PageGets, "the read has not downloaded a page")
	}
	return untilFirst, mbPerSecond
}
