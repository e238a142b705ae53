package browse

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/auth"
	"github.com/streamhouse/streamhouse/broker"
	"github.com/streamhouse/streamhouse/broker/brokertest"
	"github.com/streamhouse/streamhouse/broker/fetch"
	"github.com/streamhouse/streamhouse/broker/inflight"
	"github.com/streamhouse/streamhouse/broker/prefetch"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/access"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// all reads every partition of the fixture's topic.
var all = Source{Topic: "t", Partition: AllPartitions}

// fixture is a Browser on node n1 of a cluster with the topic t.
type fixture struct {
	*Browser
	*brokertest.Cluster

	t       *testing.T
	history *recordingHistory
	// stored holds the records that exist, by partition.
	stored map[int32][]record.Record
}

// recordingHistory notes up to which offset each read allows prefetching.
type recordingHistory struct {
	fetch.History

	mu   sync.Mutex
	ends []int64
}

func (h *recordingHistory) Read(ctx context.Context, req prefetch.Request) ([]byte, error) {
	h.mu.Lock()
	h.ends = append(h.ends, req.End)
	h.mu.Unlock()
	return h.History.Read(ctx, req)
}

// newFixture returns a fixture. Unless replicas is set, n1 has to read from other nodes.
func newFixture(t *testing.T, partitions uint32, replicas bool) *fixture {
	t.Helper()
	c := brokertest.NewCluster(t, replicas)
	history := &recordingHistory{History: c.History}
	b, err := broker.New(broker.Config{
		NodeID: "n1", Metadata: c.Meta, Commands: c.Meta, Router: c.Router, History: history,
		Auth: auth.New(auth.Config{Metadata: c.Meta}),
	})
	require.NoError(t, err)
	c.Meta.CreateTopic(t, "t", partitions, nil)
	f := &fixture{Browser: New(b, inflight.NewLimiter(256<<20)), Cluster: c, t: t, history: history, stored: make(map[int32][]record.Record)}
	t.Cleanup(func() { require.Zero(t, f.memory.Bytes(), "memory is still reserved") })
	return f
}

func (f *fixture) partition(number int32) *fsm.Partition {
	topic, _ := f.Meta.View().Topic("t")
	p, _ := f.Meta.View().Partition(topic.PartitionIDs[number])
	return p
}

// batchShape describes how a batch is stored.
type batchShape struct {
	compression record.Compression
	gap         int64                    // offsets without records before the batch
	keep        func(record.Record) bool // the records that survive compaction, in addition to the last; nil for all
}

// store appends one batch to a partition.
func (f *fixture) store(number int32, records ...record.Record) {
	f.t.Helper()
	f.StoreBatch(f.t, f.partition(number).ID, f.build(number, batchShape{}, records...))
}

// restore fills the empty topic with batches, by partition id. Only objects can have gaps, so the batches up to a
// partition's last gap are uploaded, and the others are in the shard's log.
func (f *fixture) restore(partitions map[uint64][]record.Batch) {
	f.t.Helper()
	uploaded := make(map[uint64][]record.Batch)
	for id, batches := range partitions {
		next := int64(0)
		for i, b := range batches {
			if b.Sparse() || b.BaseOffset() > next {
				uploaded[id] = batches[:i+1]
			}
			next = b.NextOffset()
		}
	}
	f.Restore(f.t, uploaded)
	for id, batches := range partitions {
		for _, b := range batches[len(uploaded[id]):] {
			f.StoreBatch(f.t, id, b)
		}
	}
}

// build returns the next batch of a partition, which the caller must store.
func (f *fixture) build(number int32, shape batchShape, records ...record.Record) record.Batch {
	f.t.Helper()
	bl := record.NewBuilder(record.BuilderConfig{ProducerID: -1, Compression: shape.compression})
	for _, r := range records {
		bl.Append(r)
	}
	batch, err := bl.Build()
	require.NoError(f.t, err)
	if shape.keep != nil {
		batch, err = batch.Filter(func(r record.Record) bool { return r.Offset == int64(len(records)-1) || shape.keep(r) })
		require.NoError(f.t, err)
	}
	next := int64(0)
	if stored := f.stored[number]; len(stored) > 0 {
		next = stored[len(stored)-1].Offset + 1
	}
	batch.SetBaseOffset(next + shape.gap)
	for r, err := range batch.All() {
		require.NoError(f.t, err)
		f.stored[number] = append(f.stored[number], r)
	}
	return batch
}

// write appends one batch with the given values, whose timestamps increase across all partitions.
func (f *fixture) write(number int32, values ...string) {
	f.t.Helper()
	now := int64(0)
	for _, records := range f.stored {
		now += int64(len(records))
	}
	records := make([]record.Record, len(values))
	for i, v := range values {
		records[i] = record.Record{TimestampMs: now + int64(i), Value: []byte(v)}
	}
	f.store(number, records...)
}

// trim deletes the records of a partition that are below an offset.
func (f *fixture) trim(number int32, offset int64) {
	f.t.Helper()
	f.Meta.MustApply(f.t, fsm.NewCommand(&metav1.TrimPartition{PartitionId: f.partition(number).ID, LogStartOffset: offset, TimeMs: time.Now().UnixMilli()}))
	f.stored[number] = slices.DeleteFunc(f.stored[number], func(r record.Record) bool { return r.Offset < offset })
}

// newRandomFixture returns a topic with gaps, sparse and compressed batches, some large records and deleted prefixes.
// Unless sorted is set, the timestamps of a partition go back and forth.
func newRandomFixture(t *testing.T, rng *rand.Rand, sorted bool) *fixture {
	t.Helper()
	partitions := 1 + rng.Int32N(12)
	f := newFixture(t, uint32(partitions), rng.IntN(2) == 0)
	now, batches := int64(1000), make(map[uint64][]record.Batch)
	for range rng.IntN(40) {
		records := make([]record.Record, 1+rng.IntN(20))
		for i := range records {
			now += rng.Int64N(3)
			records[i] = record.Record{TimestampMs: now, Key: fmt.Appendf(nil, "k%d", rng.IntN(8)), Value: fmt.Appendf(nil, "v%d", rng.Int())}
			if !sorted {
				records[i].TimestampMs -= rng.Int64N(500)
			}
		}
		var shape batchShape
		switch rng.IntN(12) {
		case 0:
			shape.gap = rng.Int64N(1 << rng.IntN(40))
		case 1:
			shape.keep = func(record.Record) bool { return rng.IntN(3) == 0 }
		case 2:
			shape.compression = record.Snappy
		case 3:
			records[0].Value = make([]byte, rng.IntN(MaxPageBytes*5/4)>>rng.IntN(3))
		}
		number := rng.Int32N(partitions)
		id := f.partition(number).ID
		batches[id] = append(batches[id], f.build(number, shape, records...))
	}
	f.restore(batches)
	for number := range partitions {
		if records := f.stored[number]; len(records) > 0 && rng.IntN(4) == 0 {
			if p, end := f.partition(number), records[len(records)-1].Offset+1; p.UploadedEnd < end {
				f.Upload(t, p.ID, end)
			}
			f.Shards[f.partition(number).Shard].Set(func() { clear(f.Shards[f.partition(number).Shard].LocalLogStart) })
			f.trim(number, records[rng.IntN(len(records))].Offset)
			break
		}
	}
	return f
}

// requireRecords checks that got holds exactly the stored records that match, in the order of each partition.
func (f *fixture) requireRecords(got []Record, backward bool, matches func(record.Record) bool) {
	f.t.Helper()
	describe := func(r record.Record) string {
		return fmt.Sprintf("%d %d %s %d %q", r.Offset, r.TimestampMs, r.Key, len(r.Value), r.Value[:min(len(r.Value), 30)])
	}
	want, have := make(map[int32][]string), make(map[int32][]string)
	for number, records := range f.stored {
		for _, r := range records {
			if matches == nil || matches(r) {
				want[number] = append(want[number], describe(r))
			}
		}
		if backward {
			slices.Reverse(want[number])
		}
	}
	for _, r := range got {
		have[r.Partition] = append(have[r.Partition], describe(r.Record))
	}
	require.Equal(f.t, want, have)
}

// asReader enforces ACLs and returns the context of a user who may read t, and a function that revokes the permission.
func (f *fixture) asReader(quotas ...access.Quota) (_ context.Context, revoke func()) {
	f.t.Helper()
	f.Meta.FinishUpgrade(f.t)
	ctx, admin := auth.WithCall(f.t.Context(), auth.SocketCaller(), ""), f.broker.Auth().Admin()
	acls := []access.ACL{{User: "ann", Host: "*", Type: access.Topics, Name: "t", Operation: access.Read}}
	require.NoError(f.t, admin.CreateUser(ctx, "root", true))
	require.NoError(f.t, admin.CreateUser(ctx, "ann", false))
	require.NoError(f.t, admin.SetMode(ctx, access.Enforce))
	_, err := admin.ChangeACLs(ctx, nil, acls)
	require.NoError(f.t, err)
	if len(quotas) > 0 {
		require.NoError(f.t, admin.SetQuotas(ctx, quotas))
	}
	token, _, err := admin.CreateToken(ctx, "ann", "", 0)
	require.NoError(f.t, err)
	caller := auth.NewCaller(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, true, nil).WithHeader("Bearer " + token)
	return auth.WithCall(f.t.Context(), caller, auth.HTTPAPI+"SearchRecords"), func() {
		_, err := admin.ChangeACLs(ctx, acls, nil)
		require.NoError(f.t, err)
	}
}

// values returns the values of records, separated by spaces.
func values(records []Record) string {
	var out []string
	for _, r := range records {
		out = append(out, string(r.Value))
	}
	return strings.Join(out, " ")
}
