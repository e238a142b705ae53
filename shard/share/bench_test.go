package share

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/storage/record"
)

// fill produces batches of 150 records.
func (f *fixture) fill(records, valueBytes int, next func(i int) record.Record) {
	all, value := plain(records), make([]byte, valueBytes)
	for i := range all {
		all[i] = next(i)
		all[i].Value = value
	}
	for batch := range slices.Chunk(all, 150) {
		f.produce(batch...)
	}
}

func dueLater(i int) record.Record { return delayed(time.Hour + time.Duration(i)*time.Millisecond) }

// BenchmarkDelivery measures the leader and one replica while two consumers take turns to acknowledge and fetch.
func BenchmarkDelivery(b *testing.B) {
	for _, c := range []struct {
		name           string
		fetch, waiting int
		config         []string
	}{
		{"order=none/fetch=1", 1, 0, nil},
		{"order=none/fetch=500", 500, 0, nil},
		{"order=key/fetch=500", 500, 0, []string{groupconfig.Ordering, "key"}},
		{"delayed=0/fetch=500", 500, 0, []string{groupconfig.DelayEnable, "true"}},
		{"delayed=98000/fetch=500", 500, 98_000, []string{groupconfig.DelayEnable, "true"}},
	} {
		b.Run(c.name, func(b *testing.B) {
			f, rng := newFixture(b, c.config...), rand.New(rand.NewPCG(1, 1))
			f.fill(c.waiting, 100, dueLater)
			f.receive("")
			var acks [2][]Acknowledgement
			delivered, produced, sent := 0, 0, 0
			for i := 0; b.Loop(); i++ {
				if produced-delivered < 10_000 {
					b.StopTimer()
					f.set(func() { f.batches = f.batches[max(len(f.batches)-300, 0):] })
					f.fill(30_000, 100, func(int) record.Record { return record.Record{Key: strconv.AppendInt(nil, rng.Int64N(10_000), 10)} })
					produced += 30_000
					b.StartTimer()
				}
				member := strconv.Itoa(i % 2)
				p := f.leader.BeginAcknowledge(f.key, member, acks[i%2])
				got := f.acquire(f.request(member, c.fetch))
				require.NoError(b, p.Wait(b.Context()))
				acks[i%2] = acks[i%2][:0]
				for _, r := range got.Ranges {
					acks[i%2] = append(acks[i%2], ack(r.First, r.Last, Accept))
				}
				delivered, sent = delivered+got.Records, sent+len(got.Batches)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(delivered), "ns/record")
			b.ReportMetric(float64(sent)/float64(b.N), "batches/op")
		})
	}
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // The second collection empties the pools.
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestWaitingRecordsKeepNoPayload(t *testing.T) {
	const records, valueBytes = 10_000, 1000
	for name, next := range map[string]func(int) record.Record{"delayed": dueLater, "blocked": func(int) record.Record { return keyed("a")[0] }} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, groupconfig.Ordering, "key", groupconfig.DelayEnable, "true")
			f.fill(records, valueBytes, next)
			before := heapBytes()
			f.acquire(f.request("", 1))
			f.receive("")
			require.Zero(t, f.stats().Ready)
			each := (heapBytes() - before) / records
			t.Logf("a %s record of %d bytes takes %d bytes in the replica and the draft together", name, valueBytes, each)
			require.Less(t, each, int64(200))
		})
	}
}
