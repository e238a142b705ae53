package benchmarks

import (
	"cmp"
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"

	"github.com/streamhouse/streamhouse/client"
)

// writer generates produce load through its own producer.
type writer struct {
	b *testing.B
	// produce submits a record asynchronously. It may retain value.
	produce func(value []byte) error
	// flush waits until all records are acknowledged.
	flush func() error
	// sync writes one record and waits for its acknowledgement.
	sync func(value []byte) error
	// close closes a producer of franz-go or the Go client before the benchmark ends. It is nil for other producers.
	close func()

	options
	slots       chan struct{} // holds one token per record in flight
	acked       atomic.Int64
	mu          sync.Mutex
	latenciesMs []float64 // guarded by mu; latencies of timed records
}

// options configures a writer.
type options struct {
	// window is the maximum number of records in flight.
	window int
	// recordBytes is the size of each value.
	recordBytes int
	// values, if set, are what fill writes in turn instead of random bytes.
	values [][]byte
	// timed indicates that each value starts with its scheduled send time.
	timed bool
	// keyed gives each timed record a key.
	keyed bool
	// linger, if set, replaces the factory's choice.
	linger time.Duration
	// topic, if set, is the topic of the Go client's records.
	topic string
}

// key returns the key of a record. Scheduled times are distinct, so they spread the records over all partitions.
func (o *options) key(value []byte) []byte {
	if !o.keyed {
		return nil
	}
	return value[:8]
}

// writerFactory creates writers for one cluster.
type writerFactory func(b *testing.B, o options) *writer

func newWriter(b *testing.B, o options) *writer {
	b.Helper()
	return &writer{b: b, options: o, slots: make(chan struct{}, o.window)}
}

// done handles the outcome of a record.
func (w *writer) done(value []byte, err error) {
	<-w.slots
	if err != nil {
		w.b.Error(err)
		return
	}
	w.acked.Add(1)
	if w.timed {
		ms := sinceDue(value)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.latenciesMs = append(w.latenciesMs, ms)
	}
}

// submit waits for a free slot in the window and then produces value. It is on the hot path, so it does not use
// testify.
func (w *writer) submit(value []byte) {
	w.slots <- struct{}{}
	if err := w.produce(value); err != nil {
		w.b.Fatal(err)
	}
}

// saturate keeps the window full for the given duration and returns the throughput in records per second.
func (w *writer) saturate(duration time.Duration) float64 {
	w.b.Helper()
	value, before, start := randomBytes(w.recordBytes), w.acked.Load(), time.Now()
	for time.Since(start) < duration {
		w.submit(value)
	}
	require.NoError(w.b, w.flush())
	return float64(w.acked.Load()-before) / time.Since(start).Seconds()
}

// fill writes the given number of records and waits for their acknowledgements.
func (w *writer) fill(records int) {
	w.b.Helper()
	values := w.values
	if values == nil {
		values = [][]byte{randomBytes(w.recordBytes)}
	}
	for i := range records {
		w.submit(values[i%len(values)])
	}
	require.NoError(w.b, w.flush())
}

// steady writes timed records at a fixed rate and returns their latencies in milliseconds. Each latency is measured
// from the scheduled send time, which avoids coordinated omission when the cluster is slow.
func (w *writer) steady(records int, perSecond float64) []float64 {
	w.b.Helper()
	content, start := randomBytes(w.recordBytes), time.Now()
	for i := range records {
		due := start.Add(time.Duration(float64(i) / perSecond * float64(time.Second)))
		waitUntil(due)
		value := append([]byte(nil), content...)
		binary.BigEndian.PutUint64(value, uint64(due.UnixNano()))
		w.submit(value)
	}
	require.NoError(w.b, w.flush())
	w.mu.Lock()
	defer w.mu.Unlock()
	ms := w.latenciesMs
	w.latenciesMs = nil
	require.NotEmpty(w.b, ms, "no record was acknowledged")
	return ms
}

// waitUntil sleeps until due, with a precision of about 0.1 ms. It does not use a Go timer, because timers fire up to 2
// ms late in an idle process, and that delay would count toward the cluster's latency.
func waitUntil(due time.Time) {
	for left := time.Until(due); left > 0; left = time.Until(due) {
		ts := unix.NsecToTimespec(left.Nanoseconds())
		_ = unix.Nanosleep(&ts, nil) // A signal may interrupt the sleep.
	}
}

// sinceDue returns the milliseconds since the scheduled send time of a timed record.
func sinceDue(value []byte) float64 {
	return time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(value)))).Seconds() * 1e3
}

// goClientWriters returns a factory for writers that use the Go client, by default without lingering.
func goClientWriters(c *client.Client) writerFactory {
	return func(b *testing.B, o options) *writer {
		b.Helper()
		p, err := client.NewProducer(c, client.ProducerConfig{Linger: cmp.Or(o.linger, -1), BufferBytes: 2 * o.window * o.recordBytes})
		require.NoError(b, err)
		w, topic := newWriter(b, o), cmp.Or(o.topic, topicName)
		w.close = func() { _ = p.Close(context.Background()) }
		b.Cleanup(w.close)
		callback := func(r *client.Record, err error) { w.done(r.Value, err) }
		w.produce = func(value []byte) error {
			return p.Produce(b.Context(), &client.Record{Topic: topic, Key: o.key(value), Value: value}, callback)
		}
		w.flush = func() error { return p.Flush(b.Context()) }
		w.sync = func(value []byte) error {
			return p.ProduceSync(b.Context(), &client.Record{Topic: topic, Value: value})
		}
		return w
	}
}

// kafkaWriters returns a factory for writers that use franz-go.
func kafkaWriters(addrs []string, opts ...kgo.Opt) writerFactory {
	return func(b *testing.B, o options) *writer {
		b.Helper()
		opts := append([]kgo.Opt{
			kgo.MaxBufferedRecords(2 * o.window),
			kgo.UnknownTopicRetries(-1), // A new topic takes time to reach all nodes.
		}, opts...)
		if o.timed || o.window == 1 || o.linger > 0 {
			opts = append(opts, kgo.ProducerLinger(o.linger))
		}
		cl := kafkaClient(b, addrs, opts...)
		w := newWriter(b, o)
		callback := func(r *kgo.Record, err error) { w.done(r.Value, err) }
		w.produce = func(value []byte) error {
			cl.Produce(b.Context(), &kgo.Record{Key: o.key(value), Value: value}, callback)
			return nil
		}
		w.close = cl.Close
		w.flush = func() error { return cl.Flush(b.Context()) }
		w.sync = func(value []byte) error { return cl.ProduceSync(b.Context(), &kgo.Record{Value: value}).FirstErr() }
		return w
	}
}
