package prefetch

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/streamhouse/streamhouse/fsm"
	"github.com/streamhouse/streamhouse/internal/pause"
	"github.com/streamhouse/streamhouse/storage/cache"
	"github.com/streamhouse/streamhouse/storage/object"
	"github.com/streamhouse/streamhouse/storage/record"
	"github.com/streamhouse/streamhouse/storage/segment"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	// The store responds as S3 does.
	roundTrip  = 40 * time.Millisecond
	storeSpeed = 90e6
)

func timeFor(bytes int, bytesPerSecond float64) time.Duration {
	return time.Duration(float64(bytes) / bytesPerSecond * float64(time.Second))
}

// store is an object store on the virtual clock of testing/synctest.
type store struct {
	mu      sync.Mutex
	objects map[string]*segment.Object
	gets    int
	bytes   int64
	// fault, if set, returns an additional delay or an error for the GET with the given number.
	fault func(get int) (time.Duration, error)
	// failOnce has errors for the next GET of an object. The numbers of concurrent GETs depend on the scheduler.
	failOnce map[string]error
}

func (s *store) Stream(ctx context.Context, name string, offset, length int64, dst io.ReaderFrom) error {
	s.mu.Lock()
	s.gets++
	o, get, fault := s.objects[name], s.gets, s.fault
	err := s.failOnce[name]
	delete(s.failOnce, name)
	s.mu.Unlock()
	var delay time.Duration
	if fault != nil {
		delay, err = fault(get)
	}
	if err := pause.For(ctx, roundTrip+delay); err != nil {
		return err
	}
	if err != nil {
		return err
	}
	if o == nil {
		return object.ErrNotFound
	}
	body := o.Body()
	if _, err := body.Seek(offset, io.SeekStart); err != nil {
		return err
	}
	_, err = dst.ReadFrom(readerFunc(func(p []byte) (int, error) {
		n, err := body.Read(p[:min(int64(len(p)), length)])
		length -= int64(n)
		s.mu.Lock()
		s.bytes += int64(n)
		s.mu.Unlock()
		if err == nil {
			err = pause.For(ctx, timeFor(n, storeSpeed))
		}
		return n, err
	}))
	return err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func (s *store) totals() (gets int, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.gets, s.bytes
}

// fixture is a History in front of a store. It must be created in a synctest bubble.
type fixture struct {
	*History

	t          *testing.T
	store      *store
	registry   *prometheus.Registry
	capacity   int64
	partitions []*fsm.Partition

	cpu    sync.Mutex
	freeAt time.Time // when the simulated consumer has processed what it has received
}

func newFixture(t *testing.T, capacity int64) *fixture {
	t.Helper()
	f := &fixture{t: t, store: &store{objects: make(map[string]*segment.Object)}, registry: prometheus.NewPedanticRegistry(), capacity: capacity}
	c := cache.New(f.store, cache.Config{CapacityBytes: capacity, Registerer: f.registry})
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	f.History = New(c, nil)
	return f
}

// batchOf returns a batch of one record, with a size close to the given one.
func batchOf(t *testing.T, bytes int) record.Batch {
	t.Helper()
	builder := record.NewBuilder(record.BuilderConfig{ProducerID: -1})
	builder.Append(record.Record{Value: make([]byte, bytes-80)})
	b, err := builder.Build()
	require.NoError(t, err)
	return b
}

// addPartitions returns n new, empty partitions.
func (f *fixture) addPartitions(n int) []*fsm.Partition {
	for range n {
		f.partitions = append(f.partitions, &fsm.Partition{ID: uint64(len(f.partitions) + 1)})
	}
	return slices.Clone(f.partitions[len(f.partitions)-n:])
}

// upload stores an object that continues each of the partitions with a segment of the given batches.
func (f *fixture) upload(partitions []*fsm.Partition, batches ...record.Batch) {
	name := fmt.Sprintf("object-%d", len(f.store.objects))
	w := segment.NewWriter(segment.Source{})
	for _, p := range partitions {
		w.Begin(segment.Partition{ID: p.ID})
		for i, b := range batches {
			w.Append(b, p.UploadedEnd+int64(i))
		}
	}
	o, err := w.Finish()
	require.NoError(f.t, err)
	for i, e := range o.Segments {
		p := partitions[i]
		p.UploadedEnd = e.GetEndOffset()
		p.Segments = append(p.Segments, fsm.Segment{
			Object: name, BaseOffset: e.GetBaseOffset(), EndOffset: e.GetEndOffset(), Position: e.GetPosition(),
			SizeBytes: e.GetSizeBytes(), IndexPosition: e.GetIndexPosition(), IndexBytes: e.GetIndexBytes(),
		})
	}
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	f.store.objects[name] = o
}

// addShard returns new partitions that share a number of objects, in segments of about segmentBytes.
func (f *fixture) addShard(partitions, objects, segmentBytes int) []*fsm.Partition {
	ps := f.addPartitions(partitions)
	batchBytes := min(segmentBytes, 16*kib)
	batches := slices.Repeat([]record.Batch{batchOf(f.t, batchBytes)}, segmentBytes/batchBytes)
	for range objects {
		f.upload(ps, batches...)
	}
	return ps
}

func request(p *fsm.Partition, offset int64, maxBytes int) Request {
	s, _ := p.FindSegment(offset)
	return Request{Partition: p, Segment: s, Offset: offset, MaxBytes: maxBytes, End: p.UploadedEnd}
}

// readAt performs a read, checks its offsets and the size of the cache, and returns its size and the next offset.
func (f *fixture) readAt(req Request) (bytes int, next int64) {
	data, err := f.Read(f.t.Context(), req)
	got := record.Share(data)
	if want := req.Offset + int64(got.Records); err != nil || got.End != want {
		f.t.Errorf("read at offset %d ended at %d with error %v; expected the end %d", req.Offset, got.End, err, want)
		return 0, req.End
	}
	assert.LessOrEqual(f.t, f.cache.SizeBytes(), f.capacity)
	return len(data), got.End
}

// process blocks for as long as a consumer of the given speed needs for some bytes. Concurrent callers share the speed.
func (f *fixture) process(bytes int, speed float64) {
	f.cpu.Lock()
	f.freeAt = time.Now().Add(max(time.Until(f.freeAt), 0) + timeFor(bytes, speed))
	wait := time.Until(f.freeAt)
	f.cpu.Unlock()
	f.sleep(wait)
}

func (f *fixture) sleep(d time.Duration) { assert.NoError(f.t, pause.For(f.t.Context(), d)) }

// consume reads each partition to its end with requests of its own, as a gRPC client does.
func (f *fixture) consume(partitions []*fsm.Partition, maxBytes int, speed float64) {
	var wg sync.WaitGroup
	for _, p := range shuffled(partitions) {
		wg.Go(func() {
			for offset := int64(0); offset < p.UploadedEnd; {
				var n int
				n, offset = f.readAt(request(p, offset, maxBytes))
				f.process(n, speed)
			}
		})
		f.sleep(100 * time.Microsecond)
	}
	wg.Wait()
}

// fetch reads partitions to their ends as a Kafka client does through the broker: each request lists all of them, the
// response is limited, and the partitions that were served move to the end of the list.
func (f *fixture) fetch(partitions []*fsm.Partition, speed float64) {
	const responseBytes = 16 * mib
	var reqs []Request
	for _, p := range shuffled(partitions) {
		reqs = append(reqs, request(p, 0, mib))
	}
	for len(reqs) > 0 {
		ready := f.Prepare(f.t.Context(), reqs, responseBytes)
		ready[0] = ready[0] || !slices.Contains(ready, true)
		var waiting, served []Request
		total := 0
		for i, req := range reqs {
			if !ready[i] || total >= responseBytes {
				waiting = append(waiting, req)
				continue
			}
			n, next := f.readAt(req)
			if total += n; next < req.End {
				served = append(served, request(req.Partition, next, mib))
			}
		}
		reqs = slices.Concat(waiting, served)
		f.process(total, speed)
	}
}

func shuffled(partitions []*fsm.Partition) []*fsm.Partition {
	out := slices.Clone(partitions)
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(out), func(i, j int) { out[i], out[j] = out[j], out[i] })
	return out
}

// cost describes a replay, relative to the size of the partitions.
type cost struct {
	stalled       time.Duration // how much longer the replay took than from an instant store
	gets          int
	getsPerGiB    float64
	amplification float64
}

func (f *fixture) measure(partitions []*fsm.Partition, speed float64, replay func()) cost {
	size := 0
	for _, p := range partitions {
		for _, s := range p.Segments {
			size += int(s.SizeBytes)
		}
	}
	started := time.Now()
	getsBefore, bytesBefore := f.store.totals()
	replay()
	gets, bytes := f.store.totals()
	c := cost{
		stalled: time.Since(started) - timeFor(size, speed), gets: gets - getsBefore,
		getsPerGiB: float64(gets-getsBefore) / float64(size) * (1 << 30), amplification: float64(bytes-bytesBefore) / float64(size),
	}
	f.t.Logf("stalled for %v; %d GETs, %.0f per GiB; fetched %.2f times the size", c.stalled.Round(time.Millisecond), c.gets, c.getsPerGiB, c.amplification)
	return c
}

func (f *fixture) counter(name string) float64 {
	families, err := f.registry.Gather()
	require.NoError(f.t, err)
	for _, family := range families {
		if family.GetName() == "streamhouse_cache_"+name+"_total" {
			return family.GetMetric()[0].GetCounter().GetValue()
		}
	}
	require.FailNow(f.t, "no such counter", name)
	return 0
}
