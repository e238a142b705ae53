package clients

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	nodev1 "github.com/streamhouse/streamhouse/api/streamhouse/node/v1"
	"github.com/streamhouse/streamhouse/internal/events"
)

const maxTableBytes = 16 << 20

func heapBytes() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// flood sends requests under random names of the greatest length.
type flood struct {
	random *rand.Rand
	topics []string
	byName map[string]Topic
}

func newFlood() *flood {
	f := &flood{random: rand.New(rand.NewPCG(1, 2)), byName: make(map[string]Topic)}
	for range 2000 {
		name := f.name(249)
		f.topics, f.byName[name] = append(f.topics, name), Topic{Name: name}
	}
	return f
}

func (f *flood) name(length int) string {
	return fmt.Sprintf("%016x", f.random.Uint64()) + strings.Repeat("x", length-16)
}

func (f *flood) newTable(tb testing.TB) *Table {
	tb.Helper()
	cfg := withSeries(tb, ".*")
	cfg.Topic, cfg.Events, cfg.FindingDelay = func(name string) (Topic, bool) { t, ok := f.byName[name]; return t, ok }, new(events.Log), 1
	return New(cfg)
}

// send makes one request for each of n ids. They fill every limit: each has a user and a host of its own, ten topics, a
// group, a last error, a finding and a series.
func (f *flood) send(table *Table, n int) {
	for i := range n {
		r := table.Resolve(Key{User: f.name(128), Name: f.name(200), Host: f.name(45), Protocol: Kafka, Software: f.name(100)})
		r.CountRequest()
		table.ResolveFailedLogin(f.name(45)).CountFailure(Failure{Reason: "UNAUTHENTICATED", Fault: true})
		if i >= 2*maxRows {
			continue
		}
		for range 10 {
			r.CountWrite(f.topics[f.random.IntN(len(f.topics))], 1, 1, 1)
		}
		repeat(5, r.CountProducer)
		r.CountFailure(Failure{Reason: "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", Topic: f.name(255), Group: f.name(255), Fault: true})
	}
	table.sample()
}

func TestFullTableStaysWithinItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rounds, ids = 2, 2 * maxRows
		f := newFlood()
		before, table := heapBytes(), f.newTable(t)
		for range rounds { // Each round evicts all rows.
			advance(t, minIdle)
			f.send(table, ids)
			used := heapBytes() - before
			t.Logf("the table has %.1f MiB", float64(used)/(1<<20))
			require.Less(t, used, int64(maxTableBytes))
			require.EqualValues(t, maxTopicEntries, table.topics.used.Load())
		}
		require.EqualValues(t, rounds*ids, totalRequests(table))
		require.Less(t, proto.Size(table.List(&request{})), 32<<20, "nodes accept responses of 64 MiB")
	})
}

func BenchmarkMillionIDs(b *testing.B) {
	const ids = 1_000_000
	f := newFlood()
	for name, send := range map[string]func(*Table){
		"hosts=1": func(table *Table) {
			repeat(ids, func() {
				table.Resolve(Key{User: "u", Name: f.name(32), Host: "10.0.0.1", Protocol: Kafka}).CountRequest()
			})
		},
		"hosts=all": func(table *Table) { f.send(table, ids) },
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				before, table := heapBytes(), f.newTable(b)
				send(table)
				used := heapBytes() - before
				b.ReportMetric(float64(used)/(1<<20), "MiB")
				require.Less(b, used, int64(maxTableBytes))
				require.EqualValues(b, ids, totalRequests(table))
			}
		})
	}
}

// BenchmarkList lists three full tables one after the other. It includes the encoding of the two remote ones.
func BenchmarkList(b *testing.B) {
	f := newFlood()
	tables := map[string]*Table{"n1": f.newTable(b), "n2": f.newTable(b), "n3": f.newTable(b)}
	for _, table := range tables {
		f.send(table, maxRows)
	}
	req := &request{Limit: 100}
	for b.Loop() {
		nodes := make(map[string]*nodev1.ListClientRowsResponse)
		for id, table := range tables {
			if nodes[id] = table.List(req); id != "n1" {
				encoded, err := proto.Marshal(nodes[id])
				require.NoError(b, err)
				require.NoError(b, proto.Unmarshal(encoded, nodes[id]))
			}
		}
		require.Greater(b, Sum(nodes, req, everything).GetTotal(), int32(3*maxRows))
	}
}

func BenchmarkCountWriteRequest(b *testing.B) {
	table := New(Config{})
	r := table.Resolve(Key{Name: "app"})
	for i := 0; b.Loop(); i++ {
		if i%(1<<20) == 0 {
			table.clock.tick()
		}
		r.CountOperation()
		r.CountWrite("orders", 100, 1, 1)
	}
}

func BenchmarkResolve(b *testing.B) {
	table := New(Config{})
	for b.Loop() {
		table.Resolve(Key{User: "shop", Name: "checkout-7", Host: "10.0.0.1", Protocol: GRPC, Software: "streamhouse-go 1.2.0"})
	}
}
