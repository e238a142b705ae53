package share

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/streamhouse/streamhouse/api/streamhouse/meta/v1"
	"github.com/streamhouse/streamhouse/fsm/groupconfig"
	"github.com/streamhouse/streamhouse/internal/duetime"
)

// model is a share partition that keeps each record by itself, and scans all of them for every question.
type model struct {
	rng *rand.Rand
	// records is indexed by offset.
	records  []modelRecord
	nowMs    int64
	sequence uint64
}

type modelRecord struct {
	state      metav1.ShareRecordState
	deliveries int32
	dueMs      int64
	// key is 0 for a record that is not ordered.
	lock, key uint64
}

// states returns the State of each record, which is AnyState if it is settled.
func (m *model) states() (states []State, counts [Dead + 1]int64) {
	busy := make(map[uint64]bool)
	for _, r := range m.records {
		if r.state >= locked {
			busy[r.key] = r.key != 0
		}
	}
	for _, r := range m.records {
		s := Ready
		switch {
		case r.state == settled:
			s = AnyState
		case r.state == locked:
			s = Locked
		case r.state >= rejected:
			s = Dead
		case busy[r.key]:
			s = Blocked
		case r.state == scheduled && r.dueMs > m.nowMs:
			s = Delayed
		}
		states, busy[r.key] = append(states, s), r.key != 0
		counts[s]++
	}
	return states, counts
}

// some calls f for a random set of records, and returns it together with an offset that has not been admitted.
func (m *model) some(f func(offset int64, r *modelRecord)) *metav1.ShareOffsetSet {
	offsets, density := []int64{int64(len(m.records))}, m.rng.Float64()*1.5
	for i := max(m.rng.IntN(len(m.records)+50)-50, 0); i < len(m.records) && len(offsets) < 150; i++ {
		if m.rng.Float64() < density {
			offsets = append(offsets, int64(i))
			f(int64(i), &m.records[i])
		}
	}
	return setOf(offsets...).proto()
}

// step makes a random change, and returns its step and the offsets that it locks.
func (m *model) step() (st *metav1.ShareStep, granted []int64) {
	m.nowMs += m.rng.Int64N(12) - 2
	m.sequence++
	st = &metav1.ShareStep{Generation: 1, Previous: m.sequence - 1, Sequence: m.sequence, TimeMs: m.nowMs}
	switch n := m.rng.IntN(20); {
	case n < 2:
		st.Operation = &metav1.ShareStep_Admit{Admit: m.admit()}
	case n < 8:
		states, counts := m.states()
		limit := m.rng.Int32N(300)
		st.Operation = &metav1.ShareStep_Acquire{Acquire: &metav1.ShareAcquire{MaxLocks: limit, Offsets: m.some(func(offset int64, r *modelRecord) {
			if states[offset] == Ready && int(counts[Locked])+len(granted) < int(limit) {
				r.state, r.lock, r.deliveries, granted = locked, m.sequence, r.deliveries+1, append(granted, offset)
			}
		})}}
	case n < 18:
		op := &metav1.ShareAcknowledge{DeliveryLimit: 3, BackoffMs: 20 * m.rng.Int64N(3), BackoffMaxMs: 60, DeadLetters: n%2 == 0}
		for range min(len(m.records), 6) {
			op.Unlocks = append(op.Unlocks, m.unlock(op))
		}
		st.Operation = &metav1.ShareStep_Acknowledge{Acknowledge: op}
	case n < 19:
		cause := causeRetention + metav1.ShareDiscardCause(m.rng.IntN(5))
		st.Operation = &metav1.ShareStep_Discard{Discard: &metav1.ShareDiscard{Cause: cause, Offsets: m.some(func(_ int64, r *modelRecord) {
			if r.state != locked && (r.state >= rejected) == (cause >= causeLetterStored) {
				*r = modelRecord{}
			}
		})}}
	default:
		hashes := make(map[int64]uint64)
		offsets := m.some(func(offset int64, r *modelRecord) {
			key := m.rng.Uint64N(40) * m.rng.Uint64N(2)
			if key != 0 {
				hashes[offset] = key
			}
			if r.state == settled || r.state >= rejected {
				*r = modelRecord{state: available, key: key}
			}
		})
		st.Operation, st.RequeueKeys = &metav1.ShareStep_Requeue{Requeue: offsets}, keysOf(slices.Collect(chunksIn(offsets)), hashes)
	}
	return st, granted
}

func (m *model) admit() *metav1.ShareAdmit {
	op, in := &metav1.ShareAdmit{FromOffset: int64(len(m.records))}, &metav1.ShareRecords{}
	var withKeys offsetSet
	for range m.rng.IntN(80) {
		r, c := modelRecord{state: []metav1.ShareRecordState{settled, scheduled, available}[min(m.rng.IntN(10), 2)]}, chunkOf(int64(len(m.records)))
		if r.state != settled {
			r.dueMs, r.key = m.nowMs+50*m.rng.Int64N(3), m.rng.Uint64N(40)*m.rng.Uint64N(2)
			in.Spans = append(in.Spans, &metav1.ShareSpan{Page: c.page, Mask: c.mask, State: r.state, DueMs: r.dueMs})
		}
		if m.records = append(m.records, r); r.key != 0 {
			withKeys.add(c)
			in.KeyHashes = append(in.KeyHashes, r.key)
		}
	}
	in.Keyed, op.Records, op.ToOffset = withKeys.proto(), in, int64(len(m.records))
	return op
}

func (m *model) unlock(op *metav1.ShareAcknowledge) *metav1.ShareUnlock {
	u := &metav1.ShareUnlock{Lock: m.records[m.rng.IntN(len(m.records))].lock, Outcome: outcomeAccepted + metav1.ShareOutcome(m.rng.IntN(5))}
	u.Offsets = m.some(func(_ int64, r *modelRecord) {
		failed := u.GetOutcome() == outcomeRejected || r.deliveries >= op.GetDeliveryLimit()
		switch {
		case r.state != locked || r.lock != u.GetLock():
		case u.GetOutcome() == outcomeRefunded:
			r.state, r.deliveries = available, r.deliveries-1
		case u.GetOutcome() == outcomeAccepted || failed && !op.GetDeadLetters():
			*r = modelRecord{}
		case failed:
			r.state = rejected
		case op.GetBackoffMs() == 0:
			r.state = available
		default:
			r.state, r.dueMs = scheduled, m.nowMs+min(op.GetBackoffMs()*int64(r.deliveries), op.GetBackoffMaxMs())
		}
	})
	return u
}

func (m *model) compare(t *testing.T, r *Registry) {
	t.Helper()
	p := r.partitions[Key{}]
	p.reindex(m.nowMs)
	want, n := m.states()
	got := make([]State, p.next)
	for s := Ready; s <= Dead; s++ {
		for _, c := range p.inState(s, 0, p.next) {
			for offset := range c.offsets {
				got[offset] = s
			}
		}
	}
	locks, keys := map[uint64]bool{}, map[uint64]bool{0: true}
	for offset, rec := range m.records {
		if s := p.statusAt(int64(offset)); got[offset] != want[offset] || s.deliveries != rec.deliveries {
			t.Fatalf("step %d, offset %d: got %+v in state %d; expected %+v in state %d", m.sequence, offset, s, got[offset], rec, want[offset])
		}
		if keys[rec.key] = true; rec.state == locked {
			locks[rec.lock] = true
		}
	}
	require.Equal(t, Counts{n[Ready], n[Locked], n[Delayed], n[Blocked], n[Dead]}, p.index.counts)
	require.Equal(t, p.index.counts.Lag(), r.Usage(nil)[0].Used)
	require.EqualValues(t, slices.IndexFunc(append(want, Ready), func(s State) bool { return s != AnyState }), p.start())
	require.Len(t, p.locks, len(locks))
	require.Len(t, p.keys, len(keys)-1)
}

func encode(tb testing.TB, m proto.Message) []byte {
	tb.Helper()
	data, err := proto.Marshal(m)
	require.NoError(tb, err)
	return data
}

func TestRegistryAgreesWithModel(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			m := &model{rng: rand.New(rand.NewPCG(seed, 0)), nowMs: 1000}
			r, restarting := NewRegistry(), NewRegistry()
			var log [][]byte
			for i := range 200 {
				st, granted := m.step()
				log = append(log, encode(t, &metav1.ShardStep{Share: st}))
				for _, replica := range []*Registry{r, restarting} {
					res, err := applyEncoded(replica, log[i])
					require.NoError(t, err)
					require.Equal(t, granted, offsetsOf(Acquired{Ranges: res.locked}))
				}
				_, err := applyEncoded(r, log[m.rng.IntN(len(log))])
				require.ErrorIs(t, err, errStaleStep, "a late duplicate")
				if m.compare(t, r); i%10 == 9 {
					require.Equal(t, encode(t, r.Items(nil)[0]), encode(t, restarting.Items(nil)[0]))
					restarting = restored(t, restarting)
				}
			}
		})
	}
}

func TestStepsOfOtherGenerations(t *testing.T) {
	r := NewRegistry()
	admit := func(generation, previous uint64, from int64) error {
		_, err := r.apply(&metav1.ShareStep{
			Generation: generation, Previous: previous, Sequence: previous + 1,
			Operation: &metav1.ShareStep_Admit{Admit: &metav1.ShareAdmit{FromOffset: from, ToOffset: from + 5}},
		})
		return err
	}
	require.NoError(t, admit(1, 0, 0))
	require.ErrorIs(t, admit(1, 1, 6), errStaleStep, "a hole")
	require.ErrorIs(t, admit(2, 1, 0), errStaleStep, "the generation's first step is missing")
	require.NoError(t, admit(2, 0, 0))
	require.ErrorIs(t, admit(1, 1, 5), errStaleStep)
	for generation := range 2 {
		_, err := r.apply(&metav1.ShareStep{Generation: uint64(generation + 1), Operation: &metav1.ShareStep_Sweep{Sweep: true}})
		require.NoError(t, err)
		require.Len(t, r.partitions, 1-generation)
	}
}

// FuzzRestoreAndApply checks that whatever passes validation can be applied, and leaves a state with a valid snapshot.
func FuzzRestoreAndApply(f *testing.F) {
	m, r := &model{rng: rand.New(rand.NewPCG(1, 0)), nowMs: 1000}, NewRegistry()
	corrupt := func(data []byte) []byte {
		data = slices.Clone(data)
		data[m.rng.IntN(len(data))] ^= 1 << m.rng.IntN(7)
		return data
	}
	for range 100 {
		st, _ := m.step()
		step := encode(f, &metav1.ShardStep{Share: st})
		for _, item := range r.Items(nil) {
			f.Add(corrupt(encode(f, item)), step)
			f.Add(encode(f, item), corrupt(step))
		}
		_, err := applyEncoded(r, step)
		require.NoError(f, err)
	}
	f.Fuzz(func(t *testing.T, snapshot, step []byte) {
		r, item := NewRegistry(), &metav1.ShardSnapshotItem{}
		if proto.Unmarshal(snapshot, item) == nil {
			_, _ = r.Restore(item)
		}
		_, _ = applyEncoded(r, step)
		require.Equal(t, r.Usage(nil), restored(t, r).Usage(nil))
	})
}

func TestConcurrentWorkersKeepTheOrderOfKeys(t *testing.T) {
	for seed := range uint64(10) {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, groupconfig.Ordering, "key", groupconfig.DelayEnable, "true", groupconfig.DeliveryLimit, "100", groupconfig.BackoffMs, "5")
			rng, remaining := rand.New(rand.NewPCG(seed, 0)), make(map[string][]int64)
			for range 30 {
				records := plain(1 + rng.IntN(90))
				for i := range records {
					key := strconv.Itoa(rng.IntN(200))
					records[i] = delayed(time.Duration(rng.IntN(3)) * time.Second)
					records[i].Key, remaining[key] = []byte(key), append(remaining[key], f.end+int64(i))
				}
				f.produce(records...)
			}
			var mu sync.Mutex
			process := func(got Acquired, action Action) {
				mu.Lock()
				defer mu.Unlock()
				offsets := offsetsOf(got)
				for _, b := range got.Batches {
					for r, err := range b.All() {
						if err != nil {
							t.Error(err)
							break
						}
						if key := string(r.Key); len(offsets) > 0 && offsets[0] == r.Offset {
							dueMs, _ := duetime.Parse(r.Headers[0].Value, 0)
							assert.LessOrEqual(t, dueMs, time.Now().UnixMilli())
							if offsets = offsets[1:]; assert.Zero(t, slices.Index(remaining[key], r.Offset)) && action == Accept {
								remaining[key] = remaining[key][1:]
							}
						}
					}
				}
				assert.Empty(t, offsets, "the batches have all locked records")
			}
			var wg sync.WaitGroup
			for worker := range uint64(4) {
				wg.Go(func() {
					rng, ready := rand.New(rand.NewPCG(seed, worker+1)), make(chan struct{}, 1)
					defer f.leader.Watch([]Key{f.key}, ready)()
					for {
						select {
						case <-ready:
						case <-time.After(time.Minute):
							return
						}
						got, err := f.try(AcquireRequest{Key: f.key, MaxRecords: 1 + rng.IntN(80), MaxBytes: rng.IntN(10_000), WholeBatches: worker == 0})
						action := []Action{Release, Accept, Accept, Accept}[rng.IntN(4)]
						process(got, action)
						assert.NoError(t, cmp.Or(err, f.trySettle(got, action)))
					}
				})
			}
			wg.Wait()
			require.Empty(t, slices.Concat(slices.Collect(maps.Values(remaining))...))
			require.Zero(t, f.stats().Lag())
		})
	}
}
