package share

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/internal/reason"
	"github.com/streamhouse/streamhouse/shard/hosted"
	"github.com/streamhouse/streamhouse/storage/record"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	errDeposed = reason.Sentinel(reason.NotLeader, "not the leader")
	errOutage  = errors.New("outage")
)

type queuedStep struct {
	data []byte
	done func(any, error)
}

// world is everything around a Leader: a shard with one partition, the metadata and the node.
type world struct {
	mu       sync.Mutex
	registry *Registry
	queued   []queuedStep
	flushed  chan struct{}
	watches  map[chan<- struct{}]bool
	meta     *fsm.State
	batches  []record.Batch
	end      int64
	// undecided is the number of offsets above the last stable offset.
	undecided int64
	aborted   []record.AbortedRange

	// The faults. A barrier ends staleView.
	stalled                                             bool
	leaseErr, stepErr, letterErr, uploadErr, barrierErr error
	unreadableBelow, lostBelow                          int64
	staleView                                           *fsm.View
	afterLetters                                        func()
	beforeRead                                          func(offset int64)
	proposeErr                                          error
	proposeEndsStaleView                                bool

	entries, reads, readBytes int
	letters                   []Letter
}

// set changes the world, and tells the leader to look.
func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	for ch := range w.watches {
		signal(ch)
	}
}

func get[T any](w *world, field *T) T {
	w.mu.Lock()
	defer w.mu.Unlock()
	return *field
}

func (w *world) Ready() error { return get(w, &w.leaseErr) }

func (w *world) Read(f func(*Registry)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.registry)
}

func (*world) ProposeStep(context.Context, *metav1.ShardStep) (any, error) {
	return nil, errors.ErrUnsupported
}

func (w *world) QueueStep(st *metav1.ShardStep, done func(any, error)) error {
	data, err := proto.Marshal(st)
	if err == nil {
		w.Read(func(*Registry) { w.queued = append(w.queued, queuedStep{data, done}) })
	}
	return err
}

func (w *world) FlushSteps() { signal(w.flushed) }

// commit applies the queued steps as one entry. stepErr fails only the first of them.
func (w *world) commit() {
	var outcomes []func()
	w.Read(func(r *Registry) {
		if w.stalled || len(w.queued) == 0 {
			return
		}
		for _, q := range w.queued {
			var res *result
			err := w.stepErr
			if w.stepErr = nil; err == nil {
				res, err = applyEncoded(r, q.data)
			}
			outcomes = append(outcomes, func() { q.done(res, err) })
		}
		w.entries, w.queued = w.entries+1, nil
	})
	for _, report := range outcomes {
		report()
	}
}

func applyEncoded(r *Registry, data []byte) (*result, error) {
	in := &metav1.ShardStep{}
	if err := proto.Unmarshal(data, in); err != nil {
		return nil, err
	}
	st, err := r.DecodeStep(in)
	if st == nil {
		return nil, err
	}
	res, err := st.Apply(hosted.Entry{})
	return res.(*result), err
}

func (*world) Number() uint32 { return 0 }

func (w *world) Ends(uint64) (highWatermark, lastStable int64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.end, w.end - w.undecided, w.leaseErr
}

func (w *world) Watch(_ []uint64, changed chan<- struct{}) func() {
	w.set(func() { w.watches[changed] = true })
	return func() { w.set(func() { delete(w.watches, changed) }) }
}

func (w *world) AwaitUploads(context.Context) error { return get(w, &w.uploadErr) }

func (w *world) View() *fsm.View {
	w.mu.Lock()
	defer w.mu.Unlock()
	return cmp.Or(w.staleView, w.meta.View())
}

func (w *world) Barrier(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.barrierErr == nil {
		w.staleView = nil
	}
	return w.barrierErr
}

func (w *world) Propose(_ context.Context, cmd *metav1.Command) (*metav1.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.proposeErr != nil {
		return nil, w.proposeErr
	}
	if w.proposeEndsStaleView {
		w.staleView = nil
	}
	res, err := w.meta.Apply(w.meta.View().Index()+1, cmd)
	if r := res.GetRejection(); r != nil {
		return nil, errors.New(r.GetMessage())
	}
	return res, err
}

func (w *world) ReadBatches(_ context.Context, req ReadRequest) (ReadResult, error) {
	if before := get(w, &w.beforeRead); before != nil {
		before(req.Offset)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if req.Offset < w.unreadableBelow {
		return ReadResult{}, errOutage
	}
	if req.Offset < w.lostBelow {
		return ReadResult{Next: w.lostBelow, Lost: true}, nil
	}
	res, size := ReadResult{Next: w.end, Aborted: record.NewAbortedSet(w.aborted)}, 0
	i, _ := slices.BinarySearchFunc(w.batches, req.Offset, func(b record.Batch, offset int64) int { return cmp.Compare(b.NextOffset()-1, offset) })
	for _, b := range w.batches[i:] {
		if size > 0 && size+len(b) > req.MaxBytes {
			res.Next = 0
			break
		}
		res.Batches, size = append(res.Batches, slices.Clone(b)), size+len(b)
	}
	w.reads, w.readBytes = w.reads+1, w.readBytes+size
	return res, nil
}

func (w *world) WriteDeadLetters(_ context.Context, _ Key, _ groupconfig.Share, letters []Letter) (int, error) {
	if err := get(w, &w.letterErr); err != nil {
		return 0, err
	}
	w.set(func() {
		for i := range letters {
			letters[i].Gone = letters[i].Offset < w.lostBelow
		}
		w.letters = append(w.letters, letters...)
	})
	if after := get(w, &w.afterLetters); after != nil {
		after()
	}
	return len(letters), nil
}

// fixture is the leader of one share partition.
type fixture struct {
	*world
	tb      testing.TB
	key     Key
	metrics *Metrics
	leader  *Leader
	resign  func()
}

// newFixture takes the names and values of the group's configs.
func newFixture(tb testing.TB, config ...string) *fixture {
	tb.Helper()
	return newFixtureAt(tb, fsm.FeatureLevel, config...)
}

func newFixtureAt(tb testing.TB, level uint32, config ...string) *fixture {
	tb.Helper()
	f := &fixture{tb: tb, metrics: NewMetrics(nil), resign: func() {}, world: &world{
		registry: NewRegistry(), meta: fsm.New(), flushed: make(chan struct{}, 1), watches: make(map[chan<- struct{}]bool),
	}}
	f.propose(&metav1.InitCluster{ClusterId: "c", ClusterName: "c", Shards: 1})
	f.propose(&metav1.SetFeatureLevel{Level: level})
	f.propose(&metav1.CreateTopic{Name: "jobs", Uuid: []byte{15: 1}, Partitions: 1, TimeMs: 1})
	id, _ := f.View().PartitionID("jobs", 0)
	f.key = Key{"q", id}
	set := make(map[string]string)
	for pair := range slices.Chunk(config, 2) {
		set[pair[0]] = pair[1]
	}
	f.change(&metav1.ChangeShareGroup{SetConfig: set, Subscribe: []*metav1.ShareOffset{{PartitionId: id}}})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-f.flushed:
				f.commit()
			case <-tb.Context().Done():
				return
			}
		}
	})
	f.elect()
	tb.Cleanup(func() { f.resign(); wg.Wait() })
	return f
}

// elect replaces the leader with one whose replica was restored from a snapshot.
func (f *fixture) elect() {
	f.resign()
	f.set(func() { f.registry = restored(f.tb, f.registry) })
	f.leader = NewLeader(Config{
		Log: f.world, Partitions: f.world, Metadata: f.world, Node: f.world, Lease: time.Second, SaveInterval: 5 * time.Second,
		Metrics: f.metrics, Logger: slog.New(slog.DiscardHandler),
	})
	ctx, cancel := context.WithCancel(f.tb.Context())
	var wg sync.WaitGroup
	wg.Go(f.leader.Lead(ctx))
	f.resign = func() { cancel(); wg.Wait() }
}

func restored(tb testing.TB, r *Registry) *Registry {
	tb.Helper()
	out := NewRegistry()
	for _, item := range r.Items(nil) {
		_, err := out.Restore(proto.CloneOf(item))
		require.NoError(tb, err)
	}
	return out
}

func (f *fixture) propose(body proto.Message) {
	_, err := f.Propose(f.tb.Context(), fsm.NewCommand(body))
	require.NoError(f.tb, err)
}

func (f *fixture) change(c *metav1.ChangeShareGroup) {
	c.Group, c.Id = f.key.Group, f.View().Index()
	f.propose(c)
}

func (f *fixture) reset(offset int64) {
	f.change(&metav1.ChangeShareGroup{Restart: []*metav1.ShareOffset{{PartitionId: f.key.PartitionID, Offset: offset}}})
}

func (f *fixture) trim(offset int64) {
	f.propose(&metav1.TrimPartition{PartitionId: f.key.PartitionID, LogStartOffset: offset, TimeMs: 1})
}

// pass advances the clock, and lets the leader finish its work.
func (f *fixture) pass(d time.Duration) {
	require.NoError(f.tb, pause.For(f.tb.Context(), d))
	synctest.Wait()
}

func plain(n int) []record.Record { return make([]record.Record, n) }

// keyed returns one record for each letter, which is its key. A dash is a null key.
func keyed(keys string) []record.Record {
	records := plain(len(keys))
	for i, key := range []byte(keys) {
		if key != '-' {
			records[i].Key = []byte{key}
		}
	}
	return records
}

func deliverAt(value string) record.Record {
	return record.Record{Headers: []record.Header{{Key: DeliverAtHeader, Value: []byte(value)}}}
}

func delayed(d time.Duration) record.Record {
	return deliverAt(strconv.FormatInt(time.Now().Add(d).UnixMilli(), 10))
}

// build returns a batch, which is transactional if it has a producer.
func (f *fixture) build(producerID int64, records []record.Record) record.Batch {
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: producerID, Transactional: producerID >= 0})
	for _, r := range records {
		r.TimestampMs = time.Now().UnixMilli()
		builder.Append(r)
	}
	b, err := builder.Build()
	require.NoError(f.tb, err)
	return b
}

func (f *fixture) store(b record.Batch) {
	f.set(func() {
		b.SetBaseOffset(f.end)
		f.batches, f.end = append(f.batches, b), b.NextOffset()
	})
}

func (f *fixture) produce(records ...record.Record) { f.store(f.build(-1, records)) }

func (f *fixture) compact(removed ...int64) {
	f.set(func() {
		for i, b := range f.batches {
			var err error
			f.batches[i], err = b.Filter(func(r record.Record) bool { return !slices.Contains(removed, r.Offset) })
			require.NoError(f.tb, err)
		}
		f.batches = slices.DeleteFunc(f.batches, func(b record.Batch) bool { return b == nil })
	})
}

// request asks for exactly n records. Without a member, it is that of a native worker.
func (f *fixture) request(member string, n int) AcquireRequest {
	return AcquireRequest{Key: f.key, Holder: member, Session: member != "", MaxRecords: n, MaxBytes: 1 << 20}
}

func (f *fixture) try(req AcquireRequest) (Acquired, error) {
	a, err := f.leader.BeginAcquire(f.tb.Context(), req)
	if err != nil {
		return Acquired{}, err
	}
	return a.Wait(f.tb.Context())
}

func (f *fixture) acquire(req AcquireRequest) Acquired {
	got, err := f.try(req)
	require.NoError(f.tb, err)
	return got
}

// expect acquires records, and compares them with ranges such as "0-4 7x2", where x precedes a delivery count above 1.
func (f *fixture) expect(req AcquireRequest, want string) Acquired {
	f.tb.Helper()
	got := f.acquire(req)
	var ranges []string
	for _, r := range got.Ranges {
		s := strconv.FormatInt(r.First, 10)
		if r.Last > r.First {
			s += fmt.Sprint("-", r.Last)
		}
		ranges = append(ranges, strings.TrimSuffix(fmt.Sprint(s, "x", r.Deliveries), "x1"))
	}
	require.Equal(f.tb, want, strings.Join(ranges, " "))
	return got
}

// receive expects all that a native worker can get.
func (f *fixture) receive(want string) Acquired {
	f.tb.Helper()
	return f.expect(f.request("", 10_000), want)
}

func offsetsOf(a Acquired) (offsets []int64) {
	for _, r := range a.Ranges {
		for offset := r.First; offset <= r.Last; offset++ {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// beginSettle settles some offsets of a lock, or else all.
func (f *fixture) beginSettle(a Acquired, action Action, offsets ...int64) *Pending {
	if offsets == nil {
		offsets = offsetsOf(a)
	}
	var all []Settlement
	for _, offset := range offsets {
		all = append(all, Settlement{Generation: a.Generation, LockID: a.LockID, Offset: offset, Action: action})
	}
	return f.leader.BeginSettle(f.key, all)
}

func (f *fixture) trySettle(a Acquired, action Action, offsets ...int64) error {
	p := f.beginSettle(a, action, offsets...)
	return cmp.Or(p.Wait(f.tb.Context()), errors.Join(p.Results...))
}

func (f *fixture) settle(a Acquired, action Action, offsets ...int64) {
	f.tb.Helper()
	require.NoError(f.tb, f.trySettle(a, action, offsets...))
}

func ack(first, last int64, actions ...Action) Acknowledgement {
	return Acknowledgement{first, last, actions}
}

func (f *fixture) acknowledge(acks ...Acknowledgement) error {
	return f.leader.BeginAcknowledge(f.key, "a", acks).Wait(f.tb.Context())
}

func (f *fixture) requeue(offsets ...int64) Requeued {
	hashes := make(map[int64]uint64)
	for _, b := range get(f.world, &f.batches) {
		for r, err := range b.All() {
			if require.NoError(f.tb, err); r.Key != nil {
				hashes[r.Offset] = xxhash.Sum64(r.Key)
			}
		}
	}
	counts, err := f.leader.Requeue(f.tb.Context(), f.key, offsets, hashes)
	require.NoError(f.tb, err)
	return counts
}

func (f *fixture) stats() Stats {
	s, err := f.leader.Stats(f.tb.Context(), f.key, 0)
	require.NoError(f.tb, err)
	return s
}

func (f *fixture) hasState() (exists bool) {
	f.Read(func(r *Registry) { exists = len(r.partitions) > 0 })
	return exists
}

func (f *fixture) saved() *fsm.ShareStart {
	start, _ := f.View().ShareStart(f.key.Group, f.key.PartitionID)
	return &start
}

func (f *fixture) savedOffset() int64 { return f.saved().Offset }

// metric returns the value of a series, or -1. Its name lacks the prefix, and ends with the value of any second label.
func (f *fixture) metric(series string) int {
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(f.metrics)
	families, err := reg.Gather()
	require.NoError(f.tb, err)
	for _, family := range families {
		for _, m := range family.GetMetric() {
			name := strings.TrimPrefix(family.GetName(), "streamhouse_queue_")
			for _, l := range m.GetLabel() {
				if l.GetName() != "queue" {
					name += " " + l.GetValue()
				}
			}
			if name == series {
				return int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
			}
		}
	}
	return -1
}
